//! Flipped bits: every read returns what was written or fails, and a failed read takes the partition out of service.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use model::{AsOf, Change, Error, From, Result};
use node::Clock;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::log::{HeaderWalk, LOG, Step};
use storage::record_batch::{BatchBuilder, BatchHeader, HEADER_LEN, ProducedBatch, verify_crc};

use super::fixture::{TOPIC, TestClock, TestEnv, TestHost, compact, wait};
use super::point_in_time::set_lag;
use super::run_seeds;
use crate::store::{IndexKind, for_each_batch, unavailable};
use crate::{Memory, Row, Watch};

const KEYS: u8 = 24;
/// The kinds of reads in [`World::read`].
const READS: u64 = 9;

/// The offset and value of each key.
type Rows = BTreeMap<u8, (i64, Bytes)>;

struct World {
    env: TestEnv,
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    random: StdRng,
    rows: Rows,
    /// The batches of the log before a bit was flipped.
    headers: Vec<BatchHeader>,
}

impl World {
    fn produce(&mut self) {
        let codec = [Codec::None, Codec::None, Codec::Lz4][self.random.random_range(0..3)];
        let (mut batch, base) = (BatchBuilder::new(codec), self.env.table.reader.end_offset());
        for offset in base..base + self.random.random_range(1..5) {
            let key = self.random.random_range(0..KEYS);
            let width = if self.random.random_bool(0.1) { 90 } else { 8 };
            let value = self
                .random
                .random_bool(0.85)
                .then(|| Bytes::from(format!("{offset:0width$}")));
            batch.push(self.clock.wall_ms(), Some(&[key]), value.as_deref(), &[]);
            match value {
                Some(value) => self.rows.insert(key, (offset, value)),
                None => self.rows.remove(&key),
            };
        }
        let bytes = batch.build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
        self.env.node.append(&self.env.table.partition, &batch).unwrap();
        while self.env.node.run_once() {}
    }

    /// The segment, position and header of each batch.
    fn batches(&self) -> Vec<(i64, u64, BatchHeader)> {
        let mut batches = Vec::new();
        for segment in self.env.table.reader.segments().iter() {
            let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
            while let Step::Batch { position, header } = walk.step().unwrap() {
                batches.push((segment.base_offset(), position, header));
            }
        }
        batches
    }

    fn flip(&mut self) {
        let batches = self.batches();
        let (segment, position, header) = batches[self.random.random_range(0..batches.len())];
        let (byte, bits) = match self.random.random_range(0..5) {
            // Small changes of the base offset and the last offset delta look most like valid data.
            0 => (7, 3),
            1 => (26, 2),
            2 => (self.random.random_range(0..HEADER_LEN), 8),
            _ => (self.random.random_range(HEADER_LEN - 1..header.size()), 8),
        };
        let (path, bit) = (
            self.env.table.reader.files().path(segment, LOG),
            self.random.random_range(0..bits),
        );
        self.disk.flip_bit(&path, position + byte as u64, bit).unwrap();
        self.disk.drop_cache();
    }

    /// Checks each row as it arrives, since a client may use it before an error follows.
    fn check_all(&self, rows: impl IntoIterator<Item = Result<Row>>) -> Result<()> {
        let mut missing = self.rows.clone();
        for row in rows {
            let row = row?;
            assert_eq!(missing.remove(&row.key[0]), Some((row.offset, row.value)));
        }
        check(missing, Rows::new())
    }

    /// Reads every key, even after an error.
    fn check_each(&self, get: impl Fn(&[u8]) -> Result<Option<Bytes>>) -> Result<()> {
        let one = |key| check(get(&[key])?, self.rows.get(&key).map(|(_, value)| value.clone()));
        Vec::from_iter((0..KEYS).map(one)).into_iter().collect()
    }

    fn read(&self, kind: u64) -> Result<()> {
        let TestEnv { node, table } = &self.env;
        match kind {
            0 => self.check_each(|key| Ok(table.get(key)?.map(|row| row.value))),
            // The read on which updates and preconditions are based.
            1 => self.check_each(|key| Ok(table.newest(key)?.map(|row| row.value))),
            2 => self.check_each(|key| Ok(table.record(key)?.and_then(|record| record.value))),
            3 => {
                let keys = Vec::from_iter((0..KEYS).map(|key| [key]));
                self.check_all(table.get_many(&keys)?.into_iter().flatten().map(Ok))
            }
            4 => self.check_all(table.scan()?),
            5 => {
                table.build_index_inline(&IndexKind::Keys, || ())?;
                self.check_all(wait(node, table.walk(&[], None))?)
            }
            6 => {
                let then = wait(node, table.snapshot_at(AsOf::Time(self.clock.wall_ms())))?;
                self.check_all(wait(node, then.walk(&[], None))?)
            }
            7 => self.watch(),
            _ => Vec::from_iter((0..table.reader.committed()).map(|from| self.fetch(from)))
                .into_iter()
                .collect(),
        }
    }

    fn watch(&self) -> Result<()> {
        let mut watch = Watch::new(std::slice::from_ref(&self.env.table), &From::Current, b"")?;
        let mut rows = Rows::new();
        while watch.is_behind() {
            wait(&self.env.node, watch.wait())?;
            watch.read()?;
            while let Some(change) = watch.take() {
                match change {
                    Change::Put(row) => drop(rows.insert(row.key[0], (row.revision.offset, row.value))),
                    Change::Delete { key, .. } => drop(rows.remove(&key[0])),
                    Change::Restart => rows.clear(),
                }
            }
        }
        check(&rows, &self.rows)
    }

    /// Fetches as a Kafka consumer, which stops at a wrong CRC.
    fn fetch(&self, from: i64) -> Result<()> {
        let table = &self.env.table;
        let fetched = table.partition.fetch(from, table.reader.high_watermark(), 400);
        let bytes = fetched.map_err(unavailable)?.map(|it| it.slice.read().unwrap());
        assert!(bytes.is_some() || !table.serves(), "nothing at offset {from}");
        let mut expected = self.headers.iter().filter(|header| header.next_offset() > from);
        let _ = for_each_batch(&bytes.unwrap_or_default().into(), |_, header, batch| {
            verify_crc(batch, header).map_err(unavailable)?;
            check(Some(header), expected.next())
        });
        Ok(())
    }
}

#[track_caller]
fn check<T: PartialEq + Debug>(found: T, expected: T) -> Result<()> {
    assert_eq!(found, expected);
    Ok(())
}

/// Returns 1 if the corruption was detected.
fn run(seed: u64, _: bool) -> u64 {
    let (disk, clock) = (SimulatedDisk::new(seed), Arc::<TestClock>::default());
    let mut world = World {
        env: TestEnv::start(&disk, &clock),
        disk,
        clock,
        random: StdRng::seed_from_u64(seed),
        rows: Rows::new(),
        headers: Vec::new(),
    };
    let [compacts, lags, reads_first, lists_first, lists_after, restarts] =
        [0.6, 0.3, 0.5, 0.5, 0.2, 0.3].map(|chance| world.random.random_bool(chance));
    (0..20).for_each(|_| world.produce());
    if compacts {
        compact(&world.env.node);
        while !lags && world.env.node.run_once() {}
    }
    if seed % READS == 6 {
        set_lag(&world.env, 60_000);
        world.clock.advance(10);
    }
    world.headers = world.batches().into_iter().map(|(.., header)| header).collect();
    if reads_first {
        world.read(seed % READS).unwrap();
    }
    while lists_first && world.env.table.write_key_list_step(true) {}
    world.flip();
    while world.env.node.run_once() {}
    while lists_after && world.env.table.write_key_list_step(true) {}
    if restarts {
        world.env.node.stop();
        drop(world.env);
        let host = TestHost::start(&world.disk, &world.clock);
        let is_offline = || !host.node.out_of_service().is_empty();
        if is_offline() {
            return 1;
        }
        let Ok(table) = host.table(TOPIC, &Arc::new(Memory::new(None))) else {
            host.node.retry_refused();
            assert!(is_offline(), "still in service after a failed load");
            return 1;
        };
        world.env = TestEnv { node: host.node, table };
    }
    let Err(error) = world.read(seed % READS) else { return 0 };
    assert!(matches!(error, Error::Unavailable(_)), "{error}");
    world.env.node.retry_refused();
    assert!(!world.env.table.serves(), "still in service after: {error}");
    // The log now ends at the corruption, which must not make rows look absent.
    for kind in [0, 1, 2, 3, 4, 8] {
        let _ = world.read(kind);
    }
    1
}

#[test]
fn a_flipped_bit_is_never_returned() {
    let (runs, detected) = run_seeds(400, run);
    assert!(detected >= runs / 3, "hardly any flipped bit was read");
}
