//! The state that a log shares with its running flushes, which are on other threads.
//!
//! Invariant: a flush that began before a truncation writes no snapshot after it, and no sync counts as durable once
//! the log is poisoned.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::error::LogError;

/// Shared by a log and its flushes.
#[derive(Debug, Default)]
pub(super) struct FlushState {
    /// Number of truncations. Locked during a truncation and while a snapshot is written.
    truncations: Mutex<u64>,
    /// If set, the reason why the log rejects writes until a restart.
    poisoned: OnceLock<String>,
    /// A file sync failed, even if the log has not been poisoned yet.
    has_failed_sync: AtomicBool,
    /// Offset of the newest durable producer snapshot.
    durable_snapshot: AtomicI64,
}

impl FlushState {
    /// Locks the truncation count, which blocks truncations and snapshot writes.
    pub(super) fn lock_truncation_count(&self) -> MutexGuard<'_, u64> {
        self.truncations.lock()
    }

    pub(super) fn is_poisoned(&self) -> bool {
        self.poisoned.get().is_some()
    }

    pub(super) fn check_poison(&self, dir: &Path) -> Result<(), LogError> {
        match self.is_poisoned() {
            true => Err(LogError::Poisoned { dir: dir.to_owned() }),
            false => Ok(()),
        }
    }

    /// The first failure that forbids writes.
    pub(super) fn poison_reason(&self) -> Option<&str> {
        self.poisoned.get().map(String::as_str)
    }

    pub(super) fn poison(&self, reason: String) {
        self.poisoned.get_or_init(|| reason);
    }

    /// Whether what was written may be missing from the device, although a later sync succeeds.
    pub(super) fn has_failed_sync(&self) -> bool {
        self.is_poisoned() || self.has_failed_sync.load(Ordering::Acquire)
    }

    pub(super) fn mark_sync_failed(&self) {
        self.has_failed_sync.store(true, Ordering::Release);
    }

    /// Offset of the newest durable producer snapshot, or 0.
    pub(super) fn durable_snapshot_offset(&self) -> i64 {
        self.durable_snapshot.load(Ordering::Acquire)
    }

    /// Call after the snapshot and its directory are synced, and never concurrently with a truncation.
    pub(super) fn set_durable_snapshot(&self, offset: i64) {
        self.durable_snapshot.store(offset, Ordering::Release);
    }

    /// Records that the snapshots above `offset` were removed.
    pub(super) fn drop_snapshots_above(&self, offset: i64) {
        self.durable_snapshot.fetch_min(offset, Ordering::AcqRel);
    }
}
