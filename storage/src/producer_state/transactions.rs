//! The leader's checks of transactional batches and markers before an append (KIP-98, KIP-890).
//!
//! Invariant: a transaction starts only with a coordinator verification that is newer than any marker that could have
//! ended it.

#[cfg(test)]
mod tests;

use super::{NO_EPOCH, NO_SEQUENCE, ProducerEntry, ProducerStates, SequenceCheck, SequenceError, is_coordinator_batch};
use crate::planted::Bug;
use crate::record_batch::{Admission, Admitted, BatchHeader, Guard, Marker};

impl ProducerStates {
    /// Whether this producer's transactional batch must be verified with the coordinator before it is appended.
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
            _ if self.has_open_txn(producer_id, epoch) => Ok(Admission::Open),
            _ => Ok(Admission::ToVerify(Guard {
                leader_epoch,
                log_end,
                bumps_epochs: false,
            })),
        }
    }

    /// Like [`Self::check`], plus the transaction checks, on the leader of `leader_epoch`. `batch` includes the header.
    pub fn admit(
        &self,
        (header, batch): (&BatchHeader, &[u8]),
        admitted: Admitted,
        leader_epoch: i32,
    ) -> Result<SequenceCheck, SequenceError> {
        let checked = self.check(header);
        match checked {
            Ok(SequenceCheck::Duplicate { base_offset, .. }) => {
                return self.check_retry(header, base_offset, admitted).and(checked);
            }
            Err(SequenceError::InvalidProducerEpoch { .. }) => return checked,
            _ => {}
        }
        if let Some(marker) = Marker::read(header, batch) {
            self.check_marker(&marker, admitted == Admitted::InLaterEpoch)?;
        } else if header.is_of_transaction() {
            self.check_txn_start(header, admitted, leader_epoch)?;
        } else if checked.is_ok() && self.open_since(header.producer_id).is_some() {
            return Err(SequenceError::TransactionState {
                producer_id: header.producer_id,
                reason: "it has an open transaction in this partition, but the batch is not transactional",
            });
        }
        if cfg!(debug_assertions) && checked == Ok(SequenceCheck::New) && !header.attributes.is_control() {
            self.assert_appendable(header, admitted);
        }
        checked
    }

    /// The postcondition of [`Self::admit`] for a new data batch.
    fn assert_appendable(&self, header: &BatchHeader, admitted: Admitted) {
        let (id, epoch) = (header.producer_id, header.producer_epoch);
        let known = self.get(id).filter(|known| known.epoch == epoch);
        let mut cached = known.into_iter().flat_map(|known| known.batches());
        let sequences = (header.base_sequence, header.last_sequence());
        assert!(
            cached.all(|batch| (batch.first_sequence(), batch.last_sequence) != sequences),
            "producer {id} would append the sequences {sequences:?} twice"
        );
        let is_allowed = match (header.is_of_transaction(), self.open_since(id)) {
            (false, open) => open.is_none(),
            (true, Some(_)) => known.is_some() || admitted == Admitted::Unchecked,
            (true, None) => matches!(admitted, Admitted::Verified(_) | Admitted::Unchecked),
        };
        assert!(is_allowed, "producer {id} would write outside a verified transaction");
    }

    /// First offset of a producer's open transaction.
    pub fn open_since(&self, producer_id: i64) -> Option<i64> {
        self.get(producer_id)?.transaction_first_offset
    }

    /// First offsets of all open transactions, unordered.
    pub fn open_transactions(&self) -> impl Iterator<Item = i64> {
        self.iter().filter_map(|(_, entry)| entry.transaction_first_offset)
    }

    /// Like [`Self::record`], given the batch's marker, if any. Returns the first offset of the transaction that was
    /// open before this batch.
    pub fn record_with(&mut self, header: &BatchHeader, marker: Option<Marker>, append_timestamp: i64) -> Option<i64> {
        let was_open = header.is_of_transaction().then(|| self.open_since(header.producer_id));
        self.record(header, append_timestamp);
        if let Some(marker) = marker {
            self.record_coordinator_epoch(marker.producer_id, marker.coordinator_epoch);
        }
        was_open.flatten()
    }

    fn has_open_txn(&self, producer_id: i64, epoch: i16) -> bool {
        let known = self.get(producer_id);
        known.is_some_and(|known| known.epoch == epoch && known.transaction_first_offset.is_some())
    }

    /// Rejects a duplicate of the batch at offset `original` if the producer has begun another transaction since. After an abort,
    /// librdkafka gives new records the sequence numbers of unacknowledged ones. Acknowledging them, as Kafka does, would lose them.
    fn check_retry(&self, header: &BatchHeader, original: i64, admitted: Admitted) -> Result<(), SequenceError> {
        let is_later_txn = |known: &&ProducerEntry| match known.transaction_first_offset {
            Some(first) => original < first && admitted != Admitted::Unchecked,
            None => matches!(admitted, Admitted::Verified(_)),
        };
        match self.get(header.producer_id).filter(is_later_txn) {
            Some(known) if header.is_of_transaction() => Err(SequenceError::OutOfOrderSequence {
                producer_id: header.producer_id,
                epoch: header.producer_epoch,
                found: header.base_sequence,
                last: known.last_sequence(),
                last_epoch: known.epoch,
            }),
            _ => Ok(()),
        }
    }

    fn check_txn_start(
        &self,
        header: &BatchHeader,
        admitted: Admitted,
        leader_epoch: i32,
    ) -> Result<(), SequenceError> {
        let producer_id = header.producer_id;
        if admitted == Admitted::Unchecked || self.has_open_txn(producer_id, header.producer_epoch) {
            return Ok(());
        }
        let Admitted::Verified(guard) = admitted else {
            let reason = "the batch belongs to no open transaction in this partition";
            return Err(SequenceError::TransactionState { producer_id, reason });
        };
        let known = self.get(producer_id);
        let may_have_ended = match known {
            // This transaction's marker would have bumped the epoch and fenced the batch. A marker with the same epoch
            // ended the previous transaction.
            Some(known) if guard.bumps_epochs && known.epoch == header.producer_epoch => false,
            Some(known) => guard.log_end < known.markers_below,
            None => guard.log_end < self.markers_below,
        };
        if (guard.leader_epoch != leader_epoch || may_have_ended) && !Bug::GuardOutlivesMarker.is_planted() {
            return Err(SequenceError::StaleGuard { producer_id });
        }
        // If an earlier transaction is still open here although the coordinator has ended it, its marker was lost, as
        // in an unclean recovery. Committing the new transaction would expose the earlier one's records. After this
        // error the producer aborts, which ends both.
        if self.open_since(producer_id).is_some() {
            let reason = "a transaction of an earlier epoch has no marker in this partition";
            return Err(SequenceError::TransactionState { producer_id, reason });
        }
        if guard.bumps_epochs && known.is_none() && header.base_sequence != 0 && !is_coordinator_batch(header) {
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

    /// Checks a marker whose producer epoch has already been validated.
    fn check_marker(&self, marker: &Marker, bumps_epoch: bool) -> Result<(), SequenceError> {
        let producer_id = marker.producer_id;
        let Some(known) = self.get(producer_id) else {
            return Ok(());
        };
        // Reject a late duplicate of the previous transaction's marker. The maximum epoch is exempt, since it cannot be
        // bumped.
        let is_late = bumps_epoch && self.has_open_txn(producer_id, marker.producer_epoch) && known.epoch < i16::MAX;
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
