//! Keeps the requests of one client in order while some wait for a round and others are appended directly. No I/O.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::task::Poll;

/// Each switch to direct appends stalls the client's pipeline, so this many further requests are appended directly too.
const DIRECT_REQUESTS: u32 = 64;

/// The requests of one client that are not completely appended. One task issues its tickets and polls them in that order.
#[derive(Debug, Default)]
pub struct Lane {
    issued: AtomicU64,
    settled: AtomicU64,
    /// A request was returned with batches that are not appended, so no round may take a later one.
    is_declined: AtomicBool,
    /// A request waits for the earlier ones, to be appended directly.
    has_deferred: AtomicBool,
    direct_requests: AtomicU32,
}

/// A request's place in its lane. Drop it after all of the request's batches are appended or rejected.
#[derive(Debug)]
pub struct Ticket {
    pub(super) lane: Arc<Lane>,
    number: u64,
}

impl Lane {
    /// Whether no further request may begin until the earlier ones are settled.
    pub fn is_held(&self) -> bool {
        (self.is_declined() || self.has_deferred.load(Relaxed)) && !self.is_settled()
    }

    /// Call for each request, unless the lane is held. Returns whether it may be staged.
    pub fn begin_request(&self) -> bool {
        if self.is_settled() && (self.is_declined() || self.has_deferred.load(Relaxed)) {
            self.is_declined.store(false, SeqCst);
            self.has_deferred.store(false, Relaxed);
            self.prefer_direct();
        }
        let direct = self.direct_requests.load(Relaxed);
        self.direct_requests.store(direct.saturating_sub(1), Relaxed);
        direct == 0
    }

    /// Keeps the next requests out of rounds.
    pub fn prefer_direct(&self) {
        self.direct_requests.store(DIRECT_REQUESTS, Relaxed);
    }

    /// For a request that is not staged: a ticket to wait for, unless it can be appended now.
    pub fn defer_if_busy(self: &Arc<Self>) -> Option<Ticket> {
        (!self.is_settled()).then(|| {
            self.has_deferred.store(true, Relaxed);
            self.issue()
        })
    }

    /// Takes the next place in the lane, as [`Node::stage`](crate::Node::stage) does.
    pub fn issue(self: &Arc<Self>) -> Ticket {
        let (lane, number) = (self.clone(), self.issued.load(Relaxed));
        self.issued.store(number + 1, Relaxed);
        Ticket { lane, number }
    }

    pub(super) fn decline(&self) {
        self.is_declined.store(true, SeqCst);
    }

    pub(super) fn is_declined(&self) -> bool {
        self.is_declined.load(SeqCst)
    }

    fn is_settled(&self) -> bool {
        self.settled.load(Relaxed) == self.issued.load(Relaxed)
    }
}

impl Ticket {
    /// Resolves after all earlier tickets are dropped. It needs no wake-up, because its own task drops them.
    pub fn turn(&self) -> impl Future<Output = ()> {
        poll_fn(|_| match self.lane.settled.load(Relaxed) >= self.number {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let settled = &self.lane.settled;
        settled.store(settled.load(Relaxed) + 1, Relaxed);
    }
}
