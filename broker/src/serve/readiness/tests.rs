use kafka_protocol::messages::FindCoordinatorRequest;
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use weir_coordinator::coordinator::Service;
use weir_coordinator::group;
use weir_gateways::admin_http::{Readiness, ReadinessReport};
use weir_kafka::api::test_node::{TestNode, text};

use super::{NodeReadiness, report_unready_coordinators};

const PROPERTIES: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

fn report(node: &TestNode) -> ReadinessReport {
    NodeReadiness::new(node.context.node.clone(), node.context.coordinators.clone()).report()
}

async fn find_coordinator(node: &TestNode) -> i16 {
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    node.call(6, &request).await.coordinators[0].error_code
}

/// Appends a batch directly to an internal topic, which clients cannot do.
async fn append(node: &TestNode, topic: &str) {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(0, Some(b"\0\x01\0\x01g\0\x01t\0\0\0\0"), None, &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    let partition = node.context.node.topics().partition(topic, 0).unwrap();
    let batch = ProducedBatch::new(header, bytes);
    node.context.node.append(&partition, &batch).unwrap();
    partition.committed(partition.end()).await.unwrap();
}

async fn restart_with_corrupt_batch(node: TestNode, topic: &str) -> TestNode {
    append(&node, topic).await;
    let partition = node.context.node.topics().partition(topic, 0).unwrap();
    let path = partition.reader().files().dir.join("00000000000000000000.log");
    let last = partition.reader().size() - 3;
    let disk = node.disk.clone();
    drop(node);
    disk.flip_bit(&path, last, 0).unwrap();
    disk.drop_cache();
    TestNode::restart(disk, PROPERTIES)
}

#[tokio::test]
async fn reports_offsets_partition_that_fails_to_load() {
    let node = TestNode::start(PROPERTIES);
    assert_eq!(find_coordinator(&node).await, 0);
    assert_eq!(report(&node), ReadinessReport::default());
    let node = restart_with_corrupt_batch(node, "__consumer_offsets").await;
    let report = report(&node);
    assert_eq!(report.waiting_for, None);
    let [quarantined] = &report.faulty[..] else {
        panic!("{report}")
    };
    let named = (quarantined.topic.as_str(), quarantined.partition);
    assert_eq!(named, ("__consumer_offsets", 0));
    assert!(quarantined.reason.contains("groups cannot be loaded"), "{report}");
    assert_ne!(find_coordinator(&node).await, 0);
}

#[tokio::test]
async fn reports_share_state_partition_that_fails_to_load() {
    let node = TestNode::start(PROPERTIES);
    let request = FindCoordinatorRequest::default()
        .with_key_type(2)
        .with_coordinator_keys(vec![text("g:AAAAAAAAAAAAAAAAAAAABw:0")]);
    assert_eq!(node.call(6, &request).await.coordinators[0].error_code, 0);
    let node = restart_with_corrupt_batch(node, "__share_group_state").await;
    let report = report(&node).to_string();
    assert!(report.contains("share group states cannot be loaded"), "{report}");
}

#[test]
fn not_ready_while_groups_are_loading() {
    let mut report = ReadinessReport::default();
    let lost = Service::Closed("it is damaged".into());
    report_unready_coordinators::<group::Shard>(&mut report, vec![(3, lost.clone()), (4, Service::Loading)]);
    report_unready_coordinators::<group::Shard>(&mut report, vec![(3, lost)]);
    assert_eq!(
        report.to_string(),
        "not ready: the groups of __consumer_offsets-4 are being loaded\n\
         failed __consumer_offsets-3: it is damaged\n"
    );
}
