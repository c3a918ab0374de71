//! Transient I/O errors must cause neither data loss nor a report of corruption.

use super::super::*;
use super::model::check;
use super::scenario::{Scenario, dir, open};
use crate::disk::simulated::{Fault, Keep};

const TRANSIENT_FAULTS: [Fault; 2] = [Fault::NoDescriptor, Fault::ReadError];

fn config() -> LogConfig {
    LogConfig {
        index_interval_bytes: 100,
        ..LogConfig::default()
    }
}

#[test]
fn transient_error_in_recovery_is_not_corruption_and_loses_nothing() {
    for fault in TRANSIENT_FAULTS {
        let mut refused = 0;
        for seed in 0..150 {
            let mut scenario = Scenario::new(seed, config());
            scenario.begin_epoch().unwrap();
            for round in 0..3 {
                scenario.append(&[7], 50, Some((9, 0, round))).unwrap();
                scenario.append_some(3);
                scenario.take_flush(true);
                scenario.complete_flush().unwrap();
                scenario.roll();
            }
            scenario.append_some(2);
            scenario.flush().unwrap();
            match seed % 3 {
                0 => scenario.stop().unwrap(),
                _ => scenario.sync_journal().unwrap(),
            }
            match seed % 3 {
                2 => scenario.power_cut(Keep::Nothing),
                _ => scenario.disk.kill(false),
            }
            scenario.disk.set_chance(fault, 60_000);
            for _ in 0..3 {
                match open(&scenario.disk, &scenario.config, scenario.now_ms) {
                    Ok(opened) => assert_eq!(opened.recovered.damage, None, "{fault:?}, seed {seed}"),
                    Err(_) => refused += 1,
                }
                scenario.disk.kill(false);
            }
            scenario.disk.clear_faults();
            let restart = scenario.restart();
            assert_eq!(
                (restart.damage, restart.last_index),
                (None, 15),
                "{fault:?}, seed {seed}"
            );
            check::content(&scenario, scenario.log.end().offset);
            let known: Vec<i64> = scenario.log.producers().iter().map(|(id, _)| id).collect();
            assert_eq!(known, [9], "{fault:?}, seed {seed}");
        }
        assert!(refused > 40, "{fault:?} refused only {refused} starts");
    }
}

#[test]
fn failed_rollback_is_retried_before_next_write() {
    for seed in 0..20 {
        let mut scenario = Scenario::new(seed, config());
        scenario.begin_epoch().unwrap();
        scenario.append_some(2);
        let end = scenario.log.end();
        scenario.disk.fail_next(Fault::WriteError, &dir(), 1);
        scenario.disk.fail_next(Fault::CutError, &dir(), 3);
        for _ in 0..3 {
            assert!(!scenario.append(&[1], 10, None).unwrap());
            assert!(!scenario.log.is_poisoned());
        }
        assert_eq!(scenario.log.end(), end);
        scenario.append_some(2);
        scenario.flush().unwrap();
        scenario.sync_journal().unwrap();
        scenario.power_cut(Keep::Random);
        let restart = scenario.restart();
        assert_eq!((restart.damage, restart.last_index), (None, 5), "seed {seed}");
        check::content(&scenario, scenario.log.end().offset);
    }
}

#[test]
fn write_failing_with_emfile_leaves_log_clean() {
    let mut scenario = Scenario::new(1, config());
    scenario.begin_epoch().unwrap();
    scenario.append_some(2);
    scenario.flush().unwrap();
    scenario.disk.fail_next(Fault::NoDescriptor, &dir(), 1);
    assert!(!scenario.append(&[1], 10, None).unwrap());
    assert!(
        !scenario.log.is_dirty(),
        "a flush would have to open the file as well, and take it for a failed sync"
    );
    scenario.disk.fail_next(Fault::NoDescriptor, &dir(), 1);
    scenario.log.retry_write(0);
    assert!(!scenario.log.is_dirty() && scenario.log.reader().refuses_writes());
    scenario.append_some(1);
    check::content(&scenario, 3);
}

#[test]
fn write_failure_is_reported_until_retry_succeeds() {
    for (fault, reason) in [
        (Fault::WriteError, "write"),
        (Fault::NoSpace, "no space left on the device"),
    ] {
        let mut scenario = Scenario::new(1, config());
        scenario.begin_epoch().unwrap();
        scenario.append_some(2);
        let reader = scenario.log.reader().clone();
        scenario.disk.fail_next(fault, &dir(), 2);
        assert!(!scenario.append(&[1], 10, None).unwrap());
        assert!(
            reader.refused().is_some_and(|it| it.contains(reason)),
            "{:?}",
            reader.refused()
        );
        scenario.log.retry_write(0);
        assert!(reader.refuses_writes(), "the disk still fails");
        scenario.log.retry_write(0);
        assert_eq!(reader.refused(), None);
        scenario.append_some(1);
        check::content(&scenario, 3);
    }
}

#[test]
fn kill_during_write_retry_leaves_no_corruption() {
    for step in 1..8 {
        for (is_cut, is_empty) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut scenario = Scenario::new(step, config());
            scenario.begin_epoch().unwrap();
            scenario.append_some(2);
            scenario.flush().unwrap();
            scenario.sync_journal().unwrap();
            scenario.disk.fail_next(Fault::NoSpace, &dir(), 1);
            let appended = match is_empty {
                true => scenario.append_built(crate::record_batch::skipping(1, 1).1, &[]),
                false => scenario.append(&[1], 500, None),
            };
            assert!(!appended.unwrap());
            scenario.disk.halt_at(scenario.disk.operations() + step);
            scenario.log.retry_write(0);
            scenario.disk.kill(is_cut);
            let restart = scenario.restart();
            assert_eq!((restart.damage, restart.last_index), (None, 3), "step {step}");
            check::content(&scenario, 2);
        }
    }
}

#[test]
fn read_failure_is_reported_until_retry_succeeds() {
    let scenario = Scenario::with_two_segments(config());
    let reader = scenario.log.reader().clone();
    scenario.disk.fail_next(Fault::ReadError, &scenario.path(0, LOG), 2);
    assert!(reader.read(0, reader.end(), 1 << 20).is_err());
    assert!(reader.refused().is_some_and(|it| it.contains("reads are failing")));
    reader.retry_read();
    assert!(reader.refused().is_some(), "the disk still fails");
    reader.retry_read();
    assert_eq!(reader.refused(), None);
}

#[test]
fn index_is_rebuilt_after_eio_but_not_after_emfile() {
    for (fault, is_rebuilt) in [(Fault::ReadError, true), (Fault::NoDescriptor, false)] {
        let mut scenario = Scenario::with_two_segments(config());
        scenario.commit(7);
        scenario.stop().unwrap();
        scenario.disk.kill(false);
        scenario.restart();
        let reader = scenario.log.reader().clone();
        let path = scenario.path(0, INDEX);
        let before = scenario.disk.operations();
        scenario.disk.fail_next(fault, &path, 2);
        let wanted = scenario.now_ms - 4;
        let found = reader.offset_for_timestamp(wanted, reader.end(), 1 << 20);
        assert_eq!(found.is_ok(), is_rebuilt, "{fault:?}: {found:?}");
        assert!(scenario.disk.operations() > before);
        scenario.disk.clear_faults();
        let found = reader.offset_for_timestamp(wanted, reader.end(), 1 << 20).unwrap();
        assert_eq!(found.unwrap().offset, 1);
    }
}

#[test]
fn index_files_are_created_with_the_segment() {
    let mut scenario = Scenario::new(1, config());
    let names = |scenario: &Scenario| (scenario.names(".index").len(), scenario.names(".timeindex").len());
    assert_eq!(names(&scenario), (1, 1));
    scenario.begin_epoch().unwrap();
    scenario.append_some(2);
    scenario.roll();
    assert_eq!(names(&scenario), (2, 2));
    scenario.append_some(2);
    scenario.flush().unwrap();
    scenario.sync_journal().unwrap();
    scenario.disk.kill(false);
    assert_eq!(scenario.restart().damage, None);
    let active = scenario.path(2, INDEX);
    assert!(crate::disk::Disk::open(&scenario.disk, &active).is_ok());
}

/// Large indexes are read block by block.
#[test]
fn lookups_work_in_multi_block_index() {
    let mut scenario = Scenario::new(
        1,
        LogConfig {
            index_interval_bytes: 0,
            segment_index_bytes: 10 << 20,
            ..LogConfig::default()
        },
    );
    scenario.begin_epoch().unwrap();
    for _ in 0..5_000 {
        scenario.now_ms += 2;
        scenario.append(&[scenario.now_ms], 1, None).unwrap();
    }
    scenario.roll();
    scenario.append_some(1);
    scenario.flush().unwrap();
    scenario.commit(scenario.last());
    let reader = scenario.log.reader().clone();
    let first = scenario.batches().next().unwrap().timestamps[0];
    for offset in (0..5_000).step_by(7).chain([508, 509, 510, 511, 4_999]) {
        let slice = reader.read(offset, reader.end(), 1).unwrap().unwrap();
        let bytes = slice.read().unwrap();
        assert_eq!(BatchHeader::parse(&bytes).unwrap().base_offset, offset);
        for early in [0, 1] {
            let found = reader.offset_for_timestamp(first + 2 * offset - early, reader.end(), 1 << 20);
            assert_eq!(found.unwrap().unwrap().offset, offset);
        }
        assert!(!reader.may_wait(offset));
    }
}
