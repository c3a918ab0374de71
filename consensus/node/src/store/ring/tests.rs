//! A node without threads, whose batches are durable only in its ring.

mod full_disk;
mod pacing;
mod stale;
mod strays;
mod tails;
mod unwritable_tail;

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};

use consensus::{AppendError, BatchEnd, CommitStatus};
use parking_lot::Mutex;
use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Fault, Keep, SimulatedDisk};
use storage::disk::{Disk, read_file};
use storage::planted::Bug;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use storage::ring::{BLOCK, MIN_BYTES, RingName};
use uuid::Uuid;

use super::RingSettings;
use crate::fixture::{NODE_ID, TestNode, assert_detects};
use crate::metadata::Decision;
use crate::metadata::image::{Partition as Assigned, ResourceType};
use crate::metadata::record::{ConfigRecord, Record, RemoveTopicRecord, TopicRecord};
use crate::{Clock, Node, Partition, StartError, read_rings};

const DATA: &str = "/data";
const LOSE_ALL: CrashOptions = CrashOptions {
    data: Keep::Nothing,
    names: Keep::Nothing,
};
static SEGMENT: LazyLock<PathBuf> = LazyLock::new(|| "/data/t-0/00000000000000000000.log".into());

#[derive(Debug, Default)]
struct StepClock(Mutex<u64>);

impl Clock for StepClock {
    fn wall_ms(&self) -> i64 {
        1_700_000_000_000 + self.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        *self.0.lock()
    }
}

struct Fixture {
    node: Arc<Node>,
    disk: SimulatedDisk,
    clock: Arc<StepClock>,
}

impl Fixture {
    /// A node with a topic `t` of two partitions.
    fn new() -> Self {
        let fixture = Fixture::open(SimulatedDisk::new(1)).unwrap();
        fixture.create_topic();
        fixture
    }

    fn open(disk: SimulatedDisk) -> Result<Self, StartError> {
        Fixture::open_with(disk, 2 * MIN_BYTES)
    }

    fn open_with(disk: SimulatedDisk, bytes: u64) -> Result<Self, StartError> {
        let clock = Arc::<StepClock>::default();
        let node = TestNode::open_options(&disk, 0, clock.clone()).run()?;
        node.use_rings(RingSettings {
            bytes,
            seed: Uuid::new_v4(),
            tail_bytes: 1 << 20,
            is_eager: true,
        });
        node.flusher().maintain_rings();
        Ok(Fixture { node, disk, clock })
    }

    fn run_until_idle(&self) {
        assert!((0..1_000).any(|_| !self.node.run_once()), "the flusher loops");
    }

    /// Runs housekeeping, which retries operations that failed with I/O errors.
    fn housekeep(&self) {
        for _ in 0..3 {
            self.advance_seconds(10);
            self.node.housekeep();
            self.run_until_idle();
        }
    }

    fn configure(&self, name: &str, value: &str) {
        self.commit_metadata(vec![Record::Config(ConfigRecord {
            resource_type: ResourceType::Topic.code(),
            resource_name: "t".to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        })]);
    }

    fn commit_metadata(&self, records: Vec<Record>) {
        self.node.propose(|_| Decision { records, response: () }).unwrap();
        self.run_until_idle();
    }

    fn create_topic(&self) {
        self.create_topic_with(2);
    }

    fn create_topic_with(&self, partitions: i32) {
        let (name, topic_id) = ("t".to_owned(), Uuid::new_v4());
        let assigned = Assigned::created(&[NODE_ID], &[NODE_ID]);
        let partitions = (0..partitions).map(|index| Record::Partition(assigned.record(topic_id, index)));
        self.commit_metadata(
            [Record::Topic(TopicRecord { name, topic_id })]
                .into_iter()
                .chain(partitions)
                .collect(),
        );
    }

    fn partition(&self, index: i32) -> Arc<Partition> {
        self.node.topics().partition("t", index).unwrap()
    }

    /// All batches have the same key.
    fn batch(&self, bytes: usize) -> ProducedBatch {
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(self.clock.wall_ms(), Some(b"k"), Some(&vec![7; bytes]), &[]);
        let bytes = batch.build();
        ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes)
    }

    /// Appends a batch with `acks=all`, without flushing it. The first of a segment goes to its file, and later ones to its tail.
    fn append(&self, index: i32, bytes: usize) -> Result<BatchEnd, AppendError> {
        Ok(self
            .node
            .append_awaited(&self.partition(index), &self.batch(bytes))?
            .end())
    }

    /// Appends a batch, which is then acknowledged.
    fn produce(&self, index: i32, bytes: usize) {
        let end = self.append(index, bytes).unwrap();
        self.run_until_idle();
        assert_eq!(self.partition(index).commit_status(end), CommitStatus::Committed);
    }

    /// Takes `t-0` out of service until it is reopened.
    fn break_replica(&self) {
        let broken = |replica: &mut consensus::Replica| replica.with_log(|_| -> () { panic!("a broken invariant") });
        assert!(self.partition(0).with_replica(broken).is_none());
    }

    /// The first segment of `t-0`, as readers see it.
    fn batches(&self) -> Vec<u8> {
        let reader = self.partition(0).reader().clone();
        reader.read(0, reader.end(), u64::MAX).unwrap().unwrap().read().unwrap()
    }

    fn tails(&self) -> [bool; 2] {
        [0, 1].map(|index| self.partition(index).reader().has_tail())
    }

    fn ring_used(&self) -> u64 {
        self.node.log_dirs()[0].ring_usage().unwrap().0
    }

    fn ends(&self) -> [i64; 2] {
        [0, 1].map(|index| self.partition(index).reader().end_offset())
    }

    fn ring_writes(&self) -> u64 {
        self.node.log_dirs()[0].ring_counters().writes.load(Ordering::Relaxed)
    }

    fn advance_seconds(&self, seconds: u64) {
        *self.clock.0.lock() += seconds * 1_000;
    }

    fn drain(&self) {
        self.advance_seconds(2);
        self.node.flusher().maintain_rings();
    }

    /// Nothing that was not synced survives.
    fn cut_power(self) -> SimulatedDisk {
        self.disk.crash(LOSE_ALL);
        self.disk
    }

    fn after_kill(self) -> Self {
        self.disk.kill(false);
        Fixture::open(self.disk).unwrap()
    }

    fn after_power_cut(self) -> Self {
        Fixture::open(self.cut_power()).unwrap()
    }
}

fn format_of(disk: &SimulatedDisk) -> String {
    let meta = String::from_utf8(read_file(disk, "/data/weir.meta".as_ref()).unwrap()).unwrap();
    meta.lines().next().unwrap().to_owned()
}

fn ring_files(disk: &SimulatedDisk) -> Vec<PathBuf> {
    let files = disk.list(DATA.as_ref()).unwrap();
    let names = files.iter().filter_map(|file| RingName::parse(&file.name));
    names.map(|name| name.path(DATA.as_ref())).collect()
}

#[test]
fn batches_only_in_the_ring_survive_power_cuts() {
    assert_detects(Bug::RingReplayUnsynced, || {
        let fixture = Fixture::new();
        [0, 1, 0].into_iter().for_each(|index| fixture.produce(index, 100));
        assert_eq!(fixture.ring_writes(), 3);
        assert!(fixture.disk.peek_device(&SEGMENT).unwrap().is_empty());
        let disk = fixture.cut_power();
        // The partitions get no flush that would hide a missing sync.
        let recover = |index: i32| {
            let journal = storage::journal::Journal::inspect(&disk, DATA.as_ref())
                .unwrap()
                .unwrap();
            let rings = read_rings(&disk, DATA.as_ref(), |_| None).unwrap();
            let batches = &rings[0].contents.as_ref().unwrap().batches;
            let (group, batches) = batches.iter().find(|(group, _)| group.partition == index).unwrap();
            let recovery = storage::log::Recovery {
                files: storage::log::LogFiles::new(Arc::new(disk.clone()), Path::new(DATA).join(format!("t-{index}"))),
                config: Arc::default(),
                group: &journal.groups[group],
                stop: storage::log::StopKind::Rebooted,
                now_ms: 0,
                is_filesystem_synced: false,
            };
            recovery.run_with(batches).unwrap().log.end().position
        };
        let is_synced = recover(0) == disk.peek_device(&SEGMENT).unwrap().len() as u64;
        let fixture = Fixture::open(disk).unwrap().after_power_cut();
        is_synced && fixture.ends() == [2, 1]
    });
}

#[test]
fn large_flushes_and_a_full_ring_sync_the_segments() {
    let fixture = Fixture::new();
    fixture.produce(0, 5 * BLOCK);
    assert_eq!(fixture.ring_writes(), 0);
    (0..20).for_each(|_| fixture.produce(0, 100));
    assert_eq!(fixture.ring_writes(), 14);
    fixture.drain();
    fixture.produce(0, 100);
    assert_eq!(fixture.ring_writes(), 15);
    assert_eq!(fixture.after_power_cut().ends(), [22, 0]);
}

#[test]
fn a_partition_is_acknowledged_while_its_segment_is_being_drained() {
    let fixture = Fixture::new();
    fixture.produce(0, 100);
    fixture.advance_seconds(2);
    let mut drain = fixture.node.flusher().begin_drain().unwrap();
    fixture.node.flusher().sync(&mut drain);
    fixture.produce(0, 100);
    fixture.node.flusher().end(drain);
    assert_eq!(fixture.after_power_cut().ends(), [2, 0]);
}

#[test]
fn a_failed_sync_of_a_segment_does_not_free_the_ring() {
    assert_detects(Bug::RingFreedAfterFailedSync, || {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        fixture.disk.set_failed_sync_keeps(Keep::Nothing);
        fixture.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
        for _ in 0..40 {
            fixture.drain();
            fixture.produce(1, 100);
        }
        assert!(fixture.partition(0).out_of_service().is_some());
        fixture.node.stop();
        fixture.after_power_cut().ends() == [1, 40]
    });
}

#[test]
fn a_partition_that_cannot_be_opened_keeps_the_ring_of_the_last_run() {
    assert_detects(Bug::RingRemovedBeforeReplay, || {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        let disk = fixture.cut_power();
        disk.fail_next(Fault::NoDescriptor, "/data/t-0".as_ref(), u32::MAX);
        let fixture = Fixture::open(disk).unwrap();
        assert!(fixture.partition(0).out_of_service().is_some());
        fixture.produce(1, 100);
        assert_eq!(fixture.ring_writes(), 1);
        fixture.node.stop();
        fixture.disk.clear_faults();
        fixture.disk.sync_dir(DATA.as_ref()).unwrap();
        let fixture = fixture.after_power_cut();
        fixture.ends() == [1, 1] && ring_files(&fixture.disk).len() == 1
    });
}

#[test]
fn reopened_partition_restores_batches_from_ring_after_failed_sync() {
    assert_detects(Bug::RingSkippedAtReopen, || {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        fixture.break_replica();
        fixture.disk.set_failed_sync_keeps(Keep::Nothing);
        fixture.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
        fixture.advance_seconds(100);
        fixture.node.housekeep();
        while fixture.node.run_once() {}
        assert_eq!(fixture.partition(0).out_of_service(), None);
        fixture.after_power_cut().ends() == [1, 0]
    });
}

#[test]
fn ring_restores_batches_after_failed_sync_and_cache_eviction() {
    let fixture = Fixture::new();
    (0..3).for_each(|_| fixture.produce(0, 100));
    fixture.disk.set_failed_sync_keeps(Keep::Nothing);
    fixture.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
    fixture.drain();
    fixture.disk.drop_cache();
    fixture.disk.kill(false);
    let fixture = Fixture::open(fixture.disk).unwrap();
    assert_eq!((fixture.partition(0).out_of_service(), fixture.ends()), (None, [3, 0]));
}

#[test]
fn a_shutdown_without_time_for_checkpoints_is_clean() {
    for (seconds, has_checkpoint) in [(0, false), (5, true)] {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        fixture
            .node
            .flusher()
            .limit_checkpoints(std::time::Duration::from_secs(seconds));
        fixture.node.stop();
        let snapshot = SEGMENT.with_file_name("00000000000000000001.snapshot");
        assert_eq!(
            storage::disk::read_file(&fixture.disk, &snapshot).is_ok(),
            has_checkpoint
        );
        let fixture = fixture.after_power_cut();
        assert_eq!(fixture.node.reconciler.stop, storage::log::StopKind::Clean);
        fixture.produce(0, 100);
        assert_eq!(fixture.ends(), [2, 0]);
    }
}

#[test]
fn ring_is_listed_until_clean_shutdown() {
    let fixture = Fixture::new();
    fixture.produce(0, 100);
    assert_eq!(format_of(&fixture.disk), "format=1008");
    fixture.node.stop();
    assert_eq!(
        (&*format_of(&fixture.disk), ring_files(&fixture.disk).len()),
        ("format=8", 0)
    );
    assert!(!fixture.disk.peek_device(&SEGMENT).unwrap().is_empty());
    let fixture = fixture.after_power_cut();
    // The file whose removal was lost is removed again, and a new one is made.
    assert!(fixture.ends() == [1, 0] && ring_files(&fixture.disk).len() == 1);
}

/// Whether a node has all its batches after a power cut at each disk operation of `interrupted`.
fn survives_a_cut_at_each_step(prepare: impl Fn(Fixture) -> Fixture, interrupted: impl Fn(&Fixture)) -> bool {
    for step in 1.. {
        let fixture = Fixture::new();
        [0, 1, 0].into_iter().for_each(|index| fixture.produce(index, 100));
        let fixture = prepare(fixture);
        let halt_at = fixture.disk.operations() + step;
        fixture.disk.halt_at(halt_at);
        interrupted(&fixture);
        let is_finished = fixture.disk.operations() < halt_at;
        fixture.disk.crash(CrashOptions {
            data: Keep::Nothing,
            names: Keep::Everything,
        });
        if !Fixture::open(fixture.disk).is_ok_and(|fixture| fixture.ends() == [2, 1]) {
            return false;
        }
        if is_finished {
            break;
        }
    }
    true
}

#[test]
fn a_power_cut_during_a_clean_shutdown_loses_nothing() {
    assert_detects(Bug::RingRemovedBeforeUnlisted, || {
        survives_a_cut_at_each_step(|fixture| fixture, |fixture| fixture.node.stop())
    });
}

#[test]
fn a_power_cut_during_the_replay_loses_nothing() {
    let cut_power = |fixture: Fixture| {
        fixture.disk.crash(LOSE_ALL);
        fixture
    };
    assert_detects(Bug::RingReplayUnsynced, || {
        survives_a_cut_at_each_step(cut_power, |fixture| drop(Fixture::open(fixture.disk.clone())))
    });
}

/// This also covers a volume snapshot that lacks the ring's file.
#[test]
fn corrupt_or_missing_ring_fails_startup_until_loss_is_accepted() {
    for (is_missing, is_killed, wanted) in [
        (false, false, [0, 2]),
        (true, false, [0, 0]),
        // The first batch of each segment is in the page cache.
        (false, true, [1, 2]),
        (true, true, [1, 1]),
    ] {
        let scenario = || {
            let fixture = Fixture::new();
            [0, 1, 1].into_iter().for_each(|index| fixture.produce(index, 100));
            let disk = fixture.disk;
            match is_killed {
                true => disk.kill(false),
                false => disk.crash(LOSE_ALL),
            }
            let file = ring_files(&disk).remove(0);
            match is_missing {
                true => disk.remove_file(&file).unwrap(),
                false => disk.flip_bit(&file, BLOCK as u64 + 100, 0).unwrap(),
            }
            let is_refused = || {
                let refusal = Fixture::open(disk.clone()).err();
                refusal.is_some_and(|it| it.to_string().contains("weir log repair --accept-loss"))
            };
            if !is_refused() {
                return false;
            }
            for ring in read_rings(&disk, DATA.as_ref(), |_| None).unwrap() {
                ring.salvage(&disk, DATA.as_ref()).unwrap();
            }
            Fixture::open(disk).is_ok_and(|fixture| fixture.ends() == wanted)
        };
        assert_detects(Bug::RingLossIgnored, scenario);
        assert_detects(Bug::RingIgnoredByTools, scenario);
    }
}

#[test]
fn corrupt_last_frame_fails_startup_within_a_second_of_its_write() {
    for (elapsed_ms, is_refused) in [(0, false), (999, true)] {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        *fixture.clock.0.lock() += elapsed_ms;
        fixture.node.flusher().maintain_rings();
        let disk = fixture.cut_power();
        disk.flip_bit(&ring_files(&disk)[0], BLOCK as u64 + 100, 0).unwrap();
        assert_eq!(Fixture::open(disk).is_err(), is_refused);
    }
}

#[test]
fn unreadable_ring_fails_startup_with_repair_advice() {
    let disk = Fixture::new().cut_power();
    disk.fail_next(Fault::ReadError, &ring_files(&disk)[0], u32::MAX);
    let refusal = Fixture::open(disk).err().unwrap().to_string();
    assert!(refusal.contains("weir log repair --accept-loss"), "{refusal}");
}

#[test]
fn repair_does_not_reuse_offsets_of_batches_in_the_ring() {
    assert_detects(Bug::RingOffsetsReusedByRepair, || {
        let fixture = Fixture::new();
        fixture.produce(0, 100);
        fixture.drain();
        fixture.node.flusher().write_recovery_points();
        fixture.node.journal().sync().unwrap();
        (0..2).for_each(|_| fixture.produce(0, 100));
        let group = fixture.partition(0).id;
        let state = fixture.node.journal().group(group).unwrap();
        let disk = fixture.cut_power();
        disk.flip_bit(&SEGMENT, 100, 0).unwrap();
        disk.drop_cache();
        let ring = read_rings(&disk, DATA.as_ref(), |_| None).unwrap().remove(0);
        let files = storage::log::LogFiles::new(Arc::new(disk), PathBuf::from("/data/t-0"));
        let plan = storage::log::repair::plan(&files, &state, None, &ring.contents.unwrap().batches[&group]);
        plan.unwrap().unwrap().end.offset == 3
    });
}

#[test]
fn unclean_metadata_recovery_keeps_all_metadata_and_ring_batches() {
    assert_detects(Bug::RingTakesMetadata, || {
        let fixture = strays::in_a_cluster();
        fixture.produce(0, 100);
        fixture.configure("retention.ms", "-1");
        let offset = fixture.node.image().offset();
        let meta = fixture.node.meta().clone();
        let disk = fixture.cut_power();
        let recover = crate::RecoverMetadata {
            disk: Arc::new(disk.clone()),
            data_dir: DATA.into(),
            meta,
        };
        recover.run(true).unwrap();
        let fixture = Fixture::open(disk).unwrap();
        fixture.node.image().offset() == offset && fixture.ends() == [1, 0]
    });
}
