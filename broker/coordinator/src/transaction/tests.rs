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
fn no_marker_is_ordered_and_no_client_told_before_the_decision_is_committed() {
    let (mut rig, producer) = with_open_transaction(true);
    let token = rig.ask(end(producer, true, true));
    assert!(rig.orders.is_empty() && rig.reply(token).is_none());
    rig.commit();
    assert_eq!(rig.reply(token), Some(Ok(producer.bumped())));
    assert_eq!((rig.status(), rig.orders.len()), (Status::PrepareCommit, 1));
    rig.settle();
    assert_eq!(
        rig.markers,
        [(producer.bumped(), true, 0), (producer.bumped(), true, 1)]
    );
    assert_eq!(rig.status(), Status::CompleteCommit);
}

#[test]
fn the_next_transaction_waits_for_the_markers_and_not_for_the_record_of_their_end() {
    let (mut rig, producer) = with_open_transaction(true);
    rig.ask(end(producer, true, true));
    rig.commit();
    let next = rig.ask(add(producer.bumped(), &[2], true));
    assert!(rig.appends.is_empty());
    rig.carry_out(|_| true);
    assert_eq!(rig.appends.len(), 2, "one flush takes both");
    rig.settle();
    assert_eq!(rig.reply(next), Some(Ok(producer.bumped())));
}

#[test]
fn a_marker_is_ordered_until_it_is_written_and_who_waits_is_told_to_ask_again() {
    let (mut rig, producer) = with_open_transaction(false);
    rig.ask(end(producer, false, false));
    rig.commit();
    let next = rig.ask(add(producer, &[2], false));
    for _ in 0..10 {
        rig.carry_out(|index| index == 0);
        rig.pass(320);
    }
    assert_eq!(rig.markers, [(producer, false, 0)]);
    let later = rig.ask(add(producer, &[2], false));
    assert_eq!(rig.reply(later), Some(Err(ConcurrentTransactions)));
    assert_eq!(
        (rig.status(), rig.reply(next)),
        (Status::PrepareAbort, Some(Err(ConcurrentTransactions)))
    );
    rig.settle();
    assert_eq!((rig.status(), rig.markers.len()), (Status::CompleteAbort, 2));
}

#[test]
fn a_late_end_of_version_2_does_not_reach_the_next_transaction() {
    let (mut rig, first) = with_open_transaction(true);
    let second = rig.call(end(first, true, true)).unwrap();
    assert_eq!(rig.call(end(first, true, true)), Ok(second), "a repeat");
    assert_eq!(rig.call(end(first, false, true)), Err(InvalidTxnState));
    rig.call(add(second, &[0], true)).unwrap();
    assert_eq!(rig.call(end(first, true, true)), Err(ProducerFenced));
    assert_eq!(rig.status(), Status::Ongoing);
}

#[test]
fn a_new_producer_aborts_what_is_open_and_the_old_one_cannot_return() {
    let (mut rig, zombie) = with_open_transaction(false);
    let successor = rig.call(init(None)).unwrap();
    assert_eq!(successor, zombie.bumped().bumped());
    assert_eq!(rig.markers, [(zombie.bumped(), false, 0), (zombie.bumped(), false, 1)]);
    rig.call(add(successor, &[0], false)).unwrap();
    for ask in [
        init(Some(zombie)),
        add(zombie, &[0], false),
        end(zombie, true, false),
        end(zombie, false, true),
    ] {
        assert_eq!(rig.call(ask), Err(ProducerFenced));
    }
    assert_eq!(rig.status(), Status::Ongoing);
}

#[test]
fn an_idle_zombie_does_not_learn_the_epoch_of_an_older_client() {
    let mut rig = Rig::new();
    let (zombie, successor) = (rig.call(init(None)).unwrap(), rig.call(init(None)).unwrap());
    rig.call(add(successor, &[0], false)).unwrap();
    rig.call(end(successor, false, false)).unwrap();
    assert_eq!(rig.call(end(zombie, false, true)), Err(ProducerFenced));
}

#[test]
fn a_transaction_times_out_from_its_beginning_and_its_producer_can_go_on() {
    let (mut rig, producer) = with_open_transaction(false);
    rig.pass(TIMEOUT_MS - 1);
    rig.call(add(producer, &[2], false)).unwrap();
    // The wall clock has no say.
    rig.now.wall_ms -= 3_600_000;
    rig.pass(1);
    rig.settle();
    assert_eq!((rig.status(), rig.markers.len()), (Status::CompleteAbort, 3));
    assert_eq!(rig.call(end(producer, true, false)), Err(ProducerFenced));
    rig.reload(false);
    assert_eq!(rig.call(init(Some(producer))), Ok(producer.bumped()));
}

#[test]
fn a_loaded_transaction_keeps_its_time_but_for_a_grace() {
    let grace_ms = TransactionConfig::default().grace_ms;
    for (away_ms, left_ms) in [(1_000, TIMEOUT_MS - 1_000), (10 * TIMEOUT_MS, grace_ms)] {
        let (mut rig, _) = with_open_transaction(true);
        rig.now.wall_ms += away_ms as i64;
        rig.reload(true);
        rig.pass(left_ms - 1);
        assert!(rig.appends.is_empty());
        rig.pass(1);
        rig.settle();
        assert_eq!(rig.status(), Status::CompleteAbort);
    }
}

#[test]
fn a_transaction_loaded_without_an_agreed_time_gets_its_whole_timeout() {
    let (mut rig, _) = with_open_transaction(true);
    rig.now.wall_ms += 10 * TIMEOUT_MS as i64;
    rig.shard.set_time_agreed(false);
    rig.shard.load_finished(rig.now);
    assert_eq!(rig.shard.next_deadline(), Some(rig.now.monotonic_ms + TIMEOUT_MS));
}

#[test]
fn the_last_epoch_ends_in_a_new_producer_id() {
    let last = Producer {
        id: 7,
        epoch: Producer::LAST_EPOCH,
    };
    let at_last_epoch = || Rig::with(&Transaction::empty(last, None, TIMEOUT_MS as i32, rig::BEGIN_MS));
    let mut rig = at_last_epoch();
    rig.call(add(last, &[0], true)).unwrap();
    let ended = rig.ask(end(last, true, true));
    rig.carry_out(|_| true);
    rig.commit();
    let next = rig.reply(ended).unwrap().unwrap();
    assert_eq!(next, Producer::first(rig::FIRST_ID));
    // Another coordinator goes on with the same one.
    rig.reload(false);
    assert_eq!(rig.call(end(last, true, true)), Ok(next));
    assert_eq!(rig.markers, [(last.bumped(), true, 0)]);

    let mut rig = at_last_epoch();
    assert_eq!(rig.call(init(Some(last))), Ok(next));
    assert_eq!(rig.call(init(Some(last))), Ok(next), "a repeat");
    assert_eq!(rig.call(add(last, &[0], false)), Err(InvalidProducerIdMapping));

    let mut rig = at_last_epoch();
    rig.call(add(last, &[0], false)).unwrap();
    assert_eq!(rig.call(init(None)), Ok(next.bumped()));
}

#[test]
fn an_idle_id_expires_and_holds_nothing_then() {
    let (mut rig, producer) = with_open_transaction(false);
    rig.call(end(producer, true, false)).unwrap();
    rig.pass(TransactionConfig::default().id_expiration_ms - 1);
    assert!(rig.appends.is_empty() && rig.shard.weight() > 0);
    rig.pass(1);
    rig.settle();
    assert_eq!((rig.shard.weight(), rig.shard.next_deadline()), (0, None));
    assert_eq!(rig.call(add(producer, &[0], false)), Err(InvalidProducerIdMapping));
    rig.reload(false);
    assert_eq!(rig.shard.get(ID), None);
}

#[test]
fn a_record_that_is_not_written_changes_nothing() {
    let (mut rig, producer) = with_open_transaction(true);
    let (ended, behind) = (rig.ask(end(producer, true, true)), rig.ask(init(None)));
    rig.fail(NotEnoughReplicas);
    let refused = Some(Err(CoordinatorNotAvailable));
    assert_eq!((rig.reply(ended), rig.reply(behind)), (refused, refused));
    assert_eq!(rig.status(), Status::Ongoing);
    let lost = rig.ask(end(producer, true, true));
    rig.reload(false);
    assert_eq!(
        (rig.reply(lost), rig.status()),
        (Some(Err(NotCoordinator)), Status::Ongoing)
    );
}

#[test]
fn only_listed_partitions_of_an_open_transaction_are_vouched_for() {
    let (mut rig, producer) = with_open_transaction(false);
    let unlisted = |rig: &mut Rig| {
        let partitions = partitions(&[1, 2]);
        let token = rig.ask(TransactionRequest::Verify { producer, partitions });
        let reply = rig.replies.remove(&token).unwrap();
        assert!(!reply.is_written);
        reply.result.unwrap().unlisted
    };
    assert_eq!(unlisted(&mut rig), partitions(&[2]));
    rig.call(end(producer, true, false)).unwrap();
    assert_eq!(unlisted(&mut rig), partitions(&[1, 2]));
}

#[test]
fn what_no_record_could_hold_is_refused() {
    let config = TransactionConfig::default();
    for id in [String::new(), "x".repeat(32_768)] {
        assert_eq!(config.check(&id, &init(None)), Err(InvalidRequest));
    }
    for timeout_ms in [0, -1, config.max_timeout_ms + 1] {
        let ask = TransactionRequest::Init {
            timeout_ms,
            known: None,
        };
        assert_eq!(config.check(ID, &ask), Err(InvalidTransactionTimeout));
    }
}

#[test]
fn records_are_read_back_and_those_of_version_0_too() {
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
    let value = record::value(&stored);
    assert_eq!(record::read_value(&value), Ok(Some(stored)));
    assert!((0..value.len()).all(|cut| record::read_value(&value[..cut]).is_err()));
    assert_eq!(record::read_key(&record::key(ID)), Ok(Some(ID)));
}
