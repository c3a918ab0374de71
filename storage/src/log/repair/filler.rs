//! The batches that cover the offsets discarded by a repair.
//!
//! A transaction that is open at the truncation point may have lost its marker or some records. It gets an abort
//! marker, or its producer's next commit would make its records visible.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::error::{LogError, io_error};
use super::super::files::{LOG, LogFiles};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::reader::LogPosition;
use crate::record_batch::{BatchHeader, Marker, PREFIX_LEN, prefix, without_records};

/// The last batch of each transaction that is open at `end`. The log before `end` is verified.
pub(super) fn open_transactions(
    files: &LogFiles,
    segments: &[(i64, u64)],
    end: LogPosition,
) -> Result<Vec<BatchHeader>, LogError> {
    let mut open = BTreeMap::new();
    for &(base, size) in segments.iter().filter(|(base, _)| *base <= end.segment_base) {
        let path = files.path(base, LOG);
        let io = io_error("read", &path);
        let until = if base == end.segment_base { end.position } else { size };
        let mut walk = HeaderWalk::full_scan(files.disk.open(&path).map_err(io)?, 0..until);
        while let Step::Batch { header, .. } = walk.step().map_err(io)? {
            if header.attributes.is_control() {
                open.remove(&header.producer_id);
            } else if header.is_of_transaction() {
                open.insert(header.producer_id, header);
            }
        }
    }
    Ok(open.into_values().collect())
}

/// Builds an empty batch followed by abort markers to cover `from..until`, and returns the new log end. The markers use
/// the last lost offsets, and new ones only if too few were lost. A segment spans at most 2³¹ offsets; lost offsets
/// beyond that are reused.
pub(super) fn build_filler_batches(
    from: LogPosition,
    until: i64,
    term: u64,
    open: &[BatchHeader],
) -> (LogPosition, Vec<Bytes>) {
    let until = until.min(from.segment_base + i64::from(i32::MAX));
    let first_marker = from.offset.max(until - open.len() as i64);
    let empty = (first_marker > from.offset).then(|| without_records(from.offset, first_marker, term as i32));
    let markers = open.iter().zip(first_marker..).map(|(last, offset)| {
        let marker = Marker {
            producer_id: last.producer_id,
            producer_epoch: last.producer_epoch,
            // Epoch 0 fences no coordinator.
            coordinator_epoch: 0,
            commits: false,
        };
        let batch = marker.batch(last.max_timestamp);
        let stamp = prefix(offset, batch.header.batch_length, term as i32);
        Bytes::from([&stamp[..], &batch.bytes[PREFIX_LEN..]].concat())
    });
    let batches: Vec<_> = empty.into_iter().chain(markers).collect();
    let end = LogPosition {
        offset: first_marker + open.len() as i64,
        position: from.position + batches.iter().map(|b| b.len() as u64).sum::<u64>(),
        ..from
    };
    (end, batches)
}
