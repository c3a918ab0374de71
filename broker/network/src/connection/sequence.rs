//! Keeps a connection's idempotent batches in their sequence across moments in which some are not taken.
//!
//! A producer sends up to five batches of a partition without waiting. Where one is turned away for a moment (the leader is
//! not ready yet, say) and the moment ends, the next leaves a gap. Told of the gap, librdkafka takes a new epoch and sends
//! all that is unanswered under new numbers, also what an earlier leader has written: it would be in the log twice. And of a
//! producer that the partition does not know yet the next would be taken, and stand before the first. So the batches behind one
//! that was turned away are told what that one was told.

mod accepted;
mod rejected;

use kafka_protocol::error::ResponseError;
use storage::journal::GroupId;
use storage::record_batch::BatchHeader;
use weir_wire::produce::{ProducePartition, ProduceTopic};

use accepted::AcceptedBatches;
use rejected::RejectedBatches;

/// So many batches can be on their way behind one. A gap that outlasts them is a true one.
const BEHIND: u8 = 4;

/// What has become of the last batches of one connection.
#[derive(Debug, Default)]
pub struct Sequence {
    turned_away: RejectedBatches,
    taken: AcceptedBatches,
}

/// A partition with other replicas, and the epoch in which this node leads it.
pub(crate) type Lead = (GroupId, i32);

impl Sequence {
    /// The error for a batch that follows one which was turned away, or lost with an earlier lead. `leaves_gap` says, by its
    /// producer's id, whether that one is still missing.
    pub fn error_behind(
        &self,
        topic: &ProduceTopic,
        produced: &ProducePartition,
        lead: Option<Lead>,
        leaves_gap: impl Fn(i64) -> bool,
    ) -> Option<ResponseError> {
        if let Some(error) = self.turned_away.error_behind(topic, produced, &leaves_gap) {
            return Some(error);
        }
        let (partition, epoch) = lead?;
        let is_lost = self.taken.is_behind_lost(partition, epoch, produced, leaves_gap);
        let error = is_lost.then_some(ResponseError::NotLeaderOrFollower)?;
        // Those behind it must not get in before it, however often it is told so.
        self.note_refused(topic, produced, error);
        Some(error)
    }

    /// A batch was refused before any log has seen it.
    pub fn note_refused(&self, topic: &ProduceTopic, produced: &ProducePartition, error: ResponseError) {
        self.turned_away.note(topic, produced, error.code());
    }

    /// A partition has answered a batch with this error code, in this lead or a later one.
    pub fn note_answered(&self, topic: &ProduceTopic, produced: &ProducePartition, lead: Option<Lead>, code: i16) {
        self.turned_away.note(topic, produced, code);
        if let Some((partition, epoch)) = lead.filter(|_| code == 0) {
            self.taken.note(partition, epoch, produced);
        }
    }
}

/// A batch of an idempotent producer.
#[derive(Debug, Clone, Copy)]
struct Numbered {
    producer: (i64, i16),
    sequence: i32,
}

impl Numbered {
    fn of(produced: &ProducePartition) -> Option<Self> {
        let header = BatchHeader::parse(produced.records.as_ref()?).ok()?;
        header.has_producer().then_some(Numbered {
            producer: (header.producer_id, header.producer_epoch),
            sequence: header.base_sequence,
        })
    }

    /// Sequences go round.
    fn is_behind(self, other: Self) -> bool {
        let ahead = self.sequence.wrapping_sub(other.sequence) & i32::MAX;
        self.producer == other.producer && (1..1 << 30).contains(&ahead)
    }
}
