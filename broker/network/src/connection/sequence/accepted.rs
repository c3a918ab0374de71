//! The last batch of a connection that each replicated partition accepted.
//!
//! A deposed leader may lose accepted batches and be re-elected before the producer notices. The batches after a lost
//! one then get a retriable error, like those after a [rejected](super::rejected) one.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use storage::journal::GroupId;
use weir_wire::produce::ProducePartition;

use super::{BatchSequence, MAX_FOLLOWING_BATCHES};
use crate::connection::MAX_TRACKED_PARTITIONS;

#[derive(Debug, Default)]
pub(super) struct AcceptedBatches(Mutex<HashMap<GroupId, LastAccepted>>);

#[derive(Debug)]
struct LastAccepted {
    batch: BatchSequence,
    leader_epoch: i32,
    /// How many more batches may get the retriable error.
    remaining: u8,
}

impl AcceptedBatches {
    /// Records a batch accepted in this leader epoch or a later one.
    pub(super) fn record(&self, partition: GroupId, leader_epoch: i32, produced: &ProducePartition) {
        let Some(batch) = BatchSequence::of(produced) else {
            return;
        };
        let mut entries = self.entries();
        if entries.len() >= MAX_TRACKED_PARTITIONS && !entries.contains_key(&partition) {
            entries.clear();
        }
        let remaining = MAX_FOLLOWING_BATCHES;
        entries.insert(
            partition,
            LastAccepted {
                batch,
                leader_epoch,
                remaining,
            },
        );
    }

    /// Whether the batch follows one from an earlier leader epoch that `leaves_gap(producer_id)` reports as lost.
    pub(super) fn follows_lost_batch(
        &self,
        partition: GroupId,
        leader_epoch: i32,
        produced: &ProducePartition,
        leaves_gap: impl FnOnce(i64) -> bool,
    ) -> bool {
        let mut entries = self.entries();
        let Some(last) = entries
            .get_mut(&partition)
            .filter(|it| it.leader_epoch != leader_epoch && it.remaining > 0)
        else {
            return false;
        };
        let follows_lost =
            BatchSequence::of(produced).is_some_and(|it| it.follows(last.batch) && leaves_gap(it.producer.0));
        last.remaining -= u8::from(follows_lost);
        follows_lost
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<GroupId, LastAccepted>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::super::rejected::tests::produce_batch;
    use super::*;

    fn partition(partition: i32) -> GroupId {
        let topic_id = uuid::Uuid::nil();
        GroupId { topic_id, partition }
    }

    #[test]
    fn gap_after_leader_change_is_retriable_for_in_flight_batches() {
        let accepted = AcceptedBatches::default();
        let is_retried = |leader_epoch, sequence| {
            accepted.follows_lost_batch(partition(0), leader_epoch, &produce_batch(0, sequence).1, |_| true)
        };
        accepted.record(partition(0), 3, &produce_batch(0, 5).1);
        assert!(!is_retried(3, 7), "no batch is lost within one leader epoch");
        assert!(!is_retried(5, 5), "this is a retry of the lost batch");
        assert!(!accepted.follows_lost_batch(partition(0), 5, &produce_batch(0, 6).1, |_| false));
        assert_eq!(
            [6, 7, 8, 9, 10].map(|it| is_retried(5, it)),
            [true, true, true, true, false]
        );
    }

    #[test]
    fn bounds_tracked_partitions() {
        let accepted = AcceptedBatches::default();
        (0..=MAX_TRACKED_PARTITIONS as i32)
            .for_each(|index| accepted.record(partition(index), 1, &produce_batch(index, 0).1));
        assert_eq!(accepted.entries().len(), 1);
    }
}
