//! `weir log verify` and `repair` on the data directory of a node that is not running.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::metadata::Decision;
use node::metadata::image::Partition;
use node::metadata::record::{Record, TopicRecord};
use node::{Node, OpenNode, RingSettings, SystemClock};
use storage::compression::Codec;
use storage::disk::simulated::{CrashOptions, Keep, SimulatedDisk};
use storage::disk::{DirLock, Disk, read_file};
use storage::log::StopKind;
use storage::record_batch::{BatchBuilder, BatchHeader, ProducedBatch};
use uuid::Uuid;
use weir_config::{BrokerConfig, Settings};
use weir_settings::{ConfiguredTopics, metadata_partition};

use super::rings::{WriteAheadRings, unread_ring_note};
use super::target::LockedDataDir;
use super::verify::{Report, verify_log};
use super::{KeyArgs, RepairArgs, repair as repairing};
use crate::output::OutputArgs;

const RING_ID: Uuid = Uuid::from_u128(0xabc);

/// Creates a data directory with three batches in `t-0`, two in `t-1`, and none in `empty-0`.
fn data_dir() -> tempfile::TempDir {
    data_dir_after(StopKind::Clean)
}

/// Creates that directory after a clean shutdown, or after a kill or power failure that left batches only in the
/// write-ahead ring.
fn data_dir_after(stop: StopKind) -> tempfile::TempDir {
    let disk = SimulatedDisk::new(1);
    let config = BrokerConfig::new(Settings::new([]).unwrap(), "test").unwrap();
    let open = OpenNode {
        disk: Arc::new(disk.clone()),
        data_dir: "/data".into(),
        clock: Arc::new(SystemClock::default()),
        node_id: 1,
        new_cluster_id: "test-cluster".into(),
        settings: Arc::new(ConfiguredTopics::new(config.node.clone())),
        metadata_settings: metadata_partition(),
        reserve_bytes: 0,
        retention_interval_ms: 300_000,
        max_cached_bytes: 64 << 20,
    };
    let node = open.run().unwrap();
    create_topic(&node, "t", 2);
    create_topic(&node, "empty", 1);
    node.use_rings(RingSettings {
        bytes: 1 << 16,
        seed: RING_ID,
        tail_bytes: 1 << 20,
        is_eager: true,
    });
    node.flusher().maintain_rings();
    for (index, count) in [(0, 3), (1, 2)] {
        let partition = node.topics().partition("t", index).unwrap();
        for value in 0..count {
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(0, None, Some(&[value; 100]), &[]);
            let bytes = batch.build();
            let batch = ProducedBatch::new(BatchHeader::parse(&bytes).unwrap(), bytes);
            node.append_awaited(&partition, &batch).unwrap();
            while node.run_once() {}
        }
    }
    match stop {
        StopKind::Clean => node.stop(),
        StopKind::Killed => disk.kill(false),
        StopKind::Rebooted => disk.crash(CrashOptions {
            data: Keep::Nothing,
            names: Keep::Nothing,
        }),
    }
    let dir = tempfile::tempdir().unwrap();
    copy_dir(&disk, Path::new("/data"), dir.path());
    dir
}

fn create_topic(node: &Node, name: &str, partitions: i32) {
    let (name, topic_id) = (name.to_owned(), Uuid::new_v4());
    let partition = Partition::created(&[1], &[1]);
    let mut records = vec![Record::Topic(TopicRecord { name, topic_id })];
    records.extend((0..partitions).map(|index| Record::Partition(partition.record(topic_id, index))));
    node.propose(|_| Decision { records, response: () }).unwrap();
    while node.run_once() {}
}

fn copy_dir(disk: &dyn Disk, from: &Path, to: &Path) {
    for entry in disk.list(from).unwrap() {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        if entry.is_dir {
            std::fs::create_dir(&to).unwrap();
            copy_dir(disk, &from, &to);
        } else {
            std::fs::write(&to, read_file(disk, &from).unwrap()).unwrap();
        }
    }
}

/// Returns every file except the lock file, with its contents.
fn dir_contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(dir_contents(&path));
        } else if path.file_name().unwrap() != ".lock" {
            let bytes = std::fs::read(&path).unwrap();
            found.push((path, bytes));
        }
    }
    found.sort();
    found
}

fn verify(path: &Path) -> Result<(), String> {
    Report::read(path, &KeyArgs::default())?.exit_result()
}

fn repair(path: &Path) -> Result<(), String> {
    repairing::run_repair(&RepairArgs {
        accept_loss: true,
        path: path.into(),
        key: KeyArgs::default(),
    })
}

fn verify_output(path: &Path) -> String {
    let report = OutputArgs::default()
        .render(&Report::read(path, &KeyArgs::default()).unwrap())
        .unwrap();
    anstream::adapter::strip_str(&report).to_string()
}

fn log_of(dir: &Path, partition: &str) -> PathBuf {
    dir.join(partition).join("00000000000000000000.log")
}

fn flip_bit(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= 8;
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn verify_passes_intact_directory_without_changing_it() {
    let dir = data_dir();
    let before = dir_contents(dir.path());
    verify(dir.path()).unwrap();
    verify(&dir.path().join("t-0")).unwrap();
    assert_eq!(dir_contents(dir.path()), before);
    let lines = verify_output(dir.path());
    for said in [
        "journal: 4 groups, the broker was shut down cleanly: ok",
        "__cluster_metadata-0: 1 segments, ",
        "t-0: 1 segments, 3 batches, ",
        "t-1: 1 segments, 2 batches, ",
        "empty-0: 1 segments, 0 batches, 0 bytes, next offset 0: ok",
    ] {
        assert!(lines.contains(said), "{lines}");
    }
    assert!(!lines.contains("note"), "{lines}");
    repair(dir.path()).unwrap();
    verify(dir.path()).unwrap();
}

#[test]
fn truncation_at_batch_boundary_is_corruption() {
    let dir = data_dir();
    let log = log_of(dir.path(), "t-0");
    let size = std::fs::metadata(&log).unwrap().len();
    std::fs::File::options()
        .write(true)
        .open(&log)
        .unwrap()
        .set_len(size / 3 * 2)
        .unwrap();
    let said = verify_output(dir.path());
    assert!(
        said.contains("the journal records it as synced up to offset 3"),
        "{said}"
    );
    assert!(
        verify(dir.path())
            .unwrap_err()
            .contains("1 of 4 partitions are corrupt")
    );
    assert!(verify(&dir.path().join("t-0")).is_err());
    verify(&dir.path().join("t-1")).unwrap();
    repair(&dir.path().join("t-0")).unwrap();
    verify(dir.path()).unwrap();
}

#[test]
fn repair_does_not_derive_log_end_from_corrupt_base_offset() {
    let dir = data_dir();
    let log = log_of(dir.path(), "t-0");
    let size = std::fs::metadata(&log).unwrap().len();
    flip_bit(&log, size as usize / 3 * 2 + 3);
    let said = verify_output(dir.path());
    assert!(said.contains("found offset 34359738370, expected 2"), "{said}");
    repair(dir.path()).unwrap();
    let said = verify_output(dir.path());
    assert!(
        said.contains("t-0: 1 segments, 3 batches") && said.contains("next offset 3: ok"),
        "{said}"
    );
}

#[test]
fn missing_partition_directory_is_reported_and_repaired() {
    let dir = data_dir();
    std::fs::remove_dir_all(dir.path().join("t-1")).unwrap();
    std::fs::remove_dir_all(dir.path().join("empty-0")).unwrap();
    let said = verify_output(dir.path());
    assert!(
        said.contains("t-1: 0 segments, 0 batches, 0 bytes, next offset 0: its directory is missing: "),
        "{said}"
    );
    assert!(
        said.contains("nothing had been synced to it; the next start creates it"),
        "{said}"
    );
    assert!(verify(dir.path()).unwrap_err().contains("1 of 4 partitions"));
    assert!(verify(&dir.path().join("t-1")).is_err());
    repair(&dir.path().join("t-1")).unwrap();
    verify(dir.path()).unwrap();
    assert!(
        verify(&dir.path().join("t-9"))
            .unwrap_err()
            .contains("partition t-9 is neither in")
    );
}

#[test]
fn unreadable_file_is_not_reported_as_corrupt() {
    let dir = data_dir();
    let metadata = dir.path().join("t-1/partition.metadata");
    std::fs::remove_file(&metadata).unwrap();
    std::fs::create_dir(&metadata).unwrap();
    let said = verify_output(dir.path());
    assert!(
        said.contains("t-1: note: its partition.metadata cannot be read: ") && said.contains("2 batches"),
        "{said}"
    );
    // A symlink loop, which even root cannot open.
    let log = log_of(dir.path(), "t-0");
    std::fs::remove_file(&log).unwrap();
    std::os::unix::fs::symlink(&log, &log).unwrap();
    let said = verify_output(dir.path());
    assert!(said.contains("t-0: cannot be read: "), "{said}");
    let verdict = verify(dir.path()).unwrap_err();
    assert!(
        verdict.starts_with("1 of 4 logs could not be read") && !verdict.contains("--accept-loss"),
        "{verdict}"
    );
    assert!(repair(dir.path()).is_err());
}

#[test]
fn reports_corrupt_journal_and_still_verifies_logs() {
    let dir = data_dir();
    let journal = std::fs::read_dir(dir.path().join("journal"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    flip_bit(&journal, 60);
    let said = verify_output(dir.path());
    assert!(
        said.contains("journal corrupt at byte 49") && said.contains("t-0: 1 segments, 3 batches"),
        "{said}"
    );
    assert!(verify(dir.path()).unwrap_err().contains("the journal is corrupt"));
    assert!(repair(dir.path()).unwrap_err().contains("journal corrupt"));
    std::fs::remove_dir_all(dir.path().join("journal")).unwrap();
    assert!(verify_output(dir.path()).contains("journal: missing"));
    assert!(verify(dir.path()).is_err() && repair(dir.path()).is_err());
}

#[test]
fn rejects_invalid_path_locked_directory_and_newer_format() {
    let dir = data_dir();
    let both = |path: &Path, said: &str| {
        for answer in [verify(path), repair(path)] {
            let answer = answer.unwrap_err();
            assert!(answer.contains(said), "{answer}");
        }
    };
    both(&dir.path().join("journal"), "journal is not a partition");
    both(Path::new("/"), "neither a Weir data directory nor a partition");
    let lock = DirLock::acquire(dir.path()).unwrap();
    both(dir.path(), "is in use by");
    drop(lock);
    let meta = std::fs::read_to_string(dir.path().join("weir.meta")).unwrap();
    std::fs::write(dir.path().join("weir.meta"), meta.replace("format=8", "format=9")).unwrap();
    both(dir.path(), "was written by a newer release of Weir (format 9");
    both(
        &dir.path().join("t-0"),
        "was written by a newer release of Weir (format 9",
    );
}

#[test]
fn invalid_producer_snapshot_is_only_a_note() {
    let dir = data_dir();
    let snapshot = std::fs::read_dir(dir.path().join("t-0")).unwrap();
    let mut snapshots = snapshot
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension() == Some("snapshot".as_ref()));
    flip_bit(&snapshots.next().expect("a clean shutdown writes a snapshot"), 3);
    let said = verify_output(dir.path());
    assert!(
        said.contains("t-0: note: ") && said.contains(".snapshot is invalid and will be rebuilt"),
        "{said}"
    );
    verify(dir.path()).unwrap();
}

#[test]
fn unsynced_corruption_after_a_kill_is_only_a_note_if_the_ring_has_the_batch() {
    let dir = data_dir_after(StopKind::Killed);
    flip_bit(&dir.path().join("t-0/00000000000000000000.log"), 100);
    let target = LockedDataDir::open(&dir.path().join("t-0"), &KeyArgs::default()).unwrap();
    // The copy has another boot id.
    let mut journal = target.journal().unwrap().unwrap();
    journal.stop = StopKind::Killed;
    let (partitions, _) = target.partitions(Some(&journal)).unwrap();
    let verify_with = |rings| verify_log(&target, &partitions[0], Some(&journal), &rings);
    assert!(verify_with(WriteAheadRings::default()).damage.is_some());
    let log = verify_with(WriteAheadRings::read(&target, journal.stop).unwrap());
    assert_eq!((log.damage, log.notes.len()), (None, 2), "{:?}", log.notes);
}

#[test]
fn reading_only_segments_points_to_the_ring() {
    for (stop, has_ring) in [(StopKind::Clean, false), (StopKind::Killed, true)] {
        let dir = data_dir_after(stop);
        let segment = dir.path().join("t-0/00000000000000000000.log");
        assert_eq!(verify_output(&segment).contains(".ring` shows them"), has_ring);
        assert_eq!(unread_ring_note(&dir.path().join("t-0")).is_some(), has_ring);
        assert_eq!(unread_ring_note(dir.path()), None);
    }
}

#[test]
fn corrupt_or_missing_write_ahead_ring_requires_repair() {
    for is_missing in [false, true] {
        let dir = data_dir_after(StopKind::Rebooted);
        let (dir, ring) = (dir.path(), dir.path().join(format!("{}.ring", RING_ID.simple())));
        verify(dir).unwrap();
        let note = "t-0: note: the write-ahead ring has its records up to offset 2; the next start restores them";
        assert!(verify_output(dir).contains(note), "{}", verify_output(dir));
        match is_missing {
            true => std::fs::remove_file(&ring).unwrap(),
            false => flip_bit(&ring, 8192 + 200),
        }
        let gap = "t-0: note: the write-ahead ring has its records up to offset 0;";
        assert_eq!(verify_output(dir).contains(gap), !is_missing);
        assert_eq!(
            verify_output(dir).contains("t-0: note: its records from offset 1 on were in a corrupt part"),
            !is_missing
        );
        let verdict = verify(dir).unwrap_err();
        let reason = if is_missing {
            "is missing"
        } else {
            "is corrupt at byte 8192"
        };
        assert!(
            verdict.contains(reason) && verdict.contains("weir log repair"),
            "{verdict}"
        );
        repair(dir).unwrap();
        verify(dir).unwrap();
    }
}

#[test]
fn missing_write_ahead_ring_is_an_error_after_any_crash() {
    let dir = data_dir_after(StopKind::Rebooted);
    std::fs::remove_file(dir.path().join(format!("{}.ring", RING_ID.simple()))).unwrap();
    let target = LockedDataDir::open_to_repair(dir.path(), &KeyArgs::default()).unwrap();
    for (stop, errors) in [(StopKind::Clean, 0), (StopKind::Killed, 1), (StopKind::Rebooted, 1)] {
        let rings = WriteAheadRings::read(&target, stop).unwrap();
        assert_eq!(rings.errors().len(), errors, "{stop:?}");
    }
}

#[test]
fn repair_restores_torn_tail_from_write_ahead_ring() {
    let (whole, dir) = (data_dir(), data_dir_after(StopKind::Rebooted));
    let batches = std::fs::read(log_of(whole.path(), "t-0")).unwrap();
    std::fs::write(log_of(dir.path(), "t-0"), &batches).unwrap();
    flip_bit(&log_of(dir.path(), "t-0"), batches.len() / 2);
    repair(dir.path()).unwrap();
    assert_eq!(std::fs::read(log_of(dir.path(), "t-0")).unwrap(), batches);
}
