//! The sparse index from offset to file position.
//!
//! Invariant: entries increase strictly in offset, and a lookup never returns a position after the batch that contains
//! the offset.
//!
//! The file `<base offset>.index` is Kafka's (`OffsetIndex`), big-endian, entries of 8 bytes until its end:
//!
//! ```text
//!  0        4        8
//!  +--------+--------+
//!  | rel    | pos    |   rel: i32, last offset of a batch minus the segment's base offset
//!  +--------+--------+   pos: i32, where that batch begins in the `.log` file
//! ```
//!
//! The active segment keeps the same bytes in memory ([`OffsetIndexBuilder`]) and writes them as a file when it is sealed;
//! a sealed file is read in place ([`OffsetIndexView`]). The index is derived: where it is missing or fails
//! [`OffsetIndexView::sanity_check`], it is built again from the batches.

#[cfg(test)]
mod tests;

use bytes::Buf;

use crate::planted::Bug;

/// Bytes of one entry.
pub const ENTRY_SIZE: usize = 8;

/// Where a batch begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetEntry {
    /// The last offset of the batch.
    pub offset: i64,
    /// The batch's first byte in the segment file.
    pub position: u32,
}

/// Why an offset index or entry is invalid.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum OffsetIndexError {
    /// The file's length is no multiple of the entry size.
    #[error("offset index of segment {base_offset}: its size of {len} bytes is not a multiple of {ENTRY_SIZE}")]
    Length { base_offset: i64, len: usize },
    /// An entry is out of order or outside the segment.
    #[error("offset index of segment {base_offset}: invalid entry {slot} (offset {offset}, position {position})")]
    Entry {
        base_offset: i64,
        /// The number of the entry, from 0.
        slot: usize,
        offset: i64,
        position: u32,
    },
    /// The relative offset or the position exceeds 31 bits. The segment should have been rolled.
    #[error("offset index of segment {base_offset}: offset {offset} at position {position} is out of range")]
    TooFar {
        base_offset: i64,
        offset: i64,
        position: u32,
    },
}

/// The index of the active segment, growing at its end.
#[derive(Debug, Clone)]
pub struct OffsetIndexBuilder {
    base_offset: i64,
    bytes: Vec<u8>,
}

impl OffsetIndexBuilder {
    /// An empty index for the segment that begins at `base_offset`.
    pub fn new(base_offset: i64) -> Self {
        Self {
            base_offset,
            bytes: Vec::new(),
        }
    }

    /// Adds an entry for the batch at `position` that ends with `last_offset`. Both must increase strictly. An error
    /// leaves the index unchanged.
    pub fn push(&mut self, last_offset: i64, position: u32) -> Result<(), OffsetIndexError> {
        let base_offset = self.base_offset;
        let too_far = OffsetIndexError::TooFar {
            base_offset,
            offset: last_offset,
            position,
        };
        let relative = to_relative_offset(base_offset, last_offset).filter(|_| position <= i32::MAX as u32);
        let relative = relative.ok_or(too_far)?;
        if let Some(last) = self.last()
            && (last_offset <= last.offset || position <= last.position)
        {
            return Err(OffsetIndexError::Entry {
                base_offset,
                slot: self.len(),
                offset: last_offset,
                position,
            });
        }
        self.bytes.extend_from_slice(&relative.to_be_bytes());
        self.bytes.extend_from_slice(&position.to_be_bytes());
        Ok(())
    }

    /// Drops the entries at or after `offset`.
    pub fn truncate_to(&mut self, offset: i64) {
        let keep = self.view().entries_below(offset);
        self.bytes.truncate(keep * ENTRY_SIZE);
    }

    /// Where to begin a scan for `offset`: the position of the last entry at or before it, else 0.
    pub fn lookup(&self, offset: i64) -> u32 {
        self.view().lookup(offset)
    }

    pub fn last(&self) -> Option<OffsetEntry> {
        self.view().last()
    }

    pub fn len(&self) -> usize {
        self.bytes.len() / ENTRY_SIZE
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// File size in bytes. The log rolls before it exceeds `segment.index.bytes`.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The content of the file.
    pub fn encode(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    /// The entries so far.
    pub fn view(&self) -> OffsetIndexView<'_> {
        OffsetIndexView {
            base_offset: self.base_offset,
            entries: self.bytes.as_chunks().0,
        }
    }
}

/// The index of a sealed segment, read in place.
#[derive(Debug, Clone, Copy)]
pub struct OffsetIndexView<'a> {
    base_offset: i64,
    entries: &'a [[u8; ENTRY_SIZE]],
}

impl<'a> OffsetIndexView<'a> {
    /// Wraps a file's content, checking only its length. Call [`Self::sanity_check`] after an unclean shutdown.
    pub fn new(base_offset: i64, bytes: &'a [u8]) -> Result<Self, OffsetIndexError> {
        let len = bytes.len();
        match bytes.as_chunks() {
            (entries, []) => Ok(Self { base_offset, entries }),
            _ => Err(OffsetIndexError::Length { base_offset, len }),
        }
    }

    /// Checks that entries increase strictly and lie inside a segment of `segment_size` bytes.
    pub fn sanity_check(&self, segment_size: u64) -> Result<(), OffsetIndexError> {
        let mut prev: Option<OffsetEntry> = None;
        for (slot, entry) in self.iter().enumerate() {
            let OffsetEntry { offset, position } = entry;
            let is_ordered = prev.is_none_or(|prev| offset > prev.offset && position > prev.position);
            if !is_ordered || offset < self.base_offset || u64::from(position) >= segment_size {
                return Err(OffsetIndexError::Entry {
                    base_offset: self.base_offset,
                    slot,
                    offset,
                    position,
                });
            }
            prev = Some(entry);
        }
        Ok(())
    }

    /// Where to begin a scan for `offset`: the position of the last entry at or before it, else 0.
    pub fn lookup(&self, offset: i64) -> u32 {
        self.entry_at_or_before(offset).map_or(0, |entry| entry.position)
    }

    /// The last entry at or before `offset`.
    pub fn entry_at_or_before(&self, offset: i64) -> Option<OffsetEntry> {
        let mut slot = self.entries_below(offset.saturating_add(1));
        if slot < self.len() && Bug::IndexOffByOne.is_planted() {
            slot += 1;
        }
        slot.checked_sub(1).map(|slot| self.entry(slot))
    }

    /// The slot number of an existing entry.
    pub fn slot_of(&self, entry: OffsetEntry) -> usize {
        self.entries_below(entry.offset)
    }

    /// The last entry whose batch begins at or before `position`.
    pub fn boundary(&self, position: u32) -> Option<OffsetEntry> {
        let after = self.first_slot(|entry| entry.position > position);
        after.checked_sub(1).map(|slot| self.entry(slot))
    }

    pub fn last(&self) -> Option<OffsetEntry> {
        self.len().checked_sub(1).map(|slot| self.entry(slot))
    }

    /// The entries, in order.
    pub fn iter(self) -> impl Iterator<Item = OffsetEntry> + 'a {
        (0..self.len()).map(move |slot| self.entry(slot))
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn entries_below(&self, offset: i64) -> usize {
        self.first_slot(|entry| entry.offset >= offset)
    }

    fn first_slot(&self, is_past: impl Fn(OffsetEntry) -> bool) -> usize {
        self.entries.partition_point(|entry| !is_past(self.decode(entry)))
    }

    fn entry(&self, slot: usize) -> OffsetEntry {
        self.decode(&self.entries[slot])
    }

    fn decode(&self, entry: &[u8; ENTRY_SIZE]) -> OffsetEntry {
        let mut fields = &entry[..];
        OffsetEntry {
            offset: self.base_offset.wrapping_add(fields.get_i32().into()),
            position: fields.get_u32(),
        }
    }
}

/// The offset relative to `base_offset`, or `None` if it is negative or exceeds 31 bits.
pub(crate) fn to_relative_offset(base_offset: i64, offset: i64) -> Option<i32> {
    i32::try_from(offset.checked_sub(base_offset)?)
        .ok()
        .filter(|relative| *relative >= 0)
}
