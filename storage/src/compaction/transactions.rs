//! Tracks transactions during compaction, to find aborted batches and obsolete markers.
//!
//! Invariant: a round that sees any batch of a transaction, even one that it drops, retains the marker and the
//! transaction index entry. Segments are replaced one group at a time, so a reader may already have seen that batch.

use std::collections::HashSet;

use crate::planted::Bug;
use crate::record_batch::BatchHeader;
use crate::txn_index::{Aborted, AbortedSet};

/// How its transaction affects the compaction of a batch.
#[derive(Debug, Default)]
pub(super) struct DiscardDecision {
    /// The batch is aborted, or is the marker of a transaction with no batches left.
    pub(super) may_discard: bool,
    /// For a retained abort marker, the entry to write to the new transaction index.
    pub(super) entry: Option<Aborted>,
}

/// Ids of the producers that have a transactional batch in this round since their last marker.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions(HashSet<i64>);

impl OpenTransactions {
    /// Must be called for each batch, in log order.
    pub(super) fn classify_batch(&mut self, header: &BatchHeader, aborted: &AbortedSet) -> DiscardDecision {
        if !header.is_of_transaction() {
            return DiscardDecision::default();
        }
        let aborted = aborted.of(header);
        if !header.attributes.is_control() {
            self.0.insert(header.producer_id);
            return DiscardDecision {
                may_discard: aborted.is_some(),
                entry: None,
            };
        }
        let has_batches = self.0.remove(&header.producer_id) && !Bug::MarkerDroppedEarly.is_planted();
        DiscardDecision {
            may_discard: !has_batches,
            entry: aborted.filter(|_| has_batches),
        }
    }
}
