//! What happens to a table, and what has to hold then.

mod read;
mod unique;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::Index;
use node::{CleanerSettings, Clock};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;
use storage::disk::simulated::{CrashOptions, Fault};
use storage::record_batch::ProducedBatch;

use super::life::{CACHED, Life, TAKES_ANY, TOPIC, TestClock, wait};
use crate::Decided;

/// What happens in one run.
const STEPS: usize = 400;
const KEYS: u8 = 12;
const KINDS: u8 = 4;
/// Values that only one row may have, once that is asked.
const UNIQUE: u8 = 10;

type Rows = BTreeMap<u8, (i64, Bytes)>;

/// What a record says: its key, its value, and when the row ends.
type Record = (u8, Option<Bytes>, Option<i64>);

/// A decision that nobody was told of yet, and the end of what it may rest on.
struct Waiting {
    decided: Decided,
    rests_on: i64,
}

/// A producer whose batches are in the log once.
#[derive(Default)]
struct Producer {
    id: i64,
    sequence: i32,
    /// Its last batch that was written, and where.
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
    /// Answers do not wait for the disk, so a power cut may take back what they rest on.
    caches: bool,
    /// Producers may write what is no row.
    takes_any: bool,
    /// Each record that was appended, by its offset.
    log: BTreeMap<i64, Record>,
    /// All below was the ground of some answer: it must never go.
    promised: i64,
    waiting: Vec<Waiting>,
    /// The table has a unique index.
    has_unique: bool,
    producer: Producer,
    answers: u64,
    values: u32,
    speaks: bool,
}

impl World {
    pub(crate) fn new(seed: u64, speaks: bool) -> Self {
        let disk = SimulatedDisk::new(seed);
        // What is not in memory is read in another way.
        disk.set_chance(Fault::CacheMiss, 200_000);
        let mut random = StdRng::seed_from_u64(seed);
        let caches = random.random_bool(0.3);
        World {
            disk,
            clock: Arc::default(),
            caches,
            takes_any: !caches && random.random_bool(0.3),
            random,
            log: BTreeMap::new(),
            promised: 0,
            waiting: Vec::new(),
            has_unique: false,
            producer: Producer::default(),
            answers: 0,
            values: 0,
            speaks,
        }
    }

    /// Lives a life; answers how many answers were given.
    pub(crate) fn run(mut self) -> u64 {
        let mut life = self.start();
        if self.random.random_bool(0.5) {
            self.maintain_unique(&life);
        }
        for _ in 0..STEPS {
            match self.random.random_range(0..100) {
                0..35 => self.write(&life),
                35..40 => self.write_together(&life),
                40..50 => self.produce(&life),
                50..65 => self.answer_one(&life),
                65..85 => self.look_at_one(&life),
                85..88 => drop(life.node.go_on()),
                88 => self.look_at_many(&life),
                89 => self.prepare_some(&life),
                90..93 => self.clean(&life),
                93 => self.look_at_all(&life),
                94 => self.look_up(&life),
                95 => self.walk(&life),
                96 => {
                    self.clock.pass(500);
                    life.node.housekeep();
                    self.end_rows(&life);
                }
                97 if self.random.random_bool(0.5) => self.maintain_unique(&life),
                how if self.random.random_bool(0.6) => life = self.end(life, how),
                _ => {}
            }
            self.check_unique(&life);
        }
        while !self.waiting.is_empty() {
            self.answer_one(&life);
        }
        self.look_at_all(&life);
        self.look_up(&life);
        self.walk(&life);
        self.answers
    }

    fn start(&self) -> Life {
        let indexes: Vec<Index> = self.has_unique.then(unique::unique).into_iter().collect();
        let topic = match (self.caches, self.takes_any) {
            (true, _) => CACHED,
            (_, true) => TAKES_ANY,
            _ => TOPIC,
        };
        Life::start_indexed(&self.disk, &self.clock, topic, &indexes)
    }

    fn say(&self, what: impl FnOnce() -> String) {
        if self.speaks {
            println!("{}", what());
        }
    }

    /// Whether a record with this value is a row.
    fn is_row(&self, value: &[u8]) -> bool {
        !self.takes_any || value.starts_with(b"{")
    }

    /// Rows of a few kinds, by which they can be looked up; now and then no JSON at all, where that is one.
    fn value(&mut self) -> Bytes {
        self.values += 1;
        let (kind, len) = (self.random.random_range(0..KINDS), self.random.random_range(0..200));
        let [one, other] = [0; 2].map(|_| self.random.random_range(0..UNIQUE));
        let unique = match self.random.random_range(0..10) {
            0 => format!(",\"u\":[{one},{other}]"),
            1..4 => format!(",\"u\":{one}"),
            4 => ",\"u\":null".to_owned(),
            _ => String::new(),
        };
        match self.random.random_range(0..20) {
            0 if !self.takes_any => format!("{} is no JSON", self.values).into(),
            1 => format!("{{\"kind\":[{kind},{}],\"n\":{}}}", KINDS - 1, self.values).into(),
            _ => format!(
                "{{\"kind\":{kind},\"n\":{},\"pad\":\"{}\"{unique}}}",
                self.values,
                ".".repeat(len)
            )
            .into(),
        }
    }

    /// The rows as the records below `end` make them.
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

    /// Somebody who waits is answered.
    fn answer_one(&mut self, life: &Life) {
        if self.waiting.is_empty() {
            return;
        }
        let place = self.random.random_range(0..self.waiting.len());
        let Waiting { decided, rests_on } = self.waiting.swap_remove(place);
        let outcome = wait(&life.node, life.table.settled(decided)).unwrap();
        self.say(|| format!("answered {outcome:?}, which rests on what is below {rests_on}"));
        self.promised = self.promised.max(rests_on);
        self.answers += 1;
    }

    fn clean(&mut self, life: &Life) {
        let settings = CleanerSettings {
            map_bytes: 1 << 20,
            load_factor: 0.9,
            io_bytes: 64 << 10,
            max_decompressed: 1 << 20,
            secret: (1, 2),
        };
        let mut steps = 0;
        while let Some(mut round) = life.node.cleaner().begin(&settings) {
            while let Some(more) = life.node.cleaner().step(round, 500).0 {
                round = more;
                steps += 1;
                // What it has replaced may be heard of at once, or later.
                if self.random.random_bool(0.3) {
                    life.node.go_on();
                }
            }
        }
        self.say(|| format!("cleaned in {steps} steps"));
    }

    /// Segments get lists of their keys, and indexes are saved, up to any point.
    fn prepare_some(&mut self, life: &Life) {
        let steps = (0..self.random.random_range(1..20)).take_while(|_| life.table.list_some(false));
        let listed = steps.count();
        let mut saved = 0;
        for _ in 0..self.random.random_range(0..4) {
            saved += usize::from(life.table.save_some(false));
            self.write_now_and_then(life);
        }
        self.say(|| format!("listed in {listed} steps, saved in {saved}"));
    }

    /// The node ends, in one way or another, and a new one starts.
    fn end(&mut self, life: Life, how: i32) -> Life {
        self.waiting.clear();
        self.producer = Producer::new(self.producer.id + 1);
        let was_ready = Self::is_ready(&life);
        let Life { node, table } = life;
        if how == 97 {
            while table.list_some(true) {}
            while table.save_some(true) {}
        }
        drop(table);
        if how == 97 {
            self.say(|| "stops in order".to_owned());
            node.stop();
        }
        drop(node);
        match how {
            97 => {}
            // What was answered as soon as it was written was not under way.
            98 => self.disk.kill(self.random.random_bool(0.5) && !self.caches),
            _ => self.disk.crash(CrashOptions::default()),
        }
        let life = self.start();
        let end = life.table.reader.end_offset();
        let may_have_lost = self.caches && !matches!(how, 97 | 98);
        if may_have_lost {
            self.promised = self.promised.min(end);
        }
        self.say(|| format!("up again ({how}): the log ends at {end}, promised is {}", self.promised));
        assert!(
            end >= self.promised,
            "answers rest on what is gone: {end}, promised {}",
            self.promised
        );
        let lost = self.log.split_off(&end);
        // What is left may be from before the rule was in force.
        self.wait_for_unique(&life, was_ready && (lost.is_empty() || !may_have_lost));
        self.look_at_all(&life);
        life
    }
}
