//! The in-memory index of a log: where each batch starts, and how much of the log a fetch may see.

use std::io;
use std::ops::Range;

/// Size of the base offset and `batchLength` fields, which `batchLength` does not count.
pub(super) const LOG_OVERHEAD: usize = 12;
/// Position of the magic byte in a batch, right after the leader epoch.
pub(super) const MAGIC_POS: usize = 16;
/// Position of the CRC, which covers everything after it.
pub(super) const CRC_POS: usize = 17;
/// Position of `lastOffsetDelta` in a batch.
pub(super) const LAST_OFFSET_DELTA_POS: usize = 23;
/// Size of a batch header.
const BATCH_HEADER_BYTES: usize = 61;

#[derive(Debug, thiserror::Error)]
pub(super) enum AppendError {
    /// The batch is truncated, is not magic 2, or fails its CRC check.
    #[error("a batch is corrupt")]
    Corrupt,
    #[error("cannot append to the partition file: {0}")]
    Io(#[from] io::Error),
}

/// The part of a log that a fetch returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogSlice {
    /// File position of the first batch.
    pub(super) position: u64,
    /// Total size of the batches in bytes.
    pub(super) length: usize,
    /// The log end offset, which is also the high watermark.
    pub(super) end_offset: i64,
    /// Whether the fetch offset is within the log or at its end.
    pub(super) in_range: bool,
}

impl LogSlice {
    pub(super) fn positions(&self) -> Range<u64> {
        self.position..self.position + self.length as u64
    }

    /// The result for an unknown partition.
    pub(super) fn empty() -> Self {
        Self {
            position: 0,
            length: 0,
            end_offset: -1,
            in_range: false,
        }
    }
}

/// A batch boundary in a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) offset: i64,
    pub(super) position: u64,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    starts: Vec<Mark>,
    /// The end of the last batch.
    pub(super) end: Mark,
    /// The high watermark: fetches see the batches before it.
    pub(super) visible: Mark,
}

impl Index {
    /// Stamps `records`, which [`validate_batches`] has accepted, with their offsets. Returns where they start.
    pub(super) fn append(&mut self, mut records: &mut [u8]) -> Mark {
        let start = self.end;
        while !records.is_empty() {
            let (batch, rest) = records.split_at_mut(size(records));
            self.starts.push(self.end);
            batch[..8].copy_from_slice(&self.end.offset.to_be_bytes());
            batch[LOG_OVERHEAD..MAGIC_POS].copy_from_slice(&0_i32.to_be_bytes());
            self.end.offset += i64::from(read_i32(batch, LAST_OFFSET_DELTA_POS)) + 1;
            self.end.position += batch.len() as u64;
            records = rest;
        }
        start
    }

    /// Removes the batches that are not visible yet.
    pub(super) fn discard_invisible(&mut self) {
        self.end = self.visible;
        let kept = self.starts.partition_point(|start| start.offset < self.end.offset);
        self.starts.truncate(kept);
    }

    /// Returns up to `limit` bytes of whole batches, starting with the one that contains `offset`. With `at_least_one`,
    /// the first batch may exceed the limit.
    pub(super) fn find_batches(&self, offset: i64, limit: usize, at_least_one: bool) -> LogSlice {
        let mut found = LogSlice {
            position: self.visible.position,
            length: 0,
            end_offset: self.visible.offset,
            in_range: (0..=self.visible.offset).contains(&offset),
        };
        if !found.in_range || offset == found.end_offset {
            return found;
        }
        let starts = self.starts_from(offset);
        found.position = starts[0].position;
        let max_end = found.position + limit as u64;
        let first_end = starts.get(1).unwrap_or(&self.end).position;
        let end = if max_end >= self.visible.position {
            self.visible.position
        } else if at_least_one && first_end > max_end {
            first_end
        } else {
            starts[starts.partition_point(|start| start.position <= max_end) - 1].position
        };
        found.length = usize::try_from(end - found.position).expect("bounded by the limit or by the frame size");
        found
    }

    /// The starts of the batch that contains `offset` and of all later ones. The search begins at the end of the log,
    /// where most consumers read, to avoid cache misses.
    fn starts_from(&self, offset: i64) -> &[Mark] {
        let mut count = 1;
        while self.starts[self.starts.len() - count].offset > offset {
            count = self.starts.len().min(2 * count);
        }
        let last = &self.starts[self.starts.len() - count..];
        &last[last.partition_point(|start| start.offset <= offset) - 1..]
    }
}

/// Checks that `records` are one or more whole batches with valid CRCs.
pub(super) fn validate_batches(records: &[u8]) -> Result<(), AppendError> {
    let mut rest = records;
    while {
        if rest.len() < BATCH_HEADER_BYTES
            || rest[MAGIC_POS] != 2
            || read_i32(rest, 8) < 0
            || read_i32(rest, LAST_OFFSET_DELTA_POS) < 0
        {
            return Err(AppendError::Corrupt);
        }
        let size = size(rest);
        if !(BATCH_HEADER_BYTES..=rest.len()).contains(&size) {
            return Err(AppendError::Corrupt);
        }
        let (batch, tail) = rest.split_at(size);
        if crc32c::crc32c(&batch[CRC_POS + 4..]).to_be_bytes() != batch[CRC_POS..CRC_POS + 4] {
            return Err(AppendError::Corrupt);
        }
        rest = tail;
        !rest.is_empty()
    } {}
    Ok(())
}

/// Returns a batch's total size from its header.
fn size(batch: &[u8]) -> usize {
    LOG_OVERHEAD + usize::try_from(read_i32(batch, 8)).expect("checked not to be negative")
}

fn read_i32(batch: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(batch[at..at + 4].try_into().expect("four bytes"))
}
