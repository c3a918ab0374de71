//! Compaction on a node: with a full disk, and across crashes.

use std::path::Path;

use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Fault, Keep};
use storage::disk::{Disk, SimulatedDisk};
use storage::log::CLEANED;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};

use super::*;
use crate::Node;
use crate::fixture::TestNode;

const DIR: &str = "/data/t-0";
const RESERVE: u64 = 100_000;
const VALUE: usize = 1_000;
const SETTINGS: CleanerSettings = CleanerSettings {
    map_bytes: 1 << 20,
    load_factor: 0.9,
    io_bytes: 4_000,
    max_decompressed: 1 << 20,
    secret: (1, 2),
};

fn batch(key: u32) -> ProducedBatch {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(1_700_000_000_000, Some(&key.to_be_bytes()), Some(&[7; VALUE]), &[]);
    let bytes = batch.build();
    let header = BatchHeader::parse(&bytes).expect("just built");
    ProducedBatch::new(header, bytes)
}

/// Appends batches with these keys, rolls the segment, and appends one more batch.
fn fill(node: &TestNode, keys: impl Iterator<Item = u32>) -> Arc<Partition> {
    let broker = &node.node;
    let partition = broker.topics().partition("t", 0).expect("the partition is open");
    for key in keys {
        broker.append(&partition, &batch(key)).expect("the disk has space");
    }
    let rolled = partition.with_replica(|replica| replica.with_log(|log| log.roll(0)));
    rolled.expect("in service").expect("a healthy disk");
    broker.append(&partition, &batch(u32::MAX)).expect("the disk has space");
    while broker.flusher().pass() {}
    partition
}

async fn start(disk: &SimulatedDisk, reserve: u64) -> TestNode {
    let mut node = TestNode::open(disk.clone(), reserve);
    node.create_topic(
        "t",
        1,
        &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")],
    )
    .await;
    node.stop_flusher();
    node
}

/// Starts a compaction round, running the flushes that it needs first.
fn begin(broker: &Node) -> Option<CleanRound> {
    (0..4).find_map(|_| {
        while broker.flusher().pass() {}
        broker.cleaner().begin(&SETTINGS)
    })
}

fn cleaned_files(disk: &SimulatedDisk) -> Vec<String> {
    let mut names = disk.peek_names(Path::new(DIR)).expect("it is there");
    names.retain(|name| name.ends_with(CLEANED));
    names
}

fn free(disk: &SimulatedDisk) -> u64 {
    disk.free_bytes(Path::new(DIR)).expect("it is known")
}

/// Sets the disk's capacity so that `bytes` are free.
fn leave_free(disk: &SimulatedDisk, bytes: u64) {
    let all = u64::MAX / 2;
    disk.set_capacity(Some(all));
    disk.set_capacity(Some(all - free(disk) + bytes));
}

fn out_of_space_count(broker: &Node) -> u64 {
    broker.cleaner().counters().without_room.load(Ordering::Relaxed)
}

/// Simulates the end of the retry delay.
fn expire_backoff(broker: &Node, id: GroupId) {
    let now = broker.clock().monotonic_ms();
    let mut cleaner = broker.cleaner.state.lock();
    let entry = cleaner.uncleanable.get_mut(&id).expect("it waits");
    assert!(entry.retry_ms <= now + RETRY_MS, "the retry delay does not grow");
    entry.retry_ms = 0;
}

#[tokio::test]
async fn compaction_preserves_disk_reserve_and_resumes_when_space_is_freed() {
    let disk = SimulatedDisk::new(1);
    let node = start(&disk, RESERVE).await;
    let broker = node.node.clone();
    // All keys are distinct, so the output is as large as the input.
    let partition = fill(&node, 0..200);
    let size = partition.reader().size();
    leave_free(&disk, RESERVE + size + 50_000);
    let mut round = begin(&broker);
    assert!(round.is_some(), "the disk has space");
    // Another writer uses up the space.
    leave_free(&disk, RESERVE + 60_000);
    while let Some(at) = round {
        round = broker.cleaner().step(at, 10_000).0;
        assert!(free(&disk) >= RESERVE, "{} bytes are free", free(&disk));
    }
    assert_eq!(out_of_space_count(&broker), 1);
    assert_eq!(cleaned_files(&disk), Vec::<String>::new());
    assert_eq!(partition.reader().size(), size, "the log is as it was");
    assert!(begin(&broker).is_none(), "the retry is delayed");
    for tried in 2..5 {
        expire_backoff(&broker, partition.id);
        assert!(begin(&broker).is_none(), "the disk has no space for a round");
        assert_eq!(out_of_space_count(&broker), tried);
    }
    leave_free(&disk, RESERVE + size + 50_000);
    expire_backoff(&broker, partition.id);
    let mut round = begin(&broker);
    assert!(round.is_some());
    while let Some(at) = round {
        round = broker.cleaner().step(at, 10_000).0;
        assert!(free(&disk) >= RESERVE, "{} bytes are free", free(&disk));
    }
    assert_eq!(broker.cleaner().counters().rounds.load(Ordering::Relaxed), 1);
    assert_eq!(broker.cleaner().counters().failures.load(Ordering::Relaxed), 0);
    assert!(partition.reader().segments()[0].cleaned().is_some());
    assert!(broker.cleaner.state.lock().uncleanable.is_empty());
}

#[tokio::test]
async fn out_of_space_error_aborts_compaction_round() {
    let disk = SimulatedDisk::new(1);
    let node = start(&disk, 0).await;
    let broker = node.node.clone();
    let partition = fill(&node, 0..200);
    leave_free(&disk, 60_000);
    let mut round = begin(&broker);
    assert!(round.is_some());
    while let Some(at) = round {
        round = broker.cleaner().step(at, 10_000).0;
    }
    assert_eq!(out_of_space_count(&broker), 1);
    assert_eq!(cleaned_files(&disk), Vec::<String>::new());
    assert_eq!(partition.out_of_service(), None);
    expire_backoff(&broker, partition.id);
}

/// Swaps in a cleaned segment without recording completion, as if the journal were out of space.
fn swap_without_completion(broker: &Node) -> Arc<Partition> {
    let mut round = begin(broker).expect("compaction is due");
    let partition = round.partition.clone();
    let replacement = loop {
        match round
            .clean
            .step(1 << 20, || last_batch_per_producer(&partition))
            .expect("a healthy disk")
        {
            Progress::More => {}
            Progress::Replace(replacement) => break replacement,
            Progress::Done { .. } => panic!("nothing was replaced"),
        }
    };
    let noted = partition.with_replica(|replica| replica.note_replacement(&replacement));
    assert_eq!(noted, Some(Readiness::Ready));
    broker.journal().sync().expect("a healthy disk");
    let aside = partition.with_replica(|replica| replica.replace(&replacement));
    assert!(aside.is_some());
    broker.disk().sync_dir(Path::new(DIR)).expect("a healthy disk");
    broker.cleaner().abandon(round);
    assert!(broker.journal().is_replacing(partition.id));
    partition
}

#[tokio::test]
async fn records_previous_segment_swap_before_next_round() {
    let disk = SimulatedDisk::new(1);
    let node = start(&disk, 0).await;
    let broker = node.node.clone();
    fill(&node, (0..50).chain(0..100));
    let partition = swap_without_completion(&broker);
    fill(&node, 0..100);
    // While the journal is full no round starts, but the log stays eligible.
    while broker.flusher().pass() {}
    disk.fail_next(Fault::NoSpace, Path::new("/data/journal"), 1);
    assert!(broker.cleaner().begin(&SETTINGS).is_none() && broker.journal().is_replacing(partition.id));
    disk.clear_faults();
    let mut round = begin(&broker).expect("compaction is due");
    assert!(!broker.journal().is_replacing(partition.id));
    while cleaned_files(&disk).is_empty() || round.clean.stats().bytes_written < 20_000 {
        round = broker.cleaner().step(round, 8_000).0.expect("the round continues");
    }
    // Crash while a partial `.cleaned` file has the same base offset as the swapped-in segment.
    disk.crash(CrashOptions {
        data: Keep::Everything,
        names: Keep::Everything,
    });
    std::mem::forget((node, round));
    let node = TestNode::restart(disk.clone());
    let partition = node.node.topics().partition("t", 0).expect("the partition is open");
    assert_eq!(partition.out_of_service(), None);
    assert_eq!(cleaned_files(&disk), Vec::<String>::new());
    assert!(partition.reader().segments()[0].cleaned().is_some());
}

struct ManualClock(AtomicU64);

impl crate::Clock for ManualClock {
    fn wall_ms(&self) -> i64 {
        1_700_000_000_000 + self.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

fn clean_all(broker: &Node) {
    while let Some(mut round) = begin(broker) {
        while let Some(more) = broker.cleaner().step(round, 1 << 20).0 {
            round = more;
        }
    }
}

fn offsets(partition: &Partition) -> Vec<i64> {
    let (reader, mut offsets, mut next) = (partition.reader(), Vec::new(), 0);
    while let Some(slice) = reader.read(next, reader.high_watermark(), 1).unwrap() {
        let header = BatchHeader::parse(&slice.read().unwrap()).unwrap();
        offsets.extend((header.record_count > 0).then_some(header.base_offset));
        next = header.next_offset();
    }
    offsets
}

#[tokio::test]
async fn an_idle_log_is_compacted_after_the_maximum_lag() {
    let (disk, clock) = (SimulatedDisk::new(1), Arc::new(ManualClock(AtomicU64::new(1))));
    let mut node = TestNode::open_with_clock(disk.clone(), 0, clock.clone());
    let configs = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1000")];
    node.create_topic("t", 1, &configs).await;
    node.stop_flusher();
    let append = |node: &TestNode, keys: &[u32]| {
        let partition = node.node.topics().partition("t", 0).unwrap();
        while node.node.flusher().pass() {}
        for key in keys {
            node.node.append(&partition, &batch(*key)).unwrap();
        }
        clean_all(&node.node);
        partition
    };
    let partition = append(&node, &[1, 2, 1, 1]);
    assert_eq!(offsets(&partition), [0, 1, 2, 3]);
    clock.0.fetch_add(1_001, Ordering::Relaxed);
    clean_all(&node.node);
    assert_eq!(offsets(&partition), [1, 3]);

    // The active segment is empty, and Raft's log begins there.
    disk.crash(CrashOptions {
        data: Keep::Nothing,
        names: Keep::Nothing,
    });
    drop((node, partition));
    let mut node = TestNode::open_with_clock(disk, 0, clock.clone());
    node.stop_flusher();
    let partition = append(&node, &[2]);
    assert_eq!(
        offsets(&partition),
        [1, 3, 4],
        "old timestamps alone roll no new segment"
    );
    clock.0.fetch_add(1_001, Ordering::Relaxed);
    clean_all(&node.node);
    assert_eq!(offsets(&partition), [3, 4]);
    assert_eq!(offsets(&append(&node, &[7])), [3, 4, 5]);
}

#[tokio::test]
async fn reopened_partition_is_not_compacted_before_observer_is_notified() {
    /// Records whether a partition is eligible for compaction when the observer is notified of it.
    struct Observer(std::sync::Weak<Node>, Mutex<Vec<bool>>);

    impl crate::TopicObserver for Observer {
        fn opened(&self, _: &Arc<Partition>) {
            let candidates = self.0.upgrade().unwrap().cleaner().candidates(0);
            self.1.lock().push(!candidates.is_empty());
        }

        fn removed(&self, _: &str, _: uuid::Uuid) {}

        fn configured(&self, _: &crate::metadata::image::Image) {}
    }

    let node = start(&SimulatedDisk::new(1), 0).await;
    let (broker, partition) = (&node.node, fill(&node, (0..5).chain(0..5)));
    let observer = Arc::new(Observer(Arc::downgrade(broker), Mutex::default()));
    broker.set_observer(observer.clone());
    partition.with_replica(|replica| replica.with_log::<()>(|_| panic!("planted")));
    while observer.1.lock().len() < 2 {
        broker.flusher().pass();
        broker.reconciler.reopen_failed_partitions();
    }
    assert_eq!(*observer.1.lock(), [true, false]);
    assert!(begin(broker).is_some());
}
