//! Whether a partition is in service, and how it goes offline: by a failure, corruption or closing.

use std::sync::atomic::Ordering;

use consensus::{Membership, Replica, ReplicaError, Role};
use storage::disk::NoSpace;
use storage::log::{Corruption, LogError, LogPosition};

use super::Partition;
use crate::metadata::fault::{FaultKind, PartitionFault};
use crate::store::dirs::NOT_RESPONDING;

impl Partition {
    /// The reason if the partition is out of service. `None` if it is in service, or only stalled on its disk.
    pub fn out_of_service(&self) -> Option<String> {
        let replica = self.lock_replica_unless_stuck()?;
        let damage = replica.damage().map(ToString::to_string);
        damage.or_else(|| replica.failure().map(ToString::to_string))
    }

    /// Like [`Partition::out_of_service`], with the kind of fault. Also reports transient I/O errors while in service.
    pub fn fault(&self) -> Option<PartitionFault> {
        let Some(replica) = self.lock_replica_unless_stuck() else {
            let (kind, reason) = (FaultKind::Unavailable, NOT_RESPONDING.to_owned());
            return Some(PartitionFault { kind, reason });
        };
        // Report unverified corruption too, so that a client whose read just failed can learn why.
        let suspected = self.reader.suspected();
        let suspected = suspected.as_deref().map(|suspected| &suspected.damage);
        let (kind, reason) = match (replica.damage().or(suspected), replica.failure()) {
            (Some(damage), _) => (FaultKind::Damaged, with_absolute_path(damage).to_string()),
            (None, Some(failure)) => return Some(failure.into()),
            (None, None) => (FaultKind::Unavailable, self.reader.refused()?),
        };
        Some(PartitionFault { kind, reason })
    }

    /// The replica's failure, if reopening it from disk can fix that.
    pub(crate) fn recoverable_failure(&self) -> Option<ReplicaError> {
        let replica = self.lock_replica();
        let failure = replica.failure().cloned();
        failure.filter(|error| matches!(error, ReplicaError::Panicked(_) | ReplicaError::Unavailable(_)))
    }

    /// The group's members; `None` if the replica is locked, since the holder may be blocked on a hung disk.
    pub(crate) fn try_members(&self) -> Option<Membership> {
        self.try_lock_replica().map(|replica| replica.membership())
    }

    /// Whether this is a placeholder for a partition that could not be opened.
    pub(crate) fn is_placeholder(&self) -> bool {
        self.is_placeholder
    }

    pub(crate) fn is_failed(&self) -> bool {
        self.closed.load(Ordering::Relaxed) || self.lock_replica().role() == Role::Down
    }

    /// Like `is_failed`, but returns `false` while the lock is stuck. A later failure still notifies the waiters.
    pub(super) fn is_known_failed(&self) -> bool {
        self.is_closed()
            || self
                .lock_replica_unless_stuck()
                .is_some_and(|it| it.role() == Role::Down)
    }

    pub(crate) fn disk_full_error(&self) -> LogError {
        let (path, room) = (self.reader.files().dir.clone(), NoSpace::Device);
        LogError::Full { path, room }
    }

    pub(crate) fn unavailable_error(&self, reason: &str) -> LogError {
        let (dir, reason) = (self.reader.files().dir.clone(), reason.to_owned());
        LogError::Unavailable { dir, reason }
    }

    /// Takes a corrupt partition out of service. The records before `end` stay readable.
    pub(crate) fn quarantine(&self, damage: Corruption, end: LogPosition) {
        self.lock_replica().quarantine(damage, end);
        self.announce_failure();
    }

    /// Takes the partition out of service until a restart.
    pub(crate) fn poison(&self, reason: String) {
        self.lock_replica().poison(reason);
        self.announce_failure();
    }

    /// Closes the partition: appends are rejected, no file is created or renamed any more, and all waiters fail.
    pub(crate) fn close(&self) {
        self.close_if(|_| true);
    }

    /// Closes the partition if `condition` holds under the replica lock, and returns whether it did. A closed replica
    /// sends no more Raft messages.
    pub(crate) fn close_if(&self, condition: impl FnOnce(&Replica) -> bool) -> bool {
        let replica = self.lock_replica();
        if !condition(&replica) {
            return false;
        }
        self.closed.store(true, Ordering::Relaxed);
        drop(replica);
        // No file is created in an offline directory, and waiting for a thread that is stuck there could block forever.
        if !self.dir().is_offline() {
            if let Err(error) = self.reader.close_tail() {
                tracing::warn!(partition = %self, %error, "cannot write the last batches of a closed partition; the write-ahead ring keeps them");
            }
            self.reader.files().release_directory();
        }
        self.announce_failure();
        true
    }

    /// Whether this instance was closed, because the partition was removed or is being reopened.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }
}

/// The configured data directory may be relative to the broker's working directory.
fn with_absolute_path(damage: &Corruption) -> Corruption {
    let file = std::path::absolute(&damage.file).map_or(damage.file.clone(), |file| file.display().to_string());
    Corruption { file, ..damage.clone() }
}
