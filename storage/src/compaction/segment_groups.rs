//! Groups adjacent segments that are merged into one (Kafka: `Cleaner.groupSegmentsBySize`).
//!
//! Invariant: a merged group stays within a segment's limits on size, index entries and relative offsets.

use std::ops::Range;

/// A segment to be cleaned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentSize {
    pub base_offset: i64,
    pub size: u64,
}

/// Entry size of the time index, the larger of the two indexes.
const INDEX_ENTRY_BYTES: u64 = 12;

/// Groups consecutive `segments`, the last of which ends at `end_offset`. A group of several segments stays within
/// `max_bytes`, and each of its indexes within `max_index_bytes`, assuming one entry per `index_interval` bytes.
pub fn group(
    segments: &[SegmentSize],
    end_offset: i64,
    max_bytes: u64,
    max_index_bytes: u64,
    index_interval: u64,
) -> Vec<Range<usize>> {
    let max_entries = max_index_bytes / INDEX_ENTRY_BYTES;
    let max_bytes = max_bytes.min(max_entries.saturating_mul(index_interval.max(1)));
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut bytes = 0;
    for (i, segment) in segments.iter().enumerate() {
        let end = segments.get(i + 1).map_or(end_offset, |next| next.base_offset);
        let fits = |group: &Range<usize>| {
            let base = segments[group.start].base_offset;
            bytes + segment.size <= max_bytes && (segment.size == 0 || end - 1 - base <= i64::from(i32::MAX))
        };
        match groups.last_mut().filter(|group| fits(group)) {
            Some(group) => {
                group.end = i + 1;
                bytes += segment.size;
            }
            None => {
                groups.push(i..i + 1);
                bytes = segment.size;
            }
        }
    }
    groups
}
