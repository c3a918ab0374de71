//! The metadata replica fails and is reopened.

use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::disk::SimulatedDisk;
use storage::disk::simulated::Fault;

use super::append;
use crate::fixture::{NODE_ID, TestNode, cluster_disk};
use crate::metadata::Decision;
use crate::metadata::fault::FaultKind;
use crate::metadata::record::{Record, TopicRecord};

fn wait_until(mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < Duration::from_secs(60), "timed out");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Fails the metadata replica, fills the disk, and reopens the replica.
fn reopen_on_full_disk(node: &TestNode) {
    let broken = node.node.metadata_partition();
    assert!(
        broken
            .with_replica(|it| it.with_log::<()>(|_| panic!("planted")))
            .is_none()
    );
    node.disk.set_capacity(Some(0));
    wait_until(|| {
        node.node.reopen_failed_metadata();
        !Arc::ptr_eq(&broken, &node.node.metadata_partition())
    });
}

#[tokio::test]
async fn metadata_replica_recovers_when_disk_space_is_freed() {
    let node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    reopen_on_full_disk(&node);
    let fault = node.node.metadata_fault().expect("its vote is refused");
    assert_eq!(fault.kind, FaultKind::Unavailable, "{fault:?}");
    node.disk.set_capacity(None);
    wait_until(|| {
        node.node.reopen_failed_metadata();
        node.node.metadata_partition().is_writable()
    });
    node.create_topic("u", 1, &[]).await;
    assert!(node.node.image().topic("t").is_some() && node.node.out_of_service().is_empty());
    assert_eq!(append(&node, b"after").await, 0);
}

#[test]
fn failed_metadata_replica_reports_loss_of_leadership() {
    let node = TestNode::restart(cluster_disk(NODE_ID));
    let has_leader = || {
        node.node
            .peers()
            .leaders()
            .of(node.node.metadata_partition().id)
            .is_some()
    };
    wait_until(has_leader);
    reopen_on_full_disk(&node);
    wait_until(|| !has_leader());
    node.disk.set_capacity(None);
}

#[test]
fn io_error_on_a_stopped_log_is_not_reported_as_corruption() {
    let files = storage::log::LogFiles::new(Arc::new(SimulatedDisk::new(1)), "/unmounted".into());
    let error = crate::replay_files(&files, 1, "test-cluster").unwrap_err();
    assert!(matches!(error, crate::MetadataError::Log(_)), "{error}");
}

#[test]
fn propose_calls_decide_even_if_metadata_log_is_unreadable() {
    let mut node = TestNode::start();
    node.stop_threads();
    let topic = Record::Topic(TopicRecord {
        name: "t".to_owned(),
        topic_id: uuid::Uuid::max(),
    });
    let decision = |records| Decision { records, response: () };
    node.node.propose(|_| decision(vec![topic])).unwrap();
    // The record is committed but never applied, so the next leader epoch must read it from the log.
    let broken = node.node.metadata_partition();
    broken.set_follower(None);
    while node.node.flusher().pass() {}
    broken.with_replica(|it| it.with_log::<()>(|_| panic!("planted")));
    node.node.reopen_failed_metadata();
    node.node.metadata_partition().set_follower(None);
    node.disk.set_chance(Fault::ReadError, 1_000_000);
    while node.node.flusher().pass() {}
    let mut is_decided = false;
    let proposal = node.node.propose(|_| {
        is_decided = true;
        decision(Vec::new())
    });
    assert!(proposal.is_err() && is_decided, "{proposal:?}");
    node.disk.clear_faults();
}
