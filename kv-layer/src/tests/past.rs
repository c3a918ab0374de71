//! The past of a table, while the cleaner works, is broken off, and gets other lags: a moment is told as it was, or refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::{AsOf, Error, Result, Revision};
use node::config::{NodeConfig, Settings, SnapshotSettings};
use node::{CleanRound, CleanerSettings, Clock};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::disk::SimulatedDisk;

use super::life::{Life, TOPIC, TestClock, wait};
use crate::planted::{PLANTED, PlantedBug};
use crate::{OnlyIf, Outcome, Tables, Write};

const STEPS: usize = 400;
const KEYS: u8 = 24;
const LAGS_MS: [i64; 4] = [0, 300, 2_000, 20_000];
const CLEANER: CleanerSettings = CleanerSettings {
    map_bytes: 1 << 20,
    load_factor: 0.9,
    io_bytes: 64 << 10,
    max_decompressed: 1 << 20,
    secret: (1, 2),
};

/// A record that was written.
struct Written {
    at_ms: i64,
    offset: i64,
    write: Write,
}

type Rows = BTreeMap<Bytes, Bytes>;

struct World {
    life: Life,
    clock: Arc<TestClock>,
    random: StdRng,
    written: Vec<Written>,
    round: Option<CleanRound>,
    /// The lag, and since when it holds.
    lag_ms: (i64, i64),
    speaks: bool,
}

fn key(number: u8) -> Bytes {
    format!("key {number:02}").into()
}

pub(super) fn set_lag(life: &Life, lag_ms: i64) {
    let tables = Tables::new(life.node.clone(), &NodeConfig::new(Settings::default()).unwrap());
    let change = crate::Definition::Alter(vec![("min.compaction.lag.ms".to_owned(), lag_ms.to_string())]);
    wait(&life.node, tables.change(TOPIC, &change)).unwrap();
    while life.node.go_on() {}
}

fn put(life: &Life, keys: impl IntoIterator<Item = u8>) {
    for number in keys {
        let write = Write {
            key: key(number),
            value: Some("1".into()),
            only_if: OnlyIf::Always,
            ends_ms: None,
        };
        wait(&life.node, life.table.write(write)).unwrap();
    }
}

impl World {
    fn write(&mut self) {
        let (at_ms, random) = (self.clock.wall_ms(), &mut self.random);
        let write = Write {
            key: key(random.random_range(0..KEYS)),
            value: random.random_bool(0.8).then(|| self.written.len().to_string().into()),
            only_if: OnlyIf::Always,
            ends_ms: random.random_bool(0.1).then(|| at_ms + random.random_range(1..500)),
        };
        if let Outcome::Written(offset) = wait(&self.life.node, self.life.table.write(write.clone())).unwrap() {
            self.written.push(Written { at_ms, offset, write });
        }
    }

    fn set_lag(&mut self) {
        let lag_ms = LAGS_MS[self.random.random_range(0..LAGS_MS.len())];
        set_lag(&self.life, lag_ms);
        self.lag_ms = (lag_ms, self.clock.wall_ms());
    }

    fn clean(&mut self) {
        let cleaner = self.life.node.cleaner();
        self.round = self.round.take().or_else(|| cleaner.begin(&CLEANER));
        for _ in 0..self.random.random_range(1..20) {
            self.round = self.round.take().and_then(|round| cleaner.step(round, 500).0);
        }
        if let Some(round) = self.round.take_if(|_| self.random.random_bool(0.2)) {
            cleaner.abandon(round);
        }
    }

    /// The rows of so many records, at a time.
    fn rows(&self, records: usize, at_ms: i64) -> Rows {
        let writes = self.written[..records].iter().map(|written| &written.write);
        let latest: BTreeMap<_, _> = writes.map(|write| (write.key.clone(), write)).collect();
        let lasting = latest
            .into_iter()
            .filter(|(_, write)| write.ends_ms.is_none_or(|end| end > at_ms));
        lasting
            .filter_map(|(key, write)| Some((key, write.value.clone()?)))
            .collect()
    }

    /// What the table says of a moment: key by key, in a walk, and as a number.
    async fn told(&self, as_of: AsOf) -> Result<Rows> {
        let (then, mut rows) = (self.life.table.then(as_of).await?, Rows::new());
        for key in (0..KEYS).map(key) {
            rows.extend(then.get(&key).await?.map(|row| (key, row.value)));
        }
        assert_eq!(then.len().await?, rows.len() as u64);
        let walked = then
            .walk(b"key", None)
            .await?
            .map(|row| row.map(|row| (row.key, row.value)));
        assert_eq!(walked.collect::<Result<Vec<_>>>()?, Vec::from_iter(rows.clone()));
        Ok(rows)
    }

    /// Whether it was answered.
    fn ask(&mut self) -> bool {
        let back = self.random.random_range(0..self.written.len().min(80));
        let records = self.written.len() - back;
        let &Written { at_ms, offset, .. } = &self.written[records - 1];
        let (as_of, records) = match self.random.random_bool(0.5) {
            true => (AsOf::Revision(Revision { partition: 0, offset }), records),
            false => (AsOf::Time(at_ms), self.written.partition_point(|it| it.at_ms <= at_ms)),
        };
        let told = wait(&self.life.node, self.told(as_of));
        if self.speaks {
            println!("as of {as_of}, with the lag {:?}: {told:?}", self.lag_ms);
        }
        match &told {
            Ok(rows) => assert_eq!(*rows, self.rows(records, at_ms), "as of {as_of}"),
            Err(error) => {
                let (lag_ms, since_ms) = self.lag_ms;
                assert!(matches!(error, Error::Invalid { .. }), "{error}");
                assert!(at_ms <= since_ms.max(self.clock.wall_ms() - lag_ms), "{error}");
            }
        }
        told.is_ok()
    }
}

fn run(seed: u64, speaks: bool) -> u64 {
    let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
    let mut world = World {
        life: Life::start(&disk, &clock),
        lag_ms: (0, clock.wall_ms()),
        clock,
        random: StdRng::seed_from_u64(seed),
        written: Vec::new(),
        round: None,
        speaks,
    };
    let mut answers = 0;
    for _ in 0..STEPS {
        match world.random.random_range(0..100) {
            0..55 => world.write(),
            55..70 => world.clock.pass(world.random.random_range(1..200)),
            70..78 => world.clean(),
            78..83 => world.set_lag(),
            _ if world.written.is_empty() => {}
            _ => answers += u64::from(world.ask()),
        }
    }
    answers
}

#[test]
fn a_moment_is_told_as_it_was_or_refused() {
    let (runs, answers) = super::run_some(16, run);
    assert!(answers > 5 * runs, "hardly anything was answered");
}

#[test]
fn a_round_that_was_broken_off_has_looked_further_than_it_has_replaced() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    put(&life, 0..60);
    let moment = AsOf::Time(clock.wall_ms());
    clock.pass(10);
    put(&life, 0..30);
    let cleaner = life.node.cleaner();
    let mut round = cleaner.begin(&CLEANER).unwrap();
    while life.table.reader.first_uncleaned() == 0 {
        round = cleaner.step(round, 500).0.unwrap();
    }
    cleaner.abandon(round);
    set_lag(&life, 20_000);
    let first_row = || wait(&life.node, async { life.table.then(moment).await?.get(&key(0)).await });
    assert!(first_row().unwrap_err().to_string().contains("was shorter"));
    PLANTED.set(Some(PlantedBug::EarlierLagsForgotten));
    let planted = first_row();
    PLANTED.set(None);
    assert_eq!(planted, Ok(None), "the row is lost, and only the earlier lag tells");
}

#[test]
fn earlier_lags_count_after_the_metadata_log_is_trimmed() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    put(&life, 0..60);
    let compacted = AsOf::Time(clock.wall_ms());
    clock.pass(10);
    put(&life, 0..30);
    let cleaner = life.node.cleaner();
    let mut round = cleaner.begin(&CLEANER).unwrap();
    while life.table.reader.first_uncleaned() == 0 {
        round = cleaner.step(round, 500).0.unwrap();
    }
    cleaner.abandon(round);
    set_lag(&life, 9_000_000);
    clock.pass(10);
    put(&life, [0]);
    let (kept, kept_offset) = (AsOf::Time(clock.wall_ms()), life.table.reader.end_offset() - 1);
    clock.pass(10);
    put(&life, [0]);

    let mut settings = SnapshotSettings::default();
    (settings.max_bytes_between, settings.retention_bytes) = (1, Some(0));
    life.node.set_snapshot_settings(settings);
    let lags_end = life.node.image().offset() + 1;
    for _ in 0..10 {
        clock.pass(1_000);
        life.node.housekeep();
        while life.node.go_on() {}
    }
    assert!(life.node.metadata_partition().reader().segments()[0].base_offset() >= lags_end);
    let check = |life: &Life| {
        let first_row = |at| wait(&life.node, async { life.table.then(at).await?.get(&key(0)).await });
        assert!(first_row(compacted).unwrap_err().to_string().contains("was shorter"));
        assert_eq!(first_row(kept).unwrap().unwrap().offset, kept_offset);
    };
    check(&life);
    drop(life);
    disk.kill(false);
    check(&Life::start(&disk, &clock));
}

#[test]
fn the_past_takes_memory_only_while_somebody_asks() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let life = Life::start(&disk, &clock);
    set_lag(&life, 9_000_000);
    put(&life, [0, 1, 1]);
    let then = wait(&life.node, life.table.then("0:1".parse().unwrap())).unwrap();
    let used = || life.table.memory().used();
    let offset = |number| wait(&life.node, then.get(&key(number))).unwrap().unwrap().offset;
    let before = used();
    assert_eq!((offset(0), used()), (0, before), "a row that is still there needs none");
    assert!(offset(1) == 1 && used() > before);
    clock.pass(301_000);
    life.table.evict_history();
    assert_eq!(used(), before);
}
