//! Increments must be applied exactly once, despite lost responses, delayed attempts, kills and power cuts.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use bytes::Bytes;
use model::{Error, Result};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compaction::KEEP_MS;
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;

use super::fixture::{TestClock, TestEnv, compact, wait};
use crate::{EarlierAttempt, OnlyIf, Outcome, Table, Write, WriteId};

const REQUESTS: u64 = 25;
const KEY: Bytes = Bytes::from_static(b"n");

/// One attempt to add 1, as a gateway makes it. Returns the sum.
async fn add(table: &Arc<Table>, id: WriteId) -> Result<i64> {
    let earlier = async || match table.earlier_attempts(&[(KEY, id)]).await?[0] {
        Some(EarlierAttempt::Written(_, sum)) => Ok::<_, Error>(sum),
        _ => Ok(None),
    };
    if id.is_repeat()
        && let Some(sum) = earlier().await?
    {
        return Ok(sum);
    }
    let row = table.newest(&KEY)?;
    let sum = model::sum(&KEY, row.as_ref().map(|row| &*row.value), 1)?;
    let write = Write {
        key: KEY,
        value: Some(sum.to_string().into()),
        only_if: row.map_or(OnlyIf::Absent, |row| OnlyIf::At(row.offset)),
        ends_ms: None,
    };
    match table.submit_with_id(write, &[id]).await {
        Ok(decided) => assert!(matches!(table.settled(decided).await?, Outcome::Written(_))),
        Err(error) => return earlier().await?.ok_or(error),
    }
    Ok(sum)
}

/// Returns the number of lost attempts.
fn run(seed: u64, verbose: bool) -> u64 {
    let (disk, clock) = (SimulatedDisk::new(seed), Arc::new(TestClock::default()));
    let (mut random, mut env) = (StdRng::seed_from_u64(seed), TestEnv::start(&disk, &clock));
    let mut lost = Vec::new();
    for number in 1..=REQUESTS {
        let id = |age_ms| match seed % 2 {
            0 => WriteId::new(b"client", number, Some(age_ms)),
            _ => WriteId::new(&number.to_be_bytes(), 0, None),
        };
        let mut age_ms = 0;
        while random.random_bool(0.5) {
            let (polls, end) = (random.random_range(0..8), random.random_range(0..6));
            if verbose {
                println!("attempt {number} is lost after {polls} polls; then {end}");
            }
            {
                let mut abandoned = pin!(add(&env.table, id(age_ms)));
                for _ in 0..polls {
                    if abandoned
                        .as_mut()
                        .poll(&mut Context::from_waker(Waker::noop()))
                        .is_ready()
                    {
                        break;
                    }
                    if random.random_bool(0.5) {
                        env.node.run_once();
                    }
                }
            }
            lost.push(id(age_ms));
            if end < 2 {
                drop(env);
                match end {
                    0 => disk.kill(random.random_bool(0.5)),
                    _ => disk.crash(CrashOptions::default()),
                }
                env = TestEnv::start(&disk, &clock);
            }
            clock.advance(100);
            age_ms += 100;
        }
        assert_eq!(wait(&env.node, add(&env.table, id(age_ms))), Ok(number as i64));
        if !lost.is_empty() {
            // A delayed attempt arrives, whose response the client ignores.
            _ = wait(&env.node, add(&env.table, lost[random.random_range(0..lost.len())]));
        }
        assert_eq!(env.table.get(&KEY).unwrap().unwrap().value, number.to_string());
    }
    lost.len() as u64
}

#[test]
fn retried_increment_is_applied_exactly_once() {
    let (runs, lost) = super::run_seeds(30, run);
    assert!(lost > 5 * runs, "too few attempts were lost");
}

#[test]
fn rejects_retry_whose_id_may_have_been_compacted() {
    let (disk, clock) = (SimulatedDisk::new(0), Arc::new(TestClock::default()));
    let mut env = TestEnv::start(&disk, &clock);
    let named = |name: u8, age_ms| WriteId::new(&[name], 0, Some(age_ms));
    for name in 0..30 {
        wait(&env.node, add(&env.table, named(name, 0))).unwrap();
    }
    compact(&env.node);
    clock.advance(20_000);
    assert_eq!(wait(&env.node, add(&env.table, named(0, 20_000))), Ok(1));
    drop(env);
    disk.kill(false);
    env = TestEnv::start(&disk, &clock);
    let refused = wait(&env.node, add(&env.table, named(0, 20_000))).unwrap_err();
    assert!(refused.to_string().contains("may have been done"), "{refused}");
    assert_eq!(wait(&env.node, add(&env.table, named(30, 100))), Ok(31));
}

#[test]
fn id_without_attempt_age_survives_compaction_and_restart() {
    let (disk, clock) = (SimulatedDisk::new(0), Arc::new(TestClock::default()));
    let mut env = TestEnv::start(&disk, &clock);
    let named = |name: u8| WriteId::new(&[name], 0, None);
    for name in 0..30 {
        wait(&env.node, add(&env.table, named(name))).unwrap();
    }
    clock.advance(KEEP_MS / 2);
    compact(&env.node);
    drop(env);
    disk.kill(false);
    env = TestEnv::start(&disk, &clock);
    compact(&env.node);
    for name in 0..30 {
        assert_eq!(wait(&env.node, add(&env.table, named(name))), Ok(i64::from(name) + 1));
    }
    let size = env.table.reader.size();
    clock.advance(KEEP_MS);
    compact(&env.node);
    assert!(env.table.reader.size() < size / 2, "expired ids are not compacted");
    assert_eq!(env.table.get(&KEY).unwrap().unwrap().value, "30");
}
