//! Kafka's transactions on a table: beside its own writes and plain producers, with the cleaner, lists, kills and power cuts.
//!
//! The table, its index and a watcher have what `read_committed` shows, and the table's own writes are checked against that.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use consensus::{Append, AppendError};
use model::{Change, Condition, Error, FieldPath, From, Index};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use storage::record_batch::{Admission, Admitted, BatchBuilder, BatchHeader, Marker, ProducedBatch};

use super::life::{CACHED, Life, STRICT, TOPIC, TestClock, clean, wait};
use crate::store::{IndexKind, Lock};
use crate::{OnlyIf, Outcome, Watch, Write};

const STEPS: usize = 250;
const KEYS: u8 = 8;
const PRODUCERS: i64 = 2;

type Rows = BTreeMap<u8, (i64, Bytes)>;

/// What stands at an offset.
#[derive(Debug, Clone)]
enum Entry {
    /// Key and value, and the producer in whose transaction it is.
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
    /// A watcher, and the rows that its changes make.
    watch: Option<(Watch, Rows)>,
    answers: u64,
    speaks: bool,
}

fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Appends records as a producer does; with an id in its transaction.
fn produce(life: &Life, producer: Option<i64>, records: &[(u8, Option<Bytes>)]) -> Result<Append, AppendError> {
    let (partition, mut batch) = (&life.table.partition, BatchBuilder::new(Codec::None));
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
    life.node.append(
        partition,
        &ProducedBatch {
            header,
            bytes,
            admitted,
        },
    )
}

/// Answers the marker's offset.
fn mark(life: &Life, producer_id: i64, commits: bool) -> i64 {
    let marker = Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits,
    };
    life.node
        .append_marker(&life.table.partition, marker, false)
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
    pub(super) fn new(seed: u64, speaks: bool) -> Self {
        World {
            disk: SimulatedDisk::new(seed),
            clock: Arc::default(),
            random: StdRng::seed_from_u64(seed),
            topic: [TOPIC, STRICT, CACHED][seed as usize % 3],
            log: BTreeMap::new(),
            watch: None,
            answers: 0,
            speaks,
        }
    }

    /// Lives a life; answers how many answers were checked.
    pub(super) fn run(mut self) -> u64 {
        let mut life = Life::start_indexed(&self.disk, &self.clock, self.topic, &[]);
        for _ in 0..STEPS {
            let step = self.random.random_range(0..100);
            if self.speaks {
                let seen = life.table.reader.watermarks();
                println!("{step} at {seen:?}, behind {:?}", self.log.last_key_value());
            }
            match step {
                0..30 => self.produce(&life),
                30..45 => {
                    let producer = self.random.random_range(0..PRODUCERS);
                    self.end_transaction(&life, producer);
                }
                45..53 => self.write(&life),
                53..65 => drop(life.node.go_on()),
                65..80 => self.look_at_one(&life),
                80..84 => self.look_at_all(&life),
                84..88 => self.follow(&life),
                88..91 => clean(&life.node),
                91..94 => while life.table.list_some(false) || life.table.save_some(false) {},
                94..97 => {
                    self.clock.pass(500);
                    life.node.housekeep();
                }
                how => life = self.end(life, how),
            }
        }
        self.look_at_all(&life);
        self.answers
    }

    /// Of the log below `end`: where each producer's open transaction begins, and the offsets of aborted records.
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

    /// The last stable offset and the rows, where all below `end` is committed.
    fn rows(&self, end: i64) -> (i64, Rows) {
        let (open, aborted) = self.transactions(end);
        let stable = open.values().map(|offsets| offsets[0]).min().unwrap_or(end);
        let mut rows = Rows::new();
        for (offset, entry) in self.log.range(..stable).filter(|(offset, _)| !aborted.contains(offset)) {
            match entry {
                Entry::Record(key, Some(value), _) => _ = rows.insert(*key, (*offset, value.clone())),
                Entry::Record(key, None, _) => _ = rows.remove(key),
                Entry::Marker { .. } => {}
            }
        }
        (stable, rows)
    }

    fn value(&mut self) -> Option<Bytes> {
        let (kind, n): (u8, u32) = (self.random.random_range(0..2), self.random.random());
        self.random
            .random_bool(0.8)
            .then(|| format!("{{\"kind\":{kind},\"n\":{n}}}").into())
    }

    fn produce(&mut self, life: &Life) {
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
        match produce(life, producer, &records) {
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

    fn end_transaction(&mut self, life: &Life, producer: i64) {
        let commits = self.random.random_bool(0.5);
        self.log
            .insert(mark(life, producer, commits), Entry::Marker { producer, commits });
    }

    /// A write of the table's own waits for the open transactions, and is checked against what they have left.
    fn write(&mut self, life: &Life) {
        let (key, value) = (self.random.random_range(0..KEYS), self.value());
        let seen = self
            .rows(life.table.reader.committed())
            .1
            .remove(&key)
            .map(|(at, _)| at);
        let mut write = pin!(
            life.table
                .write(put(key, value.clone(), seen.map_or(OnlyIf::Absent, OnlyIf::At)))
        );
        let (open, _) = self.transactions(i64::MAX);
        for producer in open.into_keys() {
            let end = life.table.reader.end_offset();
            assert!(poll(write.as_mut()).is_pending());
            assert_eq!(
                life.table.reader.end_offset(),
                end,
                "it is appended behind an open transaction"
            );
            self.end_transaction(life, producer);
        }
        let end = life.table.reader.end_offset();
        let newest = self.rows(end).1.remove(&key).map(|(at, _)| at);
        let expected = match (newest == seen, newest.is_none() && value.is_none()) {
            (false, _) => Outcome::Refused(newest),
            (true, true) => Outcome::Unneeded,
            (true, false) => Outcome::Written(end),
        };
        assert_eq!(wait(&life.node, write), Ok(expected.clone()));
        if expected == Outcome::Written(end) {
            self.log.insert(end, Entry::Record(key, value.clone(), None));
            assert_eq!(life.table.get(&[key]).unwrap().map(|row| row.value), value);
        }
        self.answers += 1;
    }

    fn look_at_one(&mut self, life: &Life) {
        let (key, committed) = (self.random.random_range(0..KEYS), life.table.reader.committed());
        let (stable, mut rows) = self.rows(committed);
        let row = life.table.get(&[key]).unwrap().map(|row| (row.offset, row.value));
        assert_eq!(row, rows.remove(&key), "key {key} at {committed}");
        let is_written = |from, to| {
            let mut entries = self.log.range(from..to);
            entries.any(|(_, entry)| matches!(entry, Entry::Record(of, ..) if *of == key))
        };
        let key = [key];
        let waits = poll(pin!(life.table.released(&key))).is_pending();
        match self.topic == STRICT && is_written(stable, i64::MAX) {
            true => assert!(waits && life.table.is_held(&key) || !is_written(stable, committed)),
            false => assert!(!waits && !life.table.is_held(&key)),
        }
        self.answers += 1;
    }

    fn look_at_all(&mut self, life: &Life) {
        let (stable, expected) = self.rows(life.table.reader.committed());
        assert_eq!(life.table.stable().offset, stable);
        let as_rows = |row: model::Result<crate::Row>| row.map(|row| (row.key[0], (row.offset, row.value))).unwrap();
        assert_eq!(life.table.scan().unwrap().map(as_rows).collect::<Rows>(), expected);
        let over = Index::over([FieldPath::named("kind")]);
        life.table
            .build_index_here(&IndexKind::Fields(over.clone()), || ())
            .unwrap();
        let condition: Condition = "kind = 1".parse().unwrap();
        let found = wait(&life.node, life.table.search(&over, &over.lookup(&condition).unwrap())).unwrap();
        let is_meant = |(_, (_, value)): &(u8, (i64, Bytes))| condition.holds(value).unwrap();
        let found: Rows = found.map(as_rows).filter(is_meant).collect();
        assert_eq!(found, expected.into_iter().filter(is_meant).collect());
        self.answers += 1;
    }

    /// Who applies the changes has the table, and none of them was aborted.
    fn follow(&mut self, life: &Life) {
        let committed = life.table.reader.committed();
        let ((_, aborted), (_, expected)) = (self.transactions(committed), self.rows(committed));
        let begin = || Watch::new(std::slice::from_ref(&life.table), &From::Current, &[]).unwrap();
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
        assert_eq!(*rows, expected);
    }

    /// The node ends, in one way or another, and a new one starts.
    fn end(&mut self, Life { node, table }: Life, how: i32) -> Life {
        self.watch = None;
        while how == 97 && (table.list_some(true) || table.save_some(true)) {}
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
        let life = Life::start_indexed(&self.disk, &self.clock, self.topic, &[]);
        self.log.split_off(&life.table.reader.end_offset());
        self.look_at_all(&life);
        life
    }
}

fn start(topic: &str, indexes: &[Index]) -> (Life, Arc<TestClock>) {
    let clock = Arc::default();
    (
        Life::start_indexed(&SimulatedDisk::new(1), &clock, topic, indexes),
        clock,
    )
}

fn row(key: u8) -> [(u8, Option<Bytes>); 1] {
    [(key, Some(Bytes::from_static(b"{}")))]
}

#[test]
fn nobody_waits_for_ever_beside_an_open_transaction() {
    let (life, clock) = start(STRICT, &[]);
    produce(&life, Some(1), &row(1)).unwrap();
    wait(&life.node, life.table.settle_all()).unwrap();
    let mut write = pin!(life.table.write(put(2, None, OnlyIf::Always)));
    let mut read = pin!(life.table.released(&[1]));
    assert!(poll(write.as_mut()).is_pending() && poll(read.as_mut()).is_pending());
    produce(&life, Some(2), &row(2)).expect("who waits keeps no producer out");
    clock.pass(3_000);
    life.table.transactions.wake();
    assert!(matches!(poll(write), Poll::Ready(Err(Error::Unavailable(_)))));
    assert!(matches!(poll(read), Poll::Ready(Err(Error::Unavailable(_)))));
}

#[test]
fn a_writer_that_waits_comes_before_the_next_transaction() {
    let (life, clock) = start(TOPIC, &[]);
    for is_patient in [true, false] {
        produce(&life, Some(1), &row(1)).unwrap();
        let mut write = Box::pin(life.table.write(put(2, row(2)[0].1.clone(), OnlyIf::Always)));
        assert!(poll(write.as_mut()).is_pending());
        mark(&life, 1, true);
        assert!(matches!(produce(&life, Some(1), &row(1)), Err(AppendError::Held)));
        match is_patient {
            true => assert!(matches!(wait(&life.node, write), Ok(Outcome::Written(_)))),
            false => clock.pass(200),
        }
    }
    produce(&life, Some(1), &row(1)).unwrap();
}

#[test]
fn who_only_reads_does_not_wait() {
    let (life, _) = start(TOPIC, &[]);
    produce(&life, Some(1), &row(1)).unwrap();
    let reads = vec![(Bytes::from_static(&[1]), OnlyIf::Absent)];
    let decided = wait(&life.node, life.table.decide_together(reads, Vec::new())).unwrap();
    assert_eq!(decided[0].outcome, Outcome::Unneeded);
    assert_eq!(life.table.newest(&[1]), Ok(None));
}

#[test]
fn no_transaction_begins_before_the_rows_of_a_commit_that_holds_some() {
    let (life, _) = start(TOPIC, &[]);
    let (hold, writes) = (Lock::new(), [put(2, None, OnlyIf::Always)]);
    life.table
        .hold(&writes, &life.table.uniques.encode(Write::values(&writes)), &hold);
    assert!(matches!(produce(&life, Some(1), &row(1)), Err(AppendError::Held)));
    life.table.release(&hold);
    produce(&life, Some(1), &row(1)).unwrap();
    let mut part = crate::transaction::TxnPart::of(life.table.clone());
    part.writes.extend(writes);
    let checked = part.check(&life.table.uniques.encode(Write::values(&part.writes)));
    assert!(matches!(checked, Err(crate::store::Blocked::InTransaction)));
}

#[test]
fn a_transaction_of_more_keys_than_are_told_apart_holds_all() {
    let (life, _) = start(STRICT, &[]);
    (0..20).for_each(|key| _ = produce(&life, Some(1), &row(key)).unwrap());
    wait(&life.node, life.table.settle_all()).unwrap();
    assert!(life.table.is_held(&[19]));
    assert!(matches!(produce(&life, None, &row(19)), Err(AppendError::Held)));
    mark(&life, 1, false);
    produce(&life, None, &row(19)).unwrap();
}

#[test]
fn a_unique_index_waits_for_open_transactions_and_refuses_new_ones() {
    let (life, _) = start(TOPIC, &[]);
    let same = |key| [(key, Some(Bytes::from_static(b"{\"u\":1}")))];
    produce(&life, None, &same(1)).unwrap();
    produce(&life, Some(1), &same(2)).unwrap();
    let unique: Index = "u:unique".parse().unwrap();
    life.table.build_index_here(&IndexKind::fields(&unique), || ()).unwrap();
    life.table.set_unique(&[unique]);
    let mut tended = pin!(life.table.maintain_unique());
    for _ in 0..20 {
        assert!(poll(tended.as_mut()).is_pending());
        life.node.go_on();
    }
    assert!(matches!(
        produce(&life, Some(1), &row(3)),
        Err(AppendError::Record { .. })
    ));
    mark(&life, 1, true);
    wait(&life.node, tended);
    assert!(matches!(life.table.unique_states()[0].1, crate::UniqueState::Failed(_)));
}
