//! A node in memory for this crate's tests: a simulated disk, and a flusher on a thread of its own.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use consensus::Durability;
use storage::compaction::CompactionConfig;
use storage::compression::Codec;
use storage::disk::simulated::SimulatedDisk;
use storage::log::LogConfig;
use storage::planted::Defect;
use storage::record_batch::{BatchBuilder, BatchHeader, ProduceRules, ProducedBatch};
use uuid::Uuid;

use crate::metadata::Decision;
use crate::metadata::image::{Overrides, Partition, ResourceType};
use crate::metadata::record::{ConfigRecord, Record, RemoveTopicRecord, TopicRecord};
use crate::{Clock, Node, NodeThreads, OpenNode, PartitionSettings, SystemClock, TopicSettings};

/// The id of a test node.
pub(crate) const NODE_ID: i32 = 1;

/// A running node. Stops when dropped.
pub(crate) struct TestNode {
    pub(crate) node: Arc<Node>,
    /// Cause failures with it.
    pub(crate) disk: SimulatedDisk,
    threads: Option<NodeThreads>,
}

impl TestNode {
    /// Starts a node.
    pub(crate) fn start() -> Self {
        Self::restart(SimulatedDisk::new(1))
    }

    /// Starts a node on a disk that another one left.
    pub(crate) fn restart(disk: SimulatedDisk) -> Self {
        Self::open(disk, 0)
    }

    /// Starts a node that keeps some bytes of the disk in reserve.
    pub(crate) fn open(disk: SimulatedDisk, reserve_bytes: u64) -> Self {
        Self::open_at(disk, reserve_bytes, Arc::new(SystemClock::default()))
    }

    /// The same, with a clock of the test's own.
    pub(crate) fn open_at(disk: SimulatedDisk, reserve_bytes: u64, clock: Arc<dyn Clock>) -> Self {
        let node = Self::opening(&disk, reserve_bytes, clock).run().unwrap();
        let threads = NodeThreads::start(&node).unwrap();
        TestNode {
            node,
            disk,
            threads: Some(threads),
        }
    }

    /// What it is started with.
    pub(crate) fn opening(disk: &SimulatedDisk, reserve_bytes: u64, clock: Arc<dyn Clock>) -> OpenNode {
        OpenNode {
            disk: Arc::new(disk.clone()),
            data_dir: "/data".into(),
            clock,
            node_id: NODE_ID,
            new_cluster_id: "test-cluster".into(),
            settings: Arc::new(Few),
            metadata_settings: settings(LogConfig {
                delete: false,
                ..LogConfig::default()
            }),
            reserve_bytes,
            retention_interval_ms: 300_000,
            max_cached_bytes: 64 << 20,
        }
    }

    /// From here on nothing is synced, or committed, but by `node.flusher().pass()`.
    pub(crate) fn stop_flusher(&mut self) {
        if let Some(threads) = &mut self.threads {
            threads.stop_flushers();
        }
    }

    /// The same, and no follower is told anything any more.
    pub(crate) fn stop_threads(&mut self) {
        self.threads = None;
    }

    /// Creates a topic, and waits until it takes batches.
    pub(crate) async fn create_topic(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        let topic_id = Uuid::from_u128((self.node.image().offset() + 1_001) as u128);
        let made = Partition::created(&[NODE_ID], &[NODE_ID]);
        let head = Record::Topic(TopicRecord {
            name: topic.to_owned(),
            topic_id,
        });
        let configs = configs.iter().map(|(name, value)| {
            Record::Config(ConfigRecord {
                resource_type: ResourceType::Topic.code(),
                resource_name: topic.to_owned(),
                name: (*name).to_owned(),
                value: Some((*value).to_owned()),
            })
        });
        let made = (0..partitions).map(|index| Record::Partition(made.record(topic_id, index)));
        self.change(std::iter::once(head).chain(configs).chain(made).collect())
            .await;
        for index in 0..partitions {
            let partition = self.node.topics().partition(topic, index).expect("it was made");
            partition.writable().await.expect("it takes batches");
        }
    }

    /// Deletes a topic, and waits until it is gone.
    pub(crate) async fn delete_topic(&self, topic: &str) {
        let topic_id = self.node.image().topic(topic).expect("it is there").id;
        self.change(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })])
            .await;
    }

    async fn change(&self, records: Vec<Record>) {
        let proposal = self.node.propose(|_| Decision { records, response: () }).unwrap();
        let end = proposal.end.expect("there are records");
        let mut applied = self.node.applied();
        applied.wait_for(|applied| *applied >= end.offset).await.unwrap();
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if let Some(threads) = self.threads.take() {
            threads.stop();
        }
        self.node.stop();
    }
}

/// Settings of topics by the few properties that the tests set.
struct Few;

impl TopicSettings for Few {
    fn partition_settings(&self, _: &str, overrides: &Overrides, _: &Overrides) -> Arc<PartitionSettings> {
        let number = |name: &str| overrides.get(name).map(|value| value.parse::<i64>().unwrap());
        let compact = overrides
            .get("cleanup.policy")
            .is_some_and(|policy| policy == "compact");
        let ratio = overrides.get("min.cleanable.dirty.ratio");
        let usual = LogConfig::default();
        Arc::new(settings(LogConfig {
            segment_bytes: number("segment.bytes").map_or(usual.segment_bytes, |bytes| bytes as u64),
            retention_ms: number("retention.ms").unwrap_or(usual.retention_ms),
            delete: !compact,
            compact,
            compaction: CompactionConfig {
                min_dirty_ratio: ratio.map_or(usual.compaction.min_dirty_ratio, |ratio| ratio.parse().unwrap()),
                max_lag_ms: number("max.compaction.lag.ms").unwrap_or(usual.compaction.max_lag_ms),
                ..usual.compaction
            },
            ..usual
        }))
    }
}

fn settings(log: LogConfig) -> PartitionSettings {
    PartitionSettings {
        log: Arc::new(log),
        rules: ProduceRules::default(),
        row_check: crate::RowCheck::None,
        checks_schemas: false,
        is_strict: false,
        ttl_ms: None,
        link: None,
        durability: Durability::Synced,
        flush_ms: u64::MAX,
        flush_messages: u64::MAX,
        max_uncommitted_bytes: 64 << 20,
        in_sync: crate::InSyncRules::default(),
        catch_up: crate::CatchUpRules::BY_ENTRIES,
        followers_serve: false,
    }
}

/// Runs a scenario that returns whether all is well: without the defect it is, and with it the scenario says no, or panics.
pub(crate) fn catches(defect: Defect, scenario: impl Fn() -> bool) {
    assert!(scenario());
    Defect::plant(Some(defect));
    let is_well = catch_unwind(AssertUnwindSafe(scenario)).unwrap_or(false);
    Defect::plant(None);
    assert!(!is_well, "{defect:?} is not caught");
}

/// A batch of one record without a key.
pub(crate) fn batch(value: &[u8]) -> ProducedBatch {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(0, None, Some(value), &[]);
    let bytes = batch.build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}
