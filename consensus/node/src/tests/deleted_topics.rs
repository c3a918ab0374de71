//! Work in progress for a deleted topic must not touch a recreated topic's files. A progress mark counts only after the
//! journal has it.

use std::path::Path;
use std::sync::Arc;

use storage::compression::Codec;
use storage::disk::Disk;
use storage::disk::simulated::{CrashOptions, Fault, Keep};
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use crate::fixture::TestNode;
use crate::store::flush::Urgency;
use crate::{Committed, Node};

fn files(node: &TestNode, dir: &str) -> Vec<String> {
    let entries = node.disk.list(Path::new(dir)).unwrap();
    entries.into_iter().map(|entry| entry.name).collect()
}

fn batch(producer: i64, sequence: i32, timestamp: i64) -> ProducedBatch {
    let mut batch = BatchBuilder::new(Codec::None).producer(producer, 0, sequence);
    batch.push(timestamp, None, Some(b"value"), &[]);
    let bytes = batch.build();
    ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
}

async fn produce(node: &Node, topic: &str, batch: &ProducedBatch) {
    let partition = node.topics().partition(topic, 0).unwrap();
    node.append(&partition, batch).unwrap();
    assert_eq!(partition.committed(partition.end()).await.unwrap(), Committed::Yes);
}

/// The topic is deleted after retention has scheduled its segments for removal.
#[tokio::test]
async fn retention_of_deleted_topic_does_not_affect_recreated_topic() {
    let node = TestNode::start();
    let broker = node.node.clone();
    node.create_topic("t", 1, &[]).await;
    produce(&broker, "t", &batch(-1, -1, 0)).await;
    // Everything has expired: the log rolls, and the old segment is removed after the new one is synced.
    broker.run_retention();
    let old = broker.topics().partition("t", 0).unwrap();
    while old
        .with_replica(|replica| Ok(replica.synced_end()))
        .flatten()
        .unwrap()
        .segment_base
        == 0
    {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    node.delete_topic("t").await;
    node.create_topic("t", 1, &[]).await;
    let now = broker.clock().wall_ms();
    produce(&broker, "t", &batch(-1, -1, now)).await;
    // Runs the scheduled removal.
    broker.housekeep();
    let names = files(&node, "/data/t-0");
    assert!(
        names.iter().any(|name| name == "00000000000000000000.log"),
        "the new topic's acknowledged record is in none of {names:?}"
    );
}

/// One flush pass holds the topic's flush while another pass commits its deletion.
#[tokio::test]
async fn checkpoint_of_deleted_topic_is_not_written_to_recreated_topic() {
    let mut node = TestNode::start();
    let broker = node.node.clone();
    node.create_topic("t", 1, &[("segment.bytes", "1048576")]).await;
    for sequence in 0..3 {
        produce(&broker, "t", &batch(1, sequence, broker.clock().wall_ms())).await;
    }
    node.stop_flusher();
    let old = broker.topics().partition("t", 0).unwrap();
    old.with_replica(|replica| replica.with_log(|log| log.roll(0)))
        .unwrap()
        .unwrap();
    broker.flusher.push(&old, Urgency::Now);
    let mut pass = broker.flusher().begin().unwrap();
    broker.flusher().sync(&mut pass);
    let flush = async {
        loop {
            broker.flusher().pass();
            tokio::task::yield_now().await;
        }
    };
    let change = async {
        node.delete_topic("t").await;
        node.create_topic("t", 1, &[]).await;
    };
    tokio::select! { () = flush => {}, () = change => {} }
    let before = files(&node, "/data/t-0");
    broker.flusher().end(pass);
    assert_eq!(
        before,
        files(&node, "/data/t-0"),
        "files of the deleted topic in its successor's directory"
    );
}

/// A full disk rejects a progress mark that must be in the journal before retention removes a segment.
#[tokio::test]
async fn retention_rewrites_failed_progress_mark_before_removing_segments() {
    let mut node = TestNode::start();
    let broker = node.node.clone();
    node.create_topic("t", 1, &[]).await;
    let partition = broker.topics().partition("t", 0).unwrap();
    let marked = |offset: i64| {
        let mark = broker.journal().group(partition.id).and_then(|group| group.synced_mark);
        mark.is_some_and(|mark| mark.next_offset == offset)
    };
    produce(&broker, "t", &batch(-1, -1, 0)).await;
    while !marked(1) {
        broker.flusher.write_recovery_points();
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    broker.journal().sync().unwrap();
    produce(&broker, "t", &batch(-1, -1, 0)).await;
    partition
        .with_replica(|replica| replica.with_log(|log| log.roll(0)))
        .unwrap()
        .unwrap();
    let now = broker.clock().wall_ms();
    produce(&broker, "t", &batch(-1, -1, now)).await;
    node.stop_flusher();
    node.disk.fail_next(Fault::NoSpace, Path::new("/data/journal"), 1);
    broker.flusher.write_recovery_points();
    assert!(marked(1), "the journal took the mark");
    // The journal has space again.
    broker.run_retention();
    assert_eq!(partition.reader().start_offset(), 2, "the first segment has expired");
    let disk = node.disk.clone();
    disk.crash(CrashOptions {
        data: Keep::Nothing,
        names: Keep::Nothing,
    });
    std::mem::forget(node);
    let node = TestNode::restart(disk);
    let partition = node.node.topics().partition("t", 0).unwrap();
    assert_eq!(partition.out_of_service(), None);
}

#[tokio::test]
async fn scrub_round_does_not_keep_waiting_partitions_alive() {
    let mut node = TestNode::start();
    node.create_topic("t", 2, &[]).await;
    node.stop_threads();
    let waiting = node.node.topics().partition("t", 1).unwrap();
    let references = Arc::strong_count(&waiting);
    assert!(node.node.scrubber().run(1, 0) > 0, "a round has begun");
    assert_eq!(Arc::strong_count(&waiting), references);
}
