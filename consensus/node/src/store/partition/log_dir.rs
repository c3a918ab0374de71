//! A partition and its log directory: it goes offline with the directory, or moves to another.
//!
//! Invariant: once the directory is offline nobody waits for the replica any longer, whoever a disk that hangs keeps in it. All
//! get another one, which has failed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use consensus::{Replica, ReplicaError};
use parking_lot::{Mutex, MutexGuard};

use super::Partition;
use crate::store::dirs::LogDir;

/// Between two looks whether the replica is still worth waiting for.
const LOOK: Duration = Duration::from_millis(100);

/// A partition's log directory, and the state of a move from it.
pub(super) struct DirState {
    dir: Arc<LogDir>,
    /// Stands for the replica once the directory is offline.
    failed: OnceLock<Box<Mutex<Replica>>>,
    /// Who waited was told of that.
    is_told: AtomicBool,
    /// It is about to be opened in another directory, and takes no batches.
    is_leaving: AtomicBool,
    /// That is to be done now.
    has_left: AtomicBool,
}

impl DirState {
    pub(super) fn new(dir: Arc<LogDir>) -> Self {
        DirState {
            dir,
            failed: OnceLock::new(),
            is_told: AtomicBool::new(false),
            is_leaving: AtomicBool::new(false),
            has_left: AtomicBool::new(false),
        }
    }
}

impl Partition {
    /// The one of the node's directories in which it lies.
    pub fn dir(&self) -> &Arc<LogDir> {
        &self.dir_state.dir
    }

    /// The replica, or what stands for it.
    pub(super) fn replica_in_force(&self) -> &Mutex<Replica> {
        let Some(reason) = self.dir().why_offline() else {
            return &self.replica;
        };
        self.dir_state.failed.get_or_init(|| {
            let failure = ReplicaError::Poisoned(reason.to_owned());
            Box::new(Mutex::new(Replica::unopened(self.id, self.reader.clone(), failure)))
        })
    }

    /// Waits for it.
    pub(super) fn await_replica(&self) -> MutexGuard<'_, Replica> {
        if self.dir().is_first() {
            return self.replica.lock();
        }
        loop {
            if let Some(replica) = self.replica_in_force().try_lock_for(LOOK) {
                return replica;
            }
        }
    }

    /// Whether what its replica has said of the lead counts for nothing any more.
    pub(super) fn is_withdrawn(&self) -> bool {
        self.is_closed() || self.dir().is_offline()
    }

    /// Tells who waits for it, if its directory has gone offline.
    pub(crate) fn follow_dir(&self) {
        if self.dir().is_offline() && !self.dir_state.is_told.swap(true, Ordering::AcqRel) {
            self.drop_mail();
            self.announce_failure();
        }
    }

    /// Whether the flusher has it, or is to.
    pub(crate) fn is_queued(&self) -> bool {
        self.queued.load(Ordering::SeqCst) || self.is_syncing_segments()
    }

    /// From now on it takes no batches. `false`: it is closed, or somebody else moves it.
    pub(crate) fn begin_leaving(&self) -> bool {
        let _no_append = self.lock_replica();
        !self.is_closed() && !self.dir_state.is_leaving.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.dir_state.is_leaving.load(Ordering::Relaxed)
    }

    /// It is closed, and found only until it is opened again.
    pub(crate) fn note_left(&self) {
        self.dir_state.has_left.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_left(&self) -> bool {
        self.dir_state.has_left.load(Ordering::Relaxed)
    }
}
