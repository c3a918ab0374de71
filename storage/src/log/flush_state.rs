//! The state that a log shares with its running flushes, which are on other threads.
//!
//! Invariant: a flush that began before a cut writes no snapshot after it, and nothing that was synced after the log was
//! poisoned is taken for durable.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::{Mutex, MutexGuard};

/// Shared by a log and its flushes.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// How often the log was cut. Held while a snapshot is written, and during a cut.
    cuts: Mutex<u64>,
    /// Why the log takes no writes until a restart, if it does not.
    poisoned: OnceLock<String>,
    /// A sync of one of its files has failed, whether or not the log was told.
    has_failed_sync: AtomicBool,
    /// The newest snapshot whose name is durable.
    durable_snapshot: AtomicI64,
}

impl Shared {
    /// Keeps cuts, and snapshots of flushes, out.
    pub(super) fn cuts(&self) -> MutexGuard<'_, u64> {
        self.cuts.lock()
    }

    pub(super) fn is_poisoned(&self) -> bool {
        self.poisoned.get().is_some()
    }

    /// The first failure that forbids writes.
    pub(super) fn why_poisoned(&self) -> Option<&str> {
        self.poisoned.get().map(String::as_str)
    }

    pub(super) fn poison(&self, reason: String) {
        self.poisoned.get_or_init(|| reason);
    }

    /// Whether what was written may be missing from the device, although a later sync succeeds.
    pub(super) fn has_failed_sync(&self) -> bool {
        self.is_poisoned() || self.has_failed_sync.load(Ordering::Acquire)
    }

    pub(super) fn note_failed_sync(&self) {
        self.has_failed_sync.store(true, Ordering::Release);
    }

    /// The newest snapshot that a crash would leave; 0 for none.
    pub(super) fn durable_snapshot(&self) -> i64 {
        self.durable_snapshot.load(Ordering::Acquire)
    }

    /// The snapshot at `offset` is durable, its name included, and is the newest. Not during a cut.
    pub(super) fn set_durable_snapshot(&self, offset: i64) {
        self.durable_snapshot.store(offset, Ordering::Release);
    }

    /// The snapshots above `offset` are gone.
    pub(super) fn drop_snapshots_above(&self, offset: i64) {
        self.durable_snapshot.fetch_min(offset, Ordering::AcqRel);
    }
}
