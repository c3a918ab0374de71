//! What a node does with a replica that broke, and how it opens many partitions after a kill.

mod clock;
mod deleted;
mod metadata;
mod releases;
mod snapshots;
mod syncs;
mod tiered;

use consensus::Append;

use crate::fixture::{TestNode, batch};

async fn append(node: &TestNode, value: &[u8]) -> i64 {
    let partition = node.node.topics().partition("t", 0).expect("it is open");
    partition.writable().await.expect("it takes batches");
    match node.node.append(&partition, &batch(value)).expect("appended") {
        Append::Written(written) => {
            partition.committed(partition.end()).await.expect("told");
            written.header.base_offset
        }
        other => panic!("{other:?}"),
    }
}

fn break_replica(node: &TestNode) {
    let partition = node.node.topics().partition("t", 0).expect("it is open");
    let broken = partition.with_replica(|replica| replica.with_log::<()>(|_| panic!("planted")));
    assert!(broken.is_none() && partition.to_be_reopened().is_some());
    assert!(partition.out_of_service().is_some());
}

#[tokio::test]
async fn a_replica_that_panicked_is_opened_anew() {
    let node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    assert_eq!(append(&node, b"before").await, 0);
    break_replica(&node);
    while node
        .node
        .topics()
        .partition("t", 0)
        .is_some_and(|it| it.to_be_reopened().is_some())
    {
        node.node.reconciler.rebuild_failed();
    }
    assert_eq!(append(&node, b"after").await, 1);
    assert!(node.node.out_of_service().is_empty());
}

#[tokio::test]
async fn releases_without_transactions_are_kept_out_once_there_may_be_some() {
    let mut node = TestNode::start();
    let disk = node.disk.clone();
    let meta = node.node.context.data_dir.join("weir.meta");
    let says = |format: &[u8]| storage::disk::read_file(&disk, &meta).unwrap().starts_with(format);
    node.create_topic("t", 1, &[]).await;
    assert!(says(b"format=1\n"));
    node.create_topic(crate::metadata::topic_name::TRANSACTION_STATE_TOPIC, 1, &[])
        .await;
    assert!(says(b"format=3\n"));
    node.stop_flusher();
    disk.kill(false);
    drop(node);
    assert_eq!(append(&TestNode::restart(disk.clone()), b"after").await, 0);
}

#[tokio::test]
async fn many_partitions_are_synced_at_once_after_a_kill() {
    let mut node = TestNode::start();
    node.create_topic("t", 20, &[]).await;
    assert_eq!(append(&node, b"before").await, 0);
    node.stop_flusher();
    let disk = node.disk.clone();
    disk.kill(false);
    drop(node);
    let node = TestNode::restart(disk);
    assert!(node.node.out_of_service().is_empty());
    assert_eq!(append(&node, b"after").await, 1);
}

/// A pass that has partitions to sync, which need nothing of the journal, syncs it all the same.
#[tokio::test]
async fn marks_are_synced_in_time_whatever_else_is_in_the_pass() {
    let mut node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    append(&node, b"marked").await;
    node.stop_flusher();
    let broker = node.node.clone();
    broker.flusher.write_marks();
    let noted = broker.journal().lazy_since().expect("a mark waits");
    let partition = broker.topics().partition("t", 0).expect("it is open");
    broker.append(&partition, &batch(b"in the pass")).expect("appended");
    broker.flusher.flush_due(noted);
    assert!(broker.flusher().pass());
    assert_eq!(broker.journal().lazy_since(), Some(noted), "it is not time yet");
    broker.append(&partition, &batch(b"in the next")).expect("appended");
    broker.flusher.flush_due(noted + 1_000);
    assert!(broker.flusher().pass());
    assert_eq!(broker.journal().lazy_since(), None);
}
