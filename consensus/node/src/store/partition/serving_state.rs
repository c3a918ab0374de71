//! Whether a partition is in service, and how it goes offline: by a failure, corruption or closing.

use std::sync::atomic::Ordering;

use consensus::{Membership, Replica, ReplicaError, Role};
use storage::log::{Corruption, LogPosition};

use super::Partition;
use crate::store::dirs::NOT_RESPONDING;
use crate::store::fault::{FaultKind, PartitionFault};

impl Partition {
    /// Why it is out of service, in a sentence; `None` while it serves, or only waits for its disk.
    pub fn out_of_service(&self) -> Option<String> {
        let replica = self.lock_replica_unless_stuck()?;
        let damage = replica.damage().map(ToString::to_string);
        damage.or_else(|| replica.failure().map(ToString::to_string))
    }

    /// The same, with its kind; or what the disk refuses it for now, though it is in service.
    pub fn trouble(&self) -> Option<PartitionFault> {
        let Some(replica) = self.lock_replica_unless_stuck() else {
            let (kind, reason) = (FaultKind::Unavailable, NOT_RESPONDING.to_owned());
            return Some(PartitionFault { kind, reason });
        };
        // It is about to be verified. Who was just refused there asks why.
        let suspected = self.reader.suspected();
        let suspected = suspected.as_deref().map(|suspected| &suspected.damage);
        let (kind, reason) = match (replica.damage().or(suspected), replica.failure()) {
            (Some(damage), _) => (FaultKind::Damaged, with_whole_path(damage).to_string()),
            (None, Some(failure)) => return Some(failure.into()),
            (None, None) => (FaultKind::Unavailable, self.reader.refused()?),
        };
        Some(PartitionFault { kind, reason })
    }

    /// Whether its replica failed and can be opened again from disk, and why it failed.
    pub(crate) fn to_be_reopened(&self) -> Option<ReplicaError> {
        let replica = self.lock_replica();
        let failure = replica.failure().cloned();
        failure.filter(|error| matches!(error, ReplicaError::Panicked(_) | ReplicaError::Unavailable(_)))
    }

    /// The members of its group, unless the replica is locked: it may be waiting for a disk that hangs.
    pub(crate) fn try_members(&self) -> Option<Membership> {
        self.try_lock_replica().map(|replica| replica.membership())
    }

    /// Whether it only stands for one that could not be opened.
    pub(crate) fn is_stand_in(&self) -> bool {
        self.is_stand_in
    }

    pub(crate) fn is_failed(&self) -> bool {
        self.closed.load(Ordering::Relaxed) || self.lock_replica().role() == Role::Down
    }

    /// The same, but `false` while its lock is stuck. Waiters are told if it fails after that.
    pub(super) fn is_known_failed(&self) -> bool {
        self.is_closed()
            || self
                .lock_replica_unless_stuck()
                .is_some_and(|it| it.role() == Role::Down)
    }

    /// Damage was found below the watermark: what lies before it stays readable, up to `end`.
    pub(crate) fn quarantine(&self, damage: Corruption, end: LogPosition) {
        self.lock_replica().quarantine(damage, end);
        self.announce_failure();
    }

    /// It is out of service until a restart.
    pub(crate) fn poison(&self, reason: String) {
        self.lock_replica().poison(reason);
        self.announce_failure();
    }

    /// The topic is gone: nothing more is appended, no file is made or renamed, and nobody waits any longer.
    pub(crate) fn close(&self) {
        self.close_if(|_| true);
    }

    /// The same, if the replica may go; whether it does. It promises nothing to others from then on.
    pub(crate) fn close_if(&self, may_go: impl FnOnce(&Replica) -> bool) -> bool {
        let replica = self.lock_replica();
        if !may_go(&replica) {
            return false;
        }
        self.closed.store(true, Ordering::Relaxed);
        drop(replica);
        // Nothing gets a name in a directory that is offline, and who is at it may never end.
        if !self.dir().is_offline() {
            self.reader.files().let_go();
        }
        self.announce_failure();
        true
    }

    /// Whether the topic is gone.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }
}

/// The data directory may have been named as seen from the broker's working directory.
fn with_whole_path(damage: &Corruption) -> Corruption {
    let file = std::path::absolute(&damage.file).map_or(damage.file.clone(), |file| file.display().to_string());
    Corruption { file, ..damage.clone() }
}
