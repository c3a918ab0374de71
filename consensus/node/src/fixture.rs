//! A node in memory for this crate's tests: a simulated disk, and a flusher on a thread of its own.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use consensus::Durability;
use consensus::{FOUNDER, member_of};
use storage::compaction::CompactionConfig;
use storage::compression::Codec;
use storage::disk::Disk;
use storage::disk::simulated::SimulatedDisk;
use storage::log::LogConfig;
use storage::planted::{Bug, plant};
use storage::record_batch::{BatchBuilder, BatchHeader, ProduceRules, ProducedBatch};
use uuid::Uuid;

use crate::metadata::Decision;
use crate::metadata::image::{Overrides, Partition, ResourceType};
use crate::metadata::record::{ConfigRecord, Record, RemoveTopicRecord, TopicRecord};
use crate::{Clock, Node, NodeThreads, OpenNode, PartitionSettings, SystemClock, TopicSettings};
use crate::{ClusterIdentity, Meta, write_meta};

pub(crate) const NODE_ID: i32 = 1;

/// A running node. Stops when dropped.
pub(crate) struct TestNode {
    pub(crate) node: Arc<Node>,
    /// For injecting disk faults.
    pub(crate) disk: SimulatedDisk,
    threads: Option<NodeThreads>,
}

impl TestNode {
    pub(crate) fn start() -> Self {
        Self::restart(SimulatedDisk::new(1))
    }

    /// Starts a node on the disk of an earlier node.
    pub(crate) fn restart(disk: SimulatedDisk) -> Self {
        Self::open(disk, 0)
    }

    /// Starts a node with reserved disk space.
    pub(crate) fn open(disk: SimulatedDisk, reserve_bytes: u64) -> Self {
        Self::open_with_clock(disk, reserve_bytes, Arc::new(SystemClock::default()))
    }

    /// Like `open`, with a custom clock.
    pub(crate) fn open_with_clock(disk: SimulatedDisk, reserve_bytes: u64, clock: Arc<dyn Clock>) -> Self {
        let node = Self::open_options(&disk, reserve_bytes, clock).run().unwrap();
        let threads = NodeThreads::start(&node).unwrap();
        TestNode {
            node,
            disk,
            threads: Some(threads),
        }
    }

    pub(crate) fn open_options(disk: &SimulatedDisk, reserve_bytes: u64, clock: Arc<dyn Clock>) -> OpenNode {
        OpenNode {
            disk: Arc::new(disk.clone()),
            data_dir: "/data".into(),
            clock,
            node_id: NODE_ID,
            new_cluster_id: "test-cluster".into(),
            settings: Arc::new(TestSettings),
            metadata_settings: settings(LogConfig {
                delete: false,
                ..LogConfig::default()
            }),
            reserve_bytes,
            retention_interval_ms: 300_000,
            max_cached_bytes: 64 << 20,
        }
    }

    /// After this, only an explicit `node.flusher().pass()` syncs or commits anything.
    pub(crate) fn stop_flusher(&mut self) {
        if let Some(threads) = &mut self.threads {
            threads.stop_flushers();
        }
    }

    /// Stops the flusher and the threads that notify subscribers.
    pub(crate) fn stop_threads(&mut self) {
        self.threads = None;
    }

    /// Creates a topic, and waits until it is writable.
    pub(crate) async fn create_topic(&self, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
        let topic_id = Uuid::from_u128((self.node.image().offset() + 1_001) as u128);
        let created = Partition::created(&[NODE_ID], &[NODE_ID]);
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
        let created = (0..partitions).map(|index| Record::Partition(created.record(topic_id, index)));
        self.commit_metadata(std::iter::once(head).chain(configs).chain(created).collect())
            .await;
        for index in 0..partitions {
            let partition = self
                .node
                .topics()
                .partition(topic, index)
                .expect("the partition was created");
            partition.writable().await.expect("the partition is writable");
        }
    }

    /// Deletes a topic, and waits until it is gone.
    pub(crate) async fn delete_topic(&self, topic: &str) {
        let topic_id = self.node.image().topic(topic).expect("it is there").id;
        self.commit_metadata(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })])
            .await;
    }

    async fn commit_metadata(&self, records: Vec<Record>) {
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

/// The disk of a new node in the cluster that [`NODE_ID`] bootstraps. Its directory id is its node id.
pub(crate) fn cluster_disk(node_id: i32) -> SimulatedDisk {
    let identity = ClusterIdentity {
        directory: Uuid::from_u128(node_id as u128),
        first: member_of(NODE_ID, FOUNDER),
        own: member_of(node_id, FOUNDER),
    };
    let meta = Meta {
        cluster_id: "test-cluster".into(),
        node_id,
        place: Some(identity),
    };
    let (disk, dir) = (SimulatedDisk::new(1), Path::new("/data"));
    disk.create_dir_all(dir).unwrap();
    write_meta(&disk, dir, &meta).unwrap();
    disk
}

/// Topic settings that support only the properties used by the tests.
struct TestSettings;

impl TopicSettings for TestSettings {
    fn partition_settings(&self, _: &str, overrides: &Overrides, _: &Overrides) -> Arc<PartitionSettings> {
        let number = |name: &str| overrides.get(name).map(|value| value.parse::<i64>().unwrap());
        let compact = overrides
            .get("cleanup.policy")
            .is_some_and(|policy| policy == "compact");
        let ratio = overrides.get("min.cleanable.dirty.ratio");
        let defaults = LogConfig::default();
        Arc::new(settings(LogConfig {
            segment_bytes: number("segment.bytes").map_or(defaults.segment_bytes, |bytes| bytes as u64),
            retention_ms: number("retention.ms").unwrap_or(defaults.retention_ms),
            delete: !compact,
            compact,
            compaction: CompactionConfig {
                min_dirty_ratio: ratio.map_or(defaults.compaction.min_dirty_ratio, |ratio| ratio.parse().unwrap()),
                max_lag_ms: number("max.compaction.lag.ms").unwrap_or(defaults.compaction.max_lag_ms),
                ..defaults.compaction
            },
            ..defaults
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

/// Asserts that `scenario` returns true normally, and returns false or panics with the bug injected.
pub(crate) fn assert_detects(bug: Bug, scenario: impl Fn() -> bool) {
    assert!(scenario());
    plant(Some(bug));
    let passed = catch_unwind(AssertUnwindSafe(scenario)).unwrap_or(false);
    plant(None);
    assert!(!passed, "{bug:?} is not caught");
}

/// A batch of one record without a key.
pub(crate) fn batch(value: &[u8]) -> ProducedBatch {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(0, None, Some(value), &[]);
    let bytes = batch.build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}
