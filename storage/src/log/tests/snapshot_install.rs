//! Snapshot transfers and verified fetches must never pass on corrupt batches.

use std::path::Path;
use std::sync::Arc;

use super::super::*;
use super::scenario::Scenario;
use crate::disk::SimulatedDisk;
use crate::journal::CleanedSegment;
use crate::producer_state::ProducerStates;

fn source() -> Scenario {
    let mut scenario = Scenario::with_two_segments(LogConfig::default());
    scenario.commit(7);
    scenario
}

/// The segments of a log, each with its bytes.
fn segments(reader: &LogReader) -> Vec<(Outline, Vec<u8>)> {
    let segments = reader.segments();
    let ends = segments
        .iter()
        .skip(1)
        .map(|it| it.base_offset())
        .chain([reader.end_offset()]);
    let read = segments.iter().zip(ends).map(|(segment, end_offset)| {
        let (file, size) = (segment.file().clone(), segment.size());
        let outline = Outline {
            base_offset: segment.base_offset(),
            end_offset,
            size,
            stamps: None,
        };
        (
            outline,
            Slice {
                file,
                position: 0,
                len: size,
            }
            .read()
            .unwrap(),
        )
    });
    read.collect()
}

fn begin(disk: &SimulatedDisk, reader: &LogReader, kept: &[Outline]) -> IncomingLog {
    let files = LogFiles::new(Arc::new(disk.clone()), "/data/topic-0".into());
    let producers = ProducerStates::new(1).encode_snapshot();
    IncomingLog::begin(&files, kept, &reader.epoch_starts(i64::MAX), (&producers, 0), 0).unwrap()
}

/// Sends the bytes that the receiver lacks. Returns the installed segments and the number of bytes sent.
fn transfer(
    mut log: IncomingLog,
    segments: &[(Outline, Vec<u8>)],
) -> Result<(Vec<CleanedSegment>, usize), IncomingError> {
    let mut sent = 0;
    for (outline, bytes) in segments {
        let kept = log.left_of(outline)?.map_or(0, |left| left.len);
        log.begin_segment(*outline, kept)?;
        bytes[kept as usize..]
            .chunks(50)
            .try_for_each(|piece| log.write(piece))?;
        log.end_segment()?;
        sent += bytes.len() - kept as usize;
    }
    Ok((log.finish(segments[segments.len() - 1].0.end_offset)?, sent))
}

#[test]
fn snapshot_transfer_resumes_from_any_position() {
    let source = source();
    let (reader, segments) = (source.log.reader(), segments(source.log.reader()));
    let outlines: Vec<_> = segments.iter().map(|(outline, _)| *outline).collect();
    let (whole, _) = transfer(begin(&SimulatedDisk::new(1), reader, &[]), &segments).unwrap();
    let [(first, first_bytes), (second, bytes)] = &segments[..] else {
        panic!("there are two")
    };
    for broken_at in 0..bytes.len() {
        let disk = SimulatedDisk::new(1);
        let mut log = begin(&disk, reader, &[]);
        log.begin_segment(*first, 0).unwrap();
        log.write(first_bytes).and_then(|()| log.end_segment()).unwrap();
        log.begin_segment(*second, 0).unwrap();
        log.write(&bytes[..broken_at]).unwrap();
        log.pause().unwrap();

        let (taken, sent) = transfer(begin(&disk, reader, &outlines), &segments).unwrap();
        let starts = source
            .batches()
            .map(|batch| batch.start)
            .filter(|it| it.segment_base > 0);
        let kept = starts
            .map(|it| it.position as usize)
            .filter(|at| *at <= broken_at)
            .max();
        assert_eq!((&taken, Some(bytes.len() - sent)), (&whole, kept), "at {broken_at}");
    }
}

#[test]
fn resumed_transfer_drops_segments_the_leader_deleted() {
    let (source, disk) = (source(), SimulatedDisk::new(1));
    let (reader, segments) = (source.log.reader(), segments(source.log.reader()));
    transfer(begin(&disk, reader, &[]), &segments).unwrap();
    begin(&disk, reader, &[segments[1].0]);
    let names = disk.peek_names(Path::new("/data/topic-0.install")).unwrap();
    assert_eq!(names, [format!("{:020}.log", segments[1].0.base_offset)]);
}

#[test]
fn snapshot_install_rejects_any_flipped_bit() {
    let source = source();
    let (reader, intact) = (source.log.reader(), segments(source.log.reader()));
    for (segment, at) in (0..2).flat_map(|i| (0..intact[i].1.len()).map(move |at| (i, at))) {
        let mut segments = intact.clone();
        segments[segment].1[at] ^= 1 << (at % 8);
        let taken = transfer(begin(&SimulatedDisk::new(1), reader, &[]), &segments);
        assert!(
            matches!(taken, Err(IncomingError::Wrong(_))),
            "byte {at} of segment {segment}: {taken:?}"
        );
    }
}

#[test]
fn verified_fetch_rejects_any_flipped_bit() {
    for at in 0..segments(source().log.reader())[0].1.len() {
        let source = source();
        let reader = source.log.reader();
        let fetch = || reader.fetch_verified(0, reader.high_watermark(), u64::MAX);
        assert_eq!(fetch().unwrap().unwrap().slice.len, reader.segments()[0].size());
        source
            .disk
            .flip_bit(&source.path(0, LOG), at as u64, (at % 8) as u8)
            .unwrap();
        source.disk.drop_cache();
        assert!(matches!(fetch(), Err(LogError::Damaged(_))), "byte {at}");
        assert!(reader.suspected().is_some(), "byte {at}");
    }
}
