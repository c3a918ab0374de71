//! A node without threads, whose batches are durable only in its ring.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};

use consensus::Fate;
use parking_lot::Mutex;
use storage::disk::simulated::{CrashOptions, Fault, Keep, SimulatedDisk};
use storage::disk::{Disk, read_file};
use storage::planted::Defect;
use storage::ring::{BLOCK, MIN_BYTES, RingName};
use uuid::Uuid;

use super::RingSettings;
use crate::fixture::{NODE_ID, TestNode, batch};
use crate::metadata::Decision;
use crate::metadata::image::Partition as Assigned;
use crate::metadata::record::{Record, RemoveTopicRecord, TopicRecord};
use crate::{Clock, Node, Partition, StartError, read_rings};

const DATA: &str = "/data";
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

struct Scene {
    node: Arc<Node>,
    disk: SimulatedDisk,
    clock: Arc<StepClock>,
}

impl Scene {
    /// With the topic `t` of two partitions.
    fn new() -> Self {
        let scene = Scene::open(SimulatedDisk::new(1)).unwrap();
        scene.create_topic();
        scene
    }

    fn open(disk: SimulatedDisk) -> Result<Self, StartError> {
        Scene::open_with(disk, 2 * MIN_BYTES)
    }

    fn open_with(disk: SimulatedDisk, bytes: u64) -> Result<Self, StartError> {
        let clock = Arc::<StepClock>::default();
        let node = TestNode::opening(&disk, 0, clock.clone()).run()?;
        node.use_rings(RingSettings {
            bytes,
            seed: Uuid::new_v4(),
            is_eager: true,
        });
        node.flusher().tend_rings();
        Ok(Scene { node, disk, clock })
    }

    fn change(&self, records: Vec<Record>) {
        self.node.propose(|_| Decision { records, response: () }).unwrap();
        while self.node.go_on() {}
    }

    fn create_topic(&self) {
        let (name, topic_id) = ("t".to_owned(), Uuid::new_v4());
        let assigned = Assigned::created(&[NODE_ID], &[NODE_ID]);
        let partitions = (0..2).map(|index| Record::Partition(assigned.record(topic_id, index)));
        self.change(
            [Record::Topic(TopicRecord { name, topic_id })]
                .into_iter()
                .chain(partitions)
                .collect(),
        );
    }

    fn partition(&self, index: i32) -> Arc<Partition> {
        self.node.topics().partition("t", index).unwrap()
    }

    /// Appends a batch, which is then acknowledged.
    fn produce(&self, index: i32, bytes: usize) {
        let partition = self.partition(index);
        let appended = self.node.append(&partition, &batch(&vec![7; bytes])).unwrap();
        while self.node.go_on() {}
        assert_eq!(partition.fate(appended.end()), Fate::Committed);
    }

    fn ends(&self) -> [i64; 2] {
        [0, 1].map(|index| self.partition(index).reader().end_offset())
    }

    fn ring_writes(&self) -> u64 {
        self.node.log_dirs()[0].ring_counters().writes.load(Ordering::Relaxed)
    }

    fn pass_seconds(&self, seconds: u64) {
        *self.clock.0.lock() += seconds * 1_000;
    }

    fn drain(&self) {
        self.pass_seconds(2);
        self.node.flusher().tend_rings();
    }

    /// Nothing that was not synced survives.
    fn cut_power(self) -> SimulatedDisk {
        self.disk.crash(CrashOptions {
            data: Keep::Nothing,
            names: Keep::Nothing,
        });
        self.disk
    }

    fn after_power_cut(self) -> Self {
        Scene::open(self.cut_power()).unwrap()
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

/// Runs a scenario that returns whether all is well, without the defect and with it.
fn catches(defect: Defect, scenario: impl Fn() -> bool) {
    assert!(scenario());
    Defect::plant(Some(defect));
    assert!(!scenario(), "{defect:?} is not caught");
    Defect::plant(None);
}

#[test]
fn acknowledged_batches_that_no_segment_has_survive_power_cuts() {
    catches(Defect::RingReplayUnsynced, || {
        let scene = Scene::new();
        [0, 1, 0].into_iter().for_each(|index| scene.produce(index, 100));
        assert_eq!(scene.ring_writes(), 3);
        assert!(scene.disk.look_at_device(&SEGMENT).unwrap().is_empty());
        let disk = scene.cut_power();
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
        let is_synced = recover(0) == disk.look_at_device(&SEGMENT).unwrap().len() as u64;
        let scene = Scene::open(disk).unwrap().after_power_cut();
        is_synced && scene.ends() == [2, 1]
    });
}

#[test]
fn older_releases_are_kept_out_until_an_orderly_stop() {
    let scene = Scene::new();
    scene.produce(0, 100);
    assert_eq!(format_of(&scene.disk), "format=1001");
    scene.node.stop();
    assert_eq!(
        (format_of(&scene.disk), ring_files(&scene.disk)),
        ("format=1".to_owned(), Vec::new())
    );
    let scene = scene.after_power_cut();
    assert_eq!(scene.ends(), [1, 0]);
    assert_eq!(
        ring_files(&scene.disk).len(),
        1,
        "the file whose removal was lost is removed again"
    );
}

#[test]
fn large_flushes_and_a_full_ring_sync_the_segments() {
    let scene = Scene::new();
    scene.produce(0, 5 * BLOCK);
    assert_eq!(scene.ring_writes(), 0);
    (0..20).for_each(|_| scene.produce(0, 100));
    assert_eq!(scene.ring_writes(), 14);
    scene.drain();
    scene.produce(0, 100);
    assert_eq!(scene.ring_writes(), 15);
    assert_eq!(scene.after_power_cut().ends(), [22, 0]);
}

#[test]
fn a_partition_is_acknowledged_while_its_segment_is_being_drained() {
    let scene = Scene::new();
    scene.produce(0, 100);
    scene.pass_seconds(2);
    let mut drain = scene.node.flusher().begin_drain().unwrap();
    scene.node.flusher().sync(&mut drain);
    scene.produce(0, 100);
    scene.node.flusher().end(drain);
    assert_eq!(scene.after_power_cut().ends(), [2, 0]);
}

#[test]
fn a_failed_sync_of_a_segment_does_not_free_the_ring() {
    catches(Defect::RingFreedAfterFailedSync, || {
        let scene = Scene::new();
        scene.produce(0, 100);
        scene.disk.set_failed_sync_keeps(Keep::Nothing);
        scene.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
        for _ in 0..40 {
            scene.drain();
            scene.produce(1, 100);
        }
        assert!(scene.partition(0).out_of_service().is_some());
        scene.node.stop();
        scene.after_power_cut().ends() == [1, 40]
    });
}

#[test]
fn a_partition_that_cannot_be_opened_keeps_the_ring_of_the_last_run() {
    catches(Defect::RingRemovedBeforeReplay, || {
        let scene = Scene::new();
        scene.produce(0, 100);
        let disk = scene.cut_power();
        disk.fail_next(Fault::NoDescriptor, "/data/t-0".as_ref(), u32::MAX);
        let scene = Scene::open(disk).unwrap();
        assert!(scene.partition(0).out_of_service().is_some());
        scene.produce(1, 100);
        assert_eq!(scene.ring_writes(), 1);
        scene.node.stop();
        scene.disk.clear_faults();
        scene.disk.sync_dir(DATA.as_ref()).unwrap();
        let scene = scene.after_power_cut();
        scene.ends() == [1, 1] && ring_files(&scene.disk).len() == 1
    });
}

#[test]
fn a_partition_that_is_reopened_gets_from_the_ring_what_its_sync_has_lost() {
    catches(Defect::RingSkippedAtReopen, || {
        let scene = Scene::new();
        scene.produce(0, 100);
        let broken = |replica: &mut consensus::Replica| replica.with_log(|_| -> () { panic!("a broken invariant") });
        assert!(scene.partition(0).with_replica(broken).is_none());
        scene.disk.set_failed_sync_keeps(Keep::Nothing);
        scene.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
        scene.pass_seconds(100);
        scene.node.housekeep();
        while scene.node.go_on() {}
        assert_eq!(scene.partition(0).out_of_service(), None);
        scene.after_power_cut().ends() == [1, 0]
    });
}

#[test]
fn the_batches_of_a_deleted_topic_do_not_go_to_its_successor() {
    let scene = Scene::new();
    scene.produce(0, 100);
    let topic_id = scene.partition(0).id.topic_id;
    scene.change(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    scene.create_topic();
    let scene = scene.after_power_cut();
    assert_eq!((scene.ends(), ring_files(&scene.disk).len()), ([0, 0], 1));
}

#[test]
fn a_corrupt_or_missing_ring_stops_the_start_until_the_loss_is_accepted() {
    for is_missing in [false, true] {
        let scene = Scene::new();
        [0, 1].into_iter().for_each(|index| scene.produce(index, 100));
        let disk = scene.cut_power();
        let file = ring_files(&disk).remove(0);
        match is_missing {
            true => disk.remove_file(&file).unwrap(),
            false => disk.flip_bit(&file, BLOCK as u64 + 100, 0).unwrap(),
        }
        let refusal = Scene::open(disk.clone()).err().unwrap().to_string();
        assert!(refusal.contains("weir log repair --accept-loss"), "{refusal}");
        let rings = read_rings(&disk, DATA.as_ref(), |_| None).unwrap();
        rings[0].salvage(&disk, DATA.as_ref()).unwrap();
        assert_eq!(Scene::open(disk).unwrap().ends(), [0, i64::from(!is_missing)]);
    }
}

#[test]
fn a_ring_that_is_deleted_after_a_kill_is_not_missed_later() {
    let scene = Scene::new();
    scene.produce(0, 100);
    scene.disk.kill(false);
    scene.disk.remove_file(&ring_files(&scene.disk)[0]).unwrap();
    assert_eq!(Scene::open(scene.disk).unwrap().after_power_cut().ends(), [1, 0]);
}

#[test]
fn what_a_failed_sync_has_lost_is_restored_although_the_page_cache_has_dropped_it() {
    let scene = Scene::new();
    (0..3).for_each(|_| scene.produce(0, 100));
    scene.disk.set_failed_sync_keeps(Keep::Nothing);
    scene.disk.fail_next(Fault::SyncDataError, &SEGMENT, 1);
    scene.drain();
    scene.disk.drop_cache();
    scene.disk.kill(false);
    let scene = Scene::open(scene.disk).unwrap();
    assert_eq!((scene.partition(0).out_of_service(), scene.ends()), (None, [3, 0]));
}

#[test]
fn an_early_writeback_frees_nothing() {
    let scene = Scene::open_with(SimulatedDisk::new(1), 6 << 20).unwrap();
    scene.create_topic();
    (0..22).for_each(|_| scene.produce(0, 64 << 10));
    let dir = &scene.node.log_dirs()[0];
    assert_eq!(dir.ring_counters().writebacks.load(Ordering::Relaxed), 1);
    assert!(dir.ring_usage().unwrap().0 > 22 * (64 << 10));
    assert_eq!(scene.after_power_cut().ends(), [22, 0]);
}
