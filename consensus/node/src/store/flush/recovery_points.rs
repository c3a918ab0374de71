//! Writes each flushed partition's *mark* (its synced offset and Raft progress) to the journal, to shorten recovery.
//!
//! Invariant: a replica stays locked from taking its mark until the journal append. A mark written after a truncation
//! of the data that it covers would look like corruption.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use storage::journal::{GroupId, Record};

use crate::store::context::NodeContext;
use crate::store::partition::Partition;

/// The maximum time between writing a mark and syncing it.
const MAX_SYNC_DELAY_MS: u64 = 800;
/// The replicas of one journal write are all locked for its duration.
const RECOVERY_POINTS_PER_WRITE: usize = 64;

/// The partitions whose progress has yet to be written to the journal.
#[derive(Default)]
pub(super) struct PendingRecoveryPoints {
    waiting: Mutex<Vec<Arc<Partition>>>,
    /// A writer locks several replicas in the order of their flushes, so two writers could deadlock.
    writing: Mutex<()>,
}

impl PendingRecoveryPoints {
    /// Queues these partitions for the next `write`.
    pub(super) fn schedule(&self, partitions: Vec<Arc<Partition>>) {
        let mut waiting = self.waiting.lock();
        for partition in partitions {
            if !partition.mark_pending.swap(true, Ordering::AcqRel) {
                waiting.push(partition);
            }
        }
    }

    /// Appends the queued partitions' marks to the journal, without syncing.
    pub(super) fn write(&self, context: &NodeContext) {
        let _only_writer = self.writing.lock();
        let mut partitions = std::mem::take(&mut *self.waiting.lock());
        for partition in &partitions {
            partition.mark_pending.store(false, Ordering::Release);
        }
        partitions.retain(|partition| !partition.is_closed());
        for chunk in partitions.chunks(RECOVERY_POINTS_PER_WRITE) {
            let mut records: Vec<(GroupId, Record)> = Vec::new();
            let mut replicas: Vec<_> = chunk.iter().map(|partition| partition.lock_replica()).collect();
            for (partition, replica) in chunk.iter().zip(&mut replicas).filter(|(it, _)| !it.is_closed()) {
                records.extend(replica.take_mark().into_iter().map(|record| (partition.id, record)));
            }
            if let Err(error) = context.journal.append_lazily(&records, context.clock.monotonic_ms()) {
                if let Some(repeated) = context.rate_limit_log("marks", &error) {
                    tracing::warn!(%error, repeated, "cannot record the synced offsets in the journal; the next start will read more data");
                }
                replicas.iter_mut().for_each(|replica| replica.mark_refused());
                self.schedule(chunk.to_vec());
            }
        }
    }

    /// Whether unsynced journal records are old enough that the next pass must sync them.
    pub(super) fn is_sync_due(context: &NodeContext, now_ms: u64) -> bool {
        let oldest = context.journal.lazy_since();
        oldest.is_some_and(|since| since + MAX_SYNC_DELAY_MS <= now_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;
    use crate::fixture::TestNode;

    #[tokio::test]
    async fn concurrent_mark_writers_do_not_deadlock() {
        let mut test = TestNode::start();
        test.create_topic("t", 3, &[]).await;
        test.stop_threads();
        test.node.flusher.write_recovery_points();
        let [a, b, busy] = [0, 1, 2].map(|index| test.node.topics().partition("t", index).unwrap());
        let (marks, held, (done, finished)) = (
            Arc::<PendingRecoveryPoints>::default(),
            busy.lock_replica(),
            mpsc::channel(),
        );
        for order in [vec![a.clone(), busy.clone(), b.clone()], vec![b, a]] {
            marks.schedule(order);
            let (marks, node, done) = (marks.clone(), test.node.clone(), done.clone());
            std::thread::spawn(move || {
                marks.write(&node.context);
                done.send(())
            });
            std::thread::sleep(Duration::from_millis(100));
        }
        drop(held);
        for _ in 0..2 {
            assert_eq!(finished.recv_timeout(Duration::from_secs(30)), Ok(()));
        }
    }
}
