//! Commits over several tables beside writers, readers, producers, the cleaner, kills and power cuts.
//!
//! Whatever happens, it could have happened one after the other ([`history`](super::history)), and no commit is there by half. Some
//! commits rest on all rows of a table, and add one. The second table has a unique index. In some worlds the last one answers from
//! memory: there a power cut may take single writes, but no commit.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use consensus::AppendError;
use model::{Condition, Error, FieldPath, Find, Index, Result, Revision, Searched, Values};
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

use super::diary::{Diary, KEYS, LAST_KEY};
use super::history::{Logs, Operation, Place, Seen, check, check_whole};
use super::life::{CACHED, Ground, TestClock, clean, wait};
use crate::store::IndexKind;
use crate::transaction::{FindTable, InFlight, LocalCoordinator, TxnPart};
use crate::{Memory, OnlyIf, Outcome, Table, Write};

const STEPS: usize = 500;
const TABLES: usize = 3;
/// The table that has a unique index.
const UNIQUE: usize = 1;
/// So many are at work at the same time.
const AT_ONCE: usize = 6;
/// Turns within which all who are at work come to an end.
const TURNS: usize = 20_000;

struct TablesOf {
    all: Vec<Arc<Table>>,
    /// The place of one that cannot be opened for now.
    shut: AtomicUsize,
}

impl FindTable for TablesOf {
    fn find_partition(&self, partition: GroupId) -> Option<Arc<Partition>> {
        let table = self.all.iter().find(|table| table.partition.id == partition);
        table.map(|table| table.partition.clone())
    }

    async fn find_table(&self, partition: GroupId) -> Result<Option<Arc<Table>>> {
        let place = self.all.iter().position(|table| table.partition.id == partition);
        match place {
            Some(place) if place == self.shut.load(Ordering::Relaxed) => {
                Err(Error::Unavailable("it is shut".to_owned()))
            }
            place => Ok(place.map(|place| self.all[place].clone())),
        }
    }
}

/// One life of the node.
struct Life {
    ground: Ground,
    tables: TablesOf,
    commits: Arc<LocalCoordinator>,
    open: Arc<Mutex<InFlight>>,
}

impl Life {
    fn start(world: &mut World) -> Rc<Self> {
        let ground = Ground::start(&world.disk, &world.clock);
        let last = if world.caches { CACHED } else { "c" };
        let memory = Arc::new(Memory::new(None));
        let open = |topic: &str| ground.table(topic, &memory).unwrap();
        let unique = Index::over([FieldPath::named("u")]).unique();
        let indexed = ground.indexed_table("b", &memory, std::slice::from_ref(&unique));
        let tables = TablesOf {
            all: vec![open("a"), indexed.unwrap(), open(last)],
            shut: world.random.random_range(0..3 * TABLES).into(),
        };
        let (log, open) = (open(TABLE_COMMITS_TOPIC), Arc::new(Mutex::<InFlight>::default()));
        let commits = wait(&ground.node, LocalCoordinator::start(log, open.clone(), &tables)).unwrap();
        for table in tables.all.iter().filter(|table| open.lock().owes(table.partition.id)) {
            table.shut();
        }
        let table = &tables.all[UNIQUE];
        table.build_index_here(&IndexKind::fields(&unique), || ()).unwrap();
        wait(&ground.node, table.maintain_unique());
        Rc::new(Life {
            ground,
            tables,
            commits,
            open,
        })
    }

    /// A table, once it lets others in.
    async fn table(&self, place: Place) -> &Arc<Table> {
        let table = &self.tables.all[place.0];
        while !table.is_open() {
            pause().await;
        }
        table
    }

    fn housekeep(&self) {
        self.ground.node.housekeep();
        self.tables.shut.store(usize::MAX, Ordering::Relaxed);
        wait(&self.ground.node, self.commits.finish(&self.tables));
        self.commits.sweep();
    }
}

pub(crate) struct World {
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    random: StdRng,
    diary: Rc<Diary>,
    at_work: Vec<Pin<Box<dyn Future<Output = ()>>>>,
    logs: Logs,
    /// Where the batches of the table with a unique index end.
    ends: BTreeSet<i64>,
    /// Writes to the last table are answered before they are synced.
    caches: bool,
    speaks: bool,
}

impl World {
    pub(crate) fn new(seed: u64, speaks: bool) -> Self {
        World {
            disk: SimulatedDisk::new(seed),
            clock: Arc::default(),
            random: StdRng::seed_from_u64(seed),
            diary: Rc::default(),
            at_work: Vec::new(),
            logs: vec![BTreeMap::new(); TABLES],
            ends: BTreeSet::new(),
            caches: seed % 4 == 3,
            speaks,
        }
    }

    /// Lives some lives; answers how many commits over several tables there were.
    pub(crate) fn run(mut self) -> u64 {
        let mut life = Life::start(&mut self);
        for _ in 0..STEPS {
            match self.random.random_range(0..100) {
                0..30 if self.at_work.len() < AT_ONCE => self.begin(&life),
                0..80 => self.go_on(),
                80..94 => drop(life.ground.node.go_on()),
                94 => self.clean(&life),
                95 | 96 => {
                    self.clock.pass(500);
                    life.housekeep();
                }
                how if self.random.random_bool(0.4) => life = self.end(life, how),
                _ => {}
            }
            self.read_logs(&life);
        }
        life.housekeep();
        for turn in 0.. {
            if self.at_work.is_empty() {
                break;
            }
            assert!(turn < TURNS, "somebody waits for ever");
            self.go_on();
            life.ground.node.go_on();
        }
        self.read_logs(&life);
        let operations = self.diary.operations.borrow();
        if self.speaks {
            operations.iter().for_each(|operation| println!("{operation:?}"));
            println!("{:?}", self.logs);
        }
        self.check_unique();
        match self.caches {
            true => check_whole(&operations, &self.logs),
            false => check(&operations, &self.logs),
        }
        let is_wide = |operation: &&Operation| {
            let mut tables: Vec<_> = operation.writes.iter().map(|((table, _), _)| table).collect();
            tables.dedup();
            tables.len() > 1 && operation.ended.is_some()
        };
        operations.iter().filter(is_wide).count() as u64
    }

    fn say(&self, what: impl FnOnce() -> String) {
        if self.speaks {
            println!("{}: {}", self.diary.time.get(), what());
        }
    }

    /// Somebody new is at work.
    fn begin(&mut self, life: &Rc<Life>) {
        let mut places: Vec<Place> = (0..TABLES)
            .flat_map(|table| (0..KEYS).map(move |key| (table, key)))
            .collect();
        let mut chosen = |count: usize| {
            let chosen: Vec<_> = places.sample(&mut self.random, count).copied().collect();
            places.retain(|place| !chosen.contains(place));
            chosen
        };
        let (first, others) = (chosen(1)[0], chosen(3));
        let (life, diary) = (life.clone(), self.diary.clone());
        let work: Pin<Box<dyn Future<Output = ()>>> = match self.random.random_range(0..10) {
            0 | 1 => Box::pin(async move {
                get(&life, &diary, first).await;
            }),
            2 => Box::pin(produce(life, diary, first)),
            3 => {
                let only_if = match self.random.random_bool(0.5) {
                    true => OnlyIf::Absent,
                    false => OnlyIf::Always,
                };
                Box::pin(write(life, diary, first, only_if))
            }
            _ => {
                let writes = others[..self.random.random_range(0..=2)].to_vec();
                let plan = Plan {
                    // Rows that are read alone, and rows that are written as well.
                    reads: [&[first][..], &others[1..]].concat(),
                    writes: [writes, vec![first]].concat(),
                    looks_ahead: self.random.random_bool(0.3),
                    searches: self
                        .random
                        .random_bool(0.3)
                        .then(|| self.random.random_range(0..TABLES)),
                };
                Box::pin(transact(life, diary, plan))
            }
        };
        self.at_work.push(work);
    }

    /// Somebody who is at work goes on.
    fn go_on(&mut self) {
        if self.at_work.is_empty() {
            return;
        }
        let place = self.random.random_range(0..self.at_work.len());
        let mut context = Context::from_waker(Waker::noop());
        if self.at_work[place].as_mut().poll(&mut context).is_ready() {
            drop(self.at_work.swap_remove(place));
        }
    }

    fn clean(&mut self, life: &Life) {
        clean(&life.ground.node);
    }

    /// The node ends, in one way or another, and a new one starts.
    fn end(&mut self, life: Rc<Life>, how: i32) -> Rc<Life> {
        self.at_work.clear();
        let node = life.ground.node.clone();
        drop(life);
        if how == 97 {
            node.stop();
        }
        drop(node);
        match how {
            97 => {}
            98 => self.disk.kill(self.random.random_bool(0.5)),
            _ => self.disk.crash(CrashOptions::default()),
        }
        let life = Life::start(self);
        if self.caches {
            self.forget_lost(&life);
        }
        self.say(|| format!("up again ({how})"));
        life
    }

    /// A power cut may have taken the end of the last table's log, and others have written there since.
    fn forget_lost(&mut self, life: &Life) {
        let (table, log) = (&life.tables.all[TABLES - 1], &mut self.logs[TABLES - 1]);
        let there = records(table, 0, &mut BTreeSet::new());
        let is_other = |(offset, record): &(&i64, &(u8, u64))| log.get(offset).is_some_and(|known| known != *record);
        let first_other = there.iter().find(is_other).map(|(offset, _)| *offset);
        log.split_off(&first_other.unwrap_or(table.reader.end_offset()));
    }

    /// Reads what was committed since it was called last.
    fn read_logs(&mut self, life: &Life) {
        for (place, (table, log)) in life.tables.all.iter().zip(&mut self.logs).enumerate() {
            let from = log.last_key_value().map_or(0, |(offset, _)| offset + 1);
            let mut ends = BTreeSet::new();
            log.extend(records(table, from, &mut ends));
            if place == UNIQUE {
                self.ends.extend(ends);
            }
        }
    }

    /// After no batch two rows share a unique value.
    fn check_unique(&self) {
        let mut rows = BTreeMap::new();
        for (offset, (key, value)) in &self.logs[UNIQUE] {
            rows.insert(*key, unique(*value));
            if self.ends.contains(&(offset + 1)) {
                let mut values: Vec<_> = rows.values().flatten().collect();
                values.sort_unstable();
                let is_shared = values.windows(2).any(|pair| pair[0] == pair[1]);
                assert!(!is_shared, "rows share a value behind {offset}: {rows:?}");
            }
        }
    }
}

/// The committed records of a table from there on: each with its key and its value. And where their batches end.
fn records(table: &Table, mut from: i64, ends: &mut BTreeSet<i64>) -> BTreeMap<i64, (u8, u64)> {
    let (mut records, limit) = (BTreeMap::new(), table.reader.high_watermark());
    while from < limit.offset {
        let Some(slice) = table.reader.read(from, limit, 1).unwrap() else {
            break;
        };
        let batch = Bytes::from(slice.read().unwrap());
        // The cleaner may have taken its last records.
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

/// Values as they are stored: long enough for many segments.
fn bytes(value: u64) -> Bytes {
    let unique = unique(value).map_or("null".to_owned(), |unique| unique.to_string());
    format!("{{\"v\":\"{value:050}\",\"u\":{unique}}}").into()
}

/// What the row of a value keeps from others, if it does.
fn unique(value: u64) -> Option<u64> {
    value.is_multiple_of(4).then_some(value / 4 % 2)
}

fn number(bytes: &[u8]) -> u64 {
    str::from_utf8(&bytes[6..56]).unwrap().parse().unwrap()
}

/// Lets others go on.
async fn pause() {
    let mut is_first = true;
    poll_fn(|_| match std::mem::take(&mut is_first) {
        true => Poll::Pending,
        false => Poll::Ready(()),
    })
    .await;
}

/// Reads a row: what it is, and where.
async fn get(life: &Life, diary: &Diary, place: Place) -> (Option<i64>, u64) {
    let operation = diary.begin("get", Vec::new());
    let key = [place.1];
    let table = life.table(place).await;
    table.released(&key).await.unwrap();
    pause().await;
    let row = table.get(&key).unwrap();
    let value = row.as_ref().map_or(0, |row| number(&row.value));
    diary.reads(operation, vec![(place, Seen::Value(value))]);
    diary.ends(operation);
    (row.map(|row| row.offset), value)
}

async fn write(life: Rc<Life>, diary: Rc<Diary>, place: Place, only_if: OnlyIf) {
    let value = diary.value();
    let operation = diary.begin("write", vec![(place, value)]);
    let write = Write {
        key: Bytes::copy_from_slice(&[place.1]),
        value: Some(bytes(value)),
        only_if,
        ends_ms: None,
    };
    match life.table(place).await.write(write).await.unwrap() {
        Outcome::Refused(newest) => diary.is_refused(operation, vec![(place, Seen::At(newest))]),
        Outcome::Taken(_) => diary.is_refused(operation, Vec::new()),
        _ => diary.ends(operation),
    }
}

/// A Kafka producer's record.
async fn produce(life: Rc<Life>, diary: Rc<Diary>, place: Place) {
    let value = diary.value();
    let operation = diary.begin("produce", vec![(place, value)]);
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(7, Some(&[place.1]), Some(&bytes(value)), &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    let batch = ProducedBatch::new(header, bytes);
    let table = life.table(place).await;
    loop {
        match life.ground.node.append(&table.partition, &batch) {
            Ok(appended) => {
                table.wait_for(appended.end()).await.unwrap();
                return diary.ends(operation);
            }
            Err(AppendError::Held) => pause().await,
            // Another row has the same.
            Err(AppendError::Record { rests_on, .. }) => {
                if let Some(end) = rests_on {
                    table.wait_for(end).await.unwrap();
                }
                return diary.is_refused(operation, Vec::new());
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// What a transaction does.
struct Plan {
    reads: Vec<Place>,
    writes: Vec<Place>,
    /// It reads rows in their newest form, which need not be committed.
    looks_ahead: bool,
    /// It looks at all rows of this table, and adds one.
    searches: Option<usize>,
}

/// Finds all rows of a table: which ones, where, and what a commit has to say of that.
async fn search(life: &Life, place: usize) -> (BTreeMap<u8, (i64, u64)>, Searched) {
    let table = life.table((place, 0)).await;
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
    let searched = Searched {
        find: Find::all(Condition::All),
        until: None,
        ends: vec![revision(end)],
        found: late.map(revision).collect(),
    };
    (found, searched)
}

async fn transact(life: Rc<Life>, diary: Rc<Diary>, plan: Plan) {
    let mut writes: Vec<_> = plan.writes.iter().map(|place| (*place, diary.value())).collect();
    let (mut seen, mut conditions) = (Vec::new(), BTreeMap::new());
    let begun = diary.tick();
    for place in &plan.reads {
        let (offset, value) = match plan.looks_ahead {
            true => {
                pause().await;
                let row = life.table(*place).await.newest(&[place.1]).unwrap();
                (
                    row.as_ref().map(|row| row.offset),
                    row.map_or(0, |row| number(&row.value)),
                )
            }
            false => get(&life, &diary, *place).await,
        };
        seen.push((*place, Seen::Value(value)));
        conditions.insert(*place, offset.map_or(OnlyIf::Absent, OnlyIf::At));
    }
    let mut searched = None;
    if let Some(table) = plan.searches {
        let (found, search) = search(&life, table).await;
        for key in 0..=LAST_KEY {
            let row = found.get(&key);
            seen.push(((table, key), Seen::Value(row.map_or(0, |(_, value)| *value))));
            if let Some((offset, _)) = row {
                conditions.entry((table, key)).or_insert(OnlyIf::At(*offset));
            }
        }
        searched = Some((table, search));
        writes.extend(diary.new_key().map(|key| ((table, key), diary.value())));
    }
    let operation = diary.begin("transaction", writes.clone());
    diary.operations.borrow_mut()[operation].begun = begun;
    diary.reads(operation, seen);

    let mut parts: BTreeMap<usize, TxnPart> = BTreeMap::new();
    for (place, value) in &writes {
        let table = life.table(*place).await;
        let part = parts.entry(place.0).or_insert_with(|| TxnPart::of(table.clone()));
        part.writes.push(Write {
            key: Bytes::copy_from_slice(&[place.1]),
            value: Some(bytes(*value)),
            only_if: conditions.remove(place).unwrap_or(OnlyIf::Always),
            ends_ms: None,
        });
    }
    for (place, only_if) in conditions {
        let table = life.table(place).await;
        let part = parts.entry(place.0).or_insert_with(|| TxnPart::of(table.clone()));
        part.reads.push((Bytes::copy_from_slice(&[place.1]), only_if));
    }
    if let Some((place, searched)) = searched {
        let table = life.table((place, 0)).await;
        let part = parts.entry(place).or_insert_with(|| TxnPart::of(table.clone()));
        let added = part.searches.add(&searched, Values::Json, table, 0);
        added.unwrap();
    }
    let order: Vec<Vec<Place>> = parts
        .iter()
        .map(|(table, part)| {
            let reads = part.reads.iter().map(|(key, _)| key[0]);
            let keys = reads.chain(part.writes.iter().map(|write| write.key[0]));
            keys.map(|key| (*table, key)).collect()
        })
        .collect();
    let outcomes = match life.commits.commit(parts.into_values().collect()).await {
        Ok(outcomes) => outcomes,
        // Only the search can have found another row.
        Err(Error::Conflict { key, current }) => {
            let place = (plan.searches.expect("it has searched"), key.as_bytes()[0]);
            let at = current.map(|revision| revision.offset);
            return diary.is_refused(operation, vec![(place, Seen::At(at))]);
        }
        Err(error) => panic!("{error}"),
    };
    if outcomes
        .iter()
        .flatten()
        .any(|outcome| matches!(outcome, Outcome::Taken(_)))
    {
        return diary.is_refused(operation, Vec::new());
    }
    let refusals = order.iter().flatten().zip(outcomes.iter().flatten());
    let refusals: Vec<_> = refusals
        .filter_map(|(place, outcome)| match outcome {
            Outcome::Refused(newest) => Some((*place, Seen::At(*newest))),
            _ => None,
        })
        .collect();
    match refusals.is_empty() {
        true => diary.ends(operation),
        false => diary.is_refused(operation, refusals),
    }
}

#[test]
fn nothing_is_decided_on_rows_that_a_table_held_which_is_gone() {
    let life = Life::start(&mut World::new(0, false));
    let (node, tables) = (&life.ground.node, &life.tables.all);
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
    // The commit is checked, and waits for this write.
    let mut earlier = Box::pin(tables[0].write(row(1)));
    let mut commit = Box::pin(life.commits.commit(vec![part(0), part(2)]));
    let mut context = Context::from_waker(Waker::noop());
    assert!(earlier.as_mut().poll(&mut context).is_pending());
    assert!(commit.as_mut().poll(&mut context).is_pending());
    tables[2].retire();
    assert!(wait(node, commit).is_err());
    assert!(tables[0].get(&[0]).unwrap().is_none());
}

#[test]
fn a_reopened_partition_stays_pinned_until_the_decision_is_deleted() {
    let life = Life::start(&mut World::new(0, false));
    let (node, tables) = (&life.ground.node, &life.tables.all);
    let part = |place: usize| TxnPart {
        writes: vec![Write {
            key: Bytes::from_static(&[0]),
            value: Some(bytes(1)),
            only_if: OnlyIf::Always,
            ends_ms: None,
        }],
        ..TxnPart::of(tables[place].clone())
    };
    assert!(wait(node, life.commits.commit(vec![part(0), part(2)])).is_ok());
    // All rows are written, but a start would look for them. A partition that was just opened has no pin.
    let partition = &tables[0].partition;
    partition.keep_uncleaned(None);
    life.open.lock().pin_reopened(partition);
    assert_eq!(
        (life.open.lock().owes(partition.id), partition.uncleaned_from()),
        (false, 0)
    );
    for _ in 0..3 {
        while node.go_on() {}
        life.housekeep();
    }
    assert_eq!(partition.uncleaned_from(), i64::MAX);
}

impl Table {
    /// As a start leaves it that could not write rows to it.
    fn shut(&self) {
        self.is_open.store(false, std::sync::atomic::Ordering::Release);
    }
}
