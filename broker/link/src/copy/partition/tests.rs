//! A mirrored partition on a node with a simulated disk.

use std::sync::Arc;

use node::metadata::Decision;
use node::metadata::image::{Partition, ResourceType};
use node::metadata::record::{Record, TopicRecord};
use node::{NodeThreads, OpenNode, SystemClock};
use storage::disk::SimulatedDisk;
use storage::record_batch::Marker;
use uuid::Uuid;
use weir_settings::{ConfiguredTopics, NodeConfig, Settings, metadata_partition};

use super::*;
use crate::tests::source::{at_offset, records};
use crate::topic_settings::LINK;

/// Returns a node whose threads are stopped, so that only explicit flush passes commit anything.
async fn node_with_mirror() -> (Arc<Node>, MirroredPartition) {
    let open = OpenNode {
        disk: Arc::new(SimulatedDisk::new(1)),
        data_dir: "/data".into(),
        clock: Arc::new(SystemClock::default()),
        node_id: 1,
        new_cluster_id: "cluster".into(),
        settings: Arc::new(ConfiguredTopics::new(NodeConfig::new(Settings::default()).unwrap())),
        metadata_settings: metadata_partition(),
        reserve_bytes: 0,
        retention_interval_ms: 300_000,
        max_cached_bytes: 1 << 20,
    };
    let node = open.run().unwrap();
    let threads = NodeThreads::start(&node).unwrap();
    let (name, topic_id) = ("orders".to_owned(), Uuid::from_u128(100));
    let records = vec![
        Record::Topic(TopicRecord { name, topic_id }),
        Record::config(ResourceType::Topic, "orders", LINK, Some(&"prod".to_owned())),
        Record::Partition(Partition::created(&[1], &[1]).record(topic_id, 0)),
    ];
    let end = node
        .propose(|_| Decision { records, response: () })
        .unwrap()
        .end
        .unwrap();
    node.applied().wait_for(|it| *it >= end.offset).await.unwrap();
    let partition = node.topics().partition("orders", 0).unwrap();
    partition.writable().await.unwrap();
    threads.stop();
    let epoch = partition.established_epoch().unwrap();
    let mut mirror = MirroredPartition::new(LocalPartition { partition, epoch });
    mirror.start(
        &node,
        SourceLeader {
            broker: 1,
            leader_epoch: 0,
        },
        0,
        false,
    );
    (node, mirror)
}

#[tokio::test]
async fn pauses_until_records_of_unknown_outcome_are_deleted_and_leaves_no_transaction_open() {
    let (node, mut mirror) = node_with_mirror().await;
    let partition = mirror.local.partition.clone();
    let deliver = |mirror: &mut MirroredPartition, offset, batch: &[u8]| {
        assert!(mirror.is_ready());
        assert_eq!(mirror.fetch_params().unwrap().offset, offset);
        let data = PartitionData::default().with_high_watermark(offset + 1);
        mirror.on_response(&node, data.with_records(Some(at_offset(batch, offset, 1).bytes)));
        node.flusher().pass();
        assert_eq!(mirror.problem, None);
    };
    deliver(&mut mirror, 0, &records(0, 1, Some(7)));
    deliver(&mut mirror, 1, &records(0, 1, Some(8)));

    // The source has deleted offset 2, the marker of producer 8.
    mirror.on_log_start(3, []);
    let commit = Marker {
        producer_id: 7,
        producer_epoch: 0,
        coordinator_epoch: 0,
        commits: true,
    };
    deliver(&mut mirror, 3, &commit.batch(0).bytes);
    assert_eq!(partition.reader().end_offset(), 2);
    assert!(!mirror.is_ready() && mirror.is_verified_against_source());

    node.delete_records(&[(partition.clone(), 2)]).remove(0).unwrap();
    deliver(&mut mirror, 3, &commit.batch(0).bytes);
    assert_eq!(partition.reader().watermarks().stable.offset, 4);
}
