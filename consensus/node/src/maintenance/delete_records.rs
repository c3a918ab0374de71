//! DeleteRecords: the log start offset of partitions is moved by request.
//!
//! Invariant: what is answered as deleted stays deleted over any crash, and no start lies behind what is synced. The
//! journal is told the new starts and synced, once for all partitions of a request; then records below them are hidden.
//! Their segments go with the next retention run.
//!
//! Among several replicas, and in a tiered partition, the group commits first where the log is to begin, so that the next leader knows it. Then each notes it
//! for itself, the leader before it answers.

use std::sync::Arc;

use consensus::{AppendError, Role};
use storage::journal::Record;
use storage::log::LogError;

use super::retention::Retention;
use crate::base::log;
use crate::store::partition::Partition;

const LOG_TARGET: &str = "broker::node::upkeep::delete_records";

/// Why no records of a partition were deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeleteRecordsError {
    /// This node does not lead the partition.
    #[error("this node is not the partition's leader")]
    NotLeader,
    /// The offset is negative, or above the log's end; or the log takes no writes.
    #[error(transparent)]
    Log(#[from] LogError),
    /// What lies below the offset is not synced yet (`write.caching`), or not committed, or the deletion itself is not. It is sent to
    /// the flusher: ask again.
    #[error("the records to delete, or their deletion, are not synced yet")]
    NotSynced,
    /// The partition is out of service, or the journal cannot be written.
    #[error("cannot record the deletion: {0}")]
    Storage(String),
}

impl Retention {
    /// Deletes the records of each partition below its offset. Answers the log start
    /// offset of each. Waits for one sync of the journal.
    pub(crate) fn delete_records(&self, targets: &[(Arc<Partition>, i64)]) -> Vec<Result<i64, DeleteRecordsError>> {
        self.delete(targets, true)
    }

    /// The same for partitions whose logs are to begin at these offsets, as their groups or their leaders say.
    pub(crate) fn follow_starts(&self, targets: &[(Arc<Partition>, i64)]) {
        for (deleted, (partition, offset)) in self.delete(targets, false).iter().zip(targets) {
            if let Err(error) = deleted {
                log::debug!(%partition, offset, %error, "cannot advance to the leader's log start offset; will retry");
            }
        }
    }

    fn delete(&self, targets: &[(Arc<Partition>, i64)], is_asked: bool) -> Vec<Result<i64, DeleteRecordsError>> {
        let planned: Vec<_> = targets
            .iter()
            .map(|(partition, offset)| self.plan_deletion(partition, *offset, is_asked))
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
            let local_start = hidden.ok_or_else(|| out_of_service(partition))?;
            Ok(partition
                .remote_pointer()
                .map_or(local_start, |_| partition.log_start_offset()))
        };
        planned.into_iter().zip(targets).map(hide).collect()
    }

    /// Checks a deletion, and tells the journal of it. Answers the offset that is meant. Where a client asks, this node has to lead.
    fn plan_deletion(
        &self,
        partition: &Arc<Partition>,
        offset: i64,
        is_asked: bool,
    ) -> Result<i64, DeleteRecordsError> {
        let planned = partition.with_replica(|replica| {
            if is_asked && !matches!(replica.role(), Role::Leader(_)) {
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
                // Even if this replica has expired them: the others may still have the records.
                None => partition.has_company() && replica.wanted_start() < offset,
            };
            if is_asked && needs_entry {
                return Ok(Err(match replica.propose_start(offset) {
                    Ok(()) | Err(AppendError::NotReady) => DeleteRecordsError::NotSynced,
                    Err(AppendError::Replica(error)) => return Err(error),
                    Err(_) => DeleteRecordsError::NotLeader,
                }));
            }
            if !is_local {
                return Ok(Ok(offset));
            }
            // Under the replica's lock: the journal has a partition's starts in their order. The mark goes along, so that a
            // start finds no log that begins above what it knows to be committed.
            let records: Vec<_> = replica
                .take_mark()
                .into_iter()
                .chain([Record::StartOffset { offset }])
                .map(|record| (partition.id, record))
                .collect();
            if let Err(error) = self.context.journal.append(&records) {
                replica.mark_refused();
                return Ok(Err(DeleteRecordsError::Storage(error.to_string())));
            }
            replica.with_log(|log| log.note_start(offset))?;
            Ok(Ok(offset))
        });
        let planned = planned.unwrap_or_else(|| Err(out_of_service(partition)));
        if matches!(planned, Err(DeleteRecordsError::NotSynced)) {
            self.flusher.sync_segments(partition);
        }
        planned
    }
}

fn out_of_service(partition: &Partition) -> DeleteRecordsError {
    match partition.out_of_service() {
        Some(reason) => DeleteRecordsError::Storage(reason),
        None => DeleteRecordsError::NotLeader,
    }
}
