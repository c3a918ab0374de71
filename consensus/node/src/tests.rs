//! Reopening a failed replica, and opening many partitions after a process kill.

mod clock;
mod cluster;
mod deleted_topics;
mod metadata;
mod migration;
mod snapshots;
mod syncfs;
mod tiered;

use consensus::Append;

use crate::fixture::{TestNode, batch};

async fn append(node: &TestNode, value: &[u8]) -> i64 {
    let partition = node.node.topics().partition("t", 0).expect("the partition is open");
    partition.writable().await.expect("the partition is writable");
    match node.node.append(&partition, &batch(value)).expect("appended") {
        Append::Written(written) => {
            partition
                .committed(partition.end())
                .await
                .expect("the waiter is notified");
            written.header.base_offset
        }
        other => panic!("{other:?}"),
    }
}

fn break_replica(node: &TestNode) {
    let partition = node.node.topics().partition("t", 0).expect("the partition is open");
    let broken = partition.with_replica(|replica| replica.with_log::<()>(|_| panic!("planted")));
    assert!(broken.is_none() && partition.recoverable_failure().is_some());
    assert!(partition.out_of_service().is_some());
}

#[tokio::test]
async fn reopens_replica_after_panic() {
    let node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    assert_eq!(append(&node, b"before").await, 0);
    break_replica(&node);
    while node
        .node
        .topics()
        .partition("t", 0)
        .is_some_and(|it| it.recoverable_failure().is_some())
    {
        node.node.reconciler.reopen_failed_partitions();
    }
    assert_eq!(append(&node, b"after").await, 1);
    assert!(node.node.out_of_service().is_empty());
}

#[tokio::test]
async fn deleting_a_topic_drops_its_reopen_backoff() {
    let node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    let (id, backoff) = (
        node.node.topics().partition("t", 0).unwrap().id,
        &node.node.reconciler.backoff,
    );
    backoff.lock().mark_reopened(id);
    node.delete_topic("t").await;
    assert!(!backoff.lock().was_reopened(id));
}

#[tokio::test]
async fn recovers_many_partitions_after_process_kill() {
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

/// A pass syncs overdue journal records even if its partitions do not need the journal.
#[tokio::test]
async fn flush_pass_syncs_overdue_progress_marks() {
    let mut node = TestNode::start();
    node.create_topic("t", 1, &[]).await;
    append(&node, b"marked").await;
    node.stop_flusher();
    let broker = node.node.clone();
    broker.flusher.write_recovery_points();
    let written_ms = broker.journal().lazy_since().expect("a mark is unsynced");
    let partition = broker.topics().partition("t", 0).expect("the partition is open");
    broker.append(&partition, &batch(b"in the pass")).expect("appended");
    broker.flusher.flush_due(written_ms);
    assert!(broker.flusher().pass());
    assert_eq!(
        broker.journal().lazy_since(),
        Some(written_ms),
        "the sync is not due yet"
    );
    broker.append(&partition, &batch(b"in the next")).expect("appended");
    broker.flusher.flush_due(written_ms + 1_000);
    assert!(broker.flusher().pass());
    assert_eq!(broker.journal().lazy_since(), None);
}
