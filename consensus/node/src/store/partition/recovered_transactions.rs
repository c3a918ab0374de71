//! Ends the transactions that are open in the log from which an unclean recovery continues.
//!
//! Such a transaction may have lost its marker or some of its records. Left open, it would be committed by its producer's next
//! commit marker, even if it was aborted.
//!
//! Order: the markers are synced when the replica is reopened, before the journal records the recovery. A crash in between starts
//! the recovery over, with fewer open transactions.

use consensus::{Replica, ReplicaError};
use storage::journal::EntryKind;
use storage::log::{Log, StopKind};
use storage::planted::Bug;
use storage::record_batch::Marker;

use super::open::OpenPartition;

impl OpenPartition<'_> {
    /// Aborts the open transactions of the surviving `replica`, and returns it reopened if there were any.
    pub(super) fn abort_open_transactions(&mut self, mut replica: Replica) -> Result<Replica, ReplicaError> {
        // The repair of a corrupt log aborts them itself. A mirror copies its markers from the link's source again.
        let is_resolved_later = replica.damage().is_some() || self.settings.link.is_some();
        if is_resolved_later
            || self.has_all_committed_entries(&replica)
            || Bug::RecoveryLeavesTransactionsOpen.is_planted()
        {
            return Ok(replica);
        }
        let markers = replica.with_log(|log| abort_markers(log))?;
        if markers.is_empty() {
            return Ok(replica);
        }
        drop(replica);
        tracing::warn!(dir = %self.files.dir.display(), transactions = markers.len(), "unclean recovery: aborting the open transactions");
        // The log has been recovered in this run.
        self.stop = StopKind::Killed;
        self.reload_state();
        self.append_markers(&markers)?;
        self.open()
    }

    /// Whether no entry can have been committed without this replica, because every majority includes it. The coordinators then
    /// still send the markers that it lacks.
    fn has_all_committed_entries(&self, replica: &Replica) -> bool {
        let (members, state) = (replica.membership(), &self.state);
        let applied = state.checkpoint.as_ref().map_or(0, |it| it.membership_index);
        let mut unapplied = state.entries.iter().filter(|it| it.index > applied);
        members.voters.len() <= 2
            && state.member.is_some_and(|own| members.voters.contains(&own))
            && members.outgoing.is_empty()
            && unapplied.all(|it| it.kind != EntryKind::ConfChange)
            && state.caching.is_none()
    }

    /// Appends transaction markers in the log's last term, as that term's leader would have. They are synced when the
    /// replica is next opened.
    pub(super) fn append_markers(&mut self, markers: &[Marker]) -> Result<(), ReplicaError> {
        if markers.is_empty() {
            return Ok(());
        }
        let mut replica = self.open()?;
        let epoch = replica.reach().map_or(0, |it| it.last_term as i32);
        self.journal.sync()?;
        for marker in markers {
            let batch = marker.batch(self.now_ms);
            let appended = replica.with_log(|log| log.append(&batch.header, &batch.bytes, epoch, self.now_ms))?;
            appended.map_err(|error| ReplicaError::Unavailable(error.to_string()))?;
        }
        self.reload_state();
        Ok(())
    }
}

/// The markers keep both epochs, so they fence neither the producer nor its coordinator.
fn abort_markers(log: &Log) -> Vec<Marker> {
    let open = log.producers().iter();
    open.filter(|(_, it)| it.transaction_first_offset().is_some())
        .map(|(producer_id, it)| Marker {
            producer_id,
            producer_epoch: it.epoch(),
            coordinator_epoch: it.coordinator_epoch().max(0),
            commits: false,
        })
        .collect()
}
