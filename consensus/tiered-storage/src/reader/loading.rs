//! The load state of an entry in the block cache or the index cache.

use std::sync::Arc;
use std::task::{Poll, Waker};

use super::{Downloader, Polled};
use crate::{Lane, RemoteError};

/// Failures are cached this long, so that readers do not retry a failing store in a tight loop.
const FAILURE_TTL_MS: u64 = 1_000;
/// How long a requested entry is protected from eviction until it is read.
pub(super) const PIN_TIMEOUT_MS: u64 = 5_000;
/// An entry is freed after this long without use.
pub(super) const IDLE_EVICTION_MS: u64 = 60_000;
/// Downloads that may be queued or in flight, in each cache. Further readers retry later.
pub(super) const MAX_PENDING_DOWNLOADS: usize = if cfg!(test) { 4 } else { 20_000 };
/// Maximum waiters per download. Further readers retry later.
pub(super) const MAX_WAKERS: usize = if cfg!(test) { 4 } else { 4_096 };
/// How long a reader waits after it has hit one of these two limits.
const RETRY_MS: u64 = 100;
/// The maximum number of readers that wait for a retry. Further readers are woken at once.
const MAX_RETRY_WAITERS: usize = 1 << 16;

pub(super) enum Loading<T> {
    Pending(Vec<Waker>),
    Ready(T),
    Failed { error: RemoteError, until_ms: u64 },
}

impl<T: Clone> Loading<T> {
    /// `None` if a failure is old enough for another attempt. The caller checks [`Self::is_full`] first.
    pub(super) fn poll(&mut self, now_ms: u64, waker: &Waker) -> Option<Polled<T>> {
        match self {
            Loading::Ready(value) => Some(Poll::Ready(Ok(value.clone()))),
            Loading::Failed { error, until_ms } => (now_ms < *until_ms).then(|| Poll::Ready(Err(error.clone()))),
            Loading::Pending(wakers) => {
                if !wakers.iter().any(|it| it.will_wake(waker)) {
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

    /// Whether the download has reached its limit of waiters.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, Loading::Pending(wakers) if wakers.len() >= MAX_WAKERS)
    }

    pub(super) fn is_pending(&self) -> bool {
        matches!(self, Loading::Pending(_))
    }
}

impl Downloader {
    /// Wakes a reader that no download will wake, because a limit is reached. Call without a cache's lock.
    pub(super) fn retry_later<T>(self: &Arc<Self>, waker: &Waker) -> Poll<T> {
        let mut retries = self.retries.lock();
        let waiting = retries.len();
        retries.extend((waiting < MAX_RETRY_WAITERS).then(|| waker.clone()));
        drop(retries);
        if waiting == 0 {
            self.runtime.spawn(Lane::Read, Box::pin(self.clone().wake_retries()));
        } else if waiting == MAX_RETRY_WAITERS {
            waker.wake_by_ref();
        }
        Poll::Pending
    }

    async fn wake_retries(self: Arc<Self>) {
        self.runtime.sleep(RETRY_MS).await;
        let wakers = std::mem::take(&mut *self.retries.lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}
