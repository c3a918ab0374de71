//! Tests of retention and DeleteRecords.

use super::super::*;
use super::model::check;
use super::scenario::Scenario;
use crate::disk::simulated::{CrashOptions, Keep};

fn expired() -> Scenario {
    let config = LogConfig {
        retention_ms: 1_000,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::with_two_segments(config);
    scenario.now_ms += 2_000;
    scenario
}

#[test]
fn retention_keeps_uncommitted_segments() {
    let mut scenario = expired();
    assert!(!scenario.run_retention().unwrap());
    scenario.commit(4);
    assert!(scenario.run_retention().unwrap());
    assert_eq!(scenario.log.reader().start_offset(), 3);
}

#[test]
fn expired_active_segment_is_deleted_and_offsets_continue() {
    let mut scenario = expired();
    scenario.commit(7);
    assert!(scenario.run_retention().unwrap());
    let reader = scenario.log.reader().clone();
    assert_eq!((reader.start_offset(), reader.end_offset(), reader.size()), (6, 6, 0));
    assert_eq!(scenario.names(DELETED).len(), 6);
    scenario.delete_pending();
    assert_eq!(scenario.names(DELETED), Vec::<String>::new());
    scenario.append_some(1);
    assert_eq!(scenario.log.end().offset, 7);
    assert!(matches!(
        reader.read(5, reader.end(), 1),
        Err(LogError::OutOfRange { .. })
    ));
}

#[test]
fn sealed_segments_below_log_start_are_deleted_under_any_policy() {
    let config = LogConfig {
        delete: false,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::with_two_segments(config);
    scenario.commit(7);
    scenario.flush().unwrap();
    scenario.delete_records(2).unwrap();
    assert!(!scenario.run_retention().unwrap());
    scenario.delete_records(6).unwrap();
    assert!(scenario.run_retention().unwrap());
    assert_eq!(scenario.log.reader().segments().len(), 1);
    assert!(!scenario.run_retention().unwrap());
    let reader = scenario.log.reader();
    assert_eq!((reader.start_offset(), reader.end_offset()), (6, 6));
}

#[test]
fn delete_records_validates_offset_and_survives_crash() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.commit(4);
    scenario.flush().unwrap();
    let mark = scenario.log.reader().high_watermark().offset;
    for wrong in [-1, mark + 1, i64::MAX, i64::MIN] {
        let refused = scenario.log.plan_start(wrong);
        assert!(matches!(refused, Err(LogError::OutOfRange { .. })), "{wrong}");
    }
    scenario.delete_records(2).unwrap();
    scenario.delete_records(1).unwrap();
    assert_eq!(scenario.log.reader().start_offset(), 2);
    scenario.disk.crash(CrashOptions {
        data: Keep::Nothing,
        names: Keep::Nothing,
    });
    scenario.restart();
    let reader = scenario.log.reader();
    assert_eq!(reader.start_offset(), 2);
    assert!(matches!(
        reader.read(1, reader.end(), 1),
        Err(LogError::OutOfRange { start: 2, .. })
    ));
    assert!(reader.read(2, reader.end(), 1).unwrap().is_some());
}

#[test]
fn size_retention_deletes_oldest_segments_down_to_limit() {
    let config = LogConfig {
        retention_bytes: 700,
        retention_ms: -1,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::with_two_segments(config);
    scenario.commit(7);
    let size = scenario.log.reader().size();
    assert!(size > 700);
    let first = scenario.log.reader().segments()[0].size();
    assert_eq!(scenario.run_retention().unwrap(), size - first >= 700);
    scenario.roll();
    scenario.append_some(3);
    scenario.flush().unwrap();
    scenario.commit(10);
    while scenario.run_retention().unwrap() {}
    let sizes: Vec<u64> = scenario
        .log
        .reader()
        .segments()
        .iter()
        .map(|segment| segment.size())
        .collect();
    let total: u64 = sizes.iter().sum();
    assert!(total - sizes[0] < 700, "{sizes:?}");
}

#[test]
fn recovery_completes_interrupted_retention() {
    for step in 1..40 {
        for keep in [Keep::Nothing, Keep::Random, Keep::Everything] {
            let mut scenario = expired();
            scenario.commit(7);
            scenario.disk.halt_at(scenario.disk.operations() + step);
            let _ = scenario.run_retention();
            scenario.power_cut(keep);
            let restart = scenario.restart();
            assert_eq!((restart.damage, restart.last_index), (None, 7), "step {step}");
            let start = scenario.log.reader().start_offset();
            assert!([0, 6].contains(&start), "step {step}: {start}");
            check::content(&scenario, 6);
            check::state(&scenario, true);
            // The term must survive the removal of its first entry.
            scenario.append_some(1);
            scenario.flush().unwrap();
            scenario.power_cut(Keep::Nothing);
            assert_eq!(scenario.restart().last_index, 8);
        }
    }
}
