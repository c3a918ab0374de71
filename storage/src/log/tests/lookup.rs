//! A corrupt index may slow lookups down, but never changes their results.

use super::super::*;
use super::model::check;
use super::random::Random;
use super::scenario::{Scenario, files};
use crate::disk::{Disk, read_file};

/// A cleanly stopped log of two segments, with batches of varying size that are all indexed.
fn stopped_log() -> Scenario {
    let config = LogConfig {
        index_interval_bytes: 0,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::new(1, config);
    scenario.begin_epoch().unwrap();
    for size in 0..24 {
        if size == 12 {
            scenario.roll();
        }
        scenario.now_ms += 3;
        let timestamps = vec![scenario.now_ms; 1 + size % 3];
        scenario.append(&timestamps, size * 37 % 100, None).unwrap();
    }
    scenario.flush().unwrap();
    scenario.commit(25);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    scenario
}

fn check_all_lookups(scenario: &Scenario, seed: u64) {
    let mut random = Random(seed + 1);
    check::content(scenario, scenario.log.end().offset);
    for _ in 0..60 {
        check::read(scenario, &mut random);
        check::times(scenario, &mut random);
    }
    let reader = scenario.log.reader();
    // The checks above tolerate errors as injected faults, so require success here.
    for offset in reader.start_offset()..reader.end_offset() {
        for max_bytes in [1, 200, 500] {
            reader.read(offset, reader.end(), max_bytes).unwrap().unwrap();
        }
    }
    for batch in scenario.batches() {
        let timestamp = batch.timestamps[0];
        let found = reader.offset_for_timestamp(timestamp, reader.end(), 1 << 20).unwrap();
        assert_eq!(found.unwrap().offset, batch.header.base_offset);
    }
}

#[test]
fn bit_flip_in_index_does_not_change_lookup_results() {
    let ends: Vec<(i64, &str)> = {
        let scenario = stopped_log();
        let bases: Vec<i64> = scenario
            .log
            .reader()
            .segments()
            .iter()
            .map(|it| it.base_offset())
            .collect();
        bases
            .iter()
            .flat_map(|&base| [(base, INDEX), (base, TIME_INDEX)])
            .collect()
    };
    assert_eq!(ends.len(), 4);
    for (base, suffix) in ends {
        let len = read_file(&stopped_log().disk, &stopped_log().path(base, suffix))
            .unwrap()
            .len();
        assert!(len >= 80, "{len} bytes of {suffix}");
        for at in (0..len as u64).flat_map(|at| [(at, 0), (at, 3), (at, 7)]) {
            let mut scenario = stopped_log();
            scenario
                .disk
                .flip_bit(&scenario.path(base, suffix), at.0, at.1)
                .unwrap();
            scenario.disk.drop_cache();
            let restart = scenario.restart();
            assert_eq!(restart.damage, None, "{base} {suffix} {at:?}");
            check_all_lookups(&scenario, at.0);
        }
    }
}

#[test]
fn truncated_index_does_not_change_lookup_results() {
    let intact = stopped_log();
    for segment in intact.log.reader().segments().iter() {
        for path in [INDEX, TIME_INDEX].map(|suffix| intact.path(segment.base_offset(), suffix)) {
            for len in 0..read_file(&intact.disk, &path).unwrap().len() as u64 {
                let mut scenario = stopped_log();
                scenario.disk.open(&path).unwrap().set_len(len).unwrap();
                assert_eq!(scenario.restart().damage, None, "{path:?} at {len}");
                check_all_lookups(&scenario, len);
            }
        }
    }
}

#[test]
fn invalid_index_file_is_rebuilt_after_lookup() {
    let mut scenario = stopped_log();
    let second = scenario.log.reader().segments()[1].base_offset();
    // Slightly change a middle entry of each file, so that the entries stay sorted.
    for base in [0, second] {
        scenario
            .disk
            .flip_bit(&scenario.path(base, INDEX), 5 * 8 + 7, 0)
            .unwrap();
    }
    scenario.disk.drop_cache();
    assert!(!verify::verify(&files(&scenario.disk)).unwrap().findings.is_empty());
    scenario.restart();
    check_all_lookups(&scenario, 1);
    let wrong = |scenario: &Scenario| {
        let findings = verify::verify(&files(&scenario.disk)).unwrap().findings;
        findings.iter().map(|finding| finding.file.clone()).collect::<Vec<_>>()
    };
    // The sealed index is already repaired. The writer repairs the active one when it next writes it.
    assert!(
        wrong(&scenario)
            .iter()
            .all(|file| file.contains(&format!("{second:020}")))
    );
    scenario.append_some(2);
    check_all_lookups(&scenario, 2);
    scenario.roll();
    scenario.append_some(2);
    scenario.flush().unwrap();
    check_all_lookups(&scenario, 3);
    assert_eq!(wrong(&scenario), Vec::<String>::new());
    scenario.commit(scenario.last());
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    assert_eq!(scenario.restart().damage, None);
    check_all_lookups(&scenario, 4);
}

#[test]
fn corrupt_indexed_batch_is_reported_and_index_file_is_kept() {
    let mut scenario = stopped_log();
    let start = scenario.entries[6].batch.as_ref().unwrap().start;
    assert_eq!(start.segment_base, 0);
    let before = read_file(&scenario.disk, &scenario.path(0, INDEX)).unwrap();
    scenario.restart();
    scenario
        .disk
        .flip_bit(&scenario.path(0, LOG), start.position + 16, 0)
        .unwrap();
    scenario.disk.drop_cache();
    let reader = scenario.log.reader();
    for _ in 0..2 {
        let error = reader.read(start.offset, reader.end(), 100).unwrap_err();
        assert!(
            matches!(&error, LogError::Damaged(damage) if damage.position == start.position),
            "{error}"
        );
    }
    assert!(reader.read(start.offset - 1, reader.end(), 100).unwrap().is_some());
    assert_eq!(read_file(&scenario.disk, &scenario.path(0, INDEX)).unwrap(), before);
}

/// A lookup by time checks the largest timestamp of each of possibly tens of thousands of segments.
#[test]
fn timestamp_lookup_keeps_only_the_needed_index_loaded() {
    let mut scenario = stopped_log();
    scenario.restart();
    let reader = scenario.log.reader();
    let in_memory = || reader.segments().iter().filter(|it| it.has_index_in_memory()).count();
    let find = |timestamp| reader.offset_for_timestamp(timestamp, reader.end(), 1 << 20).unwrap();
    assert_eq!((find(i64::MAX), in_memory()), (None, 0));
    assert!(find(0).is_some());
    assert_eq!(in_memory(), 1);
}
