mod random;
mod rig;

use kafka_protocol::ResponseError::{
    ConcurrentTransactions, CoordinatorNotAvailable, InvalidProducerIdMapping, InvalidRequest,
    InvalidTransactionTimeout, InvalidTxnState, NotCoordinator, NotEnoughReplicas, ProducerFenced,
};

use super::{Partitions, Producer, Status, Transaction, TransactionConfig, TransactionRequest, record};
use crate::machine::Machine;
use rig::{ID, Rig, TIMEOUT_MS, add, end, init, partitions};

/// A producer that has written to two partitions.
fn with_open_transaction(bumps_epoch: bool) -> (Rig, Producer) {
    let mut rig = Rig::new();
    let producer = rig.call(init(None)).unwrap();
    rig.call(add(producer, &[0, 1], bumps_epoch)).unwrap();
    (rig, producer)
}

#[test]
fn markers_and_response_wait_for_prepare_record_commit() {
    let (mut rig, producer) = with_open_transaction(true);
    let token = rig.submit(end(producer, true, true));
    assert!(rig.orders.is_empty() && rig.reply(token).is_none());
    rig.commit();
    assert_eq!(rig.reply(token), Some(Ok(producer.with_next_epoch())));
    assert_eq!((rig.status(), rig.orders.len()), (Status::PrepareCommit, 1));
    rig.run_until_idle();
    assert_eq!(
        rig.markers,
        [
            (producer.with_next_epoch(), true, 0),
            (producer.with_next_epoch(), true, 1)
        ]
    );
    assert_eq!(rig.status(), Status::CompleteCommit);
}

#[test]
fn next_transaction_waits_for_markers_but_not_complete_record() {
    let (mut rig, producer) = with_open_transaction(true);
    rig.submit(end(producer, true, true));
    rig.commit();
    let next = rig.submit(add(producer.with_next_epoch(), &[2], true));
    assert!(rig.appends.is_empty());
    rig.execute_order(|_| true);
    assert_eq!(rig.appends.len(), 2, "both records share a flush");
    rig.run_until_idle();
    assert_eq!(rig.reply(next), Some(Ok(producer.with_next_epoch())));
}

#[test]
fn markers_are_retried_while_requests_get_concurrent_transactions() {
    let (mut rig, producer) = with_open_transaction(false);
    rig.submit(end(producer, false, false));
    rig.commit();
    let next = rig.submit(add(producer, &[2], false));
    for _ in 0..10 {
        rig.execute_order(|index| index == 0);
        rig.advance(320);
    }
    assert_eq!(rig.markers, [(producer, false, 0)]);
    let later = rig.submit(add(producer, &[2], false));
    assert_eq!(rig.reply(later), Some(Err(ConcurrentTransactions)));
    assert_eq!(
        (rig.status(), rig.reply(next)),
        (Status::PrepareAbort, Some(Err(ConcurrentTransactions)))
    );
    rig.run_until_idle();
    assert_eq!((rig.status(), rig.markers.len()), (Status::CompleteAbort, 2));
}

#[test]
fn late_v2_end_txn_does_not_end_next_transaction() {
    let (mut rig, first) = with_open_transaction(true);
    let second = rig.call(end(first, true, true)).unwrap();
    assert_eq!(rig.call(end(first, true, true)), Ok(second), "a retry");
    assert_eq!(rig.call(end(first, false, true)), Err(InvalidTxnState));
    rig.call(add(second, &[0], true)).unwrap();
    assert_eq!(rig.call(end(first, true, true)), Err(ProducerFenced));
    assert_eq!(rig.status(), Status::Ongoing);
}

#[test]
fn init_producer_id_aborts_open_transaction_and_fences_old_producer() {
    let (mut rig, zombie) = with_open_transaction(false);
    let successor = rig.call(init(None)).unwrap();
    assert_eq!(successor, zombie.with_next_epoch().with_next_epoch());
    assert_eq!(
        rig.markers,
        [
            (zombie.with_next_epoch(), false, 0),
            (zombie.with_next_epoch(), false, 1)
        ]
    );
    rig.call(add(successor, &[0], false)).unwrap();
    for request in [
        init(Some(zombie)),
        add(zombie, &[0], false),
        end(zombie, true, false),
        end(zombie, false, true),
    ] {
        assert_eq!(rig.call(request), Err(ProducerFenced));
    }
    assert_eq!(rig.status(), Status::Ongoing);
}

#[test]
fn zombie_v2_end_txn_is_not_treated_as_retry_of_v1_end_txn() {
    let mut rig = Rig::new();
    let (zombie, successor) = (rig.call(init(None)).unwrap(), rig.call(init(None)).unwrap());
    rig.call(add(successor, &[0], false)).unwrap();
    rig.call(end(successor, false, false)).unwrap();
    assert_eq!(rig.call(end(zombie, false, true)), Err(ProducerFenced));
}

#[test]
fn timeout_counts_from_transaction_start_and_producer_can_reinitialize() {
    let (mut rig, producer) = with_open_transaction(false);
    rig.advance(TIMEOUT_MS - 1);
    rig.call(add(producer, &[2], false)).unwrap();
    // The timeout does not depend on the wall clock.
    rig.now.wall_ms -= 3_600_000;
    rig.advance(1);
    rig.run_until_idle();
    assert_eq!((rig.status(), rig.markers.len()), (Status::CompleteAbort, 3));
    assert_eq!(rig.call(end(producer, true, false)), Err(ProducerFenced));
    rig.reload(false);
    assert_eq!(rig.call(init(Some(producer))), Ok(producer.with_next_epoch()));
}

#[test]
fn loaded_transaction_keeps_remaining_timeout_with_minimum_grace() {
    let grace_ms = TransactionConfig::default().grace_ms;
    for (away_ms, left_ms) in [(1_000, TIMEOUT_MS - 1_000), (10 * TIMEOUT_MS, grace_ms)] {
        let (mut rig, _) = with_open_transaction(true);
        rig.now.wall_ms += away_ms as i64;
        rig.reload(true);
        rig.advance(left_ms - 1);
        assert!(rig.appends.is_empty());
        rig.advance(1);
        rig.run_until_idle();
        assert_eq!(rig.status(), Status::CompleteAbort);
    }
}

#[test]
fn loaded_transaction_gets_full_timeout_without_clock_agreement() {
    let (mut rig, _) = with_open_transaction(true);
    rig.now.wall_ms += 10 * TIMEOUT_MS as i64;
    rig.shard.set_time_agreed(false);
    rig.shard.load_finished(rig.now);
    assert_eq!(rig.shard.next_deadline(), Some(rig.now.monotonic_ms + TIMEOUT_MS));
}

#[test]
fn epoch_exhaustion_allocates_new_producer_id() {
    let last = Producer {
        id: 7,
        epoch: Producer::LAST_EPOCH,
    };
    let at_last_epoch = || Rig::with(&Transaction::empty(last, None, TIMEOUT_MS as i32, rig::BEGIN_MS));
    let mut rig = at_last_epoch();
    rig.call(add(last, &[0], true)).unwrap();
    let ended = rig.submit(end(last, true, true));
    rig.execute_order(|_| true);
    rig.commit();
    let next = rig.reply(ended).unwrap().unwrap();
    assert_eq!(next, Producer::first(rig::FIRST_ID));
    // A new coordinator returns the same new producer id.
    rig.reload(false);
    assert_eq!(rig.call(end(last, true, true)), Ok(next));
    assert_eq!(rig.markers, [(last.with_next_epoch(), true, 0)]);

    let mut rig = at_last_epoch();
    assert_eq!(rig.call(init(Some(last))), Ok(next));
    assert_eq!(rig.call(init(Some(last))), Ok(next), "a retry");
    assert_eq!(rig.call(add(last, &[0], false)), Err(InvalidProducerIdMapping));

    let mut rig = at_last_epoch();
    rig.call(add(last, &[0], false)).unwrap();
    assert_eq!(rig.call(init(None)), Ok(next.with_next_epoch()));
}

#[test]
fn idle_transactional_id_expires_and_frees_memory() {
    let (mut rig, producer) = with_open_transaction(false);
    rig.call(end(producer, true, false)).unwrap();
    rig.advance(TransactionConfig::default().id_expiration_ms - 1);
    assert!(rig.appends.is_empty() && rig.shard.weight() > 0);
    rig.advance(1);
    rig.run_until_idle();
    assert_eq!((rig.shard.weight(), rig.shard.next_deadline()), (0, None));
    assert_eq!(rig.call(add(producer, &[0], false)), Err(InvalidProducerIdMapping));
    rig.reload(false);
    assert_eq!(rig.shard.get(ID), None);
}

#[test]
fn failed_append_leaves_state_unchanged() {
    let (mut rig, producer) = with_open_transaction(true);
    let (ended, queued) = (rig.submit(end(producer, true, true)), rig.submit(init(None)));
    rig.fail(NotEnoughReplicas);
    let refused = Some(Err(CoordinatorNotAvailable));
    assert_eq!((rig.reply(ended), rig.reply(queued)), (refused, refused));
    assert_eq!(rig.status(), Status::Ongoing);
    let lost = rig.submit(end(producer, true, true));
    rig.reload(false);
    assert_eq!(
        (rig.reply(lost), rig.status()),
        (Some(Err(NotCoordinator)), Status::Ongoing)
    );
}

#[test]
fn verifies_only_partitions_added_to_open_transaction() {
    let (mut rig, producer) = with_open_transaction(false);
    let unlisted = |rig: &mut Rig| {
        let partitions = partitions(&[1, 2]);
        let token = rig.submit(TransactionRequest::Verify { producer, partitions });
        let reply = rig.replies.remove(&token).unwrap();
        assert!(!reply.is_written);
        reply.result.unwrap().unlisted
    };
    assert_eq!(unlisted(&mut rig), partitions(&[2]));
    rig.call(end(producer, true, false)).unwrap();
    assert_eq!(unlisted(&mut rig), partitions(&[1, 2]));
}

#[test]
fn rejects_invalid_transactional_id_and_timeout() {
    let config = TransactionConfig::default();
    for id in [String::new(), "x".repeat(32_768)] {
        assert_eq!(super::check_request(&config, &id, &init(None)), Err(InvalidRequest));
    }
    for timeout_ms in [0, -1, config.max_timeout_ms + 1] {
        let request = TransactionRequest::Init {
            timeout_ms,
            known: None,
        };
        assert_eq!(
            super::check_request(&config, ID, &request),
            Err(InvalidTransactionTimeout)
        );
    }
}

#[test]
fn records_round_trip_and_version_0_decodes() {
    let producer = Producer { id: 1, epoch: 2 };
    let mut stored = Transaction::empty(producer, None, 3, 4);
    (stored.status, stored.started_ms) = (Status::PrepareAbort, 5);
    stored.partitions = Partitions::from([("t".into(), 6)]);
    let mut old = vec![0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 2, 0, 0, 0, 3, 3];
    old.extend([0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1, 0, 0, 0, 6]);
    old.extend([4_i64, 5].map(i64::to_be_bytes).concat());
    assert_eq!(record::read_value(&old), Ok(Some(stored.clone())));
    (stored.previous, stored.next_id, stored.bumps_epoch) = (Some(producer), Some(9), true);
    stored.partitions.extend([("t".into(), 7), ("u".into(), 0)]);
    let value = record::encode_value(&stored);
    assert_eq!(record::read_value(&value), Ok(Some(stored)));
    assert!((0..value.len()).all(|cut| record::read_value(&value[..cut]).is_err()));
    assert_eq!(record::read_key(&record::encode_key(ID)), Ok(Some(ID)));
}
