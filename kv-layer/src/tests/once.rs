//! Counters whose answers are lost, with tries that come late, kills and power cuts: each addition counts once.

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

use super::life::{Life, TestClock, clean, wait};
use crate::{EarlierAttempt, OnlyIf, Outcome, Table, Write, WriteId};

const REQUESTS: u64 = 25;
const KEY: Bytes = Bytes::from_static(b"n");

/// One try of adding 1, as a door makes it. Answers the sum.
async fn add(table: &Arc<Table>, once: WriteId) -> Result<i64> {
    let earlier = async || match table.earlier(&[(KEY, once)]).await?[0] {
        Some(EarlierAttempt::Written(_, sum)) => Ok::<_, Error>(sum),
        _ => Ok(None),
    };
    if once.is_repeat()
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
    match table.decide_with_id(write, &[once]).await {
        Ok(decided) => assert!(matches!(table.settled(decided).await?, Outcome::Written(_))),
        Err(error) => return earlier().await?.ok_or(error),
    }
    Ok(sum)
}

/// Answers how many tries were lost.
fn run(seed: u64, speaks: bool) -> u64 {
    let (disk, clock) = (SimulatedDisk::new(seed), Arc::new(TestClock::default()));
    let (mut random, mut life) = (StdRng::seed_from_u64(seed), Life::start(&disk, &clock));
    let mut lost = Vec::new();
    for number in 1..=REQUESTS {
        let once = |age_ms| match seed % 2 {
            0 => WriteId::new(b"client", number, Some(age_ms)),
            _ => WriteId::new(&number.to_be_bytes(), 0, None),
        };
        let mut age_ms = 0;
        while random.random_bool(0.5) {
            let (turns, end) = (random.random_range(0..8), random.random_range(0..6));
            if speaks {
                println!("{number} is lost after {turns} turns; then {end}");
            }
            {
                let mut given_up = pin!(add(&life.table, once(age_ms)));
                for _ in 0..turns {
                    if given_up
                        .as_mut()
                        .poll(&mut Context::from_waker(Waker::noop()))
                        .is_ready()
                    {
                        break;
                    }
                    if random.random_bool(0.5) {
                        life.node.go_on();
                    }
                }
            }
            lost.push(once(age_ms));
            if end < 2 {
                drop(life);
                match end {
                    0 => disk.kill(random.random_bool(0.5)),
                    _ => disk.crash(CrashOptions::default()),
                }
                life = Life::start(&disk, &clock);
            }
            clock.pass(100);
            age_ms += 100;
        }
        assert_eq!(wait(&life.node, add(&life.table, once(age_ms))), Ok(number as i64));
        if !lost.is_empty() {
            // Nobody waits for what this one is answered.
            _ = wait(&life.node, add(&life.table, lost[random.random_range(0..lost.len())]));
        }
        assert_eq!(life.table.get(&KEY).unwrap().unwrap().value, number.to_string());
    }
    lost.len() as u64
}

#[test]
fn an_addition_counts_once_however_often_it_is_tried() {
    let (runs, lost) = super::run_some(30, run);
    assert!(lost > 5 * runs, "hardly any try was lost");
}

#[test]
fn a_repeat_is_not_done_where_the_cleaner_may_have_taken_its_id() {
    let (disk, clock) = (SimulatedDisk::new(0), Arc::new(TestClock::default()));
    let mut life = Life::start(&disk, &clock);
    let named = |name: u8, age_ms| WriteId::new(&[name], 0, Some(age_ms));
    for name in 0..30 {
        wait(&life.node, add(&life.table, named(name, 0))).unwrap();
    }
    clean(&life.node);
    clock.pass(20_000);
    assert_eq!(wait(&life.node, add(&life.table, named(0, 20_000))), Ok(1));
    drop(life);
    disk.kill(false);
    life = Life::start(&disk, &clock);
    let refused = wait(&life.node, add(&life.table, named(0, 20_000))).unwrap_err();
    assert!(refused.to_string().contains("may have been done"), "{refused}");
    assert_eq!(wait(&life.node, add(&life.table, named(30, 100))), Ok(31));
}

#[test]
fn an_id_without_an_age_outlasts_the_cleaner_and_a_restart() {
    let (disk, clock) = (SimulatedDisk::new(0), Arc::new(TestClock::default()));
    let mut life = Life::start(&disk, &clock);
    let named = |name: u8| WriteId::new(&[name], 0, None);
    for name in 0..30 {
        wait(&life.node, add(&life.table, named(name))).unwrap();
    }
    clock.pass(KEEP_MS / 2);
    clean(&life.node);
    drop(life);
    disk.kill(false);
    life = Life::start(&disk, &clock);
    clean(&life.node);
    for name in 0..30 {
        assert_eq!(wait(&life.node, add(&life.table, named(name))), Ok(i64::from(name) + 1));
    }
    let size = life.table.reader.size();
    clock.pass(KEEP_MS);
    clean(&life.node);
    assert!(life.table.reader.size() < size / 2, "expired ids are not compacted");
    assert_eq!(life.table.get(&KEY).unwrap().unwrap().value, "30");
}
