//! A node without threads, from its start to its end.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll, Waker};

use consensus::Durability;
use model::{Index, Result};
use node::config::{ConfiguredTopics, NodeConfig, Settings, metadata_partition};
use node::metadata::image::Overrides;
use node::{CleanerSettings, Clock, Node, OpenNode, PartitionSettings, TopicSettings};
use storage::disk::SimulatedDisk;

use crate::catalog::definition::TableAdmin;
use crate::{Definition, Layout, Memory, SECRET_LEN, Setup, Table, TableSpec, Values, register_alone};

/// The table's topic.
pub(crate) const TOPIC: &str = "t";
/// A topic whose writes are answered before they are synced.
pub(crate) const CACHED: &str = "cached";
/// A table of JSON that takes records that are no rows.
pub(crate) const TAKES_ANY: &str = "takes-any";
/// A table in which Kafka's transactions hold their rows.
pub(crate) const STRICT: &str = "strict";
/// So long deletions stay in the log.
pub(crate) const KEPT_MS: i64 = 1_000;
/// Turns within which something that waits has to come to its end.
const TURNS: usize = 1_000;

/// Time that passes when the test says so.
#[derive(Default)]
pub(crate) struct TestClock(AtomicI64, AtomicI64);

impl TestClock {
    /// Sets the wall clock so far ahead of the right time.
    pub(crate) fn set_skew(&self, ms: i64) {
        self.1.store(ms, Ordering::Relaxed);
    }

    pub(crate) fn pass(&self, ms: i64) {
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

/// Segments of a few batches, cleaned as soon as there is anything to clean.
struct SmallSegments(ConfiguredTopics);

impl TopicSettings for SmallSegments {
    fn partition_settings(&self, topic: &str, overrides: &Overrides, broker: &Overrides) -> Arc<PartitionSettings> {
        let mut settings = PartitionSettings::clone(&self.0.partition_settings(topic, overrides, broker));
        let log = Arc::make_mut(&mut settings.log);
        log.segment_bytes = 700;
        log.index_interval_bytes = 100;
        log.compaction.min_dirty_ratio = 0.01;
        log.compaction.delete_retention_ms = KEPT_MS;
        if topic == CACHED {
            settings.durability = Durability::Written;
        }
        Arc::new(settings)
    }
}

/// A node that runs, with one table.
pub(crate) struct Life {
    pub(crate) node: Arc<Node>,
    pub(crate) table: Arc<Table>,
}

impl Life {
    pub(crate) fn start(disk: &SimulatedDisk, clock: &Arc<TestClock>) -> Life {
        Self::start_indexed(disk, clock, TOPIC, &[])
    }

    /// The same of this topic, whose table has these indexes.
    pub(crate) fn start_indexed(disk: &SimulatedDisk, clock: &Arc<TestClock>, topic: &str, indexes: &[Index]) -> Life {
        Self::open(disk, clock, topic, &Arc::new(Memory::new(None)), indexes).unwrap()
    }

    /// The same where the memory has a bound, into which the table may not fit.
    pub(crate) fn start_in(disk: &SimulatedDisk, clock: &Arc<TestClock>, memory: &Arc<Memory>) -> Result<Life> {
        Self::open(disk, clock, TOPIC, memory, &[])
    }

    fn open(
        disk: &SimulatedDisk,
        clock: &Arc<TestClock>,
        topic: &str,
        memory: &Arc<Memory>,
        indexes: &[Index],
    ) -> Result<Life> {
        let ground = Ground::start(disk, clock);
        let table = ground.indexed_table(topic, memory, indexes)?;
        Ok(Life {
            node: ground.node,
            table,
        })
    }
}

/// A node that runs.
pub(crate) struct Ground {
    pub(crate) node: Arc<Node>,
    definer: TableAdmin,
}

impl Ground {
    pub(crate) fn start(disk: &SimulatedDisk, clock: &Arc<TestClock>) -> Ground {
        let config = NodeConfig::new(Settings::default()).unwrap();
        let node = open_node(disk, clock, 1, &config);
        register_alone(&node).unwrap();
        while node.go_on() {}
        let definer = TableAdmin::new(1, config.settings().clone());
        Ground { node, definer }
    }

    /// Gives a topic another setting.
    pub(crate) fn set(&self, topic: &str, name: &str, value: &str) -> Result<bool> {
        let change = Definition::Alter(vec![(name.to_owned(), value.to_owned())]);
        wait(&self.node, self.definer.change(&self.node, topic, &change))
    }

    /// The table of this topic, which is made if it is missing.
    pub(crate) fn table(&self, topic: &str, memory: &Arc<Memory>) -> Result<Arc<Table>> {
        self.indexed_table(topic, memory, &[])
    }

    /// The same with these indexes.
    pub(crate) fn indexed_table(&self, topic: &str, memory: &Arc<Memory>, indexes: &[Index]) -> Result<Arc<Table>> {
        let node = &self.node;
        let takes_any = topic == TAKES_ANY;
        let values = if takes_any { Values::Json } else { Values::Bytes };
        wait(
            node,
            self.definer
                .change(node, topic, &Definition::Define(TableSpec::of(values))),
        )
        .unwrap();
        if takes_any {
            let skip = Definition::Alter(vec![("kv.invalid".to_owned(), "skip".to_owned())]);
            wait(node, self.definer.change(node, topic, &skip)).unwrap();
        }
        if topic == STRICT {
            let strict = Definition::Alter(vec![("kv.isolation".to_owned(), "strict".to_owned())]);
            wait(node, self.definer.change(node, topic, &strict)).unwrap();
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

/// Opens a node on what a disk has.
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

/// Has the cleaner do all that it can.
pub(crate) fn clean(node: &Node) {
    let cleaner = node.cleaner();
    while let Some(mut round) = cleaner.begin(&CLEANER) {
        while let Some(more) = cleaner.step(round, 500).0 {
            round = more;
        }
    }
}

/// Polls a future while the node goes on.
pub(crate) fn wait<T>(node: &Node, future: impl Future<Output = T>) -> T {
    wait_while(node, future, || ())
}

/// The same while something else happens in between.
pub(crate) fn wait_while<T>(node: &Node, future: impl Future<Output = T>, mut between: impl FnMut()) -> T {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..TURNS {
        if let Poll::Ready(value) = future.as_mut().poll(&mut context) {
            return value;
        }
        between();
        node.go_on();
    }
    panic!("it waits for ever");
}
