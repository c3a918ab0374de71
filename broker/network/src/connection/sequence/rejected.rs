//! The retriable errors with which a connection's batches were last rejected.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kafka_protocol::error::ResponseError;
use weir_wire::produce::{ProducePartition, ProduceTopic};

use super::{BatchSequence, MAX_FOLLOWING_BATCHES};
use crate::connection::MAX_TRACKED_PARTITIONS;

/// This long after the last rejection, no affected batch is still in flight.
const EXPIRY: Duration = Duration::from_secs(30);

/// The partitions for which a batch on this connection was rejected.
#[derive(Debug, Default)]
pub(super) struct RejectedBatches(Mutex<Option<Rejections>>);

#[derive(Debug)]
struct Rejections {
    /// Keyed by a hash of the topic and partition.
    by_partition: HashMap<u64, Rejection>,
    last_rejected_at: Instant,
}

#[derive(Debug)]
struct Rejection {
    error: ResponseError,
    /// The earliest rejected batch.
    batch: BatchSequence,
    /// How many more batches may get this error.
    remaining: u8,
}

impl Rejections {
    fn key(&self, topic: &ProduceTopic, produced: &ProducePartition) -> u64 {
        self.by_partition
            .hasher()
            .hash_one((&*topic.name, topic.id, produced.index))
    }
}

impl RejectedBatches {
    pub(super) fn is_empty(&self) -> bool {
        self.entries().as_ref().is_none_or(|it| it.by_partition.is_empty())
    }

    /// The error for a batch that follows a rejected one, if `leaves_gap(producer_id)` confirms the gap.
    pub(super) fn inherited_error(
        &self,
        topic: &ProduceTopic,
        produced: &ProducePartition,
        leaves_gap: impl FnOnce(i64) -> bool,
    ) -> Option<ResponseError> {
        let mut entries = self.entries();
        let entries = entries.as_mut()?;
        let (key, batch) = (entries.key(topic, produced), BatchSequence::of(produced)?);
        let entry = entries.by_partition.get_mut(&key)?;
        (entry.remaining > 0 && batch.follows(entry.batch) && leaves_gap(batch.producer.0)).then(|| {
            entry.remaining -= 1;
            entry.error
        })
    }

    /// Records a batch's own result, as opposed to an inherited error.
    pub(super) fn record(&self, topic: &ProduceTopic, produced: &ProducePartition, code: i16) {
        // Corruption affects only that batch, and librdkafka does not retry it.
        let is_transient = |error: &ResponseError| error.is_retriable() && *error != ResponseError::CorruptMessage;
        let error = ResponseError::try_from_code(code).filter(is_transient);
        let mut guard = self.entries();
        if error.is_none() && guard.is_none() {
            return;
        }
        let Some(batch) = BatchSequence::of(produced) else {
            return;
        };
        let entries = guard.get_or_insert_with(|| Rejections {
            by_partition: HashMap::new(),
            last_rejected_at: Instant::now(),
        });
        let key = entries.key(topic, produced);
        let earliest = entries.by_partition.get(&key).map(|entry| entry.batch);
        match error {
            Some(error) if earliest.is_some() || entries.by_partition.len() < MAX_TRACKED_PARTITIONS => {
                let batch = earliest.filter(|earliest| batch.follows(*earliest)).unwrap_or(batch);
                let remaining = MAX_FOLLOWING_BATCHES;
                entries.by_partition.insert(
                    key,
                    Rejection {
                        error,
                        batch,
                        remaining,
                    },
                );
                entries.last_rejected_at = Instant::now();
            }
            // A late result for an earlier batch must not clear the rejection.
            None if earliest.is_some_and(|earliest| !earliest.follows(batch)) => _ = entries.by_partition.remove(&key),
            _ => {}
        }
    }

    fn entries(&self) -> MutexGuard<'_, Option<Rejections>> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.take_if(|entries| entries.by_partition.is_empty() || entries.last_rejected_at.elapsed() > EXPIRY);
        entries
    }
}

#[cfg(test)]
pub(super) mod tests {
    use storage::compression::Codec;
    use storage::record_batch::BatchBuilder;

    use super::*;

    const NOT_LEADER: i16 = 6;
    const FULL: i16 = 56;

    pub(in super::super) fn produce_batch(index: i32, sequence: i32) -> (ProduceTopic, ProducePartition) {
        let mut batch = BatchBuilder::new(Codec::None).producer(7, 0, sequence);
        batch.push(0, None, Some(b"v"), &[]);
        let topic = ProduceTopic {
            name: "t".into(),
            id: uuid::Uuid::nil(),
            partitions: Vec::new(),
        };
        let records = Some(batch.build());
        (topic, ProducePartition { index, records })
    }

    fn record(rejected: &RejectedBatches, index: i32, sequence: i32, code: i16) {
        let (topic, produced) = produce_batch(index, sequence);
        rejected.record(&topic, &produced, code);
    }

    fn inherited_code(rejected: &RejectedBatches, index: i32, sequence: i32) -> i16 {
        let (topic, produced) = produce_batch(index, sequence);
        let error = rejected.inherited_error(&topic, &produced, |_| true);
        error.map_or(0, |error| error.code())
    }

    #[test]
    fn only_in_flight_batches_inherit_the_error() {
        let rejected = RejectedBatches::default();
        record(&rejected, 0, i32::MAX, NOT_LEADER);
        assert_eq!(
            [inherited_code(&rejected, 1, 0), inherited_code(&rejected, 0, i32::MAX)],
            [0, 0]
        );
        assert_eq!(
            [0, 1, 2, 3, 4].map(|it| inherited_code(&rejected, 0, it)),
            [6, 6, 6, 6, 0]
        );
    }

    #[test]
    fn accepting_earliest_rejected_batch_clears_the_error() {
        let rejected = RejectedBatches::default();
        record(&rejected, 0, 5, NOT_LEADER);
        record(&rejected, 0, 6, FULL);
        record(&rejected, 0, 4, 0);
        assert_eq!(inherited_code(&rejected, 0, 6), FULL);
        record(&rejected, 0, 5, 0);
        assert_eq!(inherited_code(&rejected, 0, 6), 0);
        assert!(rejected.entries().is_none());
    }

    #[test]
    fn corrupt_batch_error_is_not_inherited() {
        let rejected = RejectedBatches::default();
        record(&rejected, 0, 0, ResponseError::CorruptMessage.code());
        assert_eq!(inherited_code(&rejected, 0, 1), 0);
    }

    #[test]
    fn bounds_tracked_partitions() {
        let rejected = RejectedBatches::default();
        (0..=MAX_TRACKED_PARTITIONS as i32).for_each(|index| record(&rejected, index, 0, NOT_LEADER));
        assert_eq!(
            [
                inherited_code(&rejected, 0, 1),
                inherited_code(&rejected, MAX_TRACKED_PARTITIONS as i32, 1)
            ],
            [NOT_LEADER, 0]
        );
    }
}
