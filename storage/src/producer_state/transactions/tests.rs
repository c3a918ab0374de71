use super::*;
use crate::compression::Codec;
use crate::record_batch::{BatchBuilder, ProducedBatch};

const ID: i64 = 7;
const LEADER: i32 = 3;

/// The producers of a log that ends at `end`.
struct Leader {
    states: ProducerStates,
    end: i64,
}

impl Leader {
    fn new(max_producers: usize) -> Self {
        Leader {
            states: ProducerStates::new(max_producers),
            end: 0,
        }
    }

    fn append(&mut self, batch: &ProducedBatch, admitted: Admitted) -> Result<SequenceCheck, SequenceError> {
        let checked = self.states.admit((&batch.header, &batch.bytes), admitted, LEADER)?;
        if checked == SequenceCheck::New {
            let header = BatchHeader {
                base_offset: self.end,
                ..batch.header
            };
            self.states.record_with(&header, Marker::read(&header, &batch.bytes), 0);
            self.end = header.next_offset();
        }
        Ok(checked)
    }

    fn guard(&self, epoch: i16) -> Guard {
        match self.states.admission(ID, epoch, LEADER, self.end) {
            Ok(Admission::ToVerify(guard)) => guard,
            other => panic!("{other:?}"),
        }
    }

    fn begin(&mut self, epoch: i16, sequence: i32) -> Result<SequenceCheck, SequenceError> {
        self.append(&records(epoch, sequence), Admitted::Verified(self.guard(epoch)))
    }
}

fn built(mut batch: BatchBuilder) -> ProducedBatch {
    let bytes = batch.push(0, None, None, &[]).build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}

fn records(epoch: i16, sequence: i32) -> ProducedBatch {
    built(
        BatchBuilder::new(Codec::None)
            .producer(ID, epoch, sequence)
            .transactional(),
    )
}

fn marker(producer_epoch: i16, coordinator_epoch: i32) -> ProducedBatch {
    let marker = Marker {
        producer_id: ID,
        producer_epoch,
        coordinator_epoch,
        commits: true,
    };
    marker.batch(0)
}

fn is_invalid_txn_state(result: Result<SequenceCheck, SequenceError>) -> bool {
    matches!(result, Err(SequenceError::TransactionState { .. }))
}

fn is_stale(result: Result<SequenceCheck, SequenceError>) -> bool {
    matches!(result, Err(SequenceError::StaleGuard { .. }))
}

#[test]
fn marker_matches_kafka_control_batch_format() {
    let batch = marker(2, 0x0102);
    assert_eq!(
        batch.bytes[crate::record_batch::HEADER_LEN..],
        [32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 1, 2, 0]
    );
    assert_eq!((batch.header.attributes.0, batch.header.base_sequence), (0x30, -1));
    assert_eq!(
        Marker::read(&batch.header, &batch.bytes).unwrap().batch(0).bytes,
        batch.bytes
    );
    assert!((0..batch.bytes.len()).all(|len| Marker::read(&batch.header, &batch.bytes[..len]).is_none()));
}

#[test]
fn only_first_batch_of_transaction_needs_verification() {
    let mut leader = Leader::new(10);
    assert!(is_invalid_txn_state(leader.append(&records(0, 0), Admitted::IfOpen)));
    leader.begin(0, 0).unwrap();
    assert_eq!(leader.states.admission(ID, 0, LEADER, 1), Ok(Admission::Open));
    leader.append(&records(0, 1), Admitted::IfOpen).unwrap();
    let plain = built(BatchBuilder::new(Codec::None).producer(ID, 0, 2));
    assert!(is_invalid_txn_state(leader.append(&plain, Admitted::Unchecked)));
    leader.append(&marker(0, 0), Admitted::IfOpen).unwrap();
    assert!(is_invalid_txn_state(leader.append(&records(0, 2), Admitted::IfOpen)));
    let repeat = leader.append(&records(0, 1), Admitted::IfOpen);
    assert!(matches!(repeat, Ok(SequenceCheck::Duplicate { base_offset: 1, .. })));
    leader.append(&records(0, 2), Admitted::Unchecked).unwrap();
}

#[test]
fn new_transaction_cannot_reuse_sequence_numbers_of_previous_one() {
    let mut leader = Leader::new(10);
    let concurrent_retry = Admitted::Verified(leader.guard(0));
    leader.begin(0, 0).unwrap();
    let retry = leader.append(&records(0, 0), concurrent_retry);
    assert!(matches!(retry, Ok(SequenceCheck::Duplicate { base_offset: 0, .. })));
    leader.append(&marker(0, 0), Admitted::IfOpen).unwrap();
    let reused = leader.begin(0, 0);
    assert!(matches!(reused, Err(SequenceError::OutOfOrderSequence { .. })));
    assert_eq!(leader.begin(0, 1), Ok(SequenceCheck::New));
    let overtaken = leader.append(&records(0, 0), Admitted::IfOpen);
    assert!(matches!(overtaken, Err(SequenceError::OutOfOrderSequence { .. })));
}

/// Whether a batch is rejected if its verification started before the producer's first marker.
fn rejects_after_marker(between: impl Fn(&mut ProducerStates)) -> bool {
    let mut leader = Leader::new(10);
    let guard = leader.guard(0);
    leader.append(&marker(0, 0), Admitted::IfOpen).unwrap();
    between(&mut leader.states);
    is_stale(leader.append(&records(0, 0), Admitted::Verified(guard))) && leader.begin(0, 0).is_ok()
}

#[test]
fn verification_is_stale_after_marker_or_leader_change() {
    assert!(rejects_after_marker(|_| ()));
    assert!(rejects_after_marker(|states| assert_eq!(states.expire(10, 1), 1)));
    assert!(rejects_after_marker(|states| {
        let mut again = ProducerStates::decode_snapshot(&states.encode_snapshot(), 10).unwrap();
        again.adopt_below(states, 1);
        *states = again;
    }));
    let (leader, batch) = (Leader::new(10), records(0, 0));
    let admitted = Admitted::Verified(leader.guard(0));
    assert!(is_stale(leader.states.admit(
        (&batch.header, &batch.bytes),
        admitted,
        LEADER + 1
    )));
}

/// With transaction version 2, a producer learns its next epoch and can send before the markers are written.
#[test]
fn previous_transactions_marker_does_not_invalidate_v2_verification() {
    let mut leader = Leader::new(10);
    leader.begin(0, 0).unwrap();
    let next = Admitted::Verified(leader.guard(1).bumping_epochs());
    leader.append(&marker(1, 0), Admitted::InLaterEpoch).unwrap();
    leader.append(&records(1, 0), next).unwrap();
    let next = Admitted::Verified(leader.guard(2).bumping_epochs());
    for epoch in [2, 3] {
        leader.append(&marker(epoch, 0), Admitted::InLaterEpoch).unwrap();
    }
    let late = leader.append(&records(2, 0), next);
    assert!(matches!(late, Err(SequenceError::InvalidProducerEpoch { .. })));
}

#[cfg(feature = "test-support")]
#[test]
fn planted_stale_verification_bug_is_caught() {
    crate::planted::plant(Some(Bug::GuardOutlivesMarker));
    assert!(!rejects_after_marker(|_| ()));
    crate::planted::plant(None);
}

#[test]
fn rejects_markers_with_stale_producer_or_coordinator_epoch() {
    let is_old = |result| matches!(result, Err(SequenceError::InvalidProducerEpoch { .. }));
    let mut leader = Leader::new(10);
    leader.begin(1, 0).unwrap();
    assert!(is_old(leader.append(&marker(0, 5), Admitted::IfOpen)));
    assert!(is_old(leader.append(&marker(1, 5), Admitted::InLaterEpoch)));
    leader.append(&marker(2, 5), Admitted::InLaterEpoch).unwrap();
    leader
        .append(&marker(2, 5), Admitted::InLaterEpoch)
        .expect("a marker may be repeated");
    let fenced = leader.append(&marker(2, 4), Admitted::InLaterEpoch);
    assert!(matches!(
        fenced,
        Err(SequenceError::CoordinatorFenced { found: 4, last: 5, .. })
    ));
    assert!(leader.states.admission(ID, 1, LEADER, leader.end).is_err());
    leader.begin(i16::MAX, 0).unwrap();
    leader.append(&marker(i16::MAX, 5), Admitted::InLaterEpoch).unwrap();
    Leader::new(0)
        .append(&marker(0, 0), Admitted::IfOpen)
        .expect("it needs no room");
}

#[test]
fn unknown_v2_producer_must_start_at_sequence_zero() {
    let mut leader = Leader::new(10);
    let admitted = Admitted::Verified(leader.guard(0).bumping_epochs());
    let refused = leader.append(&records(0, 5), admitted);
    assert!(matches!(refused, Err(SequenceError::OutOfOrderSequence { .. })));
    leader.begin(0, 5).unwrap();
}

#[test]
fn coordinator_batches_skip_sequence_check() {
    let mut leader = Leader::new(10);
    assert!(is_invalid_txn_state(leader.append(&records(0, -1), Admitted::IfOpen)));
    leader
        .append(&records(0, -1), Admitted::Verified(leader.guard(0).bumping_epochs()))
        .unwrap();
    assert_eq!(leader.append(&records(0, -1), Admitted::IfOpen), Ok(SequenceCheck::New));
    let again = ProducerStates::decode_snapshot(&leader.states.encode_snapshot(), 10).unwrap();
    assert_eq!(again.open_since(ID), Some(0));
}

#[test]
fn producer_with_ended_transaction_expires_early_near_limit() {
    const DAY_MS: i64 = 86_400_000;
    for (max, expired) in [(1, 1), (10, 0)] {
        let mut leader = Leader::new(max);
        leader.begin(0, 0).unwrap();
        assert_eq!(leader.states.expire(60_000, DAY_MS), 0, "it is open");
        leader.append(&marker(0, 0), Admitted::IfOpen).unwrap();
        assert_eq!(leader.states.expire(59_999, DAY_MS), 0);
        assert_eq!(leader.states.expire(60_000, DAY_MS), expired);
    }
}

#[test]
fn marker_at_producer_limit_adds_no_entry_but_invalidates_verification() {
    let mut leader = Leader::new(0);
    let verified = Admitted::Verified(leader.guard(0));
    leader.append(&marker(0, 0), Admitted::IfOpen).unwrap();
    assert!(leader.states.is_empty());
    leader.states.set_max(1);
    assert!(is_stale(leader.append(&records(0, 0), verified)));
}

#[test]
fn rejects_new_transaction_while_previous_one_lacks_marker() {
    let mut leader = Leader::new(10);
    leader.begin(0, 0).unwrap();
    assert!(is_invalid_txn_state(leader.begin(1, 0)));
    leader.append(&marker(2, 0), Admitted::InLaterEpoch).unwrap();
    assert_eq!(leader.begin(2, 0), Ok(SequenceCheck::New));
}
