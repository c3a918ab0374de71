//! Simulates Kafka transactions with table writes, plain producers, compaction, key lists, kills and power cuts.
//!
//! The table and its index must have each key's last record that is neither open nor aborted, and table writes must be validated
//! against that. A watcher must match `read_committed`.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use consensus::{Append, AppendError};
use model::{AsOf, Change, Condition, Error, FieldPath, Find, From, Index, PredicateRead, Revision, Values};
use node::Clock;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use storage::record_batch::{Admission, Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch};

use super::fixture::{CACHED, DELETE_RETENTION_MS, STRICT, TOPIC, TestClock, TestEnv, compact, wait};
use super::point_in_time::set_lag;
use crate::planted::{PLANTED, PlantedBug};
use crate::store::{Blocked, IndexKind, Lock, PredicateReads, ReadSet};
use crate::{OnlyIf, Outcome, Watch, Write};

const STEPS: usize = 250;
const KEYS: u8 = 8;
const PRODUCERS: i64 = 2;

type Rows = BTreeMap<u8, (i64, Bytes)>;

/// An entry in the model of the log.
#[derive(Debug, Clone)]
enum Entry {
    /// Key, value, and the producer id if the record is transactional.
    Record(u8, Option<Bytes>, Option<i64>),
    Marker {
        producer: i64,
        commits: bool,
    },
}

pub(super) struct World {
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    random: StdRng,
    topic: &'static str,
    log: BTreeMap<i64, Entry>,
    /// A watcher, and the rows rebuilt from its changes.
    watch: Option<(Watch, Rows)>,
    checks: u64,
    verbose: bool,
}

fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Appends records as a Kafka producer. With a producer id they are transactional.
fn produce(env: &TestEnv, producer: Option<i64>, records: &[(u8, Option<Bytes>)]) -> Result<Append, AppendError> {
    let (partition, mut batch) = (&env.table.partition, BatchBuilder::new(Codec::None));
    let mut admitted = Admitted::IfOpen;
    if let Some(id) = producer {
        let last = partition.with_producers(|all| all.get(id).map_or(-1, |it| it.last_sequence()));
        batch = batch.producer(id, 0, last.unwrap() + 1).transactional();
        if let Admission::ToVerify(guard) = partition.admission(id, 0)? {
            admitted = Admitted::Verified(guard);
        }
    }
    for (key, value) in records {
        batch.push(7, Some(&[*key]), value.as_deref(), &[]);
    }
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    env.node.append(
        partition,
        &ProducedBatch {
            admitted,
            ..ProducedBatch::new(header, bytes)
        },
    )
}

/// Appends a commit or abort marker, and returns its offset.
fn append_marker(env: &TestEnv, producer_id: i64, commits: bool) -> i64 {
    let marker = Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits,
    };
    env.node
        .append_marker(&env.table.partition, marker, false)
        .unwrap()
        .end()
        .offset
        - 1
}

fn put(key: u8, value: Option<Bytes>, only_if: OnlyIf) -> Write {
    Write {
        key: Bytes::copy_from_slice(&[key]),
        value,
        only_if,
        ends_ms: None,
    }
}

impl World {
    pub(super) fn new(seed: u64, verbose: bool) -> Self {
        World {
            disk: SimulatedDisk::new(seed),
            clock: Arc::default(),
            random: StdRng::seed_from_u64(seed),
            topic: [TOPIC, STRICT, CACHED][seed as usize % 3],
            log: BTreeMap::new(),
            watch: None,
            checks: 0,
            verbose,
        }
    }

    /// Runs the simulation, and returns the number of checked responses.
    pub(super) fn run(mut self) -> u64 {
        let mut env = TestEnv::start_indexed(&self.disk, &self.clock, self.topic, &[]);
        for _ in 0..STEPS {
            let step = self.random.random_range(0..100);
            if self.verbose {
                let seen = env.table.reader.watermarks();
                println!("{step} at {seen:?}, behind {:?}", self.log.last_key_value());
            }
            match step {
                0..30 => self.produce(&env),
                30..45 => {
                    let producer = self.random.random_range(0..PRODUCERS);
                    self.end_transaction(&env, producer);
                }
                45..53 => self.write(&env),
                53..65 => drop(env.node.run_once()),
                65..80 => self.check_get(&env),
                80..84 => self.check_scan(&env),
                84..88 => self.check_watch(&env),
                88..91 => compact(&env.node),
                91..94 => while env.table.write_key_list_step(false) || env.table.save_index_step(false) {},
                94..97 => {
                    self.clock.advance(500);
                    env.node.housekeep();
                }
                how => env = self.restart(env, how),
            }
        }
        self.check_scan(&env);
        self.checks
    }

    /// For the log below `end`: the offsets in each producer's open transaction, and the offsets of aborted records.
    fn transactions(&self, end: i64) -> (BTreeMap<i64, Vec<i64>>, BTreeSet<i64>) {
        let (mut open, mut aborted) = (BTreeMap::<i64, Vec<i64>>::new(), BTreeSet::new());
        for (offset, entry) in self.log.range(..end) {
            match entry {
                Entry::Record(_, _, Some(producer)) => open.entry(*producer).or_default().push(*offset),
                Entry::Record(..) => {}
                Entry::Marker { producer, commits } => {
                    aborted.extend(open.remove(producer).filter(|_| !commits).unwrap_or_default())
                }
            }
        }
        (open, aborted)
    }

    /// The last stable offset and the rows, if the high watermark is `end`.
    fn rows(&self, end: i64) -> (i64, Rows) {
        let (open, aborted) = self.transactions(end);
        let stable = open.values().map(|offsets| offsets[0]).min().unwrap_or(end);
        let hidden = open.into_values().flatten().chain(aborted).collect();
        (stable, self.rows_below(end, &hidden))
    }

    fn rows_below(&self, end: i64, hidden: &BTreeSet<i64>) -> Rows {
        let mut rows = Rows::new();
        for (offset, entry) in self.log.range(..end).filter(|(offset, _)| !hidden.contains(offset)) {
            match entry {
                Entry::Record(key, Some(value), _) => _ = rows.insert(*key, (*offset, value.clone())),
                Entry::Record(key, None, _) => _ = rows.remove(key),
                Entry::Marker { .. } => {}
            }
        }
        rows
    }

    /// For the log below `end`: a producer whose open transaction can still decide the row of this key.
    fn holder(&self, key: u8, end: i64) -> Option<i64> {
        let (open, aborted) = self.transactions(end);
        let (offset, producer) = self.log.range(..end).rev().find_map(|(offset, entry)| match entry {
            Entry::Record(of, _, producer) if *of == key && !aborted.contains(offset) => Some((offset, *producer)),
            _ => None,
        })?;
        producer.filter(|id| open.get(id).is_some_and(|offsets| offsets.contains(offset)))
    }

    fn value(&mut self) -> Option<Bytes> {
        let (kind, n): (u8, u32) = (self.random.random_range(0..2), self.random.random());
        self.random
            .random_bool(0.8)
            .then(|| format!("{{\"kind\":{kind},\"n\":{n}}}").into())
    }

    fn produce(&mut self, env: &TestEnv) {
        let producer = Some(self.random.random_range(-1..PRODUCERS)).filter(|id| *id >= 0);
        let count = self.random.random_range(1..4);
        let records: Vec<_> = (0..count)
            .map(|_| (self.random.random_range(0..KEYS), self.value()))
            .collect();
        let (open, _) = self.transactions(i64::MAX);
        let mut of_others = open
            .iter()
            .filter(|(id, _)| Some(**id) != producer)
            .flat_map(|(_, offsets)| offsets);
        let is_wanted =
            |at: &i64| matches!(&self.log[at], Entry::Record(key, ..) if records.iter().any(|it| it.0 == *key));
        let is_held = self.topic == STRICT && of_others.any(is_wanted);
        match produce(env, producer, &records) {
            Ok(Append::Written(written)) if !is_held => {
                let entries = records
                    .into_iter()
                    .map(|(key, value)| Entry::Record(key, value, producer));
                self.log.extend((written.start.offset..).zip(entries));
            }
            Err(AppendError::Held) if is_held => {}
            other => panic!("{other:?} for {records:?} of {producer:?}, held: {is_held}"),
        }
    }

    fn end_transaction(&mut self, env: &TestEnv, producer: i64) {
        let commits = self.random.random_bool(0.5);
        self.log.insert(
            append_marker(env, producer, commits),
            Entry::Marker { producer, commits },
        );
    }

    /// A table write must wait only for the transactions that hold its key, and be validated against their result.
    fn write(&mut self, env: &TestEnv) {
        let (key, value) = (self.random.random_range(0..KEYS), self.value());
        let seen = self.rows(env.table.reader.committed()).1.remove(&key).map(|(at, _)| at);
        let mut write = pin!(
            env.table
                .write(put(key, value.clone(), seen.map_or(OnlyIf::Absent, OnlyIf::At)))
        );
        while let Some(producer) = self.holder(key, i64::MAX) {
            let end = env.table.reader.end_offset();
            assert!(poll(write.as_mut()).is_pending());
            assert_eq!(
                env.table.reader.end_offset(),
                end,
                "a write was appended while a transaction held its key"
            );
            self.end_transaction(env, producer);
        }
        let end = env.table.reader.end_offset();
        let newest = self.rows(end).1.remove(&key).map(|(at, _)| at);
        let expected = match (newest == seen, newest.is_none() && value.is_none()) {
            (false, _) => Outcome::Refused(newest),
            (true, true) => Outcome::Unneeded,
            (true, false) => Outcome::Written(end),
        };
        assert_eq!(wait(&env.node, write), Ok(expected.clone()));
        if expected == Outcome::Written(end) {
            self.log.insert(end, Entry::Record(key, value.clone(), None));
            assert_eq!(env.table.get(&[key]).unwrap().map(|row| row.value), value);
        }
        self.checks += 1;
    }

    fn check_get(&mut self, env: &TestEnv) {
        let (key, committed) = (self.random.random_range(0..KEYS), env.table.reader.committed());
        let (_, mut rows) = self.rows(committed);
        let row = env.table.get(&[key]).unwrap().map(|row| (row.offset, row.value));
        assert_eq!(row, rows.remove(&key), "key {key} at {committed}");
        let must_wait = self.topic == STRICT && self.holder(key, committed).is_some();
        let key = [key];
        assert_eq!(poll(pin!(env.table.released(&key))).is_pending(), must_wait);
        assert_eq!(env.table.is_locked(&key), must_wait);
        self.checks += 1;
    }

    fn check_scan(&mut self, env: &TestEnv) {
        let (stable, expected) = self.rows(env.table.reader.committed());
        assert_eq!(env.table.last_stable_position().offset, stable);
        let as_rows = |row: model::Result<crate::Row>| row.map(|row| (row.key[0], (row.offset, row.value))).unwrap();
        assert_eq!(env.table.scan().unwrap().map(as_rows).collect::<Rows>(), expected);
        let over = Index::over([FieldPath::named("kind")]);
        env.table
            .build_index_inline(&IndexKind::Fields(over.clone()), || ())
            .unwrap();
        let condition: Condition = "kind = 1".parse().unwrap();
        let found = wait(&env.node, env.table.search(&over, &over.lookup(&condition).unwrap())).unwrap();
        let is_match = |(_, (_, value)): &(u8, (i64, Bytes))| condition.holds(value).unwrap();
        let found: Rows = found.map(as_rows).filter(is_match).collect();
        assert_eq!(found, expected.into_iter().filter(is_match).collect());
        self.checks += 1;
    }

    /// The watcher's changes must reproduce the table, and include no aborted record.
    fn check_watch(&mut self, env: &TestEnv) {
        let committed = env.table.reader.committed();
        let ((_, aborted), (stable, current)) = (self.transactions(committed), self.rows(committed));
        let mut expected = self.rows_below(stable, &aborted);
        let is_new = self.watch.is_none();
        let begin = || Watch::new(std::slice::from_ref(&env.table), &From::Current, &[]).unwrap();
        let (watch, rows) = self.watch.get_or_insert_with(|| (begin(), Rows::new()));
        while watch.is_behind() {
            watch.read().unwrap();
            while let Some(change) = watch.take() {
                match change {
                    Change::Put(row) => {
                        assert!(!aborted.contains(&row.revision.offset));
                        rows.insert(row.key[0], (row.revision.offset, row.value));
                    }
                    Change::Delete { key, .. } => _ = rows.remove(&key[0]),
                    Change::Restart => rows.clear(),
                }
            }
        }
        // A snapshot omits the rows whose deletion is still held back.
        for (_, entry) in self.log.range(stable..committed) {
            if let Entry::Record(key, None, _) = entry
                && !rows.contains_key(key)
                && !(is_new && current.contains_key(key))
            {
                expected.remove(key);
            }
        }
        assert_eq!(*rows, expected);
    }

    /// Stops, kills or powers off the node, and starts it again.
    fn restart(&mut self, TestEnv { node, table }: TestEnv, how: i32) -> TestEnv {
        self.watch = None;
        while how == 97 && (table.write_key_list_step(true) || table.save_index_step(true)) {}
        drop(table);
        if how == 97 {
            node.stop();
        }
        drop(node);
        match how {
            97 => {}
            98 => self.disk.kill(false),
            _ => self.disk.crash(CrashOptions::default()),
        }
        let env = TestEnv::start_indexed(&self.disk, &self.clock, self.topic, &[]);
        self.log.split_off(&env.table.reader.end_offset());
        self.check_scan(&env);
        env
    }
}

fn start(topic: &str, indexes: &[Index]) -> (TestEnv, Arc<TestClock>) {
    let clock = Arc::default();
    (
        TestEnv::start_indexed(&SimulatedDisk::new(1), &clock, topic, indexes),
        clock,
    )
}

fn row(key: u8) -> [(u8, Option<Bytes>); 1] {
    [(key, Some(Bytes::from_static(b"{}")))]
}

#[test]
fn reads_and_writes_time_out_on_open_transaction() {
    let (env, clock) = start(STRICT, &[]);
    produce(&env, Some(1), &row(1)).unwrap();
    wait(&env.node, env.table.settle_all()).unwrap();
    let mut write = pin!(env.table.write(put(1, None, OnlyIf::Always)));
    let mut read = pin!(env.table.released(&[1]));
    assert!(poll(write.as_mut()).is_pending() && poll(read.as_mut()).is_pending());
    produce(&env, Some(2), &row(2)).expect("a waiting request blocked a producer");
    clock.advance(3_000);
    env.table.transactions.wake();
    assert!(matches!(poll(write), Poll::Ready(Err(Error::Unavailable(_)))));
    assert!(matches!(poll(read), Poll::Ready(Err(Error::Unavailable(_)))));
}

fn number(key: u8, n: u8) -> [(u8, Option<Bytes>); 1] {
    [(key, Some(format!(r#"{{"n":{n}}}"#).into()))]
}

/// The offset of a key's row, after all appended records are committed.
fn offset_of(env: &TestEnv, key: u8) -> Option<i64> {
    wait(&env.node, env.table.settle_all()).unwrap();
    env.table.get(&[key]).unwrap().map(|row| row.offset)
}

#[test]
fn open_transaction_holds_only_its_own_keys() {
    let (env, _) = start(TOPIC, &[]);
    (10..200).for_each(|key| _ = produce(&env, Some(1), &row(key)).unwrap());
    produce(&env, None, &row(1)).unwrap();
    assert_eq!(env.write_number(2, Some(1)), Outcome::Written(191));
    produce(&env, Some(2), &row(3)).unwrap();
    append_marker(&env, 2, true);
    let offsets = [1, 2, 3, 10].map(|key| offset_of(&env, key));
    assert_eq!(offsets, [Some(190), Some(191), Some(192), None]);
    append_marker(&env, 1, true);
    assert_eq!(offset_of(&env, 10), Some(0));
}

#[test]
fn simulation_detects_a_commit_that_replaces_a_later_record() {
    PLANTED.set(Some(PlantedBug::CommitReplacesLaterRecord));
    let is_detected = (0..100).any(|seed| std::panic::catch_unwind(|| World::new(seed, false).run()).is_err());
    PLANTED.set(None);
    assert!(is_detected);
}

#[test]
fn transaction_ends_although_compaction_has_removed_its_marker() {
    let (env, clock) = start(TOPIC, &[]);
    produce(&env, Some(1), &row(1)).unwrap();
    assert_eq!(offset_of(&env, 1), None);
    // The table lags until the marker is gone.
    env.table.is_loaded.store(false, std::sync::atomic::Ordering::Release);
    append_marker(&env, 1, false);
    for _ in 0..4 {
        (2..20).for_each(|key| _ = produce(&env, None, &row(key)).unwrap());
        clock.advance(2 * DELETE_RETENTION_MS);
        while env.node.run_once() {}
        env.node.housekeep();
        while env.node.run_once() {}
        compact(&env.node);
    }
    assert_eq!(offset_of(&env, 1), None);
    assert!(!env.table.transactions.has_any());
}

#[test]
fn index_search_keeps_a_row_that_a_commit_moves() {
    let (env, _) = start(TOPIC, &[]);
    (0..9).for_each(|key| _ = env.write_number(key, Some(key + 1)));
    produce(&env, Some(1), &number(8, 0)).unwrap();
    env.write_number(9, Some(9));
    let mut search = env.search_numbers();
    search.next().unwrap().unwrap();
    append_marker(&env, 1, true);
    assert_eq!(offset_of(&env, 8), Some(9));
    assert_eq!(search.count(), 9);
}

#[test]
fn table_transaction_waits_only_for_open_records_that_match_its_query() {
    for (commits, is_applied) in [(true, true), (true, false), (false, true), (false, false)] {
        let (env, _) = start(TOPIC, &[]);
        let read_set = |condition: &str| {
            let query = PredicateRead {
                find: Find::all(condition.parse().unwrap()),
                until: None,
                ends: vec![Revision {
                    partition: 0,
                    offset: 0,
                }],
                found: Vec::new(),
            };
            let mut searches = PredicateReads::default();
            searches.add(&query, Values::Json, &env.table, 0).unwrap();
            ReadSet {
                searches: Arc::new(searches),
                ..ReadSet::default()
            }
        };
        let write = |key| vec![put(key, row(key)[0].1.clone(), OnlyIf::Always)];
        produce(&env, Some(1), &number(1, 7)).unwrap();
        if is_applied {
            assert_eq!(offset_of(&env, 1), None);
        }
        let mut matching = pin!(env.table.decide_together(read_set("n = 7"), write(2)));
        assert!(poll(matching.as_mut()).is_pending());
        wait(&env.node, env.table.decide_together(read_set("n = 8"), write(3))).unwrap();
        wait(&env.node, env.table.decide_together(read_set("n = 7"), Vec::new())).unwrap();
        append_marker(&env, 1, commits);
        let result = wait(&env.node, matching).map(drop);
        assert_eq!(matches!(result, Err(Error::Conflict { .. })), commits, "{result:?}");
        assert!(commits || result.is_ok());
    }
}

#[test]
fn point_in_time_read_waits_for_a_transaction_that_began_before_it() {
    let (env, clock) = start(TOPIC, &[]);
    set_lag(&env, 60_000);
    produce(&env, Some(1), &row(1)).unwrap();
    env.write_number(2, Some(1));
    let snapshot = wait(&env.node, env.table.snapshot_at(AsOf::Time(clock.wall_ms()))).unwrap();
    assert!(
        wait(&env.node, snapshot.get(&Bytes::from_static(&[2])))
            .unwrap()
            .is_some()
    );
    let mut count = pin!(snapshot.len());
    assert!(poll(count.as_mut()).is_pending());
    append_marker(&env, 1, true);
    assert_eq!(wait(&env.node, count), Ok(2));
}

#[test]
fn waiting_writer_has_priority_over_next_transaction() {
    let (env, _) = start(TOPIC, &[]);
    produce(&env, Some(1), &row(1)).unwrap();
    let mut write = Box::pin(env.table.write(put(1, row(1)[0].1.clone(), OnlyIf::Always)));
    assert!(poll(write.as_mut()).is_pending());
    produce(&env, Some(1), &row(1)).expect("the holder must be able to finish");
    append_marker(&env, 1, true);
    assert!(matches!(produce(&env, Some(1), &row(1)), Err(AppendError::Held)));
    produce(&env, Some(1), &row(2)).unwrap();
    assert!(matches!(wait(&env.node, write), Ok(Outcome::Written(_))));
    produce(&env, Some(1), &row(1)).unwrap();
}

#[test]
fn read_only_commit_does_not_wait_for_open_transaction() {
    let (env, _) = start(TOPIC, &[]);
    produce(&env, Some(1), &row(1)).unwrap();
    let reads = vec![(Bytes::from_static(&[1]), OnlyIf::Absent)];
    let decided = wait(&env.node, env.table.decide_together(reads, Vec::new())).unwrap();
    assert_eq!(decided[0].outcome, Outcome::Unneeded);
    assert_eq!(env.table.newest(&[1]), Ok(None));
}

#[test]
fn row_locks_and_kafka_transactions_exclude_each_other() {
    let (env, _) = start(TOPIC, &[]);
    let (hold, writes) = (Lock::new(), [put(2, None, OnlyIf::Always)]);
    env.table.lock_rows(
        &writes,
        &env.table.uniques.extract_unique_keys(Write::values(&writes)),
        &hold,
    );
    produce(&env, Some(1), &row(1)).unwrap();
    assert!(matches!(produce(&env, Some(1), &row(2)), Err(AppendError::Held)));
    env.table.release(&hold);
    let mut part = crate::transaction::TxnPart::of(env.table.clone());
    part.writes.extend(writes);
    let unique = env.table.uniques.extract_unique_keys(Write::values(&part.writes));
    assert!(part.validate(&unique).is_ok());
    produce(&env, Some(1), &row(2)).unwrap();
    assert!(matches!(part.validate(&unique), Err(Blocked::InTransaction(_))));
}

#[test]
fn a_unique_index_waits_for_open_transactions_and_refuses_new_ones() {
    let (env, _) = start(TOPIC, &[]);
    let same = |key| [(key, Some(Bytes::from_static(b"{\"u\":1}")))];
    produce(&env, None, &same(1)).unwrap();
    produce(&env, Some(1), &same(2)).unwrap();
    let unique: Index = "u:unique".parse().unwrap();
    env.table
        .build_index_inline(&IndexKind::for_index_fields(&unique), || ())
        .unwrap();
    env.table.set_unique_constraints(&[unique]);
    let mut tended = pin!(env.table.maintain_unique_indexes());
    for _ in 0..20 {
        assert!(poll(tended.as_mut()).is_pending());
        env.node.run_once();
    }
    assert!(matches!(
        produce(&env, Some(1), &row(3)),
        Err(AppendError::Record { .. })
    ));
    append_marker(&env, 1, true);
    wait(&env.node, tended);
    assert!(matches!(env.table.unique_states()[0].1, crate::UniqueState::Failed(_)));
}
