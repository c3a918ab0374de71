//! Recovery after clean shutdowns, process kills and power loss.

use super::super::*;
use super::model::check;
use super::scenario::{GROUP, Scenario, dir, mark};
use crate::disk::Disk;
use crate::disk::simulated::{Fault, Keep};
use crate::journal::Record;

#[test]
fn never_synced_log_recovers_as_empty() {
    for keep in [Keep::Nothing, Keep::Random, Keep::Everything] {
        let mut scenario = Scenario::new(1, LogConfig::default());
        scenario.power_cut(keep);
        assert_eq!(scenario.restart().last_index, 0);
        // A term's first entry is in the journal, so it survives without any segment.
        scenario.begin_epoch().unwrap();
        scenario.power_cut(keep);
        assert_eq!(scenario.restart().last_index, 1);
        assert_eq!(scenario.log.reader().latest_epoch(), Some(1));
    }
}

#[test]
fn directory_is_synced_after_kill_before_first_flush() {
    let mut scenario = Scenario::new(1, LogConfig::default());
    scenario.disk.kill(false);
    scenario.restart();
    scenario.begin_epoch().unwrap();
    scenario.append_some(1);
    scenario.flush().unwrap();
    scenario.power_cut(Keep::Nothing);
    assert_eq!(scenario.restart().last_index, 2);
}

#[test]
fn recovers_synced_batches_above_the_mark() {
    for kill in [true, false] {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        scenario.append_some(2);
        scenario.log.take_flush(false).unwrap().sync().unwrap();
        match kill {
            true => scenario.disk.kill(false),
            false => scenario.power_cut(Keep::Nothing),
        }
        let restart = scenario.restart();
        assert_eq!((restart.last_index, restart.cut_bytes), (9, 0));
    }
}

#[test]
fn truncates_batches_lost_in_failed_sync_after_kill() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.append_some(2);
    scenario.disk.set_failed_sync_keeps(Keep::Nothing);
    scenario.disk.fail_next(Fault::SyncDataError, &dir(), 1);
    assert!(scenario.flush().is_err());
    scenario.disk.kill(false);
    let restart = scenario.restart();
    assert_eq!((restart.last_index, restart.damage), (7, None));
    check::content(&scenario, 6);
}

#[test]
fn truncates_only_partial_last_write_after_kill() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.append_some(2);
    let path = scenario.path(3, LOG);
    let len = scenario.log.end().position;
    let batch = scenario.batches().next_back().unwrap().bytes.len() as u64;
    for left in [1, 20, 61, 62, batch - 1] {
        scenario.disk.kill(false);
        scenario.disk.open(&path).unwrap().set_len(len - batch + left).unwrap();
        let restart = scenario.restart();
        assert_eq!((restart.stop, restart.damage), (StopKind::Killed, None), "{left} bytes");
        assert_eq!(restart.cut_bytes, left);
        scenario.append_some(1);
    }
}

#[test]
fn bad_tail_batch_is_corruption_after_kill_but_truncated_after_power_loss() {
    for is_kill in [true, false] {
        // Flip a byte of the records, then the highest byte of the batch length.
        for at in [70, 8] {
            let mut scenario = Scenario::with_two_segments(LogConfig::default());
            let position = scenario.log.end().position;
            scenario.append_some(3);
            scenario.log.take_flush(false).unwrap().sync().unwrap();
            match is_kill {
                true => scenario.disk.kill(false),
                false => scenario.power_cut(Keep::Nothing),
            }
            scenario
                .disk
                .flip_bit(&scenario.path(3, LOG), position + at, 4)
                .unwrap();
            scenario.disk.drop_cache();
            let restart = scenario.restart();
            match is_kill {
                true => assert_eq!(restart.damage.unwrap().offset, 6),
                false => assert_eq!(restart.last_index, 7),
            }
        }
    }
}

#[test]
fn cluster_replica_detects_corrupt_producer_id() {
    /// Positions of the producer id's first (sign) and last byte in a batch header.
    const ID: [u64; 2] = [43, 50];
    for at in ID {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        let position = scenario.log.end().position;
        assert!(scenario.append(&[scenario.now_ms], 100, Some((1_004, 0, 0))).unwrap());
        scenario.flush().unwrap();
        scenario.journal.append(&[(GROUP, Record::Member(1))]).unwrap();
        scenario.sync_journal().unwrap();
        scenario
            .disk
            .flip_bit(&scenario.path(3, LOG), position + at, 7)
            .unwrap();
        scenario.power_cut(Keep::Nothing);
        assert_eq!(scenario.restart().damage.map(|it| it.offset), Some(6));
    }
}

#[test]
fn rejects_batch_with_term_missing_from_journal() {
    for is_kill in [true, false] {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        scenario.log.begin_epoch(5);
        scenario.term = 5;
        scenario.append_some(2);
        scenario.log.take_flush(false).unwrap().sync().unwrap();
        match is_kill {
            true => scenario.disk.kill(false),
            false => scenario.power_cut(Keep::Nothing),
        }
        let restart = scenario.restart();
        match is_kill {
            true => assert_eq!(restart.damage.unwrap().offset, 6),
            false => assert_eq!(restart.last_index, 7),
        }
    }
}

#[test]
fn drops_journal_entries_after_truncated_tail() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.append_some(2);
    scenario.begin_epoch().unwrap();
    scenario.power_cut(Keep::Nothing);
    assert_eq!(scenario.restart().last_index, 7);
    let group = scenario.journal.group(GROUP).unwrap();
    assert_eq!(group.entries.iter().map(|entry| entry.index).collect::<Vec<_>>(), [1]);
    assert_eq!(scenario.log.reader().latest_epoch(), Some(1));
}

#[test]
fn clean_shutdown_recovers_without_truncation() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.append_some(2);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    let restart = scenario.restart();
    assert_eq!(
        (restart.stop, restart.last_index, restart.cut_bytes),
        (StopKind::Clean, 9, 0)
    );
    // The last segment is still the active one.
    assert_eq!(scenario.log.end().segment_base, 3);
}

#[test]
fn segment_shorter_than_synced_mark_is_corruption() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    let last = scenario.end_of(6);
    scenario.disk.kill(false);
    let file = scenario.disk.open(&scenario.path(3, LOG)).unwrap();
    file.set_len(last.position).unwrap();
    file.sync_data().unwrap();
    let damage = scenario.restart().damage.unwrap();
    assert_eq!((damage.offset, damage.position), (last.offset, last.position));
}

#[test]
fn truncated_sealed_segment_is_corruption() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    let last = scenario.end_of(3);
    scenario.disk.kill(false);
    for name in scenario.names(SNAPSHOT) {
        scenario.disk.remove_file(&dir().join(name)).unwrap();
    }
    scenario
        .disk
        .open(&scenario.path(0, LOG))
        .unwrap()
        .set_len(last.position)
        .unwrap();
    let damage = scenario.restart().damage.unwrap();
    assert_eq!((damage.offset, damage.position), (last.offset, last.position));
}

#[test]
fn missing_synced_segment_quarantines_log_but_keeps_prefix_readable() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.disk.kill(false);
    scenario.disk.remove_file(&scenario.path(3, LOG)).unwrap();
    let opened = super::scenario::open(&scenario.disk, &scenario.config, 0).unwrap();
    assert_eq!(opened.recovered.damage.unwrap().offset, 3);
    let reader = opened.recovered.log.reader();
    let slice = reader.read(0, reader.high_watermark(), u64::MAX).unwrap().unwrap();
    assert_eq!(slice.len, scenario.end_of(4).position);
    assert!(opened.recovered.log.is_poisoned());
    // A missing directory is corruption too.
    scenario.disk.remove_dir_all(&dir()).unwrap();
    assert!(scenario.restart().damage.is_some());
}

#[test]
fn recovery_removes_temporary_and_orphaned_files() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    for name in [
        "00000000000000000000.log.deleted",
        "00000000000000000009.snapshot.tmp",
        "00000000000000000009.index",
        "00000000000000000009.timeindex",
        "00000000000000000009.snapshot",
    ] {
        scenario.disk.create(&dir().join(name)).unwrap();
    }
    scenario.disk.kill(false);
    assert_eq!(scenario.restart().last_index, 7);
    check::state(&scenario, false);
}

#[test]
fn synced_mark_at_segment_end_equals_mark_at_next_start() {
    for position in [false, true] {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        let sealed_end = scenario.end_of(4);
        let next_start = LogPosition {
            offset: 3,
            segment_base: 3,
            position: 0,
        };
        let end = if position { sealed_end } else { next_start };
        let record = Record::SyncedMark(mark(4, end));
        scenario.journal.append(&[(GROUP, record)]).unwrap();
        scenario.journal.sync().unwrap();
        scenario.power_cut(Keep::Nothing);
        let restart = scenario.restart();
        assert_eq!((restart.last_index, restart.damage, restart.cut_bytes), (7, None, 0));
        check::content(&scenario, 6);
        check::state(&scenario, false);
    }
}

/// Appends 300 batches of about 4 kB at offset 6, and returns their positions.
fn with_long_tail() -> (Scenario, Vec<u64>) {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    let append = |_| {
        let position = scenario.log.end().position;
        scenario.append(&[1], 4000, None).unwrap();
        position
    };
    let positions = (0..300).map(append).collect();
    (scenario, positions)
}

#[test]
fn verifies_long_tail_with_few_reads() {
    let (mut scenario, _) = with_long_tail();
    scenario.disk.kill(false);
    let before = scenario.disk.operations();
    assert_eq!(scenario.restart().last_index, 307);
    let operations = scenario.disk.operations() - before;
    assert!(operations < 300, "{operations} operations for 300 batches");
}

#[test]
fn truncates_long_tail_at_its_first_invalid_batch() {
    // Batch 257 crosses the end of the first read-ahead window.
    for batch in [0, 100, 256, 257, 258, 299] {
        let (mut scenario, positions) = with_long_tail();
        scenario.log.take_flush(false).unwrap().sync().unwrap();
        scenario.power_cut(Keep::Nothing);
        let path = scenario.path(3, LOG);
        scenario.disk.flip_bit(&path, positions[batch] + 3990, 4).unwrap();
        assert_eq!(scenario.restart().last_index, 7 + batch as u64);
    }
}

#[test]
fn truncates_long_tail_that_is_only_in_the_page_cache() {
    let (mut scenario, _) = with_long_tail();
    scenario.disk.set_failed_sync_keeps(Keep::Nothing);
    scenario.disk.fail_next(Fault::SyncDataError, &dir(), 1);
    assert!(scenario.flush().is_err());
    scenario.disk.kill(false);
    let restart = scenario.restart();
    assert_eq!((restart.last_index, restart.damage), (7, None));
}
