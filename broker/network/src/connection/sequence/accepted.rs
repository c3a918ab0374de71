//! The last batch of a connection that each replicated partition accepted.
//!
//! A leader that is deposed may lose what it has taken, and lead again while the producer has not learnt of that yet. The batches
//! behind the lost one then are as those behind one that was [turned away](super::rejected), and are told to come again.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use storage::journal::GroupId;
use weir_wire::produce::ProducePartition;

use super::{BEHIND, Numbered};
use crate::connection::MAX_NOTED;

/// By partition.
#[derive(Debug, Default)]
pub(super) struct AcceptedBatches(Mutex<HashMap<GroupId, Note>>);

#[derive(Debug)]
struct Note {
    batch: Numbered,
    /// The epoch in which this node led then.
    lead: i32,
    /// So many more may be told to come again.
    left: u8,
}

impl AcceptedBatches {
    /// This node has taken a batch while it led in this epoch, or in a later one.
    pub(super) fn note(&self, partition: GroupId, lead: i32, produced: &ProducePartition) {
        let Some(batch) = Numbered::of(produced) else { return };
        let mut notes = self.notes();
        if notes.len() >= MAX_NOTED && !notes.contains_key(&partition) {
            notes.clear();
        }
        let left = BEHIND;
        notes.insert(partition, Note { batch, lead, left });
    }

    /// Whether a batch follows one of an earlier lead. `leaves_gap` says, by its producer's id, whether that one is lost.
    pub(super) fn is_behind_lost(
        &self,
        partition: GroupId,
        lead: i32,
        produced: &ProducePartition,
        leaves_gap: impl FnOnce(i64) -> bool,
    ) -> bool {
        let mut notes = self.notes();
        let Some(note) = notes.get_mut(&partition).filter(|it| it.lead != lead && it.left > 0) else {
            return false;
        };
        let is_so = Numbered::of(produced).is_some_and(|it| it.is_behind(note.batch) && leaves_gap(it.producer.0));
        note.left -= u8::from(is_so);
        is_so
    }

    fn notes(&self) -> MutexGuard<'_, HashMap<GroupId, Note>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::super::rejected::tests::sent;
    use super::*;

    fn partition(partition: i32) -> GroupId {
        let topic_id = uuid::Uuid::nil();
        GroupId { topic_id, partition }
    }

    #[test]
    fn a_gap_is_excused_in_a_later_lead_for_as_many_as_can_be_on_their_way() {
        let taken = AcceptedBatches::default();
        let is_excused = |lead, sequence| taken.is_behind_lost(partition(0), lead, &sent(0, sequence).1, |_| true);
        taken.note(partition(0), 3, &sent(0, 5).1);
        assert!(!is_excused(3, 7), "within a lead nothing is lost");
        assert!(!is_excused(5, 5), "it is the lost one itself");
        assert!(!taken.is_behind_lost(partition(0), 5, &sent(0, 6).1, |_| false));
        assert_eq!(
            [6, 7, 8, 9, 10].map(|it| is_excused(5, it)),
            [true, true, true, true, false]
        );
    }

    #[test]
    fn a_connection_has_notes_of_so_many_partitions_at_most() {
        let taken = AcceptedBatches::default();
        (0..=MAX_NOTED as i32).for_each(|index| taken.note(partition(index), 1, &sent(index, 0).1));
        assert_eq!(taken.notes().len(), 1);
    }
}
