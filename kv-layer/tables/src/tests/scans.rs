//! Scans and reads of compressed rows, while producers write and the cleaner replaces segments.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::disk::{SimulatedDisk, read_exact_at, write_all_at};
use storage::record_batch::{BatchBuilder, HEADER_LEN};

use super::fixture::{CLEANER, DELETE_RETENTION_MS, TestClock, TestEnv, compact};
use super::run_seeds;
use crate::planted::INTERLEAVED;
use crate::{Memory, Row};

struct World {
    env: TestEnv,
    clock: Arc<TestClock>,
    random: StdRng,
    keys: u8,
    /// Every version of each key, oldest first; `None` is a tombstone.
    versions: BTreeMap<u8, Vec<Option<Vec<u8>>>>,
    written: u32,
    /// Takes the next step of an unfinished round of the cleaner, and returns whether there are more.
    cleaning: Box<dyn FnMut() -> bool>,
}

impl World {
    fn new(seed: u64, memory: Memory) -> Self {
        let (clock, mut random) = (Arc::new(TestClock::default()), StdRng::seed_from_u64(seed));
        World {
            env: TestEnv::start_with_memory(&SimulatedDisk::new(seed), &clock, &Arc::new(memory)).unwrap(),
            clock,
            keys: [2, 12, 60][random.random_range(0..3)],
            random,
            versions: BTreeMap::new(),
            written: 0,
            cleaning: Box::new(|| false),
        }
    }

    fn produce(&mut self, codec: Codec, records: impl IntoIterator<Item = (u8, bool)>) {
        let mut batch = BatchBuilder::new(codec);
        for (key, has_value) in records {
            self.written += 1;
            let value = has_value.then(|| format!("{:030}", self.written).into_bytes());
            batch.push(node::Clock::wall_ms(&*self.clock), Some(&[key]), value.as_deref(), &[]);
            self.versions.entry(key).or_default().push(value);
        }
        self.env.produce(&batch).unwrap();
    }

    /// Writes the rows `0..40`, which fill several segments.
    fn write_all_rows(&mut self) {
        (0..40).for_each(|key| self.produce(Codec::None, [(key, true)]));
    }

    /// Writes some batches, and may compact them.
    fn change(&mut self) {
        while (self.cleaning)() {}
        for _ in 0..self.random.random_range(0..8) {
            let codec = [Codec::None, Codec::None, Codec::Lz4, Codec::Zstd][self.random.random_range(0..4)];
            let records = 0..self.random.random_range(1..10);
            let records = records.map(|_| (self.random.random_range(0..self.keys), self.random.random_bool(0.9)));
            let records: Vec<_> = records.collect();
            self.produce(codec, records);
        }
        match self.random.random_range(0..3) {
            0 => compact(&self.env.node),
            1 => self.clean_first_segment(),
            _ => {}
        }
    }

    /// Runs the cleaner until it has replaced the first segment, but not yet the later ones.
    fn clean_first_segment(&mut self) {
        let node = self.env.node.clone();
        let mut round = node.cleaner().begin(&CLEANER);
        self.cleaning = Box::new(move || {
            round = round.take().and_then(|round| node.cleaner().step(round, 100).0);
            round.is_some()
        });
        let reader = &self.env.table.reader;
        let first = reader.segments()[0].clone();
        while Arc::ptr_eq(&first, &reader.segments()[0]) && (self.cleaning)() {}
    }

    /// `first`: for each key, the number of versions when the scan was created.
    fn check_scan(&self, rows: &[Row], first: &BTreeMap<u8, usize>) {
        for (key, versions) in &self.versions {
            let found: Vec<_> = rows.iter().filter(|row| row.key[..] == [*key]).collect();
            assert!(found.len() <= 1, "key {key} was returned twice");
            let found = found.first().map(|row| row.value.to_vec());
            let allowed = match first.get(key) {
                Some(count) => versions[count - 1..].contains(&found),
                None => found.is_none() || versions.contains(&found),
            };
            assert!(allowed, "the scan has {found:?} for key {key}");
        }
    }

    fn check_gets(&self) {
        for (key, versions) in &self.versions {
            let found = self.env.table.get(&[*key]).unwrap().map(|row| row.value.to_vec());
            assert_eq!(Some(&found), versions.last(), "key {key}");
        }
    }
}

/// Returns the number of rows that were scanned.
fn run(seed: u64, _: bool) -> u64 {
    let world = Rc::new(RefCell::new(World::new(seed, Memory::new(None))));
    let (table, mut scanned) = (world.borrow().env.table.clone(), 0);
    // With a writer waiting, the table applies records only on demand, and so falls behind the log.
    table.writers.fetch_add(seed as usize % 2, Ordering::AcqRel);
    for _ in 0..12 {
        world.borrow_mut().change();
        let counts = |world: &World| world.versions.iter().map(|(key, all)| (*key, all.len())).collect();
        let (first, scan) = (counts(&world.borrow()), table.scan().unwrap());
        world.borrow_mut().change();
        let other = world.clone();
        INTERLEAVED.set(Some(Box::new(move || other.borrow_mut().change())));
        let mut rows = Vec::new();
        for row in scan {
            rows.push(row.unwrap());
            if rows.len() % 8 == 1 {
                world.borrow_mut().change();
            }
        }
        INTERLEAVED.set(None);
        let world = world.borrow();
        world.check_scan(&rows, &first);
        world.check_gets();
        world.clock.advance(DELETE_RETENTION_MS / 3);
        scanned += rows.len() as u64;
    }
    scanned
}

#[test]
fn a_scan_returns_each_key_once_while_the_log_is_compacted() {
    let (runs, rows) = run_seeds(12, run);
    assert!(rows > 50 * runs, "hardly any row was scanned");
}

#[test]
fn scan_of_lagging_table_finds_rows_whose_old_versions_were_compacted() {
    let mut world = World::new(0, Memory::new(None));
    world.write_all_rows();
    let scan = world.env.table.scan().unwrap();
    // With a writer waiting, the table falls behind the log.
    world.env.table.writers.fetch_add(1, Ordering::AcqRel);
    world.write_all_rows();
    compact(&world.env.node);
    assert_eq!(scan.flatten().count(), 40);
}

#[test]
fn scan_keeps_the_segments_that_its_offsets_refer_to() {
    let world = Rc::new(RefCell::new(World::new(0, Memory::new(None))));
    world.borrow_mut().write_all_rows();
    let (scan, other) = (world.borrow().env.table.scan().unwrap(), world.clone());
    INTERLEAVED.set(Some(Box::new(move || {
        other.borrow_mut().write_all_rows();
        other.borrow_mut().clean_first_segment();
    })));
    assert_eq!(scan.flatten().count(), 40);
}

#[test]
fn a_scan_fails_instead_of_omitting_or_changing_corrupt_rows() {
    // The lowest byte of the base offset, of the length and of the last offset delta, and a value.
    for position in [7, 11, 26, HEADER_LEN as u64 + 20] {
        let mut world = World::new(0, Memory::new(None));
        for first in [0, 3, 6] {
            world.produce(Codec::None, (first..first + 3).map(|key| (key, true)));
        }
        let table = &world.env.table;
        assert_eq!(table.scan().unwrap().map(Result::unwrap).count(), 9);
        let (file, mut byte) = (table.reader.segments()[0].file().clone(), [0]);
        read_exact_at(&*file, &mut byte, position).unwrap();
        write_all_at(&*file, &[&[byte[0] ^ 2]], position).unwrap();
        let rows: Vec<_> = table.scan().unwrap().collect();
        assert!(rows.last().unwrap().is_err(), "byte {position}: {rows:?}");
    }
}

#[test]
fn decompressed_batches_are_cached_within_the_memory_limit() {
    let mut world = World::new(0, Memory::new(Some(16 << 10)));
    for first in (0..200).step_by(10) {
        world.produce(Codec::Lz4, (first..first + 10).map(|key| (key, true)));
    }
    let table = world.env.table.clone();
    let (memory, cache) = (table.memory(), table.memory().batch_cache());
    assert!(table.get(&[0]).unwrap().is_some());
    assert!(table.is_cached(&[9]) && !table.is_cached(&[10]));

    world.check_gets();
    assert!(cache.bytes() > 1_000 && memory.used() + cache.bytes() <= memory.bound());
    assert!(table.is_cached(&[199]) && !table.is_cached(&[10]));

    // Keys have priority.
    world.produce(Codec::Lz4, (200..=255).map(|key| (key, true)));
    assert_eq!(table.len(), Ok(256));
    assert!(cache.bytes() <= (memory.bound() - memory.used()) / 2);
}
