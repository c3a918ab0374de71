//! The single-table simulation, and the model against which it is checked.

mod read;
mod unique;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::Index;
use node::{Clock, RingSettings};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::{CrashOptions, Fault};
use storage::record_batch::ProducedBatch;
use uuid::Uuid;

use super::fixture::{CACHED, SKIPS_INVALID, TOPIC, TestClock, TestEnv, wait};
use crate::Decided;
use crate::tests::fixture::CLEANER;

/// The number of random operations per run.
const STEPS: usize = 400;
const KEYS: u8 = 12;
const KINDS: u8 = 4;
/// The number of distinct values of the unique field.
const UNIQUE_VALUES: u8 = 10;

type Rows = BTreeMap<u8, (i64, Bytes)>;

/// Key, value and expiry time.
type Record = (u8, Option<Bytes>, Option<i64>);

/// An outcome that is not acknowledged yet, and the end of the records on which it may depend.
struct PendingAck {
    decided: Decided,
    depends_on: i64,
}

/// An idempotent producer.
#[derive(Default)]
struct Producer {
    id: i64,
    sequence: i32,
    /// The last batch that was appended, and its offset.
    last: Option<(ProducedBatch, i64)>,
}

impl Producer {
    fn new(id: i64) -> Self {
        Producer {
            id,
            ..Producer::default()
        }
    }
}

pub(crate) struct World {
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    random: StdRng,
    /// Responses do not wait for a sync, so a power cut may lose acknowledged records.
    write_caching: bool,
    /// Producers may write invalid records.
    skips_invalid: bool,
    /// Small flushes go into a write-ahead ring, and the newest rows are read from the log's tail.
    has_ring: bool,
    /// Each record that was appended, by its offset.
    log: BTreeMap<i64, Record>,
    /// Responses depend on the records below this offset, so they must never be lost.
    acked_end: i64,
    waiting: Vec<PendingAck>,
    has_unique: bool,
    producer: Producer,
    acks: u64,
    values: u32,
    verbose: bool,
}

impl World {
    pub(crate) fn new(seed: u64, verbose: bool) -> Self {
        let disk = SimulatedDisk::new(seed);
        // Exercise the read path for records that are not in the page cache.
        disk.set_chance(Fault::CacheMiss, 200_000);
        let mut random = StdRng::seed_from_u64(seed);
        let write_caching = random.random_bool(0.3);
        World {
            disk,
            clock: Arc::default(),
            write_caching,
            skips_invalid: !write_caching && random.random_bool(0.3),
            has_ring: seed % 2 == 1,
            random,
            log: BTreeMap::new(),
            acked_end: 0,
            waiting: Vec::new(),
            has_unique: false,
            producer: Producer::default(),
            acks: 0,
            values: 0,
            verbose,
        }
    }

    /// Runs the simulation, and returns the number of acknowledgements.
    pub(crate) fn run(mut self) -> u64 {
        let mut env = self.start();
        if self.random.random_bool(0.5) {
            self.maintain_unique(&env);
        }
        for _ in 0..STEPS {
            match self.random.random_range(0..100) {
                0..35 => self.write(&env),
                35..40 => self.write_atomic(&env),
                40..50 => self.produce(&env),
                50..65 => self.acknowledge_one(&env),
                65..85 => self.check_get(&env),
                85..88 => drop(env.node.run_once()),
                88 => self.check_get_many(&env),
                89 => self.save_some_files(&env),
                90..93 => self.clean(&env),
                93 => self.check_scan(&env),
                94 => self.check_index_lookup(&env),
                95 => self.check_walk(&env),
                96 => {
                    self.clock.advance(500);
                    env.node.housekeep();
                    env.node.flusher().maintain_rings();
                    self.expire_rows(&env);
                }
                97 if self.random.random_bool(0.5) => self.maintain_unique(&env),
                how if self.random.random_bool(0.6) => env = self.restart(env, how),
                _ => {}
            }
            self.check_unique(&env);
        }
        while !self.waiting.is_empty() {
            self.acknowledge_one(&env);
        }
        self.check_scan(&env);
        self.check_index_lookup(&env);
        self.check_walk(&env);
        self.acks
    }

    fn start(&self) -> TestEnv {
        let indexes: Vec<Index> = self.has_unique.then(unique::unique_index).into_iter().collect();
        let topic = match (self.write_caching, self.skips_invalid) {
            (true, _) => CACHED,
            (_, true) => SKIPS_INVALID,
            _ => TOPIC,
        };
        let env = TestEnv::start_indexed(&self.disk, &self.clock, topic, &indexes);
        if self.has_ring {
            env.node.use_rings(RingSettings {
                bytes: 256 << 10,
                tail_bytes: 1 << 20,
                seed: Uuid::from_u128(self.disk.operations().into()),
                is_eager: true,
            });
            env.node.flusher().maintain_rings();
        }
        env
    }

    fn trace(&self, what: impl FnOnce() -> String) {
        if self.verbose {
            println!("{}", what());
        }
    }

    /// Whether a record with this value is a row.
    fn is_row(&self, value: &[u8]) -> bool {
        !self.skips_invalid || value.starts_with(b"{")
    }

    /// A random value with an indexed field `kind`. Occasionally not JSON, if the table accepts that as a row.
    fn value(&mut self) -> Bytes {
        self.values += 1;
        let (kind, len) = (self.random.random_range(0..KINDS), self.random.random_range(0..200));
        let [one, other] = [0; 2].map(|_| self.random.random_range(0..UNIQUE_VALUES));
        let unique = match self.random.random_range(0..10) {
            0 => format!(",\"u\":[{one},{other}]"),
            1..4 => format!(",\"u\":{one}"),
            4 => ",\"u\":null".to_owned(),
            _ => String::new(),
        };
        match self.random.random_range(0..20) {
            0 if !self.skips_invalid => format!("{} is no JSON", self.values).into(),
            1 => format!("{{\"kind\":[{kind},{}],\"n\":{}}}", KINDS - 1, self.values).into(),
            _ => format!(
                "{{\"kind\":{kind},\"n\":{},\"pad\":\"{}\"{unique}}}",
                self.values,
                ".".repeat(len)
            )
            .into(),
        }
    }

    /// The expected rows after the records below `end`.
    fn rows(&self, end: i64) -> Rows {
        let mut rows = Rows::new();
        let now = self.clock.wall_ms();
        for (offset, (key, value, ends)) in self.log.range(..end) {
            match value {
                Some(value) if self.is_row(value) && ends.is_none_or(|ends| ends > now) => {
                    rows.insert(*key, (*offset, value.clone()))
                }
                _ => rows.remove(key),
            };
        }
        rows
    }

    /// Acknowledges a random pending write.
    fn acknowledge_one(&mut self, env: &TestEnv) {
        if self.waiting.is_empty() {
            return;
        }
        let place = self.random.random_range(0..self.waiting.len());
        let PendingAck { decided, depends_on } = self.waiting.swap_remove(place);
        let outcome = wait(&env.node, env.table.settled(decided)).unwrap();
        self.trace(|| format!("returned {outcome:?}, which depends on offsets below {depends_on}"));
        self.acked_end = self.acked_end.max(depends_on);
        self.acks += 1;
    }

    fn clean(&mut self, env: &TestEnv) {
        let mut steps = 0;
        while let Some(mut round) = env.node.cleaner().begin(&CLEANER) {
            while let Some(more) = env.node.cleaner().step(round, 500).0 {
                round = more;
                steps += 1;
                // The table may learn of replaced segments immediately or later.
                if self.random.random_bool(0.3) {
                    env.node.run_once();
                }
            }
        }
        self.trace(|| format!("cleaned in {steps} steps"));
    }

    /// Runs a random number of steps of writing key lists and saving indexes.
    fn save_some_files(&mut self, env: &TestEnv) {
        let steps = (0..self.random.random_range(1..20)).take_while(|_| env.table.write_key_list_step(false));
        let listed = steps.count();
        let mut saved = 0;
        for _ in 0..self.random.random_range(0..4) {
            saved += usize::from(env.table.save_index_step(false));
            self.maybe_write(env);
        }
        self.trace(|| format!("listed in {listed} steps, saved in {saved}"));
    }

    /// Stops, kills or powers off the node, and starts it again.
    fn restart(&mut self, env: TestEnv, how: i32) -> TestEnv {
        self.waiting.clear();
        self.producer = Producer::new(self.producer.id + 1);
        let was_ready = Self::is_ready(&env);
        let TestEnv { node, table } = env;
        if how == 97 {
            while table.write_key_list_step(true) {}
            while table.save_index_step(true) {}
        }
        drop(table);
        if how == 97 {
            self.trace(|| "clean shutdown".to_owned());
            node.stop();
        }
        drop(node);
        match how {
            97 => {}
            // With write caching, the last write is already acknowledged, so the kill must not interrupt it.
            98 => self.disk.kill(self.random.random_bool(0.5) && !self.write_caching),
            _ => self.disk.crash(CrashOptions::default()),
        }
        let env = self.start();
        let end = env.table.reader.end_offset();
        let may_have_lost = self.write_caching && !matches!(how, 97 | 98);
        if may_have_lost {
            self.acked_end = self.acked_end.min(end);
        }
        self.trace(|| {
            format!(
                "restarted ({how}): the log ends at {end}, acknowledged up to {}",
                self.acked_end
            )
        });
        assert!(
            end >= self.acked_end,
            "the log ends at {end}, but was acknowledged up to {}",
            self.acked_end
        );
        let lost = self.log.split_off(&end);
        // After a loss, the remaining rows may predate the constraint.
        self.wait_for_unique(&env, was_ready && (lost.is_empty() || !may_have_lost));
        self.check_scan(&env);
        env
    }
}
