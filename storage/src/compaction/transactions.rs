//! What transactions say of the batches that a round meets, in the order of the log.
//!
//! Invariant: a marker stays, and an aborted transaction's entry with it, in every round that meets a batch of its transaction, even
//! one that this round drops: the segments are replaced one group after the other, and a reader may have seen that batch.

use std::collections::HashSet;

use crate::planted::{Bug, is_planted};
use crate::record_batch::BatchHeader;
use crate::txn_index::{Aborted, AbortedSet};

/// What is to become of a batch.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// Its records are for nobody any more: they were aborted, or it is the marker of a transaction that has no batch left.
    pub(super) may_discard: bool,
    /// It is the marker of this transaction, which readers still have to be told of.
    pub(super) entry: Option<Aborted>,
}

/// The producers with a batch in this round since their last marker.
#[derive(Debug, Default)]
pub(super) struct Begun(HashSet<i64>);

impl Begun {
    /// Takes the next batch.
    pub(super) fn see(&mut self, header: &BatchHeader, aborted: &AbortedSet) -> Verdict {
        if !header.is_of_transaction() {
            return Verdict::default();
        }
        let aborted = aborted.of(header);
        if !header.attributes.is_control() {
            self.0.insert(header.producer_id);
            return Verdict {
                may_discard: aborted.is_some(),
                entry: None,
            };
        }
        let has_batches = self.0.remove(&header.producer_id) && !is_planted(Bug::MarkerDroppedEarly);
        Verdict {
            may_discard: !has_batches,
            entry: aborted.filter(|_| has_batches),
        }
    }
}
