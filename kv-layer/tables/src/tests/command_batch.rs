//! Simulates bank transfers as concurrent command batches, with power cuts. The total balance must stay constant.
//!
//! `WEIR_SEEDS=10000` runs more seeds, `WEIR_SEED=7` one.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use storage::planted::{Bug, plant};
use weir_settings::{NodeConfig, Settings};

use super::fixture::{TestClock, TestEnv, wait};
use super::{SEEDS, SEEDS_TO_CATCH, env_number};
use crate::query::key_scan::scan_key_page;
use crate::{CommandBatch, Settling, Tables, Topic, Values};

const STEPS: usize = 150;
const ACCOUNTS: u8 = 5;
const MONEY: i64 = 100;
/// The maximum number of concurrent command batches.
const CLIENTS: usize = 3;

struct Bank {
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    random: StdRng,
    /// Batches that have executed but are not validated yet.
    open: Vec<CommandBatch>,
    /// Accepted batches that wait for their commit, each with its transfer number.
    committing: Vec<(i64, Settling)>,
    /// The latest acknowledged transfer.
    acked: i64,
    transfers: i64,
}

fn account(number: u8) -> Bytes {
    Bytes::from(format!("account {number}"))
}

fn topic(env: &TestEnv) -> Topic {
    let config = NodeConfig::new(Settings::default()).unwrap();
    Topic::new(
        Arc::new(Tables::new(env.node.clone(), &config)),
        "t",
        Values::Bytes,
        Vec::new(),
    )
}

fn begin(env: &TestEnv, uncommitted: bool) -> CommandBatch {
    topic(env).new_batch(
        Some(crate::catalog::LocalPartitions::from_single_table(&env.table)),
        uncommitted,
        true,
    )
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
            committing: Vec::new(),
            acked: 0,
            transfers: 0,
        }
    }

    /// Returns the number of the last acknowledged transfer.
    fn run(mut self) -> i64 {
        let mut env = TestEnv::start(&self.disk, &self.clock);
        let mut first = begin(&env, false);
        first.write(&account(0), Some(MONEY.to_string().into()), None).unwrap();
        let decided = wait(&env.node, first.decide()).unwrap().unwrap();
        wait(&env.node, decided.done()).unwrap();
        for _ in 0..STEPS {
            match self.random.random_range(0..100) {
                0..45 if self.open.len() < CLIENTS => {
                    let batch = self.transfer(&env);
                    self.open.push(batch);
                }
                0..75 => self.submit_one(&env),
                75..85 => self.acknowledge_one(&env),
                85..90 => drop(env.node.run_once()),
                90..97 => self.check(&env),
                _ => {
                    // A power cut: the batches in flight get no response.
                    self.open.clear();
                    self.committing.clear();
                    drop(env);
                    self.disk.crash(CrashOptions::default());
                    env = TestEnv::start(&self.disk, &self.clock);
                    self.check(&env);
                }
            }
        }
        while !self.committing.is_empty() {
            self.acknowledge_one(&env);
        }
        self.check(&env);
        self.acked
    }

    /// Transfers a random amount and counts the transfer. Also rolls back a write to a savepoint.
    fn transfer(&mut self, env: &TestEnv) -> CommandBatch {
        let mut batch = begin(env, false);
        let [from, to] = [(); 2].map(|()| account(self.random.random_range(0..ACCOUNTS)));
        let has = amount(batch.get_to_write(&from).unwrap());
        let moved = self.random.random_range(0..=has);
        batch
            .write(&from, Some((has - moved).to_string().into()), None)
            .unwrap();
        let has = amount(batch.get_to_write(&to).unwrap());
        batch.write(&to, Some((has + moved).to_string().into()), None).unwrap();
        let mark = batch.mark();
        batch.write(&to, None, None).unwrap();
        assert_eq!(batch.get(&to), Ok(None));
        batch.unwrite(mark);
        assert_eq!(amount(batch.get(&to).unwrap()), has + moved);
        let transfers = amount(batch.get_to_write(&Bytes::from_static(b"transfers")).unwrap());
        batch
            .write(
                &Bytes::from_static(b"transfers"),
                Some((transfers + 1).to_string().into()),
                None,
            )
            .unwrap();
        batch
    }

    fn submit_one(&mut self, env: &TestEnv) {
        if self.open.is_empty() {
            return;
        }
        let batch = self.open.remove(self.random.random_range(0..self.open.len()));
        if let Some(settling) = wait(&env.node, batch.decide()).unwrap() {
            self.transfers = amount(env.table.newest(b"transfers").unwrap());
            self.committing.push((self.transfers, settling));
        }
    }

    fn acknowledge_one(&mut self, env: &TestEnv) {
        if self.committing.is_empty() {
            return;
        }
        let (transfer, settling) = self
            .committing
            .remove(self.random.random_range(0..self.committing.len()));
        wait(&env.node, settling.done()).unwrap();
        self.acked = self.acked.max(transfer);
    }

    fn check(&mut self, env: &TestEnv) {
        for uncommitted in [false, true] {
            let mut batch = begin(env, uncommitted);
            let mut sum = 0;
            for number in 0..ACCOUNTS {
                sum += amount(batch.get(&account(number)).unwrap());
            }
            assert_eq!(sum, MONEY, "wrong total balance (uncommitted reads: {uncommitted})");
            let transfers = amount(batch.get(&Bytes::from_static(b"transfers")).unwrap());
            assert!(
                transfers >= self.acked,
                "transfer {} was acknowledged, but only {transfers} exist",
                self.acked
            );
        }
    }
}

#[test]
fn concurrent_command_batches_preserve_total_balance() {
    let seeds = match env_number("WEIR_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..env_number("WEIR_SEEDS").unwrap_or(SEEDS),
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
fn detects_planted_bug_that_skips_read_validation() {
    plant(Some(Bug::BatchReadsUnchecked));
    let caught = (0..SEEDS_TO_CATCH).find(|seed| catch_unwind(|| Bank::new(*seed).run()).is_err());
    plant(None);
    println!("found with seed {}", caught.expect("the planted bug was not detected"));
}

/// A key that exists throughout is returned exactly once, despite concurrent writes and restarts.
#[test]
fn key_scan_returns_each_stable_key_once() {
    for seed in 0..10 {
        let (disk, clock, mut random) = (SimulatedDisk::new(seed), Arc::default(), StdRng::seed_from_u64(seed));
        let mut env = TestEnv::start(&disk, &clock);
        let write = |env: &TestEnv, key: &str, value: Option<&'static str>| {
            let mut batch = begin(env, false);
            batch
                .write(&Bytes::copy_from_slice(key.as_bytes()), value.map(Bytes::from), None)
                .unwrap();
            let decided = wait(&env.node, batch.decide()).unwrap().unwrap();
            wait(&env.node, decided.done()).unwrap();
        };
        for number in 0..300 {
            write(&env, &format!("stays {number}"), Some("v"));
        }
        let (mut seen, mut cursor) = (BTreeMap::<Bytes, usize>::new(), 0);
        loop {
            let found = scan_key_page(std::slice::from_ref(&env.table), cursor, random.random_range(1..40)).unwrap();
            found
                .keys
                .into_iter()
                .for_each(|key| *seen.entry(key).or_default() += 1);
            cursor = found.next;
            if cursor == 0 {
                break;
            }
            write(&env, &format!("stays {}", random.random_range(0..300)), Some("again"));
            let other = format!("comes and goes {}", random.random_range(0..9));
            write(&env, &other, random.random_bool(0.5).then_some("v"));
            if random.random_bool(0.1) {
                env.node.stop();
                drop(env);
                env = TestEnv::start(&disk, &clock);
            }
        }
        let stays = seen.iter().filter(|(key, _)| key.starts_with(b"stays"));
        let counts: BTreeSet<_> = stays.clone().map(|(_, count)| *count).collect();
        assert_eq!((stays.count(), counts), (300, BTreeSet::from([1])), "seed {seed}");
    }
}
