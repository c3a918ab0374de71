//! The load state of an entry in the block cache or the index cache.

use std::task::{Poll, Waker};

use super::Polled;
use crate::RemoteError;

/// Failures are cached this long, so that readers do not retry a failing store in a tight loop.
const FAILURE_TTL_MS: u64 = 1_000;
/// How long a requested entry is protected from eviction until it is read.
pub(super) const PIN_TIMEOUT_MS: u64 = 5_000;
/// An entry is freed after this long without use.
pub(super) const IDLE_EVICTION_MS: u64 = 60_000;
/// Downloads that may be queued or in flight, in each cache. Beyond that a reader tries again with its next request.
pub(super) const MAX_PENDING_DOWNLOADS: usize = 20_000;
/// Maximum waiters per download. Beyond this the oldest are dropped; most of them have timed out.
const MAX_WAKERS: usize = 4_096;

pub(super) enum Loading<T> {
    Pending(Vec<Waker>),
    Ready(T),
    Failed { error: RemoteError, until_ms: u64 },
}

impl<T: Clone> Loading<T> {
    /// `None` if a failure is old enough for another attempt.
    pub(super) fn poll(&mut self, now_ms: u64, waker: &Waker) -> Option<Polled<T>> {
        match self {
            Loading::Ready(value) => Some(Poll::Ready(Ok(value.clone()))),
            Loading::Failed { error, until_ms } => (now_ms < *until_ms).then(|| Poll::Ready(Err(error.clone()))),
            Loading::Pending(wakers) => {
                if !wakers.iter().any(|it| it.will_wake(waker)) {
                    wakers.drain(..wakers.len() / MAX_WAKERS * (MAX_WAKERS / 2));
                    wakers.push(waker.clone());
                }
                Some(Poll::Pending)
            }
        }
    }

    /// Stores the download's result. Returns the wakers, to be woken after all locks are released.
    pub(super) fn finish(&mut self, now_ms: u64, outcome: Result<T, RemoteError>) -> Vec<Waker> {
        let until_ms = now_ms + FAILURE_TTL_MS;
        let finished = outcome.map_or_else(|error| Loading::Failed { error, until_ms }, Loading::Ready);
        match std::mem::replace(self, finished) {
            Loading::Pending(wakers) => wakers,
            _ => Vec::new(),
        }
    }

    pub(super) fn is_pending(&self) -> bool {
        matches!(self, Loading::Pending(_))
    }
}
