//! Keeps a slow batch from losing every conflict against a stream of fast ones, as `XREADGROUP` would against many `XADD`s.
//!
//! A batch that has been retried for some time takes its table's lock, and the other batches of this node do not start meanwhile. The
//! lock only saves retries: every batch is still validated.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::timeout;

/// A batch gets priority after conflicting for this long.
pub(super) const STARVED_AFTER: Duration = Duration::from_millis(10);
/// After a conflict on a collection, this many of the connection's scripts take the lock before they run. Those of a job
/// queue all write the same keys, and waiting costs less than running twice.
pub(super) const CONTENDED_SCRIPTS: u32 = 256;
/// A batch releases the lock after this many attempts, because its conflicts may come from writers that the lock does
/// not stop.
const MAX_PRIORITY_ATTEMPTS: u32 = 4;
/// After waiting this long, a batch runs without the lock, so that the timeouts of stalled holders do not add up.
const MAX_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct PriorityLocks {
    /// The number of locks held. While it is 0, batches skip the lookup in `locks`.
    held: Arc<AtomicUsize>,
    locks: Mutex<HashMap<String, Weak<AsyncMutex<()>>>>,
}

/// Holds a table's priority lock until dropped.
pub(super) struct PriorityGuard {
    held: Arc<AtomicUsize>,
    attempts_left: u32,
    _guard: OwnedMutexGuard<()>,
}

impl PriorityLocks {
    pub(super) fn is_any_held(&self) -> bool {
        self.held.load(Relaxed) > 0
    }

    /// Waits for the batches that hold or are queued for the table's priority lock.
    pub(super) async fn wait_for_holders(&self, table: &str) {
        let lock = self.locks.lock().get(table).and_then(Weak::upgrade);
        if let Some(lock) = lock {
            drop(timeout(MAX_WAIT, lock.lock()).await);
        }
    }

    /// Keeps or reacquires the priority lock for a starved batch's next attempt.
    pub(super) async fn keep_or_acquire(&self, table: &str, current: Option<PriorityGuard>) -> Option<PriorityGuard> {
        if let Some(mut current) = current.filter(|it| it.attempts_left > 0) {
            current.attempts_left -= 1;
            return Some(current);
        }
        let guard = timeout(MAX_WAIT, self.lock_of(table).lock_owned()).await.ok()?;
        self.held.fetch_add(1, Relaxed);
        Some(PriorityGuard {
            held: self.held.clone(),
            attempts_left: MAX_PRIORITY_ATTEMPTS - 1,
            _guard: guard,
        })
    }

    fn lock_of(&self, table: &str) -> Arc<AsyncMutex<()>> {
        let mut locks = self.locks.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(table).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(table.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

impl Drop for PriorityGuard {
    fn drop(&mut self) {
        self.held.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn holder_blocks_only_its_table() {
        let locks = PriorityLocks::default();
        let holder = locks.keep_or_acquire("a", None).await;
        assert!(locks.is_any_held());
        assert!(locks.wait_for_holders("b").now_or_never().is_some());
        assert!(locks.wait_for_holders("a").now_or_never().is_none());
        drop(holder);
        assert!(!locks.is_any_held());
        assert!(locks.wait_for_holders("a").now_or_never().is_some());
    }

    #[tokio::test]
    async fn holder_yields_to_the_next_batch_after_its_attempts() {
        let locks = PriorityLocks::default();
        let mut holder = locks.keep_or_acquire("a", None).await;
        let mut next = pin!(locks.keep_or_acquire("a", None));
        assert!(next.as_mut().now_or_never().is_none());
        for _ in 1..MAX_PRIORITY_ATTEMPTS {
            holder = locks.keep_or_acquire("a", holder).now_or_never().flatten();
            assert!(holder.is_some());
        }
        assert!(locks.keep_or_acquire("a", holder).now_or_never().is_none());
        assert!(next.await.is_some());
    }

    #[tokio::test]
    async fn batches_stop_waiting_for_a_stalled_holder() {
        let locks = PriorityLocks::default();
        let stalled = locks.keep_or_acquire("a", None).await;
        let waits = async { tokio::join!(locks.keep_or_acquire("a", None), locks.wait_for_holders("a")) };
        let (guard, ()) = timeout(MAX_WAIT * 30, waits).await.expect("both waits are bounded");
        assert!(guard.is_none());
        drop(stalled);
        assert!(!locks.is_any_held());
    }
}
