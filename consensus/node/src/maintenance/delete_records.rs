//! DeleteRecords: advances log start offsets on request.
//!
//! Invariant: an acknowledged deletion survives any crash, and the log start never exceeds the synced end. The new
//! start offsets are written to the journal with one sync per request; then the records below them are hidden. The next
//! retention run removes their segments.
//!
//! A replicated or tiered partition first commits the new start offset through Raft, so that the next leader knows it.
//! Each replica then writes it to its own journal, the leader before it responds.

use std::sync::Arc;

use consensus::{AppendError, Role};
use storage::journal::Record;
use storage::log::LogError;

use super::retention::Retention;
use crate::store::journal::JournalExt;
use crate::store::partition::Partition;

/// Why no records of a partition were deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeleteRecordsError {
    #[error("this node is not the partition's leader")]
    NotLeader,
    /// The offset is negative or above the log end, or the log is not writable.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The records below the offset, or the deletion itself, are not yet synced (`write.caching`) or committed. A flush
    /// was requested; retry.
    #[error("the records to delete, or their deletion, are not synced yet")]
    NotSynced,
    /// The partition is out of service, or the journal cannot be written.
    #[error("cannot record the deletion: {0}")]
    Storage(String),
}

impl Retention {
    /// Deletes each partition's records below the given offset, and returns the new log start offsets. Blocks for one
    /// journal sync.
    pub(crate) fn delete_records(&self, targets: &[(Arc<Partition>, i64)]) -> Vec<Result<i64, DeleteRecordsError>> {
        self.delete(targets, true)
    }

    /// Applies log start offsets that were committed through Raft or sent by the leader.
    pub(crate) fn apply_start_offsets(&self, targets: &[(Arc<Partition>, i64)]) {
        for (deleted, (partition, offset)) in self.delete(targets, false).iter().zip(targets) {
            if let Err(error) = deleted {
                tracing::debug!(%partition, offset, %error, "cannot advance to the leader's log start offset; will retry");
            }
        }
    }

    fn delete(&self, targets: &[(Arc<Partition>, i64)], from_client: bool) -> Vec<Result<i64, DeleteRecordsError>> {
        let planned: Vec<_> = targets
            .iter()
            .map(|(partition, offset)| self.plan_deletion(partition, *offset, from_client))
            .collect();
        let needs_sync = |(target, planned): (&(Arc<Partition>, i64), &Result<i64, _>)| matches!(planned, Ok(offset) if *offset > target.0.reader().start_offset());
        let synced = match targets.iter().zip(&planned).any(needs_sync) {
            true => self.context.journal.sync().map(drop).map_err(|error| error.to_string()),
            false => Ok(()),
        };
        let hide = |(planned, (partition, _)): (Result<i64, _>, &(Arc<Partition>, i64))| {
            let offset = planned?;
            synced.clone().map_err(DeleteRecordsError::Storage)?;
            let hidden = partition.with_replica(|replica| replica.with_log(|log| log.advance_start(offset)));
            let local_start = hidden.ok_or_else(|| out_of_service_error(partition))?;
            Ok(partition
                .remote_pointer()
                .map_or(local_start, |_| partition.log_start_offset()))
        };
        planned.into_iter().zip(targets).map(hide).collect()
    }

    /// Validates a deletion, appends it to the journal, and returns the offset. A client request requires this node to
    /// be the leader.
    fn plan_deletion(
        &self,
        partition: &Arc<Partition>,
        offset: i64,
        from_client: bool,
    ) -> Result<i64, DeleteRecordsError> {
        let planned = partition.with_replica(|replica| {
            if from_client && !matches!(replica.role(), Role::Leader(_)) {
                return Ok(Err(DeleteRecordsError::NotLeader));
            }
            let is_local = match replica.with_log(|log| log.plan_start(offset))? {
                Err(LogError::OutOfRange { .. }) if (0..=replica.reader().end_offset()).contains(&offset) => {
                    return Ok(Err(DeleteRecordsError::NotSynced));
                }
                Err(error) => return Ok(Err(error.into())),
                Ok(is_local) => is_local,
            };
            if is_local && replica.synced_end().is_none_or(|end| end.offset < offset) {
                return Ok(Err(DeleteRecordsError::NotSynced));
            }
            let needs_entry = match partition.committed_start().filter(|(_, pointer)| pointer.is_enabled) {
                Some((start, _)) => start < offset,
                // Needed even if this replica has expired the records: other replicas may still have them.
                None => partition.may_be_replicated() && replica.wanted_start() < offset,
            };
            if from_client && needs_entry {
                return Ok(Err(match replica.propose_start(offset) {
                    Ok(()) | Err(AppendError::NotReady) => DeleteRecordsError::NotSynced,
                    Err(AppendError::Replica(error)) => return Err(error),
                    Err(_) => DeleteRecordsError::NotLeader,
                }));
            }
            if !is_local {
                return Ok(Ok(offset));
            }
            // The replica lock keeps a partition's start offsets in order in the journal. Include the progress mark, so
            // that recovery never finds a log start above the known commit offset.
            let mut records = replica.take_mark();
            records.push(Record::StartOffset { offset });
            if let Err(error) = self.context.journal.append_with_mark(replica, records) {
                return Ok(Err(DeleteRecordsError::Storage(error.to_string())));
            }
            replica.with_log(|log| log.note_start(offset))?;
            Ok(Ok(offset))
        });
        let planned = planned.unwrap_or_else(|| Err(out_of_service_error(partition)));
        if matches!(planned, Err(DeleteRecordsError::NotSynced)) {
            self.flusher.sync_segments(partition);
        }
        planned
    }
}

fn out_of_service_error(partition: &Partition) -> DeleteRecordsError {
    match partition.out_of_service() {
        Some(reason) => DeleteRecordsError::Storage(reason),
        None => DeleteRecordsError::NotLeader,
    }
}
