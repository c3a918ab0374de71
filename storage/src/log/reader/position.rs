//! Positions in a log.

use crate::journal::SyncedMark;

/// A batch boundary, as both an offset and a file position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogPosition {
    /// The offset of the batch that begins here.
    pub offset: i64,
    /// Base offset of the segment.
    pub segment_base: i64,
    /// Byte position in the segment.
    pub position: u64,
}

impl From<SyncedMark> for LogPosition {
    fn from(mark: SyncedMark) -> Self {
        LogPosition {
            offset: mark.next_offset,
            segment_base: mark.segment_base,
            position: mark.position,
        }
    }
}

impl LogPosition {
    /// The journal's mark for a log that is synced up to here, with `last_index` as its last Raft index.
    pub fn synced_mark(self, last_index: u64) -> SyncedMark {
        SyncedMark {
            segment_base: self.segment_base,
            position: self.position,
            next_offset: self.offset,
            last_index,
        }
    }

    /// The start of the segment with this base offset.
    pub const fn segment_start(base: i64) -> Self {
        LogPosition {
            offset: base,
            segment_base: base,
            position: 0,
        }
    }
}

/// A consistent snapshot of the high watermark and the last stable offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Watermarks {
    /// The high watermark.
    pub committed: LogPosition,
    /// The last stable offset. Use it only as a read limit: its byte position may be unresolved.
    pub stable: LogPosition,
}
