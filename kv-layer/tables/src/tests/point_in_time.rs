//! Point-in-time reads while compaction runs, is aborted and has its lag changed. Each read must be exact or rejected.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::{AsOf, Error, Result, Revision};
use node::{CleanRound, Clock};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::record_batch::BatchBuilder;
use weir_settings::{NodeConfig, Settings, SnapshotSettings};

use super::fixture::{CLEANER, TOPIC, TestClock, TestEnv, wait};
use crate::{OnlyIf, Outcome, Tables, Write};

const STEPS: usize = 400;
const KEYS: u8 = 24;
const LAGS_MS: [i64; 4] = [0, 300, 2_000, 20_000];

struct WrittenRecord {
    at_ms: i64,
    offset: i64,
    write: Write,
}

type Rows = BTreeMap<Bytes, Bytes>;

struct World {
    env: TestEnv,
    clock: Arc<TestClock>,
    random: StdRng,
    written: Vec<WrittenRecord>,
    round: Option<CleanRound>,
    /// The compaction lag, and when it was set.
    lag_ms: (i64, i64),
    verbose: bool,
}

fn key(number: u8) -> Bytes {
    format!("key {number:02}").into()
}

pub(super) fn set_lag(env: &TestEnv, lag_ms: i64) {
    let tables = Tables::new(env.node.clone(), &NodeConfig::new(Settings::default()).unwrap());
    let change = crate::Definition::Alter(vec![("min.compaction.lag.ms".to_owned(), lag_ms.to_string())]);
    wait(&env.node, tables.change_definition(TOPIC, &change)).unwrap();
    while env.node.run_once() {}
}

fn put(env: &TestEnv, keys: impl IntoIterator<Item = u8>) {
    for number in keys {
        let write = Write {
            key: key(number),
            value: Some("1".into()),
            only_if: OnlyIf::Always,
            ends_ms: None,
        };
        wait(&env.node, env.table.write(write)).unwrap();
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
        if let Outcome::Written(offset) = wait(&self.env.node, self.env.table.write(write.clone())).unwrap() {
            self.written.push(WrittenRecord { at_ms, offset, write });
        }
    }

    fn set_lag(&mut self) {
        let lag_ms = LAGS_MS[self.random.random_range(0..LAGS_MS.len())];
        set_lag(&self.env, lag_ms);
        self.lag_ms = (lag_ms, self.clock.wall_ms());
    }

    fn clean(&mut self) {
        let cleaner = self.env.node.cleaner();
        self.round = self.round.take().or_else(|| cleaner.begin(&CLEANER));
        for _ in 0..self.random.random_range(1..20) {
            self.round = self.round.take().and_then(|round| cleaner.step(round, 500).0);
        }
        if let Some(round) = self.round.take_if(|_| self.random.random_bool(0.2)) {
            cleaner.abandon(round);
        }
    }

    /// The expected rows after the first `records` records, at this time.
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

    /// Reads a point in time by key, and checks that a walk and a count agree.
    async fn read_as_of(&self, as_of: AsOf) -> Result<Rows> {
        let (snapshot, mut rows) = (self.env.table.snapshot_at(as_of).await?, Rows::new());
        for key in (0..KEYS).map(key) {
            rows.extend(snapshot.get(&key).await?.map(|row| (key, row.value)));
        }
        assert_eq!(snapshot.len().await?, rows.len() as u64);
        let walked = snapshot
            .walk(b"key", None)
            .await?
            .map(|row| row.map(|row| (row.key, row.value)));
        assert_eq!(walked.collect::<Result<Vec<_>>>()?, Vec::from_iter(rows.clone()));
        Ok(rows)
    }

    /// Checks a read of a random point in time. Returns whether it succeeded.
    fn check_read(&mut self) -> bool {
        let back = self.random.random_range(0..self.written.len().min(80));
        let records = self.written.len() - back;
        let &WrittenRecord { at_ms, offset, .. } = &self.written[records - 1];
        let (as_of, records) = match self.random.random_bool(0.5) {
            true => (AsOf::Revision(Revision { partition: 0, offset }), records),
            false => (AsOf::Time(at_ms), self.written.partition_point(|it| it.at_ms <= at_ms)),
        };
        let result = wait(&self.env.node, self.read_as_of(as_of));
        if self.verbose {
            println!("as of {as_of}, with the lag {:?}: {result:?}", self.lag_ms);
        }
        match &result {
            Ok(rows) => assert_eq!(*rows, self.rows(records, at_ms), "as of {as_of}"),
            Err(error) => {
                let (lag_ms, since_ms) = self.lag_ms;
                assert!(matches!(error, Error::Invalid { .. }), "{error}");
                assert!(at_ms <= since_ms.max(self.clock.wall_ms() - lag_ms), "{error}");
            }
        }
        result.is_ok()
    }
}

fn run(seed: u64, verbose: bool) -> u64 {
    let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
    let mut world = World {
        env: TestEnv::start(&disk, &clock),
        lag_ms: (0, clock.wall_ms()),
        clock,
        random: StdRng::seed_from_u64(seed),
        written: Vec::new(),
        round: None,
        verbose,
    };
    let mut answers = 0;
    for _ in 0..STEPS {
        match world.random.random_range(0..100) {
            0..55 => world.write(),
            55..70 => world.clock.advance(world.random.random_range(1..200)),
            70..78 => world.clean(),
            78..83 => world.set_lag(),
            _ if world.written.is_empty() => {}
            _ => answers += u64::from(world.check_read()),
        }
    }
    answers
}

#[test]
fn point_in_time_read_is_exact_or_rejected() {
    let (runs, answers) = super::run_seeds(16, run);
    assert!(answers > 5 * runs, "too few requests completed");
}

#[test]
fn rejects_point_in_time_affected_by_aborted_compaction() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    put(&env, 0..60);
    let moment = AsOf::Time(clock.wall_ms());
    clock.advance(10);
    put(&env, 0..30);
    let cleaner = env.node.cleaner();
    let mut round = cleaner.begin(&CLEANER).unwrap();
    while env.table.reader.first_uncleaned() == 0 {
        round = cleaner.step(round, 500).0.unwrap();
    }
    cleaner.abandon(round);
    set_lag(&env, 20_000);
    let first_row = || {
        wait(&env.node, async {
            env.table.snapshot_at(moment).await?.get(&key(0)).await
        })
    };
    assert!(first_row().unwrap_err().to_string().contains("was shorter"));
    assert_eq!(env.table.row_at(0), Ok(None), "compaction has not removed the row");
}

#[test]
fn earlier_compaction_lags_survive_metadata_log_trimming() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    put(&env, 0..60);
    let compacted = AsOf::Time(clock.wall_ms());
    clock.advance(10);
    put(&env, 0..30);
    let cleaner = env.node.cleaner();
    let mut round = cleaner.begin(&CLEANER).unwrap();
    while env.table.reader.first_uncleaned() == 0 {
        round = cleaner.step(round, 500).0.unwrap();
    }
    cleaner.abandon(round);
    set_lag(&env, 9_000_000);
    clock.advance(10);
    put(&env, [0]);
    let (kept, kept_offset) = (AsOf::Time(clock.wall_ms()), env.table.reader.end_offset() - 1);
    clock.advance(10);
    put(&env, [0]);

    let mut settings = SnapshotSettings::default();
    (settings.max_bytes_between, settings.retention_bytes) = (1, Some(0));
    env.node.set_snapshot_settings(settings);
    let lags_end = env.node.image().offset() + 1;
    for _ in 0..10 {
        clock.advance(1_000);
        env.node.housekeep();
        while env.node.run_once() {}
    }
    assert!(env.node.metadata_partition().reader().segments()[0].base_offset() >= lags_end);
    let check = |env: &TestEnv| {
        let first_row = |at| wait(&env.node, async { env.table.snapshot_at(at).await?.get(&key(0)).await });
        assert!(first_row(compacted).unwrap_err().to_string().contains("was shorter"));
        assert_eq!(first_row(kept).unwrap().unwrap().offset, kept_offset);
    };
    check(&env);
    drop(env);
    disk.kill(false);
    check(&TestEnv::start(&disk, &clock));
}

#[test]
fn history_is_built_on_demand_and_evicted_when_idle() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::<TestClock>::default());
    let env = TestEnv::start(&disk, &clock);
    set_lag(&env, 9_000_000);
    put(&env, [0, 1, 1]);
    let then = wait(&env.node, env.table.snapshot_at("0:1".parse().unwrap())).unwrap();
    let used = || env.table.memory().used();
    let offset = |number| wait(&env.node, then.get(&key(number))).unwrap().unwrap().offset;
    let before = used();
    assert_eq!((offset(0), used()), (0, before), "an unchanged row needs no history");
    assert!(offset(1) == 1 && used() > before);
    clock.advance(301_000);
    env.table.evict_history_if_stale();
    assert_eq!(used(), before);
}

#[test]
fn time_is_rejected_if_a_record_before_it_may_be_dated_ahead() {
    let clock = Arc::<TestClock>::default();
    let env = TestEnv::start(&SimulatedDisk::new(1), &clock);
    set_lag(&env, 86_400_000);
    let produce = |number: u8, at_ms: i64| {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(at_ms, Some(&key(number)), Some(b"1"), &[]);
        env.produce(&batch).unwrap();
    };
    let count_at = |ms: i64| {
        wait(&env.node, async {
            env.table.snapshot_at(AsOf::Time(ms)).await?.len().await
        })
    };
    let is_rejected = |ms| count_at(ms).is_err_and(|error| error.to_string().contains("LogAppendTime"));
    let start_ms = clock.wall_ms();
    put(&env, [0]);
    clock.advance(10_000);
    put(&env, [1]);
    produce(2, start_ms + 610_000);
    assert!(is_rejected(start_ms + 10_000));
    clock.advance(10_000);
    put(&env, [3]);
    clock.advance(3_600_000);
    // No producer can be a day ahead, so this is an old event.
    produce(4, start_ms - 86_400_000);
    assert!(is_rejected(start_ms + 20_000));
    assert_eq!((count_at(start_ms), count_at(clock.wall_ms())), (Ok(1), Ok(5)));
}
