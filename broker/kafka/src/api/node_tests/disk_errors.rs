//! Temporary disk and system errors corrupt nothing, and the node recovers by itself.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{CreateTopicsRequest, DescribeLogDirsRequest, ListOffsetsRequest, MetadataRequest};
use storage::compression::Codec;
use storage::disk::simulated::{Fault, SimulatedDisk};
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::append;
use crate::api::test_node::{NODE_ID, TestNode, batch, name};
use node::{FaultKind, PartitionFault};

const STORAGE_ERROR: i16 = 56;

/// Writes a topic with two partitions to `disk`, with one record in the first.
async fn populate(disk: &SimulatedDisk) {
    let node = TestNode::restart(disk.clone(), &[]);
    node.create_topic("t", 2, &[]).await;
    assert_eq!(append(&node, b"before").await, 0);
    drop(node); // A clean shutdown.
    disk.kill(false);
}

async fn reported_faults(node: &TestNode) -> Vec<(i32, PartitionFault)> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let response = node.call(4, &request).await;
    let partitions = response.results[0].topics.iter().flat_map(|topic| &topic.partitions);
    let fault = |fields| PartitionFault::from_tagged(fields);
    partitions
        .filter_map(|it| Some((it.partition_index, fault(&it.unknown_tagged_fields)?)))
        .collect()
}

async fn latest(node: &TestNode, partition: i32) -> (i16, i64) {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_timestamp(-1);
    let topic = ListOffsetsTopic::default()
        .with_name(name("t"))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    let answer = node.call(7, &request).await;
    let partition = &answer.topics[0].partitions[0];
    (partition.error_code, partition.offset)
}

async fn wait_until_online(node: &TestNode) {
    let began = Instant::now();
    while !node.context.node.out_of_service().is_empty() {
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "timed out waiting for recovery"
        );
        node.context.node.housekeep();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn unopenable_partition_reports_fault_and_recovers() {
    for fault in [Fault::NoDescriptor, Fault::ReadError] {
        let disk = SimulatedDisk::new(1);
        populate(&disk).await;
        disk.fail_next(fault, Path::new("/data/t-0"), u32::MAX);
        let node = TestNode::restart(disk.clone(), &[]);
        let partition = node
            .context
            .node
            .topics()
            .partition("t", 0)
            .expect("the partition is listed");
        let trouble = partition.fault().expect("opening the partition fails");
        assert_eq!(trouble.kind, FaultKind::Unavailable, "{trouble:?}");
        assert!(trouble.reason.contains("/data/t-0"), "{trouble:?}");
        assert_eq!(reported_faults(&node).await, [(0, trouble)]);
        assert_eq!(latest(&node, 0).await.0, STORAGE_ERROR);
        assert_eq!(latest(&node, 1).await, (0, 0));
        // The retry fails too.
        std::thread::sleep(Duration::from_millis(1_100));
        node.context.node.housekeep();
        assert_eq!(node.context.node.out_of_service().len(), 1);
        disk.clear_faults();
        wait_until_online(&node).await;
        assert_eq!(reported_faults(&node).await, []);
        assert_eq!(append(&node, b"after").await, 1);
    }
}

/// The partition must appear in Metadata with a leader, or clients that list all topics would fail.
#[tokio::test]
async fn uncreatable_partition_is_listed_and_created_after_fault_clears() {
    let disk = SimulatedDisk::new(1);
    let node = TestNode::restart(disk.clone(), &[]);
    disk.fail_next(Fault::NoDescriptor, Path::new("/data/t-0"), u32::MAX);
    let topic = CreatableTopic::default()
        .with_name(name("t"))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(10_000);
    assert_eq!(node.call(7, &request).await.topics[0].error_code, STORAGE_ERROR);
    let metadata = node.call(12, &MetadataRequest::default().with_topics(None)).await;
    let partition = &metadata.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.leader_id.0), (0, NODE_ID));
    assert_eq!(latest(&node, 0).await.0, STORAGE_ERROR);
    let faults = reported_faults(&node).await;
    assert!(
        matches!(&faults[..], [(0, trouble)] if trouble.kind == FaultKind::Unavailable),
        "{faults:?}"
    );
    disk.clear_faults();
    wait_until_online(&node).await;
    assert_eq!(append(&node, b"first").await, 0);
}

#[tokio::test]
async fn rewrites_unreadable_partition_metadata_file() {
    let disk = SimulatedDisk::new(1);
    populate(&disk).await;
    let named = Path::new("/data/t-0/partition.metadata");
    disk.fail_next(Fault::ReadError, named, u32::MAX);
    let node = TestNode::restart(disk.clone(), &[]);
    assert_eq!(node.context.node.out_of_service(), []);
    assert_eq!(append(&node, b"after").await, 1);
    disk.clear_faults();
    let text = storage::disk::read_file(&disk, named).unwrap();
    assert!(text.starts_with(b"version: 0\ntopic_id: "), "{text:?}");
}

#[tokio::test]
async fn transient_metadata_read_error_is_not_corruption() {
    let disk = SimulatedDisk::new(1);
    populate(&disk).await;
    disk.fail_next(Fault::NoDescriptor, Path::new("/data/__cluster_metadata-0"), u32::MAX);
    let started = std::thread::spawn({
        let disk = disk.clone();
        move || drop(TestNode::restart(disk, &[]))
    })
    .join();
    let panic = started.expect_err("startup must fail");
    let text = panic.downcast_ref::<String>().cloned().unwrap_or_default();
    assert!(text.contains("Unavailable") && !text.contains("Damaged"), "{text}");
    disk.kill(false);
    disk.clear_faults();
    let node = TestNode::restart(disk, &[]);
    assert_eq!(append(&node, b"after").await, 1);
}

#[tokio::test]
async fn exceeded_disk_quota_counts_as_disk_full() {
    use consensus::{AppendError, ReplicaError};
    use storage::disk::NoSpace;
    use storage::log::LogError;
    // Check the I/O error itself, then as a journal error and as a log error.
    let quota = || std::io::Error::from(std::io::ErrorKind::QuotaExceeded);
    assert!(storage::disk::is_full(&quota()));
    assert!(storage::disk::is_full(&std::io::Error::from_raw_os_error(122)));
    let error = storage::journal::JournalError::Io {
        operation: "write",
        path: "journal".into(),
        source: quota(),
    };
    assert!(matches!(ReplicaError::from(error), ReplicaError::Unavailable(_)));
    let full = AppendError::Log(LogError::Full {
        path: "log".into(),
        room: NoSpace::of(&quota()).unwrap(),
    });
    assert_eq!(
        full.to_string(),
        "disk quota exceeded for log: free disk space or raise the quota; writes then resume automatically"
    );
}

/// The metadata log's fault, as DescribeLogDirs reports it.
async fn metadata_fault(node: &TestNode) -> Option<PartitionFault> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let response = node.call(4, &request).await;
    PartitionFault::from_tagged(&response.results[0].unknown_tagged_fields)
}

#[tokio::test]
async fn failed_write_and_sync_take_the_partition_offline() {
    let disk = SimulatedDisk::new(1);
    populate(&disk).await;
    let node = TestNode::restart(disk.clone(), &[]);
    let partition = node.context.node.topics().partition("t", 0).unwrap();
    partition.writable().await.unwrap();
    let failures = &node.context.node.flusher().counters().failures;
    assert_eq!((partition.fault(), failures.load(Ordering::Relaxed)), (None, 0));
    disk.fail_next(Fault::WriteError, Path::new("/data/t-0"), 1);
    disk.fail_next(Fault::SyncDataError, Path::new("/data/t-0"), 1);
    node.context.node.append(&partition, &batch(b"refused")).unwrap_err();
    let trouble = partition.fault().expect("the partition reports a fault");
    assert_eq!(trouble.kind, FaultKind::Failed, "{trouble:?}");
    assert!(
        trouble.reason.contains("sync") && trouble.reason.contains("/data/t-0"),
        "{trouble:?}"
    );
    assert_eq!(reported_faults(&node).await, [(0, trouble)]);
    assert_eq!(failures.load(Ordering::Relaxed), 1);
    assert_eq!(metadata_fault(&node).await, None);
}

#[tokio::test]
async fn reports_failed_metadata_log() {
    let disk = SimulatedDisk::new(1);
    populate(&disk).await;
    let node = TestNode::restart(disk.clone(), &[]);
    let metadata = Path::new("/data/__cluster_metadata-0");
    disk.fail_next(Fault::WriteError, metadata, 1);
    disk.fail_next(Fault::SyncDataError, metadata, 1);
    let partition = &node.context.node.metadata_partition();
    node.context.node.append(partition, &batch(b"refused")).unwrap_err();
    let trouble = metadata_fault(&node).await.expect("the partition reports a fault");
    assert_eq!(trouble.kind, FaultKind::Failed, "{trouble:?}");
    assert_eq!(node.context.node.faults().len(), 1);
}

#[tokio::test]
async fn reports_write_errors_until_the_disk_recovers() {
    let disk = SimulatedDisk::new(1);
    populate(&disk).await;
    let node = TestNode::restart(disk.clone(), &[]);
    let partition = node.context.node.topics().partition("t", 0).unwrap();
    partition.writable().await.unwrap();
    disk.fail_next(Fault::WriteError, Path::new("/data/t-0"), 2);
    node.context.node.append(&partition, &batch(b"refused")).unwrap_err();
    let [(0, trouble)] = &reported_faults(&node).await[..] else {
        panic!("expected one reported fault")
    };
    assert_eq!(trouble.kind, FaultKind::Unavailable, "{trouble:?}");
    assert_eq!(partition.out_of_service(), None, "existing records stay readable");
    node.context.node.retry_refused();
    assert_eq!(reported_faults(&node).await.len(), 1);
    // The node's own retry clears the fault, without a client write.
    node.context.node.retry_refused();
    assert_eq!(reported_faults(&node).await, []);
    assert_eq!(append(&node, b"after").await, 1);
}

/// A write that rolls the segment fails and is not retried. Retention must still run, because it frees disk space.
#[tokio::test]
async fn retention_deletes_expired_segments_after_failed_write() {
    let node = TestNode::start(&[]);
    let broker = node.context.node.clone();
    node.create_topic("t", 1, &[]).await;
    let partition = broker.topics().partition("t", 0).unwrap();
    partition.writable().await.unwrap();
    // This record has timestamp 0.
    broker.append(&partition, &batch(b"old")).unwrap();
    let mut fresh = BatchBuilder::new(Codec::None);
    fresh.push(broker.clock().wall_ms(), None, Some(b"new"), &[]);
    let bytes = fresh.build();
    let header = BatchHeader::parse(&bytes).unwrap();
    node.disk.fail_next(Fault::WriteError, Path::new("/data/t-0"), 1);
    broker
        .append(&partition, &ProducedBatch::new(header, bytes))
        .unwrap_err();
    broker.retry_refused();
    assert_eq!(partition.reader().refused(), None);
    assert!(
        partition.reader().segments().len() > 1,
        "the second try began a segment"
    );
    let began = Instant::now();
    while partition.reader().start_offset() != 1 {
        assert!(
            began.elapsed() < Duration::from_secs(60),
            "the log start did not advance"
        );
        broker.run_retention();
        broker.housekeep();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// A repair would have to discard anything appended after the corruption.
#[tokio::test]
async fn corruption_found_by_a_read_also_blocks_writes() {
    let disk = SimulatedDisk::new(1);
    let node = TestNode::restart(disk.clone(), &[]);
    node.create_topic("t", 1, &[]).await;
    for value in [b"one", b"two", b"six"] {
        append(&node, value).await;
    }
    let partition = node.context.node.topics().partition("t", 0).unwrap();
    let reader = partition.reader();
    // Corrupt the magic byte of the second of three equally sized batches.
    let path = Path::new("/data/t-0/00000000000000000000.log");
    disk.flip_bit(path, reader.size() / 3 + 16, 0).unwrap();
    disk.drop_cache();
    reader.read(1, reader.high_watermark(), 1).unwrap_err();
    assert_eq!(partition.out_of_service(), None, "the error is not confirmed yet");
    node.context.node.retry_refused();
    assert!(partition.out_of_service().is_some() && reader.suspected().is_none());
    node.context.node.append(&partition, &batch(b"new")).unwrap_err();
    assert!(reader.read(0, reader.high_watermark(), 1).unwrap().is_some());
}
