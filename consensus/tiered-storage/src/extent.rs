//! A summary of consecutive remote segments, which lets retention, compaction and lookups skip them unread.

use crate::codec::encode_fields;

/// An offset range with its size and timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// The first offset.
    pub start: i64,
    /// The end offset (exclusive).
    pub end: i64,
    /// The total size of the batches.
    pub bytes: u64,
    /// The largest timestamp; -1 if there is none.
    pub max_timestamp: i64,
    /// The time from which `retention.ms` counts: the largest timestamp, or else the upload time.
    pub newest_ms: i64,
    /// The size of the segments that are not compacted yet.
    pub dirty_bytes: u64,
    /// The lowest `newest_ms` of the dirty segments, or `i64::MAX` if there are none.
    pub dirty_since_ms: i64,
}

impl Extent {
    pub const fn empty_at(offset: i64) -> Self {
        Extent {
            start: offset,
            end: offset,
            bytes: 0,
            max_timestamp: -1,
            newest_ms: -1,
            dirty_bytes: 0,
            dirty_since_ms: i64::MAX,
        }
    }

    /// Merges this extent with the one that follows it.
    #[must_use]
    pub fn and(self, next: Extent) -> Self {
        Extent {
            start: self.start,
            end: next.end,
            bytes: self.bytes + next.bytes,
            max_timestamp: self.max_timestamp.max(next.max_timestamp),
            newest_ms: self.newest_ms.max(next.newest_ms),
            dirty_bytes: self.dirty_bytes + next.dirty_bytes,
            dirty_since_ms: self.dirty_since_ms.min(next.dirty_since_ms),
        }
    }
}

encode_fields!(Extent: start, end, bytes, max_timestamp, newest_ms, dirty_bytes, dirty_since_ms);
