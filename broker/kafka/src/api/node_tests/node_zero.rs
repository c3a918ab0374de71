//! `node.id=0` is valid, although Raft reserves member id 0.

use std::path::Path;
use std::sync::Arc;

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, MetadataRequest};
use storage::disk::Disk;
use storage::disk::simulated::SimulatedDisk;
use storage::journal::Journal;

use super::append;
use crate::api::test_node::{TestNode, name};
use node::{METADATA_TOPIC_ID, topic_id};

fn start(disk: SimulatedDisk) -> TestNode {
    TestNode::restart(disk, &[("node.id", "0")])
}

#[tokio::test]
async fn node_id_0_serves_and_is_reported_as_0() {
    let node = start(SimulatedDisk::new(1));
    node.create_topic("t", 3, &[]).await;
    assert_eq!(append(&node, b"before").await, 0);
    let metadata = node.call(12, &MetadataRequest::default().with_topics(None)).await;
    assert_eq!((metadata.controller_id.0, metadata.brokers[0].node_id.0), (0, 0));
    for partition in &metadata.topics[0].partitions {
        assert_eq!((partition.error_code, partition.leader_id.0), (0, 0));
        assert_eq!((partition.replica_nodes[0].0, partition.isr_nodes[0].0), (0, 0));
    }
    let topic = TopicData::default()
        .with_topic_name(name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let quorum = node
        .call(2, &DescribeQuorumRequest::default().with_topics(vec![topic]))
        .await;
    let metadata = &quorum.topics[0].partitions[0];
    assert_eq!((metadata.leader_id.0, metadata.current_voters[0].replica_id.0), (0, 0));

    let disk = node.disk.clone();
    drop(node);
    let node = start(disk);
    assert_eq!(append(&node, b"after").await, 1);
    assert!(node.context.node.out_of_service().is_empty());
}

/// Such a directory has `weir.meta`, a journal and an empty log.
#[tokio::test]
async fn opens_directory_left_by_a_failed_node_0_start() {
    let disk = SimulatedDisk::new(1);
    disk.create_dir_all("/data".as_ref()).unwrap();
    let meta = b"format=1\ncluster.id=made-before\nnode.id=0\n";
    storage::disk::replace_file(&disk, "/data/weir.meta".as_ref(), meta).unwrap();
    drop(Journal::open(Arc::new(disk.clone()), "/data".as_ref()).unwrap());
    let partition = Path::new("/data/__cluster_metadata-0");
    disk.create_dir_all(partition).unwrap();
    let id = format!("version: 0\ntopic_id: {}\n", topic_id::encode(METADATA_TOPIC_ID));
    for (name, content) in [("00000000000000000000.log", ""), ("partition.metadata", &id)] {
        storage::disk::replace_file(&disk, &partition.join(name), content.as_bytes()).unwrap();
    }
    let node = start(disk);
    assert_eq!(node.context.node.meta().cluster_id, "made-before");
    node.create_topic("t", 1, &[]).await;
    assert_eq!(append(&node, b"first").await, 0);
}
