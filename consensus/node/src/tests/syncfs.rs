//! What `syncfs` guarantees, and which partitions its failure affects.

use std::io;
use std::path::{Path, PathBuf};

use storage::disk::Disk;
use storage::disk::SimulatedDisk;
use storage::disk::simulated::Fault;

use crate::Node;
use crate::fixture::{TestNode, batch};
use crate::store::flush::Urgency;

/// Enough partitions for a pass to use `syncfs`.
const PARTITIONS: i32 = 20;

/// A node without a flusher, with a topic `t`.
async fn node_on(disk: SimulatedDisk) -> TestNode {
    let mut node = TestNode::restart(disk);
    node.create_topic("t", PARTITIONS, &[]).await;
    node.stop_flusher();
    while node.node.flusher().pass() {}
    node
}

fn append(node: &Node, partition: i32) {
    let partition = node.topics().partition("t", partition).unwrap();
    node.append(&partition, &batch(b"value")).unwrap();
}

/// Makes the partition's next flush include a new directory entry and a checkpoint.
fn append_and_roll(node: &Node, index: i32) {
    append(node, index);
    let partition = node.topics().partition("t", index).unwrap();
    let rolled = partition.with_replica(|replica| replica.with_log(|log| log.roll(0)));
    rolled.unwrap().unwrap();
    node.flusher.push(&partition, Urgency::Now);
}

fn out_of_service(node: &Node) -> Vec<String> {
    node.out_of_service()
        .into_iter()
        .map(|(partition, _)| partition)
        .collect()
}

#[tokio::test]
async fn directory_deleted_during_pass_is_not_a_syncfs_failure() {
    let test_node = node_on(SimulatedDisk::new(1)).await;
    let node = &test_node.node;
    (0..PARTITIONS).for_each(|index| append(node, index));
    let mut pass = node.flusher().begin().unwrap();
    // A concurrent pass has committed the partition's deletion.
    node.topics().partition("t", 0).unwrap().close();
    test_node
        .disk
        .rename(Path::new("/data/t-0"), Path::new("/data/t-0.x-delete"))
        .unwrap();
    node.flusher().sync(&mut pass);
    node.flusher().end(pass);
    assert_eq!(node.flusher.filesystem_failures(), 0);
    let committed = |index| {
        node.topics()
            .partition("t", index)
            .unwrap()
            .reader()
            .high_watermark()
            .offset
    };
    assert!((1..PARTITIONS).all(|index| committed(index) == 1));
}

#[tokio::test]
async fn checkpoints_complete_without_syncfs_support() {
    let disk = SimulatedDisk::new(1);
    disk.set_synced_whole(false);
    let test_node = node_on(disk).await;
    let node = &test_node.node;
    for _ in 0..8 {
        (0..PARTITIONS).for_each(|index| append_and_roll(node, index));
        assert!(node.flusher().pass());
    }
    for index in 0..PARTITIONS {
        let names = test_node.disk.list(&PathBuf::from(format!("/data/t-{index}"))).unwrap();
        let snapshots = names.iter().filter(|entry| entry.name.ends_with(".snapshot")).count();
        assert!(
            (1..=4).contains(&snapshots),
            "partition {index} has {snapshots} snapshots"
        );
    }
    assert!(out_of_service(node).is_empty());
}

#[tokio::test]
async fn syncfs_failure_fails_concurrent_flush_with_new_files() {
    let test_node = node_on(SimulatedDisk::new(1)).await;
    let node = &test_node.node;
    append_and_roll(node, 0);
    append(node, 1);
    let mut concurrent = node.flusher().begin().unwrap();
    node.flusher().sync(&mut concurrent);
    (2..PARTITIONS).for_each(|index| append(node, index));
    test_node.disk.fail_next(Fault::SyncFilesystemError, Path::new("/"), 1);
    assert!(node.flusher().pass());
    assert_eq!(node.flusher.filesystem_failures(), 1);
    node.flusher().end(concurrent);
    let out = out_of_service(node);
    assert!(
        out.contains(&"t-0".to_owned()) && !out.contains(&"t-1".to_owned()),
        "{out:?}"
    );
}

#[tokio::test]
async fn flush_with_new_files_fails_if_started_before_syncfs_failure_is_handled() {
    let test_node = node_on(SimulatedDisk::new(1)).await;
    let node = &test_node.node;
    append_and_roll(node, 0);
    // `syncfs` has failed, but its caller has not handled the failure yet.
    let failed = || Err(io::Error::other("planted"));
    assert!(!node.flusher.try_syncfs_with(failed));
    let mut pass = node.flusher().begin().unwrap();
    node.flusher.handle_syncfs_failures(0);
    node.flusher().sync(&mut pass);
    node.flusher().end(pass);
    assert_eq!(out_of_service(node), ["t-0"]);
    append_and_roll(node, 1);
    assert!(node.flusher().pass());
    assert_eq!(
        out_of_service(node),
        ["t-0"],
        "files created after the failure are unaffected"
    );
}
