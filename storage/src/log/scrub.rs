//! Scrubbing: verifies a log in steps, bypassing the page cache, to find corruption before a consumer does.
//!
//! Invariant: only synced, committed data is checked. Only compaction changes such data, so any invalid batch, and any
//! offset gap in an uncompacted segment, is corruption.

use std::sync::Arc;

use super::batch_reader::BatchCursor;
use super::error::{Corruption, LogError};
use super::read_committed::segment_index;
use super::reader::{LogPosition, LogReader};
use super::recovery::read_batch;
use super::segment::Segment;

/// The progress of a scrub.
#[derive(Debug, Clone, Default)]
pub struct Scrub {
    /// Where the next batch begins.
    next: LogPosition,
    /// The segment being read, and its validation state.
    current: Option<(Arc<Segment>, BatchCursor)>,
}

/// The result of a scrub step.
#[derive(Debug, PartialEq, Eq)]
pub enum Scrubbed {
    /// This many bytes were verified, and more remain.
    More(u64),
    /// This many bytes were verified, and the scrub is complete.
    End(u64),
    /// The first corruption, and the end of the valid batches.
    Damaged(Corruption, LogPosition),
}

impl Scrub {
    /// Starts at the given batch boundary.
    pub(super) fn from(next: LogPosition) -> Self {
        Scrub { next, current: None }
    }

    /// Starts at the beginning of a segment.
    pub fn of_segment(base_offset: i64) -> Self {
        Scrub::from(LogPosition::segment_start(base_offset))
    }

    /// Whether the scrub has verified the batch at `at`.
    pub fn is_past(&self, at: LogPosition) -> bool {
        (self.next.segment_base, self.next.position) > (at.segment_base, at.position)
    }

    /// Verifies about `budget` bytes, and at least one batch, below `limit`, which must be synced and committed. The
    /// step can be retried after an I/O error.
    pub fn step(&mut self, reader: &LogReader, limit: LogPosition, budget: u64) -> Result<Scrubbed, LogError> {
        let segments = reader.segments();
        let mut bytes = 0;
        loop {
            let Some(index) = self.seek_segment(&segments) else {
                return Ok(Scrubbed::End(bytes));
            };
            let segment = &segments[index];
            let end = match segment.base_offset().cmp(&limit.segment_base) {
                std::cmp::Ordering::Less => segment.size(),
                std::cmp::Ordering::Equal if segment.cleaned().is_none() => limit.position,
                std::cmp::Ordering::Equal => segment.size(),
                std::cmp::Ordering::Greater => return Ok(Scrubbed::End(bytes)),
            };
            let following = segments.get(index + 1).map(|next| next.base_offset());
            let end_offset = following.unwrap_or(i64::MAX);
            while self.next.position < end {
                if bytes >= budget {
                    return Ok(Scrubbed::More(bytes));
                }
                let Some((_, cursor)) = &mut self.current else { break };
                let read = || read_batch(segment, self.next.position, true);
                // Reread an invalid batch, to rule out a transient misread.
                let header = read().and_then(|header| if header.is_ok() { Ok(header) } else { read() });
                let header = header.map_err(reader.files.error("read", segment.base_offset()))?;
                let valid_end = header
                    .as_ref()
                    .map_or(self.next, |h| cursor.end_of_valid_batches(h, self.next));
                match header.and_then(|h| cursor.check_header(segment, reader, &h, end_offset).map(|()| h)) {
                    Ok(header) => {
                        cursor.advance(&header);
                        self.next.offset = header.next_offset();
                        self.next.position += header.size() as u64;
                        bytes += header.size() as u64;
                    }
                    Err(reason) => return Ok(Scrubbed::Damaged(reader.files.corruption(valid_end, reason), valid_end)),
                }
            }
            if segment.base_offset() == limit.segment_base && segment.cleaned().is_none() {
                return Ok(Scrubbed::End(bytes));
            }
            let cursor = self.current.as_ref().map(|(_, cursor)| *cursor);
            let (Some(following), Some(cursor)) = (following, cursor) else {
                return Ok(Scrubbed::End(bytes));
            };
            if let Some(reason) = cursor.check_segment_end(segment, following) {
                let at = match segment.cleaned() {
                    // The checksum does not show which batch is corrupt.
                    Some(_) => LogPosition::segment_start(segment.base_offset()),
                    None => segments[index + 1].position_at(self.next.offset, 0),
                };
                return Ok(Scrubbed::Damaged(reader.files.corruption(at, reason), at));
            }
            if segment.is_unverified() {
                reader.mark_verified(segment);
            }
            self.current = None;
            self.next = LogPosition {
                offset: following,
                segment_base: segment.base_offset() + 1,
                position: 0,
            };
        }
    }

    /// Whether the segment of the last step is still in the log. If it was replaced or removed, ignore any corruption
    /// found in it and continue.
    pub fn is_current(&self, reader: &LogReader) -> bool {
        let segments = reader.segments();
        let exists = |current: &Arc<Segment>| segments.iter().any(|segment| Arc::ptr_eq(segment, current));
        self.current.as_ref().is_none_or(|(current, _)| exists(current))
    }

    /// Returns the index of the segment to continue in. Restarts a segment that was replaced, and skips removed ones.
    fn seek_segment(&mut self, segments: &[Arc<Segment>]) -> Option<usize> {
        let offset = self.next.offset.max(segments.first()?.base_offset());
        if let Some((current, _)) = &self.current {
            let index = segments.partition_point(|segment| segment.base_offset() < current.base_offset());
            if segments.get(index).is_some_and(|segment| Arc::ptr_eq(segment, current)) {
                return Some(index);
            }
        }
        let index = segment_index(segments, offset);
        let segment = &segments[index];
        // Start mid-segment only if the scrub was created there.
        let is_resumed = self.current.is_none()
            && self.next.position > 0
            && self.next.segment_base == segment.base_offset()
            && segment.cleaned().is_none();
        if is_resumed {
            self.current = Some((segment.clone(), BatchCursor::at(self.next.offset)));
        } else {
            let base = segment.base_offset();
            self.next = LogPosition::segment_start(base);
            self.current = Some((segment.clone(), BatchCursor::at_start(segment)));
        }
        Some(index)
    }
}
