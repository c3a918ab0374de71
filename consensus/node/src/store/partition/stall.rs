//! Detects a thread that hangs in a write while holding a replica's lock, so that other threads need not block on it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use super::{Partition, ReplicaGuard};
use crate::store::dirs::STALL_THRESHOLD_MS;

/// How often a waiter checks whether the lock is stuck.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long the current holder has had the lock. Holders only increment a counter; the directory watcher thread
/// measures the time.
#[derive(Debug, Default)]
pub(super) struct LockAge {
    holders: AtomicU64,
    /// `holders` at the last sample.
    sampled: AtomicU64,
    held_ms: AtomicU64,
}

impl LockAge {
    /// Call this with the lock held.
    #[inline]
    pub(super) fn record_acquisition(&self) {
        self.holders.store(self.holders.load(Relaxed).wrapping_add(1), Relaxed);
    }

    fn is_stuck(&self) -> bool {
        self.held_ms.load(Relaxed) >= STALL_THRESHOLD_MS && self.sampled.load(Relaxed) == self.holders.load(Relaxed)
    }
}

impl Partition {
    /// Samples the lock, `elapsed_ms` after the previous sample. Returns whether it is stuck.
    pub(crate) fn sample_lock_age(&self, elapsed_ms: u64) -> bool {
        let age = &self.replication.lock_age;
        let holders = age.holders.load(Relaxed);
        let is_same_holder = age.sampled.swap(holders, Relaxed) == holders && self.active_replica().is_locked();
        let held_ms = if is_same_holder {
            age.held_ms.load(Relaxed) + elapsed_ms
        } else {
            0
        };
        age.held_ms.store(held_ms, Relaxed);
        age.is_stuck()
    }

    /// The replica, unless its lock is stuck. For status queries and housekeeping, which must not hang with the disk.
    pub(crate) fn lock_replica_unless_stuck(&self) -> Option<ReplicaGuard<'_>> {
        loop {
            if let Some(replica) = self.try_lock_replica() {
                return Some(replica);
            }
            if self.replication.lock_age.is_stuck() {
                return None;
            }
            if let Some(replica) = self.try_lock_replica_until(Instant::now() + CHECK_INTERVAL) {
                return Some(replica);
            }
        }
    }

    /// Whether the lock stays taken until the `deadline`, which is computed only if it is taken now.
    pub(crate) fn stays_locked(&self, deadline: impl FnOnce() -> Instant) -> bool {
        self.active_replica().is_locked() && self.try_lock_replica_until(deadline()).is_none()
    }
}
