//! The metadata's replica fails, and is opened anew.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use consensus::{FOUNDER, member_of};
use storage::disk::simulated::Fault;
use storage::disk::{Disk, SimulatedDisk};

use super::append;
use crate::fixture::{NODE_ID, TestNode};
use crate::metadata::Decision;
use crate::metadata::record::{Record, TopicRecord};
use crate::store::fault::FaultKind;
use crate::{ClusterIdentity, Meta, write_meta};

fn await_that(mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < Duration::from_secs(60), "it does not come about");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Breaks it, and opens it anew on a disk that is full from then on.
fn break_and_fill(node: &TestNode) {
    let broken = node.node.metadata_partition();
    assert!(
        broken
            .with_replica(|it| it.with_log::<()>(|_| panic!("planted")))
            .is_none()
    );
    node.disk.set_capacity(Some(0));
    await_that(|| {
        node.node.rebuild_metadata();
        !Arc::ptr_eq(&broken, &node.node.metadata_partition())
    });
}

#[tokio::test]
async fn it_goes_on_once_the_disk_lets_it() {
    let node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    break_and_fill(&node);
    let trouble = node.node.metadata_trouble().expect("its vote is refused");
    assert_eq!(trouble.kind, FaultKind::Unavailable, "{trouble:?}");
    node.disk.set_capacity(None);
    await_that(|| {
        node.node.rebuild_metadata();
        node.node.metadata_partition().is_writable()
    });
    node.create_topic("u", 1, &[]).await;
    assert!(node.node.image().topic("t").is_some() && node.node.out_of_service().is_empty());
    assert_eq!(append(&node, b"after").await, 0);
}

#[test]
fn it_says_that_its_lead_is_over() {
    let (disk, dir, own) = (SimulatedDisk::new(1), Path::new("/data"), member_of(NODE_ID, FOUNDER));
    let meta = Meta {
        cluster_id: "test-cluster".into(),
        node_id: NODE_ID,
        place: Some(ClusterIdentity {
            directory: uuid::Uuid::max(),
            first: own,
            own,
        }),
    };
    disk.create_dir_all(dir).unwrap();
    write_meta(&disk, dir, &meta).unwrap();
    let node = TestNode::restart(disk);
    let is_led = || {
        node.node
            .peers()
            .leaders()
            .of(node.node.metadata_partition().id)
            .is_some()
    };
    await_that(is_led);
    break_and_fill(&node);
    await_that(|| !is_led());
    node.disk.set_capacity(None);
}

#[test]
fn a_proposal_is_decided_though_what_is_committed_cannot_be_read() {
    let mut node = TestNode::start();
    node.stop_threads();
    let topic = Record::Topic(TopicRecord {
        name: "t".to_owned(),
        topic_id: uuid::Uuid::max(),
    });
    let decision = |records| Decision { records, response: () };
    node.node.propose(|_| decision(vec![topic])).unwrap();
    // The next lead commits it, and nobody can apply it.
    let broken = node.node.metadata_partition();
    broken.set_follower(None);
    while node.node.flusher().pass() {}
    broken.with_replica(|it| it.with_log::<()>(|_| panic!("planted")));
    node.node.rebuild_metadata();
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
