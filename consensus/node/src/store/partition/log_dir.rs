//! A partition and its log directory: it goes offline with the directory, or moves to another.
//!
//! Invariant: after the directory goes offline, no thread waits for the replica lock, whose holder may be stuck in I/O.
//! All callers get a failed placeholder replica instead.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use consensus::{Replica, ReplicaError};
use parking_lot::{Mutex, MutexGuard};

use super::Partition;
use crate::store::dirs::LogDir;

/// How often a thread waiting for the replica lock checks whether the directory has gone offline.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A partition's state if its log directory is offline, or if it is moving to another.
#[derive(Default)]
pub(super) struct DirState {
    /// Replaces the replica after the directory goes offline.
    failed: OnceLock<Box<Mutex<Replica>>>,
    /// The waiters were notified that the directory is offline.
    is_notified: AtomicBool,
    /// The partition is about to be reopened in another directory, and rejects appends.
    is_moving: AtomicBool,
    /// The partition is closed for its move, and ready to be reopened.
    awaits_reopen: AtomicBool,
}

impl Partition {
    /// The log directory that holds the partition.
    pub fn dir(&self) -> &Arc<LogDir> {
        &self.dir
    }

    /// The replica, or a failed placeholder if the directory is offline.
    pub(super) fn active_replica(&self) -> &Mutex<Replica> {
        let Some(reason) = self.dir().offline_reason() else {
            return &self.replica;
        };
        self.dir_state.failed.get_or_init(|| {
            let failure = ReplicaError::Poisoned(reason.to_owned());
            Box::new(Mutex::new(Replica::unopened(self.id, self.reader.clone(), failure)))
        })
    }

    /// Locks the active replica, switching to the placeholder if the directory goes offline meanwhile.
    pub(super) fn lock_active_replica(&self) -> MutexGuard<'_, Replica> {
        if self.dir().is_first() {
            return self.replica.lock();
        }
        loop {
            if let Some(replica) = self.active_replica().try_lock_for(LOCK_POLL_INTERVAL) {
                return replica;
            }
        }
    }

    /// If true, the replica's leadership state is no longer valid.
    pub(super) fn is_closed_or_offline(&self) -> bool {
        self.is_closed() || self.dir().is_offline()
    }

    /// Fails the partition's waiters if its directory has gone offline.
    pub(crate) fn fail_if_dir_offline(&self) {
        if self.dir().is_offline() && !self.dir_state.is_notified.swap(true, Ordering::AcqRel) {
            self.clear_inbox();
            self.announce_failure();
        }
    }

    /// Whether the partition is queued for a flush or being flushed.
    pub(crate) fn is_queued(&self) -> bool {
        self.queued.load(Ordering::SeqCst) || self.is_syncing_segments()
    }

    /// Starts rejecting appends for a move. Returns `false` if the partition is closed or already moving.
    pub(crate) fn begin_move(&self) -> bool {
        let _no_append = self.lock_replica();
        !self.is_closed() && !self.dir_state.is_moving.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.dir_state.is_moving.load(Ordering::Relaxed)
    }

    /// Marks a closed partition for reopening. It stays in the topic map until then.
    pub(crate) fn mark_for_reopen(&self) {
        self.dir_state.awaits_reopen.store(true, Ordering::Relaxed);
    }

    pub(crate) fn awaits_reopen(&self) -> bool {
        self.dir_state.awaits_reopen.load(Ordering::Relaxed)
    }
}
