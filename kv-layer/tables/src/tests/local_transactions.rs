//! Simulates multi-table transactions on one node, with writers, readers, producers, compaction, kills and power cuts.
//!
//! The [`history`](super::history) must be strictly serializable, and every transaction atomic. Some transactions query
//! a whole table and insert a row. The second table has a unique index. For some seeds the last table uses
//! `write.caching`, so a power cut may lose single writes, but no transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use consensus::AppendError;
use model::{Condition, Error, FieldPath, Find, Index, PredicateRead, Result, Revision, Values};
use node::Partition;
use node::metadata::topic_name::TABLE_COMMITS_TOPIC;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use storage::journal::GroupId;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch, Records};

use super::fixture::{CACHED, TestClock, TestHost, compact, wait};
use super::history::{Logs, Observed, Operation, RowId, check, check_atomic};
use super::recorder::{KEYS, LAST_KEY, Recorder};
use crate::store::IndexKind;
use crate::transaction::{FindTable, InFlight, LocalCoordinator, TxnPart};
use crate::{Memory, OnlyIf, Outcome, Table, Write};

const STEPS: usize = 500;
const TABLES: usize = 3;
/// The table that has a unique index.
const UNIQUE: usize = 1;
const MAX_CLIENTS: usize = 6;
/// All clients must finish within this many polls.
const MAX_POLLS: usize = 20_000;

struct TestTables {
    all: Vec<Arc<Table>>,
    /// The index of a table that currently fails to open.
    unavailable: AtomicUsize,
}

impl FindTable for TestTables {
    fn find_partition(&self, partition: GroupId) -> Option<Arc<Partition>> {
        let table = self.all.iter().find(|table| table.partition.id == partition);
        table.map(|table| table.partition.clone())
    }

    async fn find_table(&self, partition: GroupId) -> Result<Option<Arc<Table>>> {
        let place = self.all.iter().position(|table| table.partition.id == partition);
        match place {
            Some(place) if place == self.unavailable.load(Ordering::Relaxed) => {
                Err(Error::Unavailable("the table is closed".to_owned()))
            }
            place => Ok(place.map(|place| self.all[place].clone())),
        }
    }
}

/// A node with its tables, from one start to the next stop or crash.
struct TestEnv {
    host: TestHost,
    tables: TestTables,
    coordinator: Arc<LocalCoordinator>,
    in_flight: Arc<Mutex<InFlight>>,
}

impl TestEnv {
    fn start(world: &mut World) -> Rc<Self> {
        let host = TestHost::start(&world.disk, &world.clock);
        let last = if world.write_caching { CACHED } else { "c" };
        let memory = Arc::new(Memory::new(None));
        let in_flight = |topic: &str| host.table(topic, &memory).unwrap();
        let unique = Index::over([FieldPath::named("u")]).unique();
        let indexed = host.indexed_table("b", &memory, std::slice::from_ref(&unique));
        let tables = TestTables {
            all: vec![in_flight("a"), indexed.unwrap(), in_flight(last)],
            unavailable: world.random.random_range(0..3 * TABLES).into(),
        };
        let (log, in_flight) = (in_flight(TABLE_COMMITS_TOPIC), Arc::new(Mutex::<InFlight>::default()));
        let coordinator = wait(&host.node, LocalCoordinator::start(log, in_flight.clone(), &tables)).unwrap();
        for table in tables
            .all
            .iter()
            .filter(|table| in_flight.lock().has_unwritten_rows(table.partition.id))
        {
            table.set_closed();
        }
        let table = &tables.all[UNIQUE];
        table
            .build_index_inline(&IndexKind::for_index_fields(&unique), || ())
            .unwrap();
        wait(&host.node, table.maintain_unique_indexes());
        Rc::new(TestEnv {
            host,
            tables,
            coordinator,
            in_flight,
        })
    }

    /// Waits until a row's table is open.
    async fn table(&self, place: RowId) -> &Arc<Table> {
        let table = &self.tables.all[place.0];
        while !table.is_open() {
            pause().await;
        }
        table
    }

    fn housekeep(&self) {
        self.host.node.housekeep();
        self.tables.unavailable.store(usize::MAX, Ordering::Relaxed);
        wait(&self.host.node, self.coordinator.recover(&self.tables));
        self.coordinator.delete_synced_decisions();
    }
}

pub(crate) struct World {
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    random: StdRng,
    recorder: Rc<Recorder>,
    clients: Vec<Pin<Box<dyn Future<Output = ()>>>>,
    logs: Logs,
    /// The end offsets of the batches in the table with a unique index.
    batch_ends: BTreeSet<i64>,
    /// Writes to the last table are acknowledged before they are synced.
    write_caching: bool,
    verbose: bool,
}

impl World {
    pub(crate) fn new(seed: u64, verbose: bool) -> Self {
        World {
            disk: SimulatedDisk::new(seed),
            clock: Arc::default(),
            random: StdRng::seed_from_u64(seed),
            recorder: Rc::default(),
            clients: Vec::new(),
            logs: vec![BTreeMap::new(); TABLES],
            batch_ends: BTreeSet::new(),
            write_caching: seed % 4 == 3,
            verbose,
        }
    }

    /// Runs the simulation, and returns the number of acknowledged multi-table transactions.
    pub(crate) fn run(mut self) -> u64 {
        let mut env = TestEnv::start(&mut self);
        for _ in 0..STEPS {
            match self.random.random_range(0..100) {
                0..30 if self.clients.len() < MAX_CLIENTS => self.start_client(&env),
                0..80 => self.poll_client(),
                80..94 => drop(env.host.node.run_once()),
                94 => self.clean(&env),
                95 | 96 => {
                    self.clock.advance(500);
                    env.housekeep();
                }
                how if self.random.random_bool(0.4) => env = self.restart(env, how),
                _ => {}
            }
            self.read_logs(&env);
        }
        env.housekeep();
        for turn in 0.. {
            if self.clients.is_empty() {
                break;
            }
            assert!(turn < MAX_POLLS, "a client never finished");
            self.poll_client();
            env.host.node.run_once();
        }
        self.read_logs(&env);
        let operations = self.recorder.operations.borrow();
        if self.verbose {
            operations.iter().for_each(|operation| println!("{operation:?}"));
            println!("{:?}", self.logs);
        }
        self.check_unique();
        match self.write_caching {
            true => check_atomic(&operations, &self.logs),
            false => check(&operations, &self.logs),
        }
        let is_wide = |operation: &&Operation| {
            let mut tables: Vec<_> = operation.writes.iter().map(|((table, _), _)| table).collect();
            tables.dedup();
            tables.len() > 1 && operation.ended.is_some()
        };
        operations.iter().filter(is_wide).count() as u64
    }

    fn trace(&self, what: impl FnOnce() -> String) {
        if self.verbose {
            println!("{}: {}", self.recorder.time.get(), what());
        }
    }

    /// Starts a client with a random operation.
    fn start_client(&mut self, env: &Rc<TestEnv>) {
        let mut places: Vec<RowId> = (0..TABLES)
            .flat_map(|table| (0..KEYS).map(move |key| (table, key)))
            .collect();
        let mut chosen = |count: usize| {
            let chosen: Vec<_> = places.sample(&mut self.random, count).copied().collect();
            places.retain(|place| !chosen.contains(place));
            chosen
        };
        let (first, others) = (chosen(1)[0], chosen(3));
        let (env, recorder) = (env.clone(), self.recorder.clone());
        let work: Pin<Box<dyn Future<Output = ()>>> = match self.random.random_range(0..10) {
            0 | 1 => Box::pin(async move {
                get(&env, &recorder, first).await;
            }),
            2 => Box::pin(produce(env, recorder, first)),
            3 => {
                let only_if = match self.random.random_bool(0.5) {
                    true => OnlyIf::Absent,
                    false => OnlyIf::Always,
                };
                Box::pin(write(env, recorder, first, only_if))
            }
            _ => {
                let writes = others[..self.random.random_range(0..=2)].to_vec();
                let plan = Plan {
                    // Some rows are only read, and others also written.
                    reads: [&[first][..], &others[1..]].concat(),
                    writes: [writes, vec![first]].concat(),
                    reads_uncommitted: self.random.random_bool(0.3),
                    searches: self
                        .random
                        .random_bool(0.3)
                        .then(|| self.random.random_range(0..TABLES)),
                };
                Box::pin(transact(env, recorder, plan))
            }
        };
        self.clients.push(work);
    }

    /// Polls a random client.
    fn poll_client(&mut self) {
        if self.clients.is_empty() {
            return;
        }
        let place = self.random.random_range(0..self.clients.len());
        let mut context = Context::from_waker(Waker::noop());
        if self.clients[place].as_mut().poll(&mut context).is_ready() {
            drop(self.clients.swap_remove(place));
        }
    }

    fn clean(&mut self, env: &TestEnv) {
        compact(&env.host.node);
    }

    /// Stops, kills or powers off the node, and starts it again.
    fn restart(&mut self, env: Rc<TestEnv>, how: i32) -> Rc<TestEnv> {
        self.clients.clear();
        let node = env.host.node.clone();
        drop(env);
        if how == 97 {
            node.stop();
        }
        drop(node);
        match how {
            97 => {}
            98 => self.disk.kill(self.random.random_bool(0.5)),
            _ => self.disk.crash(CrashOptions::default()),
        }
        let env = TestEnv::start(self);
        if self.write_caching {
            self.truncate_lost(&env);
        }
        self.trace(|| format!("restarted ({how})"));
        env
    }

    /// Drops the records from the model that a power cut has lost, and whose offsets may have been reused.
    fn truncate_lost(&mut self, env: &TestEnv) {
        let (table, log) = (&env.tables.all[TABLES - 1], &mut self.logs[TABLES - 1]);
        let there = records(table, 0, &mut BTreeSet::new());
        let is_other = |(offset, record): &(&i64, &(u8, u64))| log.get(offset).is_some_and(|known| known != *record);
        let first_other = there.iter().find(is_other).map(|(offset, _)| *offset);
        log.split_off(&first_other.unwrap_or(table.reader.end_offset()));
    }

    /// Reads the records that were committed since the last call.
    fn read_logs(&mut self, env: &TestEnv) {
        for (place, (table, log)) in env.tables.all.iter().zip(&mut self.logs).enumerate() {
            let from = log.last_key_value().map_or(0, |(offset, _)| offset + 1);
            let mut ends = BTreeSet::new();
            log.extend(records(table, from, &mut ends));
            if place == UNIQUE {
                self.batch_ends.extend(ends);
            }
        }
    }

    /// Asserts that no two rows share a unique value at the end of any batch.
    fn check_unique(&self) {
        let mut rows = BTreeMap::new();
        for (offset, (key, value)) in &self.logs[UNIQUE] {
            rows.insert(*key, unique(*value));
            if self.batch_ends.contains(&(offset + 1)) {
                let mut values: Vec<_> = rows.values().flatten().collect();
                values.sort_unstable();
                let is_shared = values.windows(2).any(|pair| pair[0] == pair[1]);
                assert!(!is_shared, "rows share a value after offset {offset}: {rows:?}");
            }
        }
    }
}

/// The key and value of each committed record from offset `from` on. Adds the batches' end offsets to `ends`.
fn records(table: &Table, mut from: i64, ends: &mut BTreeSet<i64>) -> BTreeMap<i64, (u8, u64)> {
    let (mut records, limit) = (BTreeMap::new(), table.reader.high_watermark());
    while from < limit.offset {
        let Some(slice) = table.reader.read(from, limit, 1).unwrap() else {
            break;
        };
        let batch = Bytes::from(slice.read().unwrap());
        // Compaction may have removed the batch's last records.
        from = BatchHeader::parse(&batch).unwrap().next_offset();
        ends.insert(from);
        for record in Records::new(&batch, 1 << 20).unwrap() {
            let record = record.unwrap();
            let value = record.value.expect("nobody deletes a row here");
            records.insert(record.offset, (record.key.unwrap()[0], number(&value)));
        }
    }
    records
}

/// Encodes a value, padded so that the log gets many segments.
fn bytes(value: u64) -> Bytes {
    let unique = unique(value).map_or("null".to_owned(), |unique| unique.to_string());
    format!("{{\"v\":\"{value:050}\",\"u\":{unique}}}").into()
}

/// The unique field of the row with this value, if any.
fn unique(value: u64) -> Option<u64> {
    value.is_multiple_of(4).then_some(value / 4 % 2)
}

fn number(bytes: &[u8]) -> u64 {
    str::from_utf8(&bytes[6..56]).unwrap().parse().unwrap()
}

/// Yields to the other clients.
async fn pause() {
    let mut is_first = true;
    poll_fn(|_| match std::mem::take(&mut is_first) {
        true => Poll::Pending,
        false => Poll::Ready(()),
    })
    .await;
}

/// Reads a row, and returns its offset and value.
async fn get(env: &TestEnv, recorder: &Recorder, place: RowId) -> (Option<i64>, u64) {
    let operation = recorder.begin("get", Vec::new());
    let key = [place.1];
    let table = env.table(place).await;
    table.released(&key).await.unwrap();
    pause().await;
    let row = table.get(&key).unwrap();
    let value = row.as_ref().map_or(0, |row| number(&row.value));
    recorder.set_reads(operation, vec![(place, Observed::Value(value))]);
    recorder.complete(operation);
    (row.map(|row| row.offset), value)
}

async fn write(env: Rc<TestEnv>, recorder: Rc<Recorder>, place: RowId, only_if: OnlyIf) {
    let value = recorder.new_value();
    let operation = recorder.begin("write", vec![(place, value)]);
    let write = Write {
        key: Bytes::copy_from_slice(&[place.1]),
        value: Some(bytes(value)),
        only_if,
        ends_ms: None,
    };
    match env.table(place).await.write(write).await.unwrap() {
        Outcome::Refused(newest) => recorder.reject(operation, vec![(place, Observed::At(newest))]),
        Outcome::Taken(_) => recorder.reject(operation, Vec::new()),
        _ => recorder.complete(operation),
    }
}

/// Writes a record as a Kafka producer.
async fn produce(env: Rc<TestEnv>, recorder: Rc<Recorder>, place: RowId) {
    let value = recorder.new_value();
    let operation = recorder.begin("produce", vec![(place, value)]);
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(7, Some(&[place.1]), Some(&bytes(value)), &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    let batch = ProducedBatch::new(header, bytes);
    let table = env.table(place).await;
    loop {
        match env.host.node.append(&table.partition, &batch) {
            Ok(appended) => {
                table.await_commit(appended.end()).await.unwrap();
                return recorder.complete(operation);
            }
            Err(AppendError::Held) => pause().await,
            // A unique violation.
            Err(AppendError::Record { rests_on, .. }) => {
                if let Some(end) = rests_on {
                    table.await_commit(end).await.unwrap();
                }
                return recorder.reject(operation, Vec::new());
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// The operations of a transaction.
struct Plan {
    reads: Vec<RowId>,
    writes: Vec<RowId>,
    /// Whether reads return the newest version of a row, which may be uncommitted.
    reads_uncommitted: bool,
    /// The table that the transaction scans and inserts a row into.
    searches: Option<usize>,
}

/// Scans a table. Returns the offset and value of each row, and the predicate read for the commit.
async fn search(env: &TestEnv, place: usize) -> (BTreeMap<u8, (i64, u64)>, PredicateRead) {
    let table = env.table((place, 0)).await;
    let end = table.reader.high_watermark().offset;
    pause().await;
    table.all_released().await.unwrap();
    let (mut rows, mut found) = (table.scan().unwrap(), BTreeMap::new());
    while let Some(row) = rows.next().transpose().unwrap() {
        found.insert(row.key[0], (row.offset, number(&row.value)));
        pause().await;
    }
    let revision = |offset| Revision { partition: 0, offset };
    let late = found
        .values()
        .map(|(offset, _)| *offset)
        .filter(|offset| *offset >= end);
    let searched = PredicateRead {
        find: Find::all(Condition::All),
        until: None,
        ends: vec![revision(end)],
        found: late.map(revision).collect(),
    };
    (found, searched)
}

async fn transact(env: Rc<TestEnv>, recorder: Rc<Recorder>, plan: Plan) {
    let mut writes: Vec<_> = plan.writes.iter().map(|place| (*place, recorder.new_value())).collect();
    let (mut seen, mut conditions) = (Vec::new(), BTreeMap::new());
    let begun = recorder.tick();
    for place in &plan.reads {
        let (offset, value) = match plan.reads_uncommitted {
            true => {
                pause().await;
                let row = env.table(*place).await.newest(&[place.1]).unwrap();
                (
                    row.as_ref().map(|row| row.offset),
                    row.map_or(0, |row| number(&row.value)),
                )
            }
            false => get(&env, &recorder, *place).await,
        };
        seen.push((*place, Observed::Value(value)));
        conditions.insert(*place, offset.map_or(OnlyIf::Absent, OnlyIf::At));
    }
    let mut searched = None;
    if let Some(table) = plan.searches {
        let (found, search) = search(&env, table).await;
        for key in 0..=LAST_KEY {
            let row = found.get(&key);
            seen.push(((table, key), Observed::Value(row.map_or(0, |(_, value)| *value))));
            if let Some((offset, _)) = row {
                conditions.entry((table, key)).or_insert(OnlyIf::At(*offset));
            }
        }
        searched = Some((table, search));
        writes.extend(recorder.new_key().map(|key| ((table, key), recorder.new_value())));
    }
    let operation = recorder.begin("transaction", writes.clone());
    recorder.operations.borrow_mut()[operation].started = begun;
    recorder.set_reads(operation, seen);

    let mut parts: BTreeMap<usize, TxnPart> = BTreeMap::new();
    for (place, value) in &writes {
        let table = env.table(*place).await;
        let part = parts.entry(place.0).or_insert_with(|| TxnPart::of(table.clone()));
        part.writes.push(Write {
            key: Bytes::copy_from_slice(&[place.1]),
            value: Some(bytes(*value)),
            only_if: conditions.remove(place).unwrap_or(OnlyIf::Always),
            ends_ms: None,
        });
    }
    for (place, only_if) in conditions {
        let table = env.table(place).await;
        let part = parts.entry(place.0).or_insert_with(|| TxnPart::of(table.clone()));
        part.reads.push((Bytes::copy_from_slice(&[place.1]), only_if));
    }
    if let Some((place, searched)) = searched {
        let table = env.table((place, 0)).await;
        let part = parts.entry(place).or_insert_with(|| TxnPart::of(table.clone()));
        let added = part.searches.add(&searched, Values::Json, table, 0);
        added.unwrap();
    }
    let order: Vec<Vec<RowId>> = parts
        .iter()
        .map(|(table, part)| {
            let reads = part.reads.iter().map(|(key, _)| key[0]);
            let keys = reads.chain(part.writes.iter().map(|write| write.key[0]));
            keys.map(|key| (*table, key)).collect()
        })
        .collect();
    let outcomes = match env.coordinator.commit(parts.into_values().collect()).await {
        Ok(outcomes) => outcomes,
        // Only a phantom row causes this error.
        Err(Error::Conflict { key, current }) => {
            let place = (
                plan.searches.expect("the transaction has run a query"),
                key.as_bytes()[0],
            );
            let at = current.map(|revision| revision.offset);
            return recorder.reject(operation, vec![(place, Observed::At(at))]);
        }
        Err(error) => panic!("{error}"),
    };
    if outcomes
        .iter()
        .flatten()
        .any(|outcome| matches!(outcome, Outcome::Taken(_)))
    {
        return recorder.reject(operation, Vec::new());
    }
    let refusals = order.iter().flatten().zip(outcomes.iter().flatten());
    let refusals: Vec<_> = refusals
        .filter_map(|(place, outcome)| match outcome {
            Outcome::Refused(newest) => Some((*place, Observed::At(*newest))),
            _ => None,
        })
        .collect();
    match refusals.is_empty() {
        true => recorder.complete(operation),
        false => recorder.reject(operation, refusals),
    }
}

#[test]
fn commit_aborts_if_table_read_as_missing_exists() {
    let env = TestEnv::start(&mut World::new(0, false));
    let (node, tables) = (&env.host.node, &env.tables.all);
    for (missing, commits) in [(&*tables[2].partition.topic, false), ("never-created", true)] {
        let part = TxnPart {
            writes: vec![Write::new(Bytes::from_static(&[0]), Some(bytes(1)), OnlyIf::Always)],
            missing_tables: vec![missing.to_owned()],
            ..TxnPart::of(tables[0].clone())
        };
        assert_eq!(wait(node, env.coordinator.commit(vec![part])).is_ok(), commits);
        assert_eq!(tables[0].get(&[0]).unwrap().is_some(), commits);
    }
}

#[test]
fn commit_aborts_if_table_is_retired_after_locking() {
    let env = TestEnv::start(&mut World::new(0, false));
    let (node, tables) = (&env.host.node, &env.tables.all);
    let row = |key: u8| Write {
        key: Bytes::copy_from_slice(&[key]),
        value: Some(bytes(1)),
        only_if: OnlyIf::Always,
        ends_ms: None,
    };
    let part = |place: usize| TxnPart {
        writes: vec![row(0)],
        ..TxnPart::of(tables[place].clone())
    };
    // The transaction passes validation, then waits for this write to commit.
    let mut earlier = Box::pin(tables[0].write(row(1)));
    let mut commit = Box::pin(env.coordinator.commit(vec![part(0), part(2)]));
    let mut context = Context::from_waker(Waker::noop());
    assert!(earlier.as_mut().poll(&mut context).is_pending());
    assert!(commit.as_mut().poll(&mut context).is_pending());
    tables[2].retire();
    assert!(wait(node, commit).is_err());
    assert!(tables[0].get(&[0]).unwrap().is_none());
}

#[test]
fn reopened_partition_holds_back_compaction_until_the_decision_is_deleted() {
    let env = TestEnv::start(&mut World::new(0, false));
    let (node, tables) = (&env.host.node, &env.tables.all);
    let part = |place: usize| TxnPart {
        writes: vec![Write {
            key: Bytes::from_static(&[0]),
            value: Some(bytes(1)),
            only_if: OnlyIf::Always,
            ends_ms: None,
        }],
        ..TxnPart::of(tables[place].clone())
    };
    assert!(wait(node, env.coordinator.commit(vec![part(0), part(2)])).is_ok());
    // All rows are written, but recovery would still search for them. A partition that was just opened has no pin.
    let partition = &tables[0].partition;
    partition.keep_uncleaned(None);
    env.in_flight.lock().hold_compaction_after_reopen(partition);
    assert_eq!(
        (
            env.in_flight.lock().has_unwritten_rows(partition.id),
            partition.uncleaned_from()
        ),
        (false, 0)
    );
    for _ in 0..3 {
        while node.run_once() {}
        env.housekeep();
    }
    assert_eq!(partition.uncleaned_from(), i64::MAX);
}

impl Table {
    /// Closes the table, as startup does if recovery cannot write to it.
    fn set_closed(&self) {
        self.is_open.store(false, std::sync::atomic::Ordering::Release);
    }
}
