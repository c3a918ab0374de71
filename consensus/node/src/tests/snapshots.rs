//! Metadata snapshots on a standalone node, which the tests drive without threads.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::disk::simulated::{CrashOptions, Keep};
use storage::disk::{Disk, SimulatedDisk, read_file};
use storage::log::LOG;
use storage::planted::Bug;
use uuid::Uuid;
use weir_settings::SnapshotSettings;

use crate::fixture::{NODE_ID, TestNode, assert_detects};
use crate::metadata::Decision;
use crate::metadata::image::{Image, Partition, ResourceType};
use crate::metadata::record::{Record, RemoveTopicRecord, TopicRecord};
use crate::{Clock, Node, StartError, replay_files};

const DAY_MS: u64 = 86_400_000;

#[derive(Debug, Default)]
struct TestClock(AtomicU64);

impl Clock for TestClock {
    fn wall_ms(&self) -> i64 {
        1_700_000_000_000 + self.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct Fixture {
    disk: SimulatedDisk,
    clock: Arc<TestClock>,
    node: Arc<Node>,
}

/// Settings that snapshot after every change and trim the log before the snapshot.
fn eager(batch_bytes: usize) -> SnapshotSettings {
    let mut settings = SnapshotSettings::default();
    (settings.max_bytes_between, settings.retention_bytes) = (1, Some(0));
    settings.batch_bytes = batch_bytes;
    settings
}

impl Fixture {
    fn new(seed: u64) -> Self {
        Self::open(SimulatedDisk::new(seed), Arc::default()).unwrap()
    }

    fn open(disk: SimulatedDisk, clock: Arc<TestClock>) -> Result<Self, StartError> {
        let node = TestNode::open_options(&disk, 0, clock.clone()).run()?;
        Ok(Fixture { disk, clock, node })
    }

    fn after_power_cut(self, keep: Keep) -> Result<Self, StartError> {
        drop(self.node);
        self.disk.crash(CrashOptions {
            data: keep,
            names: keep,
        });
        Self::open(self.disk, self.clock)
    }

    fn commit(&self, records: Vec<Record>) {
        self.node.propose(|_| Decision { records, response: () }).unwrap();
        while self.node.run_once() {}
    }

    fn create(&self, name: &str, id: u128, replicas: &[i32], partitions: i32) {
        let (name, topic_id) = (name.to_owned(), Uuid::from_u128(id));
        let partition = Partition::created(replicas, replicas);
        let partitions = (0..partitions).map(|index| Record::Partition(partition.record(topic_id, index)));
        let topic = Record::Topic(TopicRecord { name, topic_id });
        self.commit([topic].into_iter().chain(partitions).collect());
    }

    fn delete(&self, id: u128) {
        let topic_id = Uuid::from_u128(id);
        self.commit(vec![Record::RemoveTopic(RemoveTopicRecord { topic_id })]);
    }

    fn set(&self, value: impl ToString) {
        let value = value.to_string();
        self.commit(vec![Record::config(ResourceType::Group, "g", "n", Some(&value))]);
    }

    fn value(&self) -> String {
        self.node.image().overrides(ResourceType::Group, "g")["n"].clone()
    }

    /// Housekeeping, `rounds` times with `ms` between.
    fn run(&self, rounds: usize, ms: u64) {
        for _ in 0..rounds {
            self.clock.0.fetch_add(ms, Ordering::Relaxed);
            self.node.housekeep();
            while self.node.run_once() {}
        }
    }

    fn first_segment(&self) -> i64 {
        self.node.metadata_partition().reader().segments()[0].base_offset()
    }

    fn disk_bytes(&self, dir: &str) -> u64 {
        let dir = Path::new("/data").join(dir);
        let size = |name: &str| self.disk.open(&dir.join(name)).unwrap().len().unwrap();
        self.disk.list(&dir).unwrap().iter().map(|it| size(&it.name)).sum()
    }
}

fn records_of(image: &Image) -> Vec<Record> {
    let is_level = |record: &Record| matches!(record, Record::FeatureLevel(_));
    image.snapshot().filter(|record| !is_level(record)).collect()
}

/// Cuts the power at each disk operation of two snapshots and their trims. Returns whether no restart lost anything.
fn survives_power_cuts() -> bool {
    for halt in 1.. {
        let fixture = Fixture::new(halt);
        fixture.create("t", 7, &[NODE_ID], 0);
        fixture.delete(7);
        fixture.create("t", 8, &[NODE_ID], 0);
        fixture.node.set_snapshot_settings(eager(1_000));
        fixture.run(1, 1_000);
        fixture.set("last");
        // Small batches, so that the snapshot takes several rounds.
        fixture.node.set_snapshot_settings(eager(16));
        let (expected, halts_at) = (records_of(&fixture.node.image()), fixture.disk.operations() + halt);
        fixture.disk.halt_at(halts_at);
        fixture.run(10, 1_000);
        let has_halted = fixture.disk.operations() >= halts_at;
        let Ok(fixture) = fixture.after_power_cut(Keep::Random) else {
            return false;
        };
        let (node, is_trimmed) = (&fixture.node, fixture.first_segment() > 0);
        let remembers = node.is_deleted(Uuid::from_u128(7)) && node.reuses_topic_name("t", Uuid::from_u128(8));
        if records_of(&node.image()) != expected || !remembers {
            return false;
        }
        if !has_halted {
            return is_trimmed;
        }
    }
    unreachable!()
}

#[test]
fn a_power_cut_at_any_point_of_a_snapshot_or_trim_loses_nothing() {
    assert_detects(Bug::TrimmedBeforeSnapshotIsSynced, survives_power_cuts);
}

#[test]
fn a_directory_that_outlived_its_topic_is_removed_after_a_trim() {
    assert_detects(Bug::SnapshotLosesDeletions, || {
        let fixture = Fixture::new(1);
        fixture.create("t", 7, &[NODE_ID], 1);
        let id_file = read_file(&fixture.disk, Path::new("/data/t-0/partition.metadata")).unwrap();
        fixture.delete(7);
        fixture.node.set_snapshot_settings(eager(1_000));
        fixture.run(10, 1_000);
        assert!(fixture.first_segment() > 0);
        // As if renaming and removing the directory had failed.
        fixture.disk.create_dir_all(Path::new("/data/t-0")).unwrap();
        storage::disk::replace_file(&fixture.disk, Path::new("/data/t-0/partition.metadata"), &id_file).unwrap();
        let fixture = fixture.after_power_cut(Keep::Everything).unwrap();
        let entries = fixture.disk.list(Path::new("/data")).unwrap();
        !entries.iter().any(|entry| entry.name.starts_with("t-0"))
    });
}

#[test]
fn log_is_trimmed_by_size_and_by_age() {
    let fixture = Fixture::new(1);
    let mut settings = SnapshotSettings::default();
    (settings.max_bytes_between, settings.retention_bytes) = (500, Some(5_000));
    fixture.node.set_snapshot_settings(settings);
    let size = || fixture.node.metadata_partition().reader().size();
    while size() < 4_000 {
        fixture.set(size());
        fixture.run(2, 1_000);
    }
    assert!(fixture.node.metadata.published_state().snapshots.newest.is_some());
    assert_eq!(fixture.first_segment(), 0);
    fixture.set("x".repeat(1_000));
    fixture.run(5, 1_000);
    assert!(fixture.first_segment() > 0);

    fixture.set(1);
    let end = fixture.node.image().offset() + 1;
    fixture.run(5, 8 * DAY_MS);
    assert_eq!(fixture.first_segment(), end);
}

#[test]
fn disk_use_does_not_grow_with_changes_and_restarts() {
    let mut fixture = Fixture::new(1);
    let mut used = Vec::new();
    for round in 0..30 {
        fixture.node.set_snapshot_settings(eager(1_000));
        (0..5).for_each(|change| fixture.set(format!("{round:02}{change}")));
        fixture.run(5, 61_000);
        let in_journal = fixture
            .node
            .journal()
            .group(fixture.node.metadata_partition().id)
            .unwrap();
        let in_journal = in_journal.entries.len() + in_journal.anchors.len() + in_journal.epochs.len();
        used.push((fixture.disk_bytes("__cluster_metadata-0"), in_journal));
        fixture = fixture.after_power_cut(Keep::Nothing).unwrap();
        assert_eq!(fixture.value(), format!("{round:02}4"));
    }
    assert!(used[29].0 <= used[2].0 + 16 && used[29].1 == used[2].1, "{used:?}");
}

#[test]
fn changes_interleave_with_batches_of_large_snapshot() {
    let fixture = Fixture::new(1);
    // 200,000 replicas, on other nodes.
    for id in 10..20 {
        fixture.create(&format!("t{id}"), id, &[2, 3, 4, 5], 5_000);
    }
    let mut settings = SnapshotSettings::default();
    (settings.max_bytes_between, settings.retention_bytes) = (1 << 20, Some(0));
    fixture.node.set_snapshot_settings(settings);
    let (offset, mut changes) = (fixture.node.image().offset() + 1, 0);
    while fixture.node.metadata.published_state().snapshots.newest.is_none() {
        fixture.run(1, 20);
        changes += 1;
        fixture.set(changes);
    }
    assert!(changes > 1, "the snapshot was written at once");
    fixture.run(3, 1_000);
    assert_eq!(fixture.first_segment(), offset);

    let (image, metadata) = (Image::clone(&fixture.node.image()), fixture.node.metadata_partition());
    let offline = replay_files(metadata.reader().files(), image.offset() + 1, image.cluster_id());
    assert!(offline.unwrap() == image);
    drop(metadata);
    let fixture = fixture.after_power_cut(Keep::Nothing).unwrap();
    assert!(**fixture.node.image() == image);
}

#[test]
fn corrupt_snapshot_never_loads_a_wrong_image() {
    let trimmed = || {
        let fixture = Fixture::new(1);
        fixture.set("value");
        fixture.node.set_snapshot_settings(eager(1_000));
        fixture.run(8, 1_000);
        fixture.node.stop();
        fixture
    };
    let fixture = trimmed();
    let (expected, base) = (
        fixture.node.image().snapshot().collect::<Vec<_>>(),
        fixture.first_segment(),
    );
    let reader = fixture.node.metadata_partition().reader().clone();
    let (path, mut refused) = (reader.files().path(base, LOG), 0);
    assert!(base > 0 && reader.segments().len() == 1);
    for position in 0..reader.size() {
        let fixture = trimmed();
        fixture.disk.flip_bit(&path, position, position as u8 % 8).unwrap();
        match fixture.after_power_cut(Keep::Everything) {
            Ok(fixture) => assert!(fixture.node.image().snapshot().eq(expected.clone()), "byte {position}"),
            Err(_) => refused += 1,
        }
    }
    // Only the three leader epochs are outside of all checks.
    assert!(refused + 12 >= reader.size(), "{refused} of {}", reader.size());
}
