//! Runs a lagging consumer's next fetch before it asks. That loads the range from the disk and verifies it, while the consumer is busy
//! with the last one.
//!
//! Invariant: a range is used once, and only by a fetch that would have returned and verified no other bytes.

use std::sync::Arc;

use parking_lot::Mutex;

use super::read_committed::segment_index;
use super::reader::{Fetched, LogPosition, LogReader};
use super::segment::Segment;
use crate::planted::Bug;

/// The ranges per segment: one for each consumer.
const CAPACITY: usize = 8;

/// The result of a fetch, without the file.
#[derive(Debug)]
struct VerifiedRange {
    /// The fetch's offset and `max_bytes`.
    request: (i64, u64),
    start: LogPosition,
    len: u64,
    next_offset: Option<i64>,
    record_count: u64,
    has_valid_crcs: bool,
}

/// The ranges of a segment that were read ahead, oldest first.
#[derive(Debug, Default)]
pub(super) struct VerifiedRanges(Mutex<Vec<VerifiedRange>>);

impl VerifiedRanges {
    pub(super) fn clear(&self) {
        *self.0.lock() = Vec::new();
    }
}

impl LogReader {
    /// Prepares [`Self::fetch_verified`] if `verifies_crcs`, and otherwise [`Self::fetch_checked`]. That fetch reports any error.
    pub fn read_ahead(&self, from: i64, max_bytes: u64, verifies_crcs: bool) {
        let (segments, limit) = (self.segments(), self.high_watermark());
        let fetched = match verifies_crcs {
            true => self.fetch_verified(from, limit, max_bytes),
            false => self.fetch_checked(from, limit, max_bytes),
        };
        // A fetch that reached the limit would return more later.
        let Some(fetched) = fetched.ok().flatten().filter(|it| it.available > max_bytes) else {
            return;
        };
        let segment = &segments[segment_index(&segments, from)];
        if Arc::ptr_eq(segment.file(), &fetched.slice.file) {
            let mut ranges = segment.read_ahead.0.lock();
            if ranges.len() == CAPACITY {
                ranges.remove(0);
            }
            ranges.push(VerifiedRange {
                request: (from, max_bytes),
                start: fetched.start,
                len: fetched.slice.len,
                next_offset: fetched.next_offset,
                record_count: fetched.record_count,
                has_valid_crcs: fetched.has_valid_crcs,
            });
        }
    }
}

impl Segment {
    /// The result of a fetch that was run ahead, if it ends by byte `end`. It has had at least the checks of [`LogReader::fetch_checked`].
    pub(super) fn take_read_ahead(&self, request: (i64, u64), limit: LogPosition, end: u64) -> Option<Fetched> {
        let is_wanted = |it: &mut VerifiedRange| it.request == request && it.start.position + it.len <= end;
        let range = self.read_ahead.0.lock().extract_if(.., is_wanted).next()?;
        Some(Fetched {
            slice: self.slice(range.start.position, range.len),
            available: end - range.start.position,
            is_older: self.base_offset() < limit.segment_base,
            aborted: Vec::new(),
            next_offset: range.next_offset,
            start: range.start,
            record_count: range.record_count,
            has_valid_crcs: range.has_valid_crcs || Bug::ReadAheadSkipsChecksum.is_planted(),
        })
    }
}
