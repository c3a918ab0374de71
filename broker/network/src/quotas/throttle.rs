//! Byte quotas for HTTP and Redis, which cannot tell a client to pause: its next request is delayed instead.
//!
//! All that a connection brings counts as written, and all that it takes away as read, at once: a client that makes a connection for each
//! request pays as well.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use security::Identity;
use security::quota::Kind;

use super::{Client, Quotas};
use crate::connection::{Control, Order};

/// Nobody notices that a client has gone which pauses, and its connection counts until then.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);
/// So often a pause looks whether there still are quotas.
const LOOKS_EACH: Duration = Duration::from_secs(1);

/// Counts the bytes of one connection.
#[derive(Debug)]
pub struct ByteThrottle {
    quotas: Option<Arc<Quotas>>,
    /// Who has sent the last request, if they have quotas.
    payer: ArcSwapOption<Client>,
    /// What has come while nobody paid.
    unpaid: AtomicU64,
}

impl ByteThrottle {
    /// Of a connection on which so many bytes have come already.
    pub fn new(quotas: Option<Arc<Quotas>>, came: usize) -> Self {
        ByteThrottle {
            quotas,
            payer: ArcSwapOption::empty(),
            unpaid: AtomicU64::new(came as u64),
        }
    }

    /// Bytes have come from the client.
    pub fn came(&self, bytes: usize) {
        match &*self.payer.load() {
            Some(payer) => _ = payer.count(Kind::Produce, bytes as f64),
            None => _ = self.unpaid.fetch_add(bytes as u64, Relaxed),
        }
    }

    /// Bytes have gone to the client.
    pub fn went(&self, bytes: usize) {
        if let Some(payer) = &*self.payer.load() {
            payer.count(Kind::Consume, bytes as f64);
        }
    }

    /// Whether who has sent the last request has any quota.
    pub fn has_payer(&self) -> bool {
        self.payer.load().is_some()
    }

    /// Counts tables that are about to be made, unless the quota of mutations is used up.
    pub fn may_make(&self, tables: usize) -> bool {
        let payer = self.payer.load();
        payer
            .as_ref()
            .is_none_or(|it| it.ask(Kind::Mutation, tables as f64).is_granted)
    }

    /// A request of this identity is next: waits while it is above a quota, unless the server stops or the quotas are taken away. The
    /// door's name is its client id.
    pub async fn pay(&self, identity: &Identity, door: &str, control: &Control) {
        let Some(pause) = self.pause(identity, door) else {
            return;
        };
        let mut left = pause.min(LONGEST_PAUSE);
        while !left.is_zero() && self.quotas.as_ref().is_some_and(|it| it.of(identity, door).is_some()) {
            let stop = poll_fn(|cx| match control.order(cx) {
                Order::GoOn => Poll::Pending,
                Order::Drain | Order::Abort => Poll::Ready(()),
            });
            if Box::pin(tokio::time::timeout(left.min(LOOKS_EACH), stop)).await.is_ok() {
                return;
            }
            left = left.saturating_sub(LOOKS_EACH);
        }
    }

    /// How long that is, if at all.
    pub fn pause(&self, identity: &Identity, door: &str) -> Option<Duration> {
        let unpaid = self.unpaid.swap(0, Relaxed);
        let Some(payer) = self.quotas.as_ref()?.of(identity, door) else {
            if self.payer.load().is_some() {
                self.payer.store(None);
            }
            return None;
        };
        let pause_ms = (payer.charge(Kind::Produce, unpaid as f64)).max(payer.charge(Kind::Consume, 0.0));
        self.payer.store(Some(Arc::new(payer)));
        (pause_ms > 0).then(|| Duration::from_millis(pause_ms))
    }
}
