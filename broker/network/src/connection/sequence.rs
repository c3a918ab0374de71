//! Keeps a connection's idempotent batches in sequence across transient rejections.
//!
//! A producer has up to five batches per partition in flight. If one is rejected transiently (for example, the leader
//! is not ready), the next has a sequence gap. On that error librdkafka bumps its epoch and resends all unacknowledged
//! batches with new sequence numbers, duplicating any that an earlier leader wrote. If the partition does not know the
//! producer yet, it would accept the next batch out of order. So the batches after a rejected one get the same error.

mod accepted;
mod rejected;

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use storage::journal::GroupId;
use storage::record_batch::BatchHeader;
use weir_wire::produce::{ProducePartition, ProduceTopic};

use accepted::AcceptedBatches;
use rejected::RejectedBatches;

/// Up to this many batches can be in flight after a given one. A gap that persists beyond them is real.
const MAX_FOLLOWING_BATCHES: u8 = 4;

/// The outcomes of a connection's recent idempotent batches.
#[derive(Debug, Default)]
pub struct Sequence {
    rejected: RejectedBatches,
    accepted: AcceptedBatches,
    /// The Produce requests that wait for a round, or behind one that does.
    pub lane: Arc<node::Lane>,
}

/// A replicated partition and this node's leader epoch for it.
pub(crate) type Leadership = (GroupId, i32);

impl Sequence {
    /// The error for a batch that follows one that was rejected, or lost in a leader change. `leaves_gap(producer_id)`
    /// returns whether the earlier batch is still missing.
    pub fn error_behind(
        &self,
        topic: &ProduceTopic,
        produced: &ProducePartition,
        lead: Option<Leadership>,
        leaves_gap: impl Fn(i64) -> bool,
    ) -> Option<ResponseError> {
        if let Some(error) = self.rejected.inherited_error(topic, produced, &leaves_gap) {
            return Some(error);
        }
        let (partition, epoch) = lead?;
        let is_lost = self.accepted.follows_lost_batch(partition, epoch, produced, leaves_gap);
        let error = is_lost.then_some(ResponseError::NotLeaderOrFollower)?;
        // Later batches must not overtake this one, however often it is rejected.
        self.note_refused(topic, produced, error);
        Some(error)
    }

    /// Whether a batch could inherit the error of an earlier one.
    pub fn has_rejections(&self) -> bool {
        !self.rejected.is_empty()
    }

    /// Records a batch that was rejected before it reached the partition.
    pub fn note_refused(&self, topic: &ProduceTopic, produced: &ProducePartition, error: ResponseError) {
        self.rejected.record(topic, produced, error.code());
    }

    /// Records the partition's error code for a batch handled in this leader epoch or a later one.
    pub fn note_answered(
        &self,
        topic: &ProduceTopic,
        produced: &ProducePartition,
        lead: Option<Leadership>,
        code: i16,
    ) {
        self.rejected.record(topic, produced, code);
        if let Some((partition, epoch)) = lead.filter(|_| code == 0) {
            self.accepted.record(partition, epoch, produced);
        }
    }
}

/// The producer id, epoch and base sequence of an idempotent batch.
#[derive(Debug, Clone, Copy)]
struct BatchSequence {
    producer: (i64, i16),
    sequence: i32,
}

impl BatchSequence {
    fn of(produced: &ProducePartition) -> Option<Self> {
        let header = BatchHeader::parse(produced.records.as_ref()?).ok()?;
        header.has_producer().then_some(BatchSequence {
            producer: (header.producer_id, header.producer_epoch),
            sequence: header.base_sequence,
        })
    }

    /// Allows for sequence number wraparound.
    fn follows(self, other: Self) -> bool {
        let ahead = self.sequence.wrapping_sub(other.sequence) & i32::MAX;
        self.producer == other.producer && (1..1 << 30).contains(&ahead)
    }
}
