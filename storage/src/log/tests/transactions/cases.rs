//! Example-based tests of transactions in a log.

use std::sync::Arc;

use super::super::super::*;
use super::super::logged::logged_levels;
use super::super::random::Random;
use super::super::scenario::{Scenario, files, open};
use super::{FIRST_PRODUCER as A, builder, check, consume, marker};
use crate::compression::Codec;
use crate::disk::{Disk, SimulatedDisk, read_file};
use crate::producer_state::ProducerStates;
use crate::txn_index::{self, Aborted};

const B: i64 = A + 1;

fn append_in_txn(scenario: &mut Scenario, id: i64) {
    let bytes = builder(scenario, Codec::None, id)
        .push(1, Some(b"k"), Some(b"v"), &[])
        .build();
    assert!(scenario.append_built(bytes, &[1]).unwrap());
}

fn end_txn(scenario: &mut Scenario, id: i64, commits: bool) {
    assert!(scenario.append_built(marker(id, commits).batch(1).bytes, &[1]).unwrap());
}

/// A cleanly stopped log of three segments. Offsets 0 and 2 are aborted at 3, offset 1 is committed at 4, and 5 is
/// non-transactional.
fn stopped_log() -> Scenario {
    let mut scenario = Scenario::new(1, LogConfig::default());
    scenario.begin_epoch().unwrap();
    append_in_txn(&mut scenario, A);
    append_in_txn(&mut scenario, B);
    scenario.roll();
    append_in_txn(&mut scenario, A);
    end_txn(&mut scenario, A, false);
    end_txn(&mut scenario, B, true);
    scenario.roll();
    scenario.append_some(1);
    scenario.flush().unwrap();
    scenario.commit(scenario.last());
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    scenario
}

const ABORTED: Aborted = Aborted {
    producer_id: A,
    first_offset: 0,
    last_offset: 3,
    last_stable_offset: 1,
};

#[test]
fn clean_shutdown_writes_txn_index_for_segment_with_abort_marker() {
    let scenario = stopped_log();
    assert_eq!(scenario.names(TXN_INDEX).len(), 1);
    let content = read_file(&scenario.disk, &scenario.path(2, TXN_INDEX)).unwrap();
    assert_eq!(content, txn_index::encode(&[ABORTED]));
}

#[test]
fn aborted_records_stay_hidden_without_index_and_without_snapshots() {
    for suffixes in [&[TXN_INDEX][..], &[SNAPSHOT], &[TXN_INDEX, SNAPSHOT]] {
        let mut scenario = stopped_log();
        for name in suffixes.iter().flat_map(|suffix| scenario.names(suffix)) {
            scenario
                .disk
                .remove_file(&files(&scenario.disk).dir.join(name))
                .unwrap();
        }
        assert_eq!(scenario.restart().damage, None);
        assert_eq!(
            consume(scenario.log.reader(), 0, 1),
            Ok(vec![1, 5]),
            "without {suffixes:?}"
        );
        assert_eq!(scenario.names(TXN_INDEX).len(), 1, "the file is recreated");
        assert_eq!(verify::verify(&files(&scenario.disk)).unwrap().findings, []);
    }
}

#[test]
fn lost_txn_index_is_a_warning() {
    let mut scenario = stopped_log();
    scenario.disk.remove_file(&scenario.path(2, TXN_INDEX)).unwrap();
    scenario.restart();
    let read = || assert_eq!(consume(scenario.log.reader(), 0, 1), Ok(vec![1, 5]));
    assert_eq!(
        logged_levels("storage::log::read_committed", read),
        [tracing::Level::WARN]
    );
}

#[test]
fn read_that_outlives_its_replica_is_complete_and_no_warning() {
    for target in ["storage::log::segment", "storage::log::read_committed"] {
        for is_path_reused in [false, true] {
            let mut scenario = stopped_log();
            scenario.restart();
            let (disk, reader) = (&scenario.disk, scenario.log.reader());
            let dir = &reader.files().dir;
            reader.files().release_directory();
            disk.remove_dir_all(dir).unwrap();
            if is_path_reused {
                disk.create_dir_all(dir).unwrap();
                disk.create(&scenario.path(2, INDEX)).unwrap();
            }
            let levels = logged_levels(target, || {
                assert!(reader.segments()[1].sealed_index(reader.files()).is_ok());
                assert_eq!(consume(reader, 0, 1), Ok(vec![1, 5]));
            });
            assert!(!levels.contains(&tracing::Level::WARN), "{target}: {levels:?}");
            let names = disk.peek_names(dir).unwrap_or_default();
            assert_eq!(names.len(), usize::from(is_path_reused), "{names:?}");
        }
    }
}

#[test]
fn snapshot_that_is_not_written_yet_is_no_warning() {
    let mut scenario = stopped_log();
    scenario.restart();
    let end = scenario.log.reader().end_offset();
    scenario.disk.remove_file(&scenario.path(end, SNAPSHOT)).unwrap();
    let read = || assert!(scenario.log.producers_below(end).unwrap().1 < end);
    assert!(logged_levels("storage::log::producer_replay", read).is_empty());
}

#[test]
fn verify_reports_corrupt_txn_index() {
    // The last bytes of the producer id, first offset and marker offset.
    for byte in [9, 17, 25] {
        let scenario = stopped_log();
        scenario.disk.flip_bit(&scenario.path(2, TXN_INDEX), byte, 0).unwrap();
        scenario.disk.drop_cache();
        let verified = verify::verify(&files(&scenario.disk)).unwrap();
        assert!(verified.damage.is_none() && verified.findings[0].file.ends_with(TXN_INDEX));
    }
}

#[test]
fn a_repair_aborts_the_transactions_whose_markers_it_discards() {
    for (corrupt, aborted) in [(1, &[A][..]), (2, &[A, B]), (3, &[A, B]), (4, &[B]), (5, &[])] {
        let mut scenario = stopped_log();
        let start = scenario.batches().nth(corrupt).unwrap().start;
        let path = scenario.path(start.segment_base, LOG);
        scenario.disk.flip_bit(&path, start.position + 65, 0).unwrap();
        scenario.disk.drop_cache();
        let plan = super::super::corruption::repair(&mut scenario, None);
        scenario.begin_epoch().unwrap();
        append_in_txn(&mut scenario, A);
        end_txn(&mut scenario, A, true);
        scenario.flush().unwrap();
        scenario.commit(scenario.last());
        let committed = if aborted.is_empty() { vec![1, 6] } else { vec![6] };
        assert_eq!(consume(scenario.log.reader(), 0, 1), Ok(committed), "batch {corrupt}");
        assert_eq!(plan.aborted, aborted);
    }
}

#[test]
fn corrupt_abort_marker_is_not_read_as_commit() {
    let mut scenario = stopped_log();
    let abort = scenario.batches().nth(3).unwrap().clone();
    // Flip the bit that distinguishes commit from abort.
    let position = abort.start.position + crate::record_batch::HEADER_LEN as u64 + 8;
    scenario.disk.flip_bit(&scenario.path(2, LOG), position, 0).unwrap();
    scenario.disk.drop_cache();
    scenario.disk.remove_file(&scenario.path(2, TXN_INDEX)).unwrap();
    assert_eq!(scenario.restart().damage, None);
    assert!(consume(scenario.log.reader(), 0, 1).is_err());
    scenario.disk.kill(false);
    for name in scenario.names(SNAPSHOT) {
        scenario
            .disk
            .remove_file(&files(&scenario.disk).dir.join(name))
            .unwrap();
    }
    let recovered = open(&scenario.disk, &scenario.config, 0).unwrap().recovered;
    assert_eq!(recovered.damage.map(|damage| damage.offset), Some(3));
    assert_eq!(consume(recovered.log.reader(), 0, 1), Ok(Vec::new()));
}

#[test]
fn aborted_records_stay_hidden_in_quarantined_log() {
    let scenario = stopped_log();
    scenario.disk.remove_file(&scenario.path(5, LOG)).unwrap();
    let recovered = open(&scenario.disk, &scenario.config, 0).unwrap().recovered;
    let reader = recovered.log.reader();
    assert_eq!(reader.watermarks().stable.offset, 5);
    assert_eq!(reader.aborted_in_range(&reader.segments(), 0, 5).unwrap(), [ABORTED]);
}

#[test]
fn truncating_marker_after_restart_reopens_transaction() {
    let mut scenario = Scenario::new(1, LogConfig::default());
    scenario.begin_epoch().unwrap();
    append_in_txn(&mut scenario, A);
    scenario.append_some(1);
    scenario.flush().unwrap();
    scenario.commit(scenario.last());
    end_txn(&mut scenario, A, false);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    scenario.restart();
    check(&scenario, &mut Random(1), |_| true).unwrap();
    scenario.truncate(scenario.last()).unwrap();
    assert_eq!(scenario.names(TXN_INDEX), Vec::<String>::new());
    scenario.begin_epoch().unwrap();
    end_txn(&mut scenario, A, true);
    scenario.flush().unwrap();
    scenario.commit(scenario.last());
    assert_eq!(consume(scenario.log.reader(), 0, 1), Ok(vec![0, 1]));
}

#[test]
fn snapshot_install_rebuilds_txn_index() {
    let mut scenario = stopped_log();
    scenario.restart();
    let (reader, disk) = (scenario.log.reader(), SimulatedDisk::new(2));
    let files = LogFiles::new(Arc::new(disk.clone()), "/data/topic-0".into());
    let (producers, from) = scenario.log.producers_below(6).unwrap();
    let mut incoming = IncomingLog::begin(&files, &[], &reader.epoch_starts(6), (&producers, from), 0).unwrap();
    for (segment, end_offset) in reader.segments().iter().zip([2, 5, 6]) {
        let (base_offset, size) = (segment.base_offset(), segment.size());
        let outline = Outline {
            base_offset,
            end_offset,
            size,
            stamps: None,
        };
        incoming.begin_segment(outline, 0).unwrap();
        incoming
            .write(&read_file(&scenario.disk, &scenario.path(base_offset, LOG)).unwrap())
            .unwrap();
        incoming.end_segment().unwrap();
    }
    incoming.finish(6).unwrap();
    let read = |offset, suffix| {
        read_file(
            &disk,
            &LogFiles::new(files.disk.clone(), install_dir(&files.dir)).path(offset, suffix),
        )
        .unwrap()
    };
    let (_, appendix) = ProducerStates::decode_snapshot_with(&read(6, SNAPSHOT), 10).unwrap();
    let [witness] = appendix.aborted[..] else {
        panic!("{appendix:?}")
    };
    assert_eq!((witness.segment_base, witness.lowest_first), (2, 0));
    assert_eq!(witness.tally.unwrap().find_in(&read(2, TXN_INDEX)), Some(vec![ABORTED]));
}
