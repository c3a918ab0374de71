//! A thread hangs with a replica's lock, as in a write to a disk that does not respond. Here that is the test's own thread.

use std::sync::Arc;
use std::time::{Duration, Instant};

use consensus::{AppendError, BatchEnd, CommitStatus};
use storage::compression::Codec;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::{create, disks, move_all, request_move, start, write};
use crate::{FaultKind, Node, NodeThreads, Partition};

fn create_in_dir(node: &Node, topic: &str, dir_index: usize) -> Arc<Partition> {
    create(node, topic, 1, &[]);
    _ = request_move(node, &node.topics().partition(topic, 0).unwrap(), dir_index);
    move_all(node);
    let partition = node.topics().partition(topic, 0).unwrap();
    assert_eq!(partition.dir().index, dir_index);
    partition
}

fn batch() -> ProducedBatch {
    let bytes = BatchBuilder::new(Codec::None).push(0, None, Some(b"v"), &[]).build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}

fn await_commit(partition: &Partition, end: BatchEnd, meanwhile: impl Fn()) {
    let begun = Instant::now();
    while partition.commit_status(end) != CommitStatus::Committed {
        assert!(begun.elapsed() < Duration::from_secs(60), "{partition} is not flushed");
        meanwhile();
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn stuck_lock_blocks_no_caller_and_its_directory_rejects_appends() {
    let node = start(&disks(1)).unwrap();
    let (hung, healthy) = (create_in_dir(&node, "hung", 1), create_in_dir(&node, "healthy", 2));
    let watch = |seconds| (0..seconds).for_each(|_| node.context.dirs.detect_stuck_locks(1_000, &node.hosted));
    for _ in 0..5 {
        let _held_briefly = hung.lock_replica();
        watch(1);
    }
    assert!(!hung.dir().is_blocked());

    let held = hung.lock_replica();
    watch(3);
    assert!(hung.dir().is_blocked() && !healthy.dir().is_blocked());
    assert!(matches!(node.append(&hung, &batch()), Err(AppendError::Log(_))));
    assert_eq!(hung.fault().map(|it| it.kind), Some(FaultKind::Unavailable));
    assert!(hung.out_of_service().is_none() && !hung.is_writable());
    assert!(hung.writable().try_recv().is_err());
    assert!(write(&node, &healthy, "key", "value").is_some());

    drop(held);
    watch(1);
    assert!(hung.fault().is_none() && write(&node, &hung, "key", "value").is_some());
}

#[test]
fn flush_pass_skips_partition_with_stalled_lock() {
    let node = start(&disks(1)).unwrap();
    let (stalled, other) = (create_in_dir(&node, "stalled", 1), create_in_dir(&node, "other", 1));
    let ends = [&stalled, &other].map(|it| node.append(it, &batch()).unwrap().end());

    let held = stalled.lock_replica();
    let threads = NodeThreads::start(&node).unwrap();
    await_commit(&other, ends[1], || node.flusher.expedite());
    drop(held);
    await_commit(&stalled, ends[0], || node.housekeep());
    threads.stop();
}

#[test]
fn flush_pass_notifies_partition_with_stalled_lock_last() {
    let node = start(&disks(1)).unwrap();
    let (stalled, other) = (create_in_dir(&node, "stalled", 0), create_in_dir(&node, "other", 0));
    let ends = [&stalled, &other].map(|it| node.append(it, &batch()).unwrap().end());
    let mut pass = node.flusher.begin().unwrap();
    node.flusher.sync(&mut pass);
    std::thread::scope(|scope| {
        let _held = stalled.lock_replica();
        scope.spawn(|| node.flusher.end(pass));
        await_commit(&other, ends[1], || ());
    });
    assert_eq!(stalled.commit_status(ends[0]), CommitStatus::Committed);
}
