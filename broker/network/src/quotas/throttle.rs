//! Byte quotas for HTTP and Redis, which cannot tell a client to pause: its next request is delayed instead.
//!
//! Received bytes count as produced and sent bytes as consumed. They are charged immediately, so that opening a
//! connection per request does not evade the quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use security::Identity;
use security::quota::Kind;

use super::{Client, Quotas};
use crate::connection::Control;

/// Bounded because a disconnect goes unnoticed during a throttle, and the connection keeps its slot.
const MAX_THROTTLE: Duration = Duration::from_secs(600);
/// How often a throttled connection checks whether its quota was removed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Counts the bytes of one connection.
#[derive(Debug)]
pub struct ByteThrottle {
    quotas: Option<Arc<Quotas>>,
    /// The sender of the last request, if it has quotas.
    client: ArcSwapOption<Client>,
    /// Bytes received while `client` was unset.
    uncharged: AtomicU64,
}

impl ByteThrottle {
    /// `received` is the number of bytes already read from the connection.
    pub fn new(quotas: Option<Arc<Quotas>>, received: usize) -> Self {
        ByteThrottle {
            quotas,
            client: ArcSwapOption::empty(),
            uncharged: AtomicU64::new(received as u64),
        }
    }

    /// Records bytes received from the client.
    pub fn record_received(&self, bytes: usize) {
        match &*self.client.load() {
            Some(client) => _ = client.record_usage(Kind::Produce, bytes as f64),
            None => _ = self.uncharged.fetch_add(bytes as u64, Relaxed),
        }
    }

    /// Records bytes sent to the client.
    pub fn record_sent(&self, bytes: usize) {
        if let Some(client) = &*self.client.load() {
            client.record_usage(Kind::Consume, bytes as f64);
        }
    }

    /// Whether the sender of the last request has any quota.
    pub fn has_payer(&self) -> bool {
        self.client.load().is_some()
    }

    /// Charges table creations to the controller mutation quota. Returns false if it is exhausted.
    pub fn may_make(&self, tables: usize) -> bool {
        let client = self.client.load();
        client
            .as_ref()
            .is_none_or(|it| it.try_charge(Kind::Mutation, tables as f64).is_granted)
    }

    /// Call before each request. Waits while `identity` is over its quota, unless the server stops or the quota is
    /// removed. `protocol` serves as the client id.
    pub async fn pay(&self, identity: &Identity, protocol: &str, control: &Control) {
        let Some(pause) = self.pause(identity, protocol) else {
            return;
        };
        let mut remaining = pause.min(MAX_THROTTLE);
        while !remaining.is_zero()
            && self
                .quotas
                .as_ref()
                .is_some_and(|it| it.of(identity, protocol).is_some())
        {
            let stop = control.stopped();
            if Box::pin(tokio::time::timeout(remaining.min(RECHECK_INTERVAL), stop))
                .await
                .is_ok()
            {
                return;
            }
            remaining = remaining.saturating_sub(RECHECK_INTERVAL);
        }
    }

    /// Charges the outstanding bytes and returns the throttle time without waiting.
    pub fn pause(&self, identity: &Identity, protocol: &str) -> Option<Duration> {
        let uncharged = self.uncharged.swap(0, Relaxed);
        let Some(client) = self.quotas.as_ref()?.of(identity, protocol) else {
            if self.client.load().is_some() {
                self.client.store(None);
            }
            return None;
        };
        let pause_ms = (client.charge(Kind::Produce, uncharged as f64)).max(client.charge(Kind::Consume, 0.0));
        self.client.store(Some(Arc::new(client)));
        (pause_ms > 0).then(|| Duration::from_millis(pause_ms))
    }
}
