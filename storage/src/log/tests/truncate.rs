//! Tests of truncating uncommitted entries.

use super::super::*;
use super::model::check;
use super::scenario::Scenario;
use crate::disk::simulated::Keep;

#[test]
fn truncation_across_segments_survives_immediate_power_loss() {
    for index in 2..=7 {
        let mut scenario = Scenario::with_two_segments(LogConfig::default());
        scenario.truncate(index).unwrap();
        scenario.power_cut(Keep::Nothing);
        let restart = scenario.restart();
        assert_eq!((restart.last_index, restart.damage), (index - 1, None));
        check::content(&scenario, index as i64 - 2);
        check::state(&scenario, false);
    }
}

#[test]
fn truncation_to_segment_boundary_leaves_next_segment_empty() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.truncate(5).unwrap();
    assert_eq!(scenario.names(LOG).len(), 2);
    let empty = LogPosition {
        offset: 3,
        segment_base: 3,
        position: 0,
    };
    assert_eq!(scenario.log.end(), empty);
}

#[test]
fn indexes_stay_valid_after_truncation_into_sealed_segment() {
    let config = LogConfig {
        index_interval_bytes: 0,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::with_two_segments(config);
    scenario.truncate(4).unwrap();
    scenario.begin_epoch().unwrap();
    scenario.append_some(4);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    assert_eq!(scenario.restart().stop, StopKind::Clean);
    check::content(&scenario, 6);
    let verified = verify::verify(scenario.log.reader().files()).unwrap();
    assert_eq!((verified.damage, verified.findings), (None, vec![]));
}

#[test]
fn crash_during_truncation_leaves_no_gap() {
    for step in 1..30 {
        for is_kill in [true, false] {
            let mut scenario = Scenario::with_two_segments(LogConfig::default());
            scenario.roll();
            scenario.append_some(2);
            scenario.disk.halt_at(scenario.disk.operations() + step);
            let _ = scenario.truncate(3);
            match is_kill {
                true => scenario.disk.kill(true),
                false => scenario.power_cut(Keep::Random),
            }
            let restart = scenario.restart();
            assert_eq!(restart.damage, None, "step {step}");
            assert!(restart.last_index >= 2, "step {step}");
            check::content(&scenario, restart.last_index as i64 - 1);
        }
    }
}

#[test]
fn truncation_invalidates_flush_in_progress() {
    let mut scenario = Scenario::new(1, LogConfig::default());
    scenario.begin_epoch().unwrap();
    scenario.append_some(4);
    let flush = scenario.log.take_flush(true).unwrap();
    let to = scenario.end_of(3);
    scenario.log.truncate_to(to).unwrap();
    flush.sync().unwrap();
    flush.finish();
    assert!(!scenario.log.is_current(&flush));
    assert_eq!(scenario.names(SNAPSHOT), Vec::<String>::new());
}

#[test]
fn truncation_durably_removes_later_snapshots() {
    let mut scenario = Scenario::new(1, LogConfig::default());
    scenario.begin_epoch().unwrap();
    for _ in 0..2 {
        scenario
            .append(&[1], 10, Some((7, 0, scenario.last() as i32 - 1)))
            .unwrap();
        scenario.take_flush(true);
        scenario.complete_flush().unwrap();
    }
    scenario.truncate(3).unwrap();
    assert_eq!(scenario.names(SNAPSHOT), ["00000000000000000001.snapshot"]);
    scenario.power_cut(Keep::Nothing);
    scenario.restart();
    assert_eq!(scenario.names(SNAPSHOT), ["00000000000000000001.snapshot"]);
    check::producers(&scenario, false);
}

#[test]
#[should_panic(expected = "truncation below the high watermark")]
fn truncation_below_high_watermark_panics() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.commit(7);
    let to = scenario.end_of(6);
    let _ = scenario.log.truncate_to(to);
}
