//! Simulates `kv.ttl.ms` with producers, compaction, key lists and power cuts. Rows must expire exactly on time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use node::Clock;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::compression::Codec;
use storage::disk::SimulatedDisk;
use storage::disk::simulated::CrashOptions;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::fixture::{TOPIC, TestClock, TestHost, compact, wait};
use crate::query::key_scan::scan_key_page;
use crate::store::TTL_SETTING;
use crate::{Memory, OnlyIf, Outcome, Table, Write};

const STEPS: usize = 120;
/// The last key is an element of a Redis collection.
const KEYS: [&[u8]; 6] = [b"a", b"b", b"c", b"d", b"e", b"\0c:weir:1"];

struct World {
    clock: Arc<TestClock>,
    random: StdRng,
    ttl_ms: Option<i64>,
    /// The record timestamp and explicit expiry time of each row that is not deleted.
    rows: BTreeMap<&'static [u8], (i64, Option<i64>)>,
}

impl World {
    fn is_visible(&self, key: &[u8]) -> bool {
        self.rows.get(key).is_some_and(|(written_ms, own)| {
            let by_ttl = self.ttl_ms.filter(|_| *written_ms >= 0 && key[0] != 0);
            let end = own.or(by_ttl.map(|ttl_ms| written_ms + ttl_ms));
            end.is_none_or(|end| self.clock.wall_ms() < end)
        })
    }

    fn row(&mut self) -> (&'static [u8], Option<i64>) {
        let end = self.clock.wall_ms() + self.random.random_range(1..2_000);
        let key = KEYS[self.random.random_range(0..KEYS.len())];
        (key, self.random.random_bool(0.2).then_some(end))
    }

    fn insert(&mut self, host: &TestHost, table: &Arc<Table>) {
        let (key, ends_ms) = self.row();
        let write = Write {
            key: Bytes::from_static(key),
            value: Some(Bytes::from_static(b"own")),
            only_if: OnlyIf::Absent,
            ends_ms,
        };
        let outcome = wait(&host.node, table.write(write)).unwrap();
        assert_eq!(matches!(outcome, Outcome::Refused(_)), self.is_visible(key));
        if !self.is_visible(key) {
            self.rows.insert(key, (self.clock.wall_ms(), ends_ms));
        }
    }

    fn produce(&mut self, host: &TestHost, table: &Table) {
        let mut batch = BatchBuilder::new([Codec::None, Codec::Lz4][self.random.random_range(0..2)]);
        let has_times = self.random.random_bool(0.9);
        for _ in 0..self.random.random_range(1..4) {
            let (key, ends_ms) = self.row();
            let written_ms = match has_times {
                true => self.clock.wall_ms() + self.random.random_range(-500..100),
                false => -1,
            };
            // An application's own `expires` header, in seconds, must be ignored.
            let foreign = (written_ms % 3 == 0).then_some(1_900_000_000);
            let text = ends_ms.or(foreign).map(|end| end.to_string());
            let headers: Vec<_> = text.iter().map(|text| ("expires", Some(text.as_bytes()))).collect();
            batch.push(written_ms, Some(key), Some(&[7; 60]), &headers);
            self.rows.insert(key, (written_ms, ends_ms));
        }
        let bytes = batch.build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
        host.node.append(&table.partition, &batch).unwrap();
    }

    fn check(&self, table: &Arc<Table>) {
        let there = KEYS.map(|key| self.is_visible(key));
        assert_eq!(KEYS.map(|key| table.get(key).unwrap().is_some()), there);
        assert_eq!(KEYS.map(|key| table.has(key).unwrap()), there);
        assert_eq!(KEYS.map(|key| table.record(key).unwrap().is_some()), there);
        let many: Vec<_> = table.get_many(&KEYS).unwrap().iter().map(Option::is_some).collect();
        assert_eq!(many, there);
        let count = there.iter().filter(|is_there| **is_there).count();
        assert_eq!((table.len().unwrap(), table.scan().unwrap().count()), (count, count));
        let listed = scan_key_page(std::slice::from_ref(table), 0, KEYS.len() + 1).unwrap();
        assert_eq!(listed.keys.len(), count);
    }
}

/// Returns the number of expired rows that were deleted.
fn run(seed: u64, verbose: bool) -> u64 {
    let (disk, memory) = (SimulatedDisk::new(seed), Arc::new(Memory::new(None)));
    let mut world = World {
        clock: Arc::default(),
        random: StdRng::seed_from_u64(seed),
        ttl_ms: None,
        rows: BTreeMap::new(),
    };
    let mut host = TestHost::start(&disk, &world.clock);
    let (mut table, mut ended) = (host.table(TOPIC, &memory).unwrap(), 0);
    for _ in 0..STEPS {
        let step = world.random.random_range(0..100);
        if verbose {
            println!(
                "{step} at {}: {:?} {:?}",
                world.clock.wall_ms(),
                world.ttl_ms,
                world.rows
            );
        }
        match step {
            0..20 => world.insert(&host, &table),
            20..45 => world.produce(&host, &table),
            45..65 => world.clock.advance(world.random.random_range(0..400)),
            65..73 => {
                let ttl_ms = [-1, 300, 900][world.random.random_range(0..3)];
                host.set(TOPIC, TTL_SETTING, &ttl_ms.to_string()).unwrap();
                world.ttl_ms = (ttl_ms > 0).then_some(ttl_ms);
                while table.sync_write_times_step() {}
            }
            73..80 => {
                let over = world.rows.keys().copied().filter(|key| !world.is_visible(key));
                let (over, mut deleted): (Vec<_>, _) = (over.collect(), table.end_rows());
                deleted.sort();
                assert_eq!(deleted, over);
                world.rows.retain(|key, _| !over.contains(key));
                ended += over.len() as u64;
            }
            80..90 => while table.write_key_list_step(false) {},
            90..94 => compact(&host.node),
            _ => {
                drop((table, host));
                disk.crash(CrashOptions::default());
                host = TestHost::start(&disk, &world.clock);
                table = host.table(TOPIC, &memory).unwrap();
            }
        }
        wait(&host.node, table.settle_all()).unwrap();
        world.check(&table);
    }
    ended
}

#[test]
fn rows_expire_on_time_for_table_writes_and_producers() {
    let (runs, ended) = super::run_seeds(30, run);
    assert!(ended > runs, "too few rows expired");
}

#[test]
fn rejects_zero_or_invalid_ttl() {
    let host = TestHost::start(&SimulatedDisk::new(0), &Arc::default());
    host.table(TOPIC, &Arc::new(Memory::new(None))).unwrap();
    let refused = host.set(TOPIC, TTL_SETTING, "0").unwrap_err().to_string();
    assert!(refused.contains("-1"), "{refused}");
    assert!(host.set(TOPIC, TTL_SETTING, "-2").is_err() && host.set(TOPIC, TTL_SETTING, "1h").is_err());
}
