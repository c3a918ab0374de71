//! Turns of several clients on a simulated disk, which take and give money and are cut off from power: none is made or lost.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::sync::Arc;

use bytes::Bytes;
use node::config::{NodeConfig, Settings};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use storage::planted::{Bug, plant};

use super::life::{Life, TestClock, wait};
use super::{SEEDS, SEEDS_TO_CATCH, number};
use crate::query::key_scan::page;
use crate::{CommandBatch, Settling, Tables, Topic, Values};

const STEPS: usize = 150;
const ACCOUNTS: u8 = 5;
const MONEY: i64 = 100;
/// Turns that are under way at once.
const CLIENTS: usize = 3;

struct Bank {
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    random: StdRng,
    /// Turns that have read and written, and are not decided on.
    open: Vec<CommandBatch>,
    /// Decided ones, each with the number of the transfer.
    settling: Vec<(i64, Settling)>,
    /// The latest transfer whose client was told of it.
    told: i64,
    transfers: i64,
}

fn account(number: u8) -> Bytes {
    Bytes::from(format!("account {number}"))
}

fn topic(life: &Life) -> Topic {
    let config = NodeConfig::new(Settings::default()).unwrap();
    Topic::new(
        Arc::new(Tables::new(life.node.clone(), &config)),
        "t",
        Values::Bytes,
        Vec::new(),
    )
}

fn begin(life: &Life, sees_all: bool) -> CommandBatch {
    topic(life).turn_over(Some(crate::catalog::LocalPartitions::of(&life.table)), sees_all, true)
}

fn amount(row: Option<crate::Row>) -> i64 {
    row.map_or(0, |row| str::from_utf8(&row.value).unwrap().parse().unwrap())
}

impl Bank {
    fn new(seed: u64) -> Self {
        Bank {
            disk: SimulatedDisk::new(seed),
            clock: Arc::default(),
            random: StdRng::seed_from_u64(seed),
            open: Vec::new(),
            settling: Vec::new(),
            told: 0,
            transfers: 0,
        }
    }

    /// Answers how many transfers there were.
    fn run(mut self) -> i64 {
        let mut life = Life::start(&self.disk, &self.clock);
        let mut first = begin(&life, false);
        first.write(&account(0), Some(MONEY.to_string().into()), None).unwrap();
        let decided = wait(&life.node, first.decide()).unwrap().unwrap();
        wait(&life.node, decided.done()).unwrap();
        for _ in 0..STEPS {
            match self.random.random_range(0..100) {
                0..45 if self.open.len() < CLIENTS => {
                    let turn = self.transfer(&life);
                    self.open.push(turn);
                }
                0..75 => self.decide_one(&life),
                75..85 => self.settle_one(&life),
                85..90 => drop(life.node.go_on()),
                90..97 => self.check(&life),
                _ => {
                    // Power goes: nobody will be told what came of the others.
                    self.open.clear();
                    self.settling.clear();
                    drop(life);
                    self.disk.crash(CrashOptions::default());
                    life = Life::start(&self.disk, &self.clock);
                    self.check(&life);
                }
            }
        }
        while !self.settling.is_empty() {
            self.settle_one(&life);
        }
        self.check(&life);
        self.told
    }

    /// Moves some money, counts that, and leaves again what it has written at last.
    fn transfer(&mut self, life: &Life) -> CommandBatch {
        let mut turn = begin(life, false);
        let [from, to] = [(); 2].map(|()| account(self.random.random_range(0..ACCOUNTS)));
        let has = amount(turn.get_to_write(&from).unwrap());
        let moved = self.random.random_range(0..=has);
        turn.write(&from, Some((has - moved).to_string().into()), None).unwrap();
        let has = amount(turn.get_to_write(&to).unwrap());
        turn.write(&to, Some((has + moved).to_string().into()), None).unwrap();
        let mark = turn.mark();
        turn.write(&to, None, None).unwrap();
        assert_eq!(turn.get(&to), Ok(None));
        turn.unwrite(mark);
        assert_eq!(amount(turn.get(&to).unwrap()), has + moved);
        let transfers = amount(turn.get_to_write(&Bytes::from_static(b"transfers")).unwrap());
        turn.write(
            &Bytes::from_static(b"transfers"),
            Some((transfers + 1).to_string().into()),
            None,
        )
        .unwrap();
        turn
    }

    fn decide_one(&mut self, life: &Life) {
        if self.open.is_empty() {
            return;
        }
        let turn = self.open.remove(self.random.random_range(0..self.open.len()));
        if let Some(settling) = wait(&life.node, turn.decide()).unwrap() {
            self.transfers = amount(life.table.newest(b"transfers").unwrap());
            self.settling.push((self.transfers, settling));
        }
    }

    fn settle_one(&mut self, life: &Life) {
        if self.settling.is_empty() {
            return;
        }
        let (transfer, settling) = self.settling.remove(self.random.random_range(0..self.settling.len()));
        wait(&life.node, settling.done()).unwrap();
        self.told = self.told.max(transfer);
    }

    fn check(&mut self, life: &Life) {
        for sees_all in [false, true] {
            let mut turn = begin(life, sees_all);
            let mut sum = 0;
            for number in 0..ACCOUNTS {
                sum += amount(turn.get(&account(number)).unwrap());
            }
            assert_eq!(sum, MONEY, "all money, seen with what is under way: {sees_all}");
            let transfers = amount(turn.get(&Bytes::from_static(b"transfers")).unwrap());
            assert!(
                transfers >= self.told,
                "transfer {} was told of, and there are {transfers}",
                self.told
            );
        }
    }
}

#[test]
fn what_a_turn_has_read_holds_when_it_writes() {
    let seeds = match number("WEIR_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("WEIR_SEEDS").unwrap_or(SEEDS),
    };
    let (runs, mut transfers) = ((seeds.end - seeds.start) as i64, 0);
    for seed in seeds {
        let run = catch_unwind(|| Bank::new(seed).run());
        transfers += run.unwrap_or_else(|panic| {
            println!("failed with WEIR_SEED={seed}");
            std::panic::resume_unwind(panic)
        });
    }
    assert!(transfers > 5 * runs, "{transfers} transfers in {runs} runs");
}

#[test]
fn a_turn_that_rests_on_nothing_is_found() {
    plant(Some(Bug::TurnRestsOnNothing));
    let caught = (0..SEEDS_TO_CATCH).find(|seed| catch_unwind(|| Bank::new(*seed).run()).is_err());
    plant(None);
    println!(
        "found with seed {}",
        caught.expect("money was made or lost, and nobody saw it")
    );
}

/// Whatever is written beside it, and whether the node starts anew: a key that stays is seen exactly once.
#[test]
fn pages_give_each_key_that_stays_once() {
    for seed in 0..10 {
        let (disk, clock, mut random) = (SimulatedDisk::new(seed), Arc::default(), StdRng::seed_from_u64(seed));
        let mut life = Life::start(&disk, &clock);
        let write = |life: &Life, key: &str, value: Option<&'static str>| {
            let mut turn = begin(life, false);
            turn.write(&Bytes::copy_from_slice(key.as_bytes()), value.map(Bytes::from), None)
                .unwrap();
            let decided = wait(&life.node, turn.decide()).unwrap().unwrap();
            wait(&life.node, decided.done()).unwrap();
        };
        for number in 0..300 {
            write(&life, &format!("stays {number}"), Some("v"));
        }
        let (mut seen, mut cursor) = (BTreeMap::<Bytes, usize>::new(), 0);
        loop {
            let found = page(std::slice::from_ref(&life.table), cursor, random.random_range(1..40)).unwrap();
            found
                .keys
                .into_iter()
                .for_each(|key| *seen.entry(key).or_default() += 1);
            cursor = found.next;
            if cursor == 0 {
                break;
            }
            write(&life, &format!("stays {}", random.random_range(0..300)), Some("again"));
            let other = format!("comes and goes {}", random.random_range(0..9));
            write(&life, &other, random.random_bool(0.5).then_some("v"));
            if random.random_bool(0.1) {
                life.node.stop();
                drop(life);
                life = Life::start(&disk, &clock);
            }
        }
        let stays = seen.iter().filter(|(key, _)| key.starts_with(b"stays"));
        let counts: BTreeSet<_> = stays.clone().map(|(_, count)| *count).collect();
        assert_eq!((stays.count(), counts), (300, BTreeSet::from([1])), "seed {seed}");
    }
}
