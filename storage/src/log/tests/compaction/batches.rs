//! Tests `BatchReader` from every start offset, with a bit flip at every position.

use super::super::super::*;
use super::super::scenario::Scenario;

const BATCHES: usize = 12;
const CHUNK: usize = 200;

fn segment_of_batches() -> Scenario {
    let config = LogConfig {
        index_interval_bytes: 100,
        ..LogConfig::default()
    };
    let mut scenario = Scenario::new(1, config);
    scenario.begin_epoch().expect("a healthy disk");
    for at in 0..BATCHES as i64 {
        let timestamps: Vec<i64> = (0..=at % 3).map(|it| 1_000 + at * 10 + it).collect();
        assert!(scenario.append(&timestamps, 20, None).expect("a healthy disk"));
    }
    scenario.roll();
    scenario.append_some(1);
    scenario.flush().expect("a healthy disk");
    scenario.commit(scenario.last());
    scenario
}

/// Scans from `offset`. Returns the base offsets of the valid batches, and the position of any corruption.
fn read_from(scenario: &Scenario, offset: i64, limit: usize) -> (Vec<i64>, Option<LogPosition>) {
    let reader = scenario.log.reader();
    let segments = reader.segments();
    let end = segments[1].base_offset();
    let mut batches = BatchReader::from_offset(reader, segments[0].clone(), offset, end, CHUNK).expect("readable");
    let mut found = Vec::new();
    for _ in 0..limit {
        match batches.next(reader).expect("readable") {
            NextBatch::Batch { header, .. } => found.push(header.base_offset),
            NextBatch::End => return (found, None),
            NextBatch::Corrupt(damage, end) => {
                assert_eq!((damage.offset, damage.position), (end.offset, end.position));
                return (found, Some(end));
            }
        }
    }
    panic!("from {offset} on it never ends");
}

#[test]
fn mid_segment_scan_reports_position_of_first_corrupt_batch() {
    let intact = segment_of_batches();
    let size = intact.log.reader().segments()[0].size();
    let end = intact.log.reader().segments()[1].base_offset();
    let bases: Vec<_> = intact.batches().take(BATCHES).map(|it| it.header.base_offset).collect();
    for offset in 0..end {
        let (found, damage) = read_from(&intact, offset, BATCHES + 1);
        assert_eq!(damage, None);
        let holds = bases.partition_point(|&base| base <= offset) - 1;
        assert!(
            found.contains(&bases[holds]) && found.ends_with(&bases[holds..]),
            "from {offset}: {found:?}"
        );
    }
    for position in 0..size {
        let scenario = segment_of_batches();
        let path = scenario.path(0, LOG);
        scenario
            .disk
            .flip_bit(&path, position, (position % 8) as u8)
            .expect("there");
        scenario.disk.drop_cache();
        let batches: Vec<_> = scenario.batches().take(BATCHES).collect();
        let bad = batches.partition_point(|batch| batch.start.position <= position) - 1;
        let bad = batches[bad];
        for offset in 0..end {
            let (_, damage) = read_from(&scenario, offset, 2 * BATCHES + 1);
            let holds = batches.partition_point(|batch| batch.header.base_offset <= offset) - 1;
            match damage {
                Some(damage) => assert_eq!(damage, bad.start, "byte {position}, from {offset}"),
                // The corruption precedes the start of this scan.
                None => assert!(
                    batches[holds].start.position > bad.start.position,
                    "byte {position}, from {offset}"
                ),
            }
        }
    }
}
