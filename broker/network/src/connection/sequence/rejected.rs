//! The retriable errors with which a connection's batches were last rejected.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kafka_protocol::error::ResponseError;
use weir_wire::produce::{ProducePartition, ProduceTopic};

use super::{BEHIND, Numbered};
use crate::connection::MAX_NOTED;

/// After so long without another refusal none is on its way any more.
const KEPT: Duration = Duration::from_secs(30);

/// The partitions for which a batch on this connection was rejected.
#[derive(Debug, Default)]
pub(super) struct RejectedBatches(Mutex<Option<Notes>>);

#[derive(Debug)]
struct Notes {
    /// By a hash of the partition's name.
    of: HashMap<u64, Note>,
    last: Instant,
}

#[derive(Debug)]
struct Note {
    error: ResponseError,
    /// The earliest batch that was turned away.
    batch: Numbered,
    /// So many more may be told the error.
    left: u8,
}

impl Notes {
    fn key(&self, topic: &ProduceTopic, produced: &ProducePartition) -> u64 {
        self.of.hasher().hash_one((&*topic.name, topic.id, produced.index))
    }
}

impl RejectedBatches {
    /// The error for a batch that follows one which was turned away. `leaves_gap` says, by its producer's id, whether that matters.
    pub(super) fn error_behind(
        &self,
        topic: &ProduceTopic,
        produced: &ProducePartition,
        leaves_gap: impl FnOnce(i64) -> bool,
    ) -> Option<ResponseError> {
        let mut notes = self.notes();
        let notes = notes.as_mut()?;
        let (key, batch) = (notes.key(topic, produced), Numbered::of(produced)?);
        let note = notes.of.get_mut(&key)?;
        (note.left > 0 && batch.is_behind(note.batch) && leaves_gap(batch.producer.0)).then(|| {
            note.left -= 1;
            note.error
        })
    }

    /// Notes the error code that a batch has got for itself.
    pub(super) fn note(&self, topic: &ProduceTopic, produced: &ProducePartition, code: i16) {
        // A corrupt batch says nothing of the moment, and librdkafka does not send it again.
        let passes = |error: &ResponseError| error.is_retriable() && *error != ResponseError::CorruptMessage;
        let error = ResponseError::try_from_code(code).filter(passes);
        let mut all = self.notes();
        if error.is_none() && all.is_none() {
            return;
        }
        let Some(batch) = Numbered::of(produced) else { return };
        let notes = all.get_or_insert_with(|| Notes {
            of: HashMap::new(),
            last: Instant::now(),
        });
        let key = notes.key(topic, produced);
        let noted = notes.of.get(&key).map(|note| note.batch);
        match error {
            Some(error) if noted.is_some() || notes.of.len() < MAX_NOTED => {
                let batch = noted.filter(|noted| batch.is_behind(*noted)).unwrap_or(batch);
                let left = BEHIND;
                notes.of.insert(key, Note { error, batch, left });
                notes.last = Instant::now();
            }
            // One that was sent before it, and has taken longer, says nothing of it.
            None if noted.is_some_and(|noted| !noted.is_behind(batch)) => _ = notes.of.remove(&key),
            _ => {}
        }
    }

    fn notes(&self) -> MutexGuard<'_, Option<Notes>> {
        let mut notes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        notes.take_if(|notes| notes.of.is_empty() || notes.last.elapsed() > KEPT);
        notes
    }
}

#[cfg(test)]
pub(super) mod tests {
    use storage::compression::Codec;
    use storage::record_batch::BatchBuilder;

    use super::*;

    const NOT_LEADER: i16 = 6;
    const FULL: i16 = 56;

    pub(in super::super) fn sent(index: i32, sequence: i32) -> (ProduceTopic, ProducePartition) {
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

    fn note(turned: &RejectedBatches, index: i32, sequence: i32, code: i16) {
        let (topic, produced) = sent(index, sequence);
        turned.note(&topic, &produced, code);
    }

    fn told(turned: &RejectedBatches, index: i32, sequence: i32) -> i16 {
        let (topic, produced) = sent(index, sequence);
        let error = turned.error_behind(&topic, &produced, |_| true);
        error.map_or(0, |error| error.code())
    }

    #[test]
    fn only_as_many_are_told_as_can_be_behind_the_one_turned_away() {
        let turned = RejectedBatches::default();
        note(&turned, 0, i32::MAX, NOT_LEADER);
        assert_eq!([told(&turned, 1, 0), told(&turned, 0, i32::MAX)], [0, 0]);
        assert_eq!([0, 1, 2, 3, 4].map(|it| told(&turned, 0, it)), [6, 6, 6, 6, 0]);
    }

    #[test]
    fn it_ends_when_the_earliest_one_is_taken() {
        let turned = RejectedBatches::default();
        note(&turned, 0, 5, NOT_LEADER);
        note(&turned, 0, 6, FULL);
        note(&turned, 0, 4, 0);
        assert_eq!(told(&turned, 0, 6), FULL);
        note(&turned, 0, 5, 0);
        assert_eq!(told(&turned, 0, 6), 0);
        assert!(turned.notes().is_none());
    }

    #[test]
    fn what_is_wrong_with_a_batch_is_not_told_to_the_next() {
        let turned = RejectedBatches::default();
        note(&turned, 0, 0, ResponseError::CorruptMessage.code());
        assert_eq!(told(&turned, 0, 1), 0);
    }

    #[test]
    fn a_connection_has_notes_of_so_many_partitions_at_most() {
        let turned = RejectedBatches::default();
        (0..=MAX_NOTED as i32).for_each(|index| note(&turned, index, 0, NOT_LEADER));
        assert_eq!(
            [told(&turned, 0, 1), told(&turned, MAX_NOTED as i32, 1)],
            [NOT_LEADER, 0]
        );
    }
}
