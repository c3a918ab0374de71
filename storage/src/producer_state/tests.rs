use std::cell::RefCell;

use super::*;
use crate::record_batch::HEADER_LEN;
use proptest::prelude::*;

const LIMIT: usize = 100;
const DAY_MS: i64 = 86_400_000;

/// The header of a batch at `base_offset`, with `count` sequences starting at `first`.
fn header(producer_id: i64, epoch: i16, first: i32, count: i32, base_offset: i64) -> BatchHeader {
    with_attributes(producer_id, epoch, first, count, base_offset, 0)
}

fn with_attributes(id: i64, epoch: i16, first: i32, count: i32, base_offset: i64, attributes: i16) -> BatchHeader {
    let mut bytes = Vec::new();
    bytes.extend_from_slice(&base_offset.to_be_bytes());
    bytes.extend_from_slice(&49i32.to_be_bytes());
    bytes.extend_from_slice(&[0, 0, 0, 0, 2, 0, 0, 0, 0]); // leader epoch, magic, crc
    bytes.extend_from_slice(&attributes.to_be_bytes());
    bytes.extend_from_slice(&(count - 1).to_be_bytes());
    bytes.extend_from_slice(&[0; 16]); // timestamps
    bytes.extend_from_slice(&id.to_be_bytes());
    bytes.extend_from_slice(&epoch.to_be_bytes());
    bytes.extend_from_slice(&first.to_be_bytes());
    bytes.extend_from_slice(&count.to_be_bytes());
    assert_eq!(bytes.len(), HEADER_LEN);
    BatchHeader {
        base_offset,
        ..BatchHeader::parse(&bytes).unwrap()
    }
}

fn states_with(batches: &[(i64, i16, i32, i32, i64)]) -> ProducerStates {
    let mut states = ProducerStates::new(LIMIT);
    for (id, epoch, first, count, offset) in batches {
        states.record(&header(*id, *epoch, *first, *count, *offset), 1000 + offset);
    }
    states
}

#[test]
fn cached_batch_keeps_leaders_log_append_time() {
    let log_append_time = 8;
    let stamped = BatchHeader {
        max_timestamp: 943,
        ..with_attributes(1, 0, 0, 1, 0, log_append_time)
    };
    let mut states = ProducerStates::new(LIMIT);
    states.record(&stamped, 951);
    let (_, entry) = states.iter().next().unwrap();
    assert_eq!((entry.batches()[0].timestamp, entry.last_timestamp), (943, 951));
}

#[test]
fn rejects_out_of_order_sequence() {
    let states = states_with(&[(7, 0, 0, 10, 0), (7, 0, 10, 1, 10)]);
    assert_eq!(states.check(&header(7, 0, 11, 5, 0)), Ok(SequenceCheck::New));
    for wrong in [12, 9, 0] {
        assert_eq!(
            states.check(&header(7, 0, wrong, 5, 0)),
            Err(SequenceError::OutOfOrderSequence {
                producer_id: 7,
                epoch: 0,
                found: wrong,
                last: 10,
                last_epoch: 0
            })
        );
    }
}

#[test]
fn a_producer_without_epoch_may_send_any_sequence_once() {
    let states = states_with(&[(7, -1, 0, 10, 0)]);
    for epoch in [-1, 0, 3] {
        assert_eq!(states.check(&header(7, epoch, 55, 5, 0)), Ok(SequenceCheck::New));
    }
    assert!(matches!(
        states.check(&header(7, -1, 0, 10, 0)),
        Ok(SequenceCheck::Duplicate { base_offset: 0, .. })
    ));
    assert!(matches!(
        states.check(&header(7, -2, 10, 1, 0)),
        Err(SequenceError::InvalidProducerEpoch { .. })
    ));
}

#[test]
fn duplicate_returns_original_offsets() {
    let mut states = states_with(&[(7, 0, 0, 10, 100), (7, 0, 10, 5, 200)]);
    assert_eq!(
        states.check(&header(7, 0, 0, 10, 0)),
        Ok(SequenceCheck::Duplicate {
            base_offset: 100,
            last_offset: 109,
            timestamp: 1100
        })
    );
    assert!(
        states.check(&header(7, 0, 0, 9, 0)).is_err(),
        "another sequence range is not a duplicate"
    );
    assert!(states.check(&header(7, 0, 0, 15, 0)).is_err());
    for n in 0..4 {
        states.record(&header(7, 0, 15 + n, 1, 300 + i64::from(n)), 0);
    }
    assert!(states.check(&header(7, 0, 0, 10, 0)).is_err(), "six batches ago");
    assert!(matches!(
        states.check(&header(7, 0, 10, 5, 0)),
        Ok(SequenceCheck::Duplicate { base_offset: 200, .. })
    ));
}

#[test]
fn sequences_wrap_to_zero() {
    let max = i32::MAX;
    let mut states = states_with(&[(7, 0, max - 4, 5, 0)]);
    assert_eq!(states.check(&header(7, 0, 0, 1, 0)), Ok(SequenceCheck::New));
    states = states_with(&[(7, 0, max - 4, 10, 0)]);
    assert_eq!(states.get(7).unwrap().last_sequence(), 4);
    assert_eq!(states.check(&header(7, 0, 5, 1, 0)), Ok(SequenceCheck::New));
    assert!(matches!(
        states.check(&header(7, 0, max - 4, 10, 0)),
        Ok(SequenceCheck::Duplicate {
            base_offset: 0,
            last_offset: 9,
            ..
        })
    ));
}

#[test]
fn new_epoch_starts_at_sequence_zero_and_fences_old_epoch() {
    let mut states = states_with(&[(7, 3, 40, 10, 0)]);
    assert_eq!(
        states.check(&header(8, 3, 77, 1, 0)),
        Ok(SequenceCheck::New),
        "an unknown producer may start at any sequence"
    );
    assert_eq!(states.check(&header(7, 4, 0, 1, 0)), Ok(SequenceCheck::New));
    assert!(matches!(
        states.check(&header(7, 4, 50, 1, 0)),
        Err(SequenceError::OutOfOrderSequence { .. })
    ));
    assert_eq!(
        states.check(&header(7, 2, 0, 1, 0)),
        Err(SequenceError::InvalidProducerEpoch {
            producer_id: 7,
            found: 2,
            last: 3
        })
    );
    states.record(&header(7, 4, 0, 1, 50), 0);
    assert!(matches!(
        states.check(&header(7, 3, 40, 10, 0)),
        Err(SequenceError::InvalidProducerEpoch { .. })
    ));
    assert_eq!(
        states.get(7).unwrap().batches().len(),
        1,
        "batches of the old epoch are gone"
    );
}

#[test]
fn batches_without_producer_are_always_new() {
    let mut states = ProducerStates::new(0);
    let plain = header(-1, -1, -1, 3, 0);
    states.record(&plain, 0);
    assert_eq!(states.check(&plain), Ok(SequenceCheck::New));
    assert!(states.is_empty());
}

#[test]
fn idle_producers_expire() {
    let mut states = states_with(&[(1, 0, 0, 1, 0), (2, 0, 0, 1, 50)]);
    assert_eq!(states.expire(1099, 100), 0);
    assert_eq!(states.expire(1100, 100), 1);
    assert_eq!(states.iter().map(|(id, _)| id).collect::<Vec<_>>(), [2]);
    states.record(&with_attributes(3, 0, 0, 1, 60, 0x10), 1060);
    assert_eq!(states.expire(9999, 100), 1);
    assert_eq!(
        states.iter().map(|(id, _)| id).collect::<Vec<_>>(),
        [3],
        "an open transaction keeps its producer"
    );
    states.record(&with_attributes(3, 0, -1, 1, 70, 0x30), 1070);
    assert_eq!(states.get(3).unwrap().transaction_first_offset(), None);
    assert_eq!(states.expire(9999, 100), 1);
}

#[test]
fn producers_still_expire_after_clock_moves_backwards() {
    let mut states = states_with(&[(1, 0, 0, 1, 0)]);
    // The idle time restarts from the new clock value.
    assert_eq!(states.expire(500, 100), 0);
    assert_eq!(states.expire(599, 100), 0);
    assert_eq!(states.expire(600, 100), 1);
}

#[test]
fn forward_clock_jump_does_not_expire_producers() {
    let mut states = states_with(&[(1, 0, 0, 1, 0)]);
    states.expire(1_000, 100);
    states.follow_clock(50_000, 51_010);
    assert_eq!(states.expire(51_010, 100), 0);
    assert_eq!(states.expire(51_110, 100), 1);
}

#[test]
fn partition_limit_rejects_only_new_producers() {
    let mut states = ProducerStates::new(2);
    states.record(&header(1, 0, 0, 1, 0), 1000);
    states.record(&header(2, 0, 0, 1, 1), 2000);
    assert_eq!(
        states.check(&header(3, 0, 0, 1, 0)),
        Err(SequenceError::TooManyProducers {
            producer_id: 3,
            limit: 2
        })
    );
    assert_eq!(states.check(&header(2, 0, 1, 1, 0)), Ok(SequenceCheck::New));
    assert_eq!(states.expire(2500, 1500), 1);
    assert_eq!(states.check(&header(3, 0, 0, 1, 0)), Ok(SequenceCheck::New));
}

#[test]
fn shared_node_budget_rejects_only_new_producers() {
    let budget = ProducerBudget::new(3);
    let mut one = ProducerStates::new(10).with_budget(&budget);
    let mut other = ProducerStates::new(10).with_budget(&budget);
    one.record(&header(1, 0, 0, 1, 0), 1000);
    one.record(&header(2, 0, 0, 1, 1), 1000);
    other.record(&header(1, 0, 0, 1, 0), 5000);
    one.record(&header(1, 0, 1, 1, 2), 5000);
    assert!(budget.is_full());
    let refused = Err(SequenceError::TooManyProducersOnNode {
        producer_id: 3,
        limit: 3,
    });
    assert_eq!(other.check(&header(3, 0, 0, 1, 0)), refused);
    assert_eq!(other.check(&header(1, 0, 1, 1, 0)), Ok(SequenceCheck::New));
    // Batches already in the log are tracked even over the limit.
    other.record(&header(4, 0, 0, 1, 0), 5000);
    let copy = other.clone();
    assert_eq!(budget.used(), 6);
    drop(copy);
    assert_eq!(one.expire(6000, 3000), 1);
    assert_eq!(budget.used(), 3);
    other.clear();
    assert_eq!(other.check(&header(3, 0, 0, 1, 0)), Ok(SequenceCheck::New));
    let moved = one.with_budget(&ProducerBudget::default());
    assert_eq!((moved.len(), budget.used()), (1, 0));
}

#[test]
fn full_partition_evicts_its_longest_idle_producers() {
    let mut states = ProducerStates::new(4);
    states.record(&with_attributes(1, 0, 0, 1, 0, 0x10), 0);
    for (id, at_ms) in [(2, 0), (3, DAY_MS / 2), (4, DAY_MS / 2)] {
        states.record(&header(id, 0, 0, 1, id), at_ms);
    }
    let now_ms = DAY_MS / 2 + MIN_EVICTION_IDLE_MS;
    assert_eq!(states.expire(now_ms, DAY_MS), 1);
    assert_eq!(Vec::from_iter(states.iter().map(|(id, _)| id)), [1, 3, 4]);
    assert_eq!(states.expire(now_ms, DAY_MS), 0, "there is room");
    assert_eq!(
        states.check(&header(2, 0, 1, 1, 0)),
        Ok(SequenceCheck::New),
        "an evicted producer continues"
    );
    states.record(&header(2, 0, 1, 1, 5), now_ms);
    assert_eq!(states.expire(now_ms, DAY_MS), 2);
    assert_eq!(Vec::from_iter(states.iter().map(|(id, _)| id)), [1, 2]);
}

#[test]
fn node_evicts_the_longest_idle_producers_of_all_partitions() {
    let budget = ProducerBudget::new(10);
    let logs = [DAY_MS / 2, 0, DAY_MS / 2].map(|at_ms| {
        let mut states = ProducerStates::new(LIMIT).with_budget(&budget);
        (0..3).for_each(|id| states.record(&header(id, 0, 0, 1, id), at_ms));
        RefCell::new(states)
    });
    let now_ms = DAY_MS / 2 + MIN_EVICTION_IDLE_MS;
    budget.make_room(&logs, DAY_MS, |log, idle_ms| {
        _ = log.borrow_mut().evict(now_ms, idle_ms)
    });
    assert_eq!((logs.map(|log| log.borrow().len()), budget.evicted()), ([3, 0, 3], 3));
}

proptest! {
    /// A leader and a follower with different limits evict at different times, while new producers keep arriving.
    #[test]
    fn eviction_keeps_retries_and_open_transactions_on_every_replica(
        steps in prop::collection::vec((0..200_000i64, 0..8u8, any::<bool>()), 1..120),
    ) {
        let budgets = [ProducerBudget::new(12), ProducerBudget::new(5)];
        let replicas = budgets.each_ref().map(|it| RefCell::new(ProducerStates::new(8).with_budget(it)));
        let (mut now_ms, mut written, mut open) = (0, Vec::new(), Vec::new());
        for (offset, (pause_ms, action, is_follower)) in (0..).zip(steps) {
            now_ms += pause_ms;
            let index = usize::from(is_follower);
            replicas[index].borrow_mut().expire(now_ms, DAY_MS);
            budgets[index].make_room(&replicas[index..=index], DAY_MS, |it, idle_ms| _ = it.borrow_mut().evict(now_ms, idle_ms));

            let batch = with_attributes(offset, 0, 0, 1, offset, if action == 0 { 0x10 } else { 0 });
            replicas[0].borrow_mut().expire(now_ms, DAY_MS);
            written.retain(|(_, at_ms)| now_ms - at_ms < MIN_EVICTION_IDLE_MS);
            let is_accepted = replicas[0].borrow().check(&batch).is_ok();
            prop_assert!(is_accepted || written.len() + open.len() >= 8, "idle producers lock out a new one");
            if is_accepted {
                replicas.iter().for_each(|it| it.borrow_mut().record(&batch, now_ms));
                match action {
                    0 => open.push(offset),
                    _ => written.push((batch, now_ms)),
                }
            }
            for replica in replicas.iter().map(RefCell::borrow) {
                prop_assert_eq!(&Vec::from_iter(replica.open_transactions()), &open);
                for (batch, _) in &written {
                    let is_duplicate = matches!(replica.check(batch), Ok(SequenceCheck::Duplicate { .. }));
                    prop_assert!(is_duplicate, "producer {}", batch.producer_id);
                }
            }
        }
    }
}

#[test]
fn snapshot_matches_kafka_format() {
    let mut states = states_with(&[(0x0102, 3, 40, 10, 500)]);
    states.record_coordinator_epoch(0x0102, 9);
    let bytes = states.encode_snapshot();
    let mut expected = vec![0, 0, 0, 1];
    expected.extend_from_slice(&0x0102i64.to_be_bytes());
    expected.extend_from_slice(&[0, 3, 0, 0, 0, 49]);
    expected.extend_from_slice(&509i64.to_be_bytes());
    expected.extend_from_slice(&[0, 0, 0, 9]);
    expected.extend_from_slice(&1500i64.to_be_bytes());
    expected.extend_from_slice(&[0, 0, 0, 9]);
    expected.extend_from_slice(&(-1i64).to_be_bytes());
    assert_eq!(bytes[..2], [0, 1]);
    assert_eq!(bytes[2..6], crc32c::crc32c(&expected).to_be_bytes());
    assert_eq!(bytes[6..], expected);
}

#[test]
fn duplicates_are_detected_after_snapshot_reload() {
    let mut states = states_with(&[(7, 0, 0, 10, 100), (7, 0, 10, 5, 200)]);
    states.record(&with_attributes(9, 2, 0, 1, 205, 0x10), 1300);
    states.record(&with_attributes(5, 1, -1, 1, 206, 0x30), 1301); // a marker is all that is left of producer 5
    let again = ProducerStates::decode_snapshot(&states.encode_snapshot(), LIMIT).unwrap();
    assert_eq!(again.encode_snapshot(), states.encode_snapshot());
    assert!(matches!(
        again.check(&header(7, 0, 10, 5, 0)),
        Ok(SequenceCheck::Duplicate { base_offset: 200, .. })
    ));
    assert!(matches!(
        again.check(&header(7, 0, 0, 10, 0)),
        Ok(SequenceCheck::Duplicate { base_offset: 100, .. })
    ));
    assert_eq!(again.check(&header(7, 0, 15, 5, 0)), Ok(SequenceCheck::New));
    assert_eq!(again.get(9).unwrap().transaction_first_offset(), Some(205));
    assert_eq!(again.check(&header(5, 1, 0, 5, 0)), Ok(SequenceCheck::New));
    assert!(again.check(&header(5, 1, 1, 5, 0)).is_err());
}

#[test]
fn rejects_corrupt_snapshots() {
    let good = states_with(&[(7, 0, 0, 10, 100), (8, 0, 0, 10, 110)]).encode_snapshot();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        assert!(ProducerStates::decode_snapshot(&bad, LIMIT).is_err(), "byte {at}");
        assert!(
            ProducerStates::decode_snapshot(&good[..at], LIMIT).is_err(),
            "cut at {at}"
        );
    }
    let sealed = |mut bytes: Vec<u8>| {
        let crc = crc32c::crc32c(&bytes[6..]);
        bytes[2..6].copy_from_slice(&crc.to_be_bytes());
        ProducerStates::decode_snapshot(&bytes, LIMIT).map(|_| ())
    };
    let mut twice = good.clone();
    twice.copy_within(10..56, 56);
    assert_eq!(
        sealed(twice),
        Err(SnapshotError::Entry {
            slot: 1,
            producer_id: 7
        })
    );
    let mut huge = good;
    huge[6..10].copy_from_slice(&i32::MAX.to_be_bytes());
    assert!(matches!(sealed(huge), Err(SnapshotError::Length { .. })));
}

proptest! {
    /// A producer retries random earlier batches, with snapshot reloads in between.
    #[test]
    fn every_batch_is_appended_once(
        start in prop_oneof![Just(0i32), Just(i32::MAX - 20)],
        steps in prop::collection::vec((1i32..6, 0usize..8, any::<bool>()), 1..60),
    ) {
        let mut states = ProducerStates::new(LIMIT);
        let mut log: Vec<BatchHeader> = Vec::new();
        let (mut sequence, mut offset) = (start, 0i64);
        for (count, back, restart) in steps {
            if restart {
                states = ProducerStates::decode_snapshot(&states.encode_snapshot(), LIMIT).unwrap();
            }
            if back > 0 && back <= log.len() {
                let sent = log[log.len() - back];
                match states.check(&sent) {
                    Ok(SequenceCheck::Duplicate { base_offset, last_offset, .. }) =>
                        prop_assert_eq!((base_offset, last_offset), (sent.base_offset, sent.last_offset())),
                    Err(SequenceError::OutOfOrderSequence { .. }) => prop_assert!(back > BATCHES_KEPT),
                    other => prop_assert!(false, "{:?}", other),
                }
            } else {
                let batch = header(7, 0, sequence, count, offset);
                prop_assert_eq!(states.check(&batch), Ok(SequenceCheck::New));
                states.record(&batch, offset);
                log.push(batch);
                offset += i64::from(count);
                sequence = (i64::from(sequence) + i64::from(count)).rem_euclid(1 << 31) as i32;
            }
        }
    }

    #[test]
    fn decoding_arbitrary_snapshot_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..120)) {
        let _ = ProducerStates::decode_snapshot(&bytes, LIMIT);
    }
}

#[test]
fn sequences_before_producers_first_batch_are_not_duplicates() {
    let batches: Vec<_> = (1..9).map(|n| (7, 0, n * 10, 10, i64::from(n) * 10)).collect();
    let states = states_with(&batches);
    let repeat = |epoch, first, count| states.forgotten_repeat(&header(7, epoch, first, count, 0));
    assert_eq!([repeat(0, 10, 10), repeat(0, 30, 10)], [Some(49); 2]);
    // In order: never written, partly written, partly cached, cached, a future sequence, another epoch.
    let others = [
        (0, 0, 10),
        (0, 9, 2),
        (0, 30, 11),
        (0, 40, 10),
        (0, 100, 1),
        (1, 10, 10),
    ];
    assert_eq!(
        others.map(|(epoch, first, count)| repeat(epoch, first, count)),
        [None; 6]
    );
}

proptest! {
    /// Includes compaction gaps, epoch bumps and sequence wraparound.
    #[test]
    fn evicted_batch_is_duplicate_only_if_sequences_are_contiguous(
        start in prop_oneof![0..5, i32::MAX - 40..=i32::MAX],
        steps in proptest::collection::vec((1..4i32, 0..20u8), 1..40),
    ) {
        let mut states = ProducerStates::new(LIMIT);
        let (mut epoch, mut next, mut offset) = (0, start, 0);
        // Each batch, and whether it was written.
        let mut all = Vec::new();
        for (count, commit_status) in steps {
            if commit_status == 0 {
                (epoch, next) = (epoch + 1, 0);
            }
            let batch = header(7, epoch, next, count, offset);
            if commit_status != 1 {
                states.record(&batch, 0);
            }
            all.push((batch, commit_status != 1));
            (next, offset) = (next.wrapping_add(count) & i32::MAX, offset + i64::from(count));
        }
        let written = all.iter().enumerate().filter(|(_, (batch, is))| *is && batch.producer_epoch == epoch);
        let oldest_kept = written.rev().nth(BATCHES_KEPT - 1).map_or(0, |(place, _)| place);
        for (place, (batch, _)) in all.iter().enumerate() {
            let is_whole = |since: &[(BatchHeader, bool)]| since.iter().all(|(_, is_written)| *is_written);
            let is_repeat = place < oldest_kept && batch.producer_epoch == epoch && is_whole(&all[place..oldest_kept]);
            let expected = is_repeat.then(|| all[oldest_kept].0.last_offset());
            prop_assert_eq!(states.forgotten_repeat(batch), expected, "batch {}", place);
        }
    }
}
