//! Test fixtures: a single node without threads, on a simulated disk.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll, Waker};

use consensus::{Append, AppendError, Durability};
use model::{Index, Result};
use node::metadata::image::Overrides;
use node::{CleanerSettings, Clock, Node, OpenNode, PartitionSettings, TopicSettings};
use storage::disk::SimulatedDisk;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use weir_settings::{ConfiguredTopics, NodeConfig, Settings, metadata_partition};

use crate::catalog::definition::TableAdmin;
use crate::store::IndexKind;
use crate::{
    Definition, Layout, Memory, OnlyIf, Outcome, SECRET_LEN, Search, Setup, Table, TableSpec, Values, Write,
    register_standalone,
};

pub(crate) const TOPIC: &str = "t";
/// A topic whose writes are acknowledged before they are synced.
pub(crate) const CACHED: &str = "cached";
/// A JSON table with `kv.invalid=skip`.
pub(crate) const SKIPS_INVALID: &str = "takes-any";
/// A table with `kv.isolation=strict`.
pub(crate) const STRICT: &str = "strict";
/// How long tombstones stay in the log.
pub(crate) const DELETE_RETENTION_MS: i64 = 1_000;
/// An awaited future must complete within this many polls.
const MAX_POLLS: usize = 1_000;

/// A clock that the test advances manually.
#[derive(Default)]
pub(crate) struct TestClock(AtomicI64, AtomicI64);

impl TestClock {
    /// Sets the offset of the wall clock from the true time.
    pub(crate) fn set_skew(&self, ms: i64) {
        self.1.store(ms, Ordering::Relaxed);
    }

    pub(crate) fn advance(&self, ms: i64) {
        self.0.fetch_add(ms, Ordering::Relaxed);
    }
}

impl Clock for TestClock {
    fn wall_ms(&self) -> i64 {
        1_700_000_000_000 + self.0.load(Ordering::Relaxed) + self.1.load(Ordering::Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.load(Ordering::Relaxed) as u64
    }
}

/// Segments of a few batches, compacted as early as possible.
struct SmallSegments(ConfiguredTopics);

impl TopicSettings for SmallSegments {
    fn partition_settings(&self, topic: &str, overrides: &Overrides, broker: &Overrides) -> Arc<PartitionSettings> {
        let mut settings = PartitionSettings::clone(&self.0.partition_settings(topic, overrides, broker));
        let log = Arc::make_mut(&mut settings.log);
        log.segment_bytes = 700;
        log.index_interval_bytes = 100;
        log.compaction.min_dirty_ratio = 0.01;
        log.compaction.delete_retention_ms = DELETE_RETENTION_MS;
        if topic == CACHED {
            settings.durability = Durability::Written;
        }
        Arc::new(settings)
    }
}

/// A running node with one open table.
pub(crate) struct TestEnv {
    pub(crate) node: Arc<Node>,
    pub(crate) table: Arc<Table>,
}

impl TestEnv {
    pub(crate) fn start(disk: &SimulatedDisk, clock: &Arc<TestClock>) -> TestEnv {
        Self::start_indexed(disk, clock, TOPIC, &[])
    }

    /// Starts with this topic and these indexes.
    pub(crate) fn start_indexed(
        disk: &SimulatedDisk,
        clock: &Arc<TestClock>,
        topic: &str,
        indexes: &[Index],
    ) -> TestEnv {
        Self::open(disk, clock, topic, &Arc::new(Memory::new(None)), indexes).unwrap()
    }

    /// Starts with a memory limit. Fails if the table does not fit.
    pub(crate) fn start_with_memory(
        disk: &SimulatedDisk,
        clock: &Arc<TestClock>,
        memory: &Arc<Memory>,
    ) -> Result<TestEnv> {
        Self::open(disk, clock, TOPIC, memory, &[])
    }

    fn open(
        disk: &SimulatedDisk,
        clock: &Arc<TestClock>,
        topic: &str,
        memory: &Arc<Memory>,
        indexes: &[Index],
    ) -> Result<TestEnv> {
        let host = TestHost::start(disk, clock);
        let table = host.indexed_table(topic, memory, indexes)?;
        Ok(TestEnv { node: host.node, table })
    }

    /// Commits [`number_row`].
    pub(crate) fn write_number(&self, key: u8, n: Option<u8>) -> Outcome {
        wait(&self.node, self.table.write(number_row(key, n))).unwrap()
    }

    /// Searches all of [`number_index`], which is built if necessary.
    pub(crate) fn search_numbers(&self) -> Search {
        let index = number_index();
        self.table
            .build_index_inline(&IndexKind::for_index_fields(&index), || ())
            .unwrap();
        let lookup = index.lookup(&"n >= 0".parse().unwrap()).unwrap();
        wait(&self.node, self.table.search(&index, &lookup)).unwrap()
    }

    /// Appends and commits a Kafka producer's batch.
    pub(crate) fn produce(&self, batch: &BatchBuilder) -> Result<Append, AppendError> {
        let bytes = batch.build();
        let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
        let appended = self.node.append(&self.table.partition, &batch);
        while self.node.run_once() {}
        appended
    }
}

/// A write of the row `{"n": n}`, or its deletion.
pub(crate) fn number_row(key: u8, n: Option<u8>) -> Write {
    Write::new(
        vec![key].into(),
        n.map(|n| format!(r#"{{"n":{n}}}"#).into()),
        OnlyIf::Always,
    )
}

pub(crate) fn number_index() -> Index {
    "n".parse().unwrap()
}

/// A running node without open tables.
pub(crate) struct TestHost {
    pub(crate) node: Arc<Node>,
    admin: TableAdmin,
}

impl TestHost {
    pub(crate) fn start(disk: &SimulatedDisk, clock: &Arc<TestClock>) -> TestHost {
        let config = NodeConfig::new(Settings::default()).unwrap();
        let node = open_node(disk, clock, 1, &config);
        register_standalone(&node).unwrap();
        while node.run_once() {}
        let admin = TableAdmin::new(1, config.settings().clone());
        TestHost { node, admin }
    }

    /// Changes a topic setting.
    pub(crate) fn set(&self, topic: &str, name: &str, value: &str) -> Result<bool> {
        let change = Definition::Alter(vec![(name.to_owned(), value.to_owned())]);
        wait(&self.node, self.admin.apply_definition(&self.node, topic, &change))
    }

    /// Opens a topic's table, and creates the topic if necessary.
    pub(crate) fn table(&self, topic: &str, memory: &Arc<Memory>) -> Result<Arc<Table>> {
        self.indexed_table(topic, memory, &[])
    }

    /// Like [`TestHost::table`], with these indexes.
    pub(crate) fn indexed_table(&self, topic: &str, memory: &Arc<Memory>, indexes: &[Index]) -> Result<Arc<Table>> {
        let node = &self.node;
        let takes_any = topic == SKIPS_INVALID;
        let values = if takes_any { Values::Json } else { Values::Bytes };
        wait(
            node,
            self.admin
                .apply_definition(node, topic, &Definition::Define(TableSpec::of(values))),
        )
        .unwrap();
        if takes_any {
            let skip = Definition::Alter(vec![("kv.invalid".to_owned(), "skip".to_owned())]);
            wait(node, self.admin.apply_definition(node, topic, &skip)).unwrap();
        }
        if topic == STRICT {
            let strict = Definition::Alter(vec![("kv.isolation".to_owned(), "strict".to_owned())]);
            wait(node, self.admin.apply_definition(node, topic, &strict)).unwrap();
        }
        let partition = node.topics().partition(topic, 0).unwrap();
        wait(node, partition.writable()).unwrap();
        let setup = Setup {
            secret: [5; SECRET_LEN],
            max_decompressed: 1 << 20,
            layout: Layout::of(&node.image(), topic),
            memory: memory.clone(),
            is_open: true,
            indexes: indexes.to_vec(),
            value_check: Arc::default(),
        };
        wait(node, Table::open(node, &partition, setup))
    }
}

/// Opens a node on a simulated disk.
pub(crate) fn open_node(disk: &SimulatedDisk, clock: &Arc<TestClock>, node_id: i32, config: &NodeConfig) -> Arc<Node> {
    let open = OpenNode {
        disk: Arc::new(disk.clone()),
        data_dir: "/data".into(),
        clock: clock.clone(),
        node_id,
        new_cluster_id: "test".into(),
        settings: Arc::new(SmallSegments(ConfiguredTopics::new(config.clone()))),
        metadata_settings: metadata_partition(),
        reserve_bytes: 0,
        retention_interval_ms: 300_000,
        max_cached_bytes: 64 << 20,
    };
    open.run().unwrap()
}

pub(crate) const CLEANER: CleanerSettings = CleanerSettings {
    map_bytes: 1 << 20,
    load_factor: 0.9,
    io_bytes: 64 << 10,
    max_decompressed: 1 << 20,
    secret: (1, 2),
};

/// Runs compaction until there is nothing left to compact.
pub(crate) fn compact(node: &Node) {
    let cleaner = node.cleaner();
    while let Some(mut round) = cleaner.begin(&CLEANER) {
        while let Some(more) = cleaner.step(round, 500).0 {
            round = more;
        }
    }
}

/// Polls a future to completion while stepping the node.
pub(crate) fn wait<T>(node: &Node, future: impl Future<Output = T>) -> T {
    wait_while(node, future, || ())
}

/// Like [`wait`], and calls `between` after each poll.
pub(crate) fn wait_while<T>(node: &Node, future: impl Future<Output = T>, mut between: impl FnMut()) -> T {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..MAX_POLLS {
        if let Poll::Ready(value) = future.as_mut().poll(&mut context) {
            return value;
        }
        between();
        node.run_once();
    }
    panic!("the future never completed");
}
