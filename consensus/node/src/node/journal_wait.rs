//! Retries an append that arrived between a write to the journal and its sync.
//!
//! A leader takes no batch in that window, which follows each DeleteRecords, membership change and tiered upload. Rejecting the batch
//! would make its producer back off, and would lose it with `acks=0`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use consensus::{Append, AppendError};

use super::Node;
use crate::store::flush::Urgency;
use crate::store::partition::Partition;

/// Far longer than a sync. After that the producer is told to retry.
const MAX_WAIT: Duration = Duration::from_secs(5);

impl Node {
    /// Repeats `append`, which has failed with [`AppendError::NotReady`], once the partition's journal entries are synced. It blocks.
    pub fn append_after_journal_sync(
        &self,
        partition: &Arc<Partition>,
        mut append: impl FnMut() -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        let (deadline, mut synced) = (Instant::now() + MAX_WAIT, None);
        loop {
            let barrier = partition.with_replica(|replica| Ok(replica.append_barrier())).flatten();
            // If the barrier has not moved, the error has another cause.
            let barrier = barrier.filter(|it| Some(*it) != synced).ok_or(AppendError::NotReady)?;
            self.flusher.push(partition, Urgency::Now);
            if !self.context.journal.wait_until_synced(barrier, deadline) {
                return Err(AppendError::NotReady);
            }
            match append() {
                Err(AppendError::NotReady) => synced = Some(barrier),
                appended => return appended,
            }
        }
    }
}
