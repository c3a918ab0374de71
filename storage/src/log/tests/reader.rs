//! Tests of log reads and their offset and size limits.

use super::super::*;
use super::scenario::Scenario;

#[test]
fn read_stops_at_limit_on_segment_boundary() {
    let scenario = Scenario::with_two_segments(LogConfig::default());
    let reader = scenario.log.reader();
    // The end of the sealed segment, and the start of the next, are the same offset.
    let sealed_end = scenario.end_of(4);
    let next_start = LogPosition {
        offset: 3,
        segment_base: 3,
        position: 0,
    };
    assert_eq!(sealed_end.offset, 3);
    for limit in [sealed_end, next_start] {
        assert!(reader.read(3, limit, u64::MAX).unwrap().is_none());
        let slice = reader.read(0, limit, u64::MAX).unwrap().unwrap();
        assert_eq!((slice.position, slice.len), (0, sealed_end.position));
        // An offset between the limit and the log end gives an empty result, not an error.
        assert!(reader.read(4, limit, 1).unwrap().is_none());
        let beyond = reader.end_offset() + 1;
        assert!(matches!(
            reader.read(beyond, limit, 1),
            Err(LogError::OutOfRange { .. })
        ));
    }
    let slice = reader.read(3, reader.end(), u64::MAX).unwrap().unwrap();
    assert_eq!((slice.position, slice.len), (0, reader.end().position));
}

#[test]
fn first_batch_is_returned_even_if_it_exceeds_max_bytes() {
    let scenario = Scenario::with_two_segments(LogConfig::default());
    let reader = scenario.log.reader();
    let size = scenario.batches().next().unwrap().bytes.len() as u64;
    for max_bytes in [0, 1, size, size + 1] {
        assert_eq!(reader.read(0, reader.end(), max_bytes).unwrap().unwrap().len, size);
    }
}

#[test]
fn a_checked_fetch_ends_at_the_same_batch_as_an_unchecked_one() {
    let scenario = Scenario::with_two_segments(LogConfig::default());
    let reader = scenario.log.reader();
    let range = |fetched: Option<Fetched>| fetched.map(|it| (it.slice.position, it.slice.len));
    for from in 0..reader.end_offset() {
        for max_bytes in (0..reader.size()).chain([u64::MAX]) {
            let checked = reader.fetch_checked(from, reader.end(), max_bytes).unwrap();
            let unchecked = reader.fetch(from, reader.end(), max_bytes).unwrap();
            let verified = reader.fetch_verified(from, reader.end(), max_bytes).unwrap();
            assert_eq!(
                verified.as_ref().map(Fetched::record_count),
                checked.as_ref().map(Fetched::record_count)
            );
            assert_eq!(range(checked), range(unchecked), "{max_bytes} bytes from {from}");
        }
    }
}

#[test]
fn missing_indexes_are_rebuilt() {
    let config = LogConfig {
        index_interval_bytes: 0,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::with_two_segments(config);
    scenario.stop().unwrap();
    scenario.disk.kill(false);
    for suffix in [INDEX, TIME_INDEX] {
        crate::disk::Disk::remove_file(&scenario.disk, &scenario.path(0, suffix)).unwrap();
    }
    scenario.restart();
    let reader = scenario.log.reader().clone();
    let found = reader
        .offset_for_timestamp(scenario.now_ms - 4, reader.end(), 1 << 20)
        .unwrap()
        .unwrap();
    assert_eq!((found.offset, found.timestamp), (1, scenario.now_ms - 4));
    let newest = reader.max_timestamp(reader.end(), 1 << 20).unwrap().unwrap();
    assert_eq!(newest.offset, 5);
    let verified = verify::verify(reader.files()).unwrap();
    assert_eq!((verified.damage, verified.findings), (None, vec![]));
    assert_eq!(scenario.names(".index").len(), 2);
}

#[test]
fn timestamp_lookup_ignores_uncommitted_records() {
    let scenario = Scenario::with_two_segments(LogConfig::default());
    let reader = scenario.log.reader();
    let limit = scenario.end_of(6);
    assert_eq!(
        reader.offset_for_timestamp(scenario.now_ms, limit, 1 << 20).unwrap(),
        None
    );
    let newest = reader.max_timestamp(limit, 1 << 20).unwrap().unwrap();
    assert_eq!((newest.offset, newest.timestamp), (4, scenario.now_ms - 1));
}

#[test]
fn may_wait_is_true_until_index_is_loaded() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    let reader = scenario.log.reader().clone();
    assert!(!reader.may_wait(0), "nothing is committed that could be read");
    scenario.commit(7);
    assert!(
        reader.may_wait(0),
        "the index of a sealed segment is mapped at first use"
    );
    reader.read(0, reader.end(), u64::MAX).unwrap();
    assert!(!reader.may_wait(0));
    assert!(!reader.may_wait(reader.end_offset()));
}

#[test]
fn cached_read_position_gives_the_same_result() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    let reader = scenario.log.reader().clone();
    scenario.commit(7);
    let (end, size) = (reader.end(), scenario.batches().next().unwrap().bytes.len() as u64);
    let first = reader.read(0, end, size).unwrap().unwrap();
    let plain = reader.read(1, end, size).unwrap().unwrap();
    assert_eq!(plain.position, first.position + first.len);
    reader.read(0, end, size + 1).unwrap();
    assert_eq!(reader.segments()[0].read_positions.position_of(1), Some(plain.position));
    let marked = reader.read(1, end, size).unwrap().unwrap();
    assert_eq!((marked.position, marked.len), (plain.position, plain.len));
    // The index is still needed to find the end of the read.
    reader.release_idle_indexes();
    reader.release_idle_indexes();
    assert!(reader.may_wait(1));
}

#[test]
fn read_position_is_not_cached_above_high_watermark() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    let reader = scenario.log.reader().clone();
    reader.read(3, reader.end(), u64::MAX).unwrap();
    assert_eq!(
        reader.segments()[1].read_positions.position_of(reader.end_offset()),
        None
    );
    scenario.commit(7);
    reader.read(3, reader.end(), u64::MAX).unwrap();
    assert!(
        reader.segments()[1]
            .read_positions
            .position_of(reader.end_offset())
            .is_some()
    );
}

#[test]
fn lagging_follower_can_read_below_log_start_offset() {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.commit(4);
    scenario.flush().unwrap();
    scenario.delete_records(2).unwrap();
    let reader = scenario.log.reader();
    assert!(matches!(
        reader.read(0, reader.end(), 1),
        Err(LogError::OutOfRange { .. })
    ));
    let slice = reader.read_for_replica(0).unwrap().unwrap();
    assert_eq!(slice.read().unwrap(), scenario.batches().next().unwrap().bytes);
}
