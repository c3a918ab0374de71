//! What a leader checks of transactions before it appends (KIP-98, KIP-890), and what a marker ends.
//!
//! Invariant: a transaction begins only on a word of its coordinator that is younger than any marker here that could have ended it.

#[cfg(test)]
mod tests;

use super::{NO_EPOCH, NO_SEQUENCE, ProducerStates, SequenceCheck, SequenceError, is_coordinators};
use crate::planted::{Bug, is_planted};
use crate::record_batch::{Admission, Admitted, BatchHeader, Guard, Marker};

impl ProducerStates {
    /// Whether the coordinator has to be asked before this producer's transactional batch is appended to a log that ends at `log_end`.
    pub fn admission(
        &self,
        producer_id: i64,
        epoch: i16,
        leader_epoch: i32,
        log_end: i64,
    ) -> Result<Admission, SequenceError> {
        match self.get(producer_id) {
            Some(known) if epoch < known.epoch => Err(SequenceError::InvalidProducerEpoch {
                producer_id,
                found: epoch,
                last: known.epoch,
            }),
            _ if self.is_open(producer_id, epoch) => Ok(Admission::Open),
            _ => Ok(Admission::ToVerify(Guard {
                leader_epoch,
                log_end,
                bumps_epochs: false,
            })),
        }
    }

    /// As [`Self::check`], with all that transactions add, for the leader of `leader_epoch`. `batch` is the whole batch.
    pub fn admit(
        &self,
        (header, batch): (&BatchHeader, &[u8]),
        admitted: Admitted,
        leader_epoch: i32,
    ) -> Result<SequenceCheck, SequenceError> {
        let checked = self.check(header);
        if let Ok(SequenceCheck::Duplicate { .. }) | Err(SequenceError::InvalidProducerEpoch { .. }) = checked {
            return checked;
        }
        if let Some(marker) = Marker::read(header, batch) {
            self.check_marker(&marker, admitted == Admitted::InLaterEpoch)?;
        } else if header.is_of_transaction() {
            self.check_beginning(header, admitted, leader_epoch)?;
        } else if checked.is_ok() && self.open_since(header.producer_id).is_some() {
            return Err(SequenceError::TransactionState {
                producer_id: header.producer_id,
                reason: "it has an open transaction in this partition, but the batch is not transactional",
            });
        }
        checked
    }

    /// Where a producer's open transaction begins.
    pub fn open_since(&self, producer_id: i64) -> Option<i64> {
        self.get(producer_id)?.transaction_first_offset
    }

    /// Where the open transactions begin, in no order.
    pub fn open_transactions(&self) -> impl Iterator<Item = i64> {
        self.iter().filter_map(|(_, entry)| entry.transaction_first_offset)
    }

    /// As [`Self::record`], with the marker that is in the batch, if any. Answers where the producer's transaction began that was open
    /// before.
    pub fn record_with(&mut self, header: &BatchHeader, marker: Option<Marker>, append_timestamp: i64) -> Option<i64> {
        let was_open = header.is_of_transaction().then(|| self.open_since(header.producer_id));
        self.record(header, append_timestamp);
        if let Some(marker) = marker {
            self.record_coordinator_epoch(marker.producer_id, marker.coordinator_epoch);
        }
        was_open.flatten()
    }

    fn is_open(&self, producer_id: i64, epoch: i16) -> bool {
        let known = self.get(producer_id);
        known.is_some_and(|known| known.epoch == epoch && known.transaction_first_offset.is_some())
    }

    fn check_beginning(
        &self,
        header: &BatchHeader,
        admitted: Admitted,
        leader_epoch: i32,
    ) -> Result<(), SequenceError> {
        let producer_id = header.producer_id;
        if admitted == Admitted::Unchecked || self.is_open(producer_id, header.producer_epoch) {
            return Ok(());
        }
        let Admitted::Verified(guard) = admitted else {
            let reason = "the batch belongs to no open transaction in this partition";
            return Err(SequenceError::TransactionState { producer_id, reason });
        };
        let known = self.get(producer_id);
        let may_have_ended = match known {
            // Its marker would have a later epoch, and the batch be refused for that. One of the same epoch has ended the one before.
            Some(known) if guard.bumps_epochs && known.epoch == header.producer_epoch => false,
            Some(known) => guard.log_end < known.markers_below,
            None => guard.log_end < self.markers_below,
        };
        if (guard.leader_epoch != leader_epoch || may_have_ended) && !is_planted(Bug::GuardOutlivesMarker) {
            return Err(SequenceError::StaleGuard { producer_id });
        }
        // The coordinator has ended the earlier transaction, so its marker was lost, as in an unclean recovery. This transaction's
        // commit would make its records visible. After this error the producer aborts, which ends both.
        if self.open_since(producer_id).is_some() {
            let reason = "a transaction of an earlier epoch has no marker in this partition";
            return Err(SequenceError::TransactionState { producer_id, reason });
        }
        if guard.bumps_epochs && known.is_none() && header.base_sequence != 0 && !is_coordinators(header) {
            return Err(SequenceError::OutOfOrderSequence {
                producer_id,
                epoch: header.producer_epoch,
                found: header.base_sequence,
                last: NO_SEQUENCE,
                last_epoch: NO_EPOCH,
            });
        }
        Ok(())
    }

    /// Of a marker whose epoch is not older than its producer's.
    fn check_marker(&self, marker: &Marker, bumps_epoch: bool) -> Result<(), SequenceError> {
        let producer_id = marker.producer_id;
        let Some(known) = self.get(producer_id) else {
            return Ok(());
        };
        // It ended the transaction before this one, and comes once more. The last epoch has no later one to be ended by.
        let is_late = bumps_epoch && self.is_open(producer_id, marker.producer_epoch) && known.epoch < i16::MAX;
        if is_late {
            return Err(SequenceError::InvalidProducerEpoch {
                producer_id,
                found: marker.producer_epoch,
                last: known.epoch,
            });
        }
        if marker.coordinator_epoch < known.coordinator_epoch {
            return Err(SequenceError::CoordinatorFenced {
                producer_id,
                found: marker.coordinator_epoch,
                last: known.coordinator_epoch,
            });
        }
        Ok(())
    }
}
