//! Concurrent writers on one thread share batches, and each still gets its own outcome.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use model::Result;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;

use super::fixture::{TestEnv, wait};
use super::run_seeds;
use crate::{OnlyIf, Outcome, Write};

const STEPS: usize = 300;
const CLIENTS: usize = 6;
const KEYS: [&str; 3] = ["a", "b", "c"];

type PendingWrite = Pin<Box<dyn Future<Output = Result<Outcome>>>>;

fn start() -> TestEnv {
    TestEnv::start(&SimulatedDisk::new(1), &Arc::default())
}

fn poll(writing: &mut PendingWrite) -> Poll<Result<Outcome>> {
    writing.as_mut().poll(&mut Context::from_waker(Waker::noop()))
}

/// A write that has been polled once.
fn begin(env: &TestEnv, key: &'static str, value: usize, only_if: OnlyIf) -> PendingWrite {
    let write = Write {
        key: key.into(),
        value: Some(value.to_string().into()),
        only_if,
        ends_ms: None,
    };
    let table = env.table.clone();
    let mut writing: PendingWrite = Box::pin(async move { table.write(write).await });
    assert!(
        poll(&mut writing).is_pending(),
        "a write was acknowledged before a flush"
    );
    writing
}

/// The committed batches, each with the offsets, keys and values of its records.
fn batches(env: &TestEnv) -> Vec<Vec<(i64, Bytes, usize)>> {
    let (reader, mut batches, mut from) = (&env.table.reader, Vec::new(), 0);
    while let Some(slice) = reader.read(from, reader.high_watermark(), 1 << 20).unwrap() {
        let read = crate::store::for_each_batch(&slice.read().unwrap().into(), |_, header, batch| {
            from = header.next_offset();
            let mut records = Vec::new();
            crate::store::for_each_key(header, batch, None, 1 << 20, |key, place, value| {
                let value = str::from_utf8(value.unwrap().bytes).unwrap().parse().unwrap();
                records.push((place.offset, Bytes::copy_from_slice(key), value));
            })?;
            batches.push(records);
            Ok(())
        });
        read.unwrap();
    }
    batches
}

fn values(env: &TestEnv) -> Vec<Vec<usize>> {
    let of_batch = |records: Vec<(i64, Bytes, usize)>| records.into_iter().map(|(.., value)| value).collect();
    batches(env).into_iter().map(of_batch).collect()
}

#[test]
fn first_write_appends_immediately_and_writes_during_flush_share_a_batch() {
    let env = start();
    let writes: Vec<_> = (0..4).map(|value| begin(&env, "a", value, OnlyIf::Always)).collect();
    assert_eq!(env.table.reader.end_offset(), 1);
    for (offset, writing) in (0..).zip(writes) {
        assert_eq!(wait(&env.node, writing), Ok(Outcome::Written(offset)));
    }
    assert_eq!(values(&env), [vec![0], vec![1, 2, 3]]);
}

#[test]
fn a_conditional_write_does_not_yield_and_sees_the_queued_writes() {
    let env = start();
    let _flushing = begin(&env, "a", 0, OnlyIf::Always);
    let queued = begin(&env, "b", 1, OnlyIf::Always);
    let conditional = begin(&env, "b", 2, OnlyIf::Absent);
    assert_eq!(env.table.reader.end_offset(), 2);
    assert_eq!(wait(&env.node, conditional), Ok(Outcome::Refused(Some(1))));
    assert_eq!(wait(&env.node, queued), Ok(Outcome::Written(1)));
}

#[test]
fn a_retired_table_refuses_only_the_writes_that_it_has_not_appended() {
    let env = start();
    let _flushing = begin(&env, "a", 0, OnlyIf::Always);
    let appended = begin(&env, "a", 1, OnlyIf::Always);
    let _appender = begin(&env, "a", 2, OnlyIf::Present);
    let queued = begin(&env, "a", 3, OnlyIf::Always);
    env.table.retire();
    assert_eq!(wait(&env.node, appended), Ok(Outcome::Written(1)));
    assert!(matches!(wait(&env.node, queued), Err(model::Error::Unavailable(_))));
    assert_eq!(values(&env), [vec![0], vec![1, 2]]);
}

/// Each write has its number as its value. Returns how many records shared a batch with an earlier one.
fn run(seed: u64, _verbose: bool) -> u64 {
    let (disk, clock, mut random) = (SimulatedDisk::new(seed), Arc::default(), StdRng::seed_from_u64(seed));
    let mut env = TestEnv::start(&disk, &clock);
    let mut pending: Vec<(usize, PendingWrite)> = Vec::new();
    // By the number of a write: its offset, the log's end when it was abandoned, and the offset that its condition names.
    let (mut acknowledged, mut abandoned, mut conditions) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for number in 0..STEPS {
        let client = random.random_range(0..CLIENTS);
        match random.random_range(0..100) {
            0..88 if client >= pending.len() => {
                let key = KEYS[random.random_range(0..KEYS.len())];
                let newest = env.table.newest(key.as_bytes()).unwrap();
                let expected = newest.map(|row| row.offset).filter(|_| random.random_bool(0.2));
                conditions.extend(expected.map(|offset| (number, offset)));
                let only_if = expected.map_or(OnlyIf::Always, OnlyIf::At);
                pending.push((number, begin(&env, key, number, only_if)));
            }
            0..78 => {
                if let Poll::Ready(outcome) = poll(&mut pending[client].1) {
                    let (number, _) = pending.remove(client);
                    match outcome.unwrap() {
                        Outcome::Written(offset) => _ = acknowledged.insert(number, offset),
                        _ => _ = abandoned.insert(number, 0),
                    }
                }
            }
            78..88 => _ = abandoned.insert(pending.remove(client).0, env.table.reader.end_offset()),
            88..99 => _ = env.node.run_once(),
            _ => {
                pending.clear();
                drop(env);
                disk.crash(CrashOptions::default());
                env = TestEnv::start(&disk, &clock);
            }
        }
    }
    drop(pending);
    wait(&env.node, env.table.settle_all()).unwrap();
    let batches = batches(&env);
    let (mut latest, records) = (BTreeMap::new(), batches.concat());
    assert!(
        records.is_sorted_by(|one, next| one.2 < next.2),
        "writes were reordered"
    );
    for (offset, key, number) in &records {
        let before = latest.insert(key, *offset);
        assert!(conditions.get(number).is_none_or(|at| before == Some(*at)));
        assert!(acknowledged.remove(number).is_none_or(|reported| reported == *offset));
        let is_late = abandoned.get(number).is_some_and(|end| offset >= end);
        assert!(
            !is_late,
            "write {number} was appended after it was cancelled or refused"
        );
    }
    assert_eq!(acknowledged, BTreeMap::new(), "acknowledged writes were lost");
    (records.len() - batches.len()) as u64
}

#[test]
fn shared_batches_keep_order_conditions_and_acknowledged_writes() {
    let (runs, shared) = run_seeds(20, run);
    assert!(shared > 5 * runs, "hardly any batch was shared");
}
