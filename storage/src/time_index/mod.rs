//! The sparse index from timestamp to offset.
//!
//! Invariant: timestamps increase strictly, offsets never decrease, and no record before an entry's offset has a larger
//! timestamp. A scan from the offset that a lookup returns therefore finds the first record at or after the target
//! timestamp.
//!
//! The file `<base offset>.timeindex` is Kafka's (`TimeIndex`), big-endian, entries of 12 bytes until its end:
//!
//! ```text
//!  0                 8        12
//!  +-----------------+--------+
//!  | timestamp       | rel    |   timestamp: i64, the largest of the segment so far, ms since the epoch
//!  +-----------------+--------+   rel: i32, offset of the batch that has it, minus the segment's base offset
//! ```
//!
//! Entries are added together with offset index entries, and once more when the segment is sealed, so the last entry
//! has the segment's largest timestamp. The active segment keeps the bytes in memory ([`TimeIndexBuilder`]); a sealed
//! file is read in place ([`TimeIndexView`]). The index can be rebuilt from the batches.

#[cfg(test)]
mod tests;

use bytes::Buf;

use crate::offset_index::to_relative_offset;

/// Bytes of one entry.
pub const ENTRY_SIZE: usize = 12;

/// The first batch that reached a timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeEntry {
    /// The batch's largest timestamp, ms since the epoch.
    pub timestamp: i64,
    /// The batch's last offset.
    pub offset: i64,
}

/// Why a time index or entry is invalid.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum TimeIndexError {
    /// The file's length is no multiple of the entry size.
    #[error("time index of segment {base_offset}: its size of {len} bytes is not a multiple of {ENTRY_SIZE}")]
    Length { base_offset: i64, len: usize },
    /// An entry is out of order or outside the segment.
    #[error("time index of segment {base_offset}: invalid entry {slot} (timestamp {timestamp}, offset {offset})")]
    Entry {
        base_offset: i64,
        /// The number of the entry, from 0.
        slot: usize,
        timestamp: i64,
        offset: i64,
    },
    /// The relative offset exceeds 31 bits. The segment should have been rolled.
    #[error("time index of segment {base_offset}: offset {offset} is out of range")]
    TooFar { base_offset: i64, offset: i64 },
}

/// The index of the active segment, growing at its end.
#[derive(Debug, Clone)]
pub struct TimeIndexBuilder {
    base_offset: i64,
    bytes: Vec<u8>,
}

impl TimeIndexBuilder {
    /// An empty index for the segment that begins at `base_offset`.
    pub fn new(base_offset: i64) -> Self {
        Self {
            base_offset,
            bytes: Vec::new(),
        }
    }

    /// Adds the largest timestamp so far, with its batch's offset. Returns `false` without adding an entry if the
    /// timestamp is negative or not above the last one. An error leaves the index unchanged.
    pub fn push(&mut self, timestamp: i64, offset: i64) -> Result<bool, TimeIndexError> {
        let base_offset = self.base_offset;
        let relative = to_relative_offset(base_offset, offset).ok_or(TimeIndexError::TooFar { base_offset, offset })?;
        let last = self.last();
        if timestamp <= last.map_or(-1, |last| last.timestamp) {
            return Ok(false);
        }
        if last.is_some_and(|last| offset < last.offset) {
            return Err(TimeIndexError::Entry {
                base_offset,
                slot: self.len(),
                timestamp,
                offset,
            });
        }
        self.bytes.extend_from_slice(&timestamp.to_be_bytes());
        self.bytes.extend_from_slice(&relative.to_be_bytes());
        Ok(true)
    }

    /// Drops the entries at or after `offset`.
    pub fn truncate_to(&mut self, offset: i64) {
        let keep = self.view().first_slot(|entry| entry.offset >= offset);
        self.bytes.truncate(keep * ENTRY_SIZE);
    }

    /// The offset from which to scan for the first record at or above `timestamp`: that of the last entry at or below
    /// it, else the base offset.
    pub fn lookup(&self, timestamp: i64) -> i64 {
        self.view().lookup(timestamp)
    }

    /// The last entry: the largest timestamp indexed.
    pub fn last(&self) -> Option<TimeEntry> {
        self.view().last()
    }

    pub fn len(&self) -> usize {
        self.bytes.len() / ENTRY_SIZE
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Bytes that the file will have.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The content of the file.
    pub fn encode(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    /// The entries so far.
    pub fn view(&self) -> TimeIndexView<'_> {
        TimeIndexView {
            base_offset: self.base_offset,
            entries: self.bytes.as_chunks().0,
        }
    }
}

/// The index of a sealed segment, read in place.
#[derive(Debug, Clone, Copy)]
pub struct TimeIndexView<'a> {
    base_offset: i64,
    entries: &'a [[u8; ENTRY_SIZE]],
}

impl<'a> TimeIndexView<'a> {
    /// Wraps a file's content, checking only its length. Call [`Self::sanity_check`] after an unclean shutdown.
    pub fn new(base_offset: i64, bytes: &'a [u8]) -> Result<Self, TimeIndexError> {
        let len = bytes.len();
        match bytes.as_chunks() {
            (entries, []) => Ok(Self { base_offset, entries }),
            _ => Err(TimeIndexError::Length { base_offset, len }),
        }
    }

    /// Checks that entries are in order and below the segment's end, `next_offset`.
    pub fn sanity_check(&self, next_offset: i64) -> Result<(), TimeIndexError> {
        let mut prev: Option<TimeEntry> = None;
        for (slot, entry) in self.iter().enumerate() {
            let TimeEntry { timestamp, offset } = entry;
            let is_ordered = prev.is_none_or(|prev| timestamp > prev.timestamp && offset >= prev.offset);
            if !is_ordered || timestamp < 0 || offset < self.base_offset || offset >= next_offset {
                return Err(TimeIndexError::Entry {
                    base_offset: self.base_offset,
                    slot,
                    timestamp,
                    offset,
                });
            }
            prev = Some(entry);
        }
        Ok(())
    }

    /// The offset from which to scan for the first record at or above `timestamp`: that of the last entry at or below
    /// it, else the base offset.
    pub fn lookup(&self, timestamp: i64) -> i64 {
        self.entry_at_or_before(timestamp)
            .map_or(self.base_offset, |entry| entry.offset)
    }

    /// The last entry at or below `timestamp`.
    pub fn entry_at_or_before(&self, timestamp: i64) -> Option<TimeEntry> {
        let slot = self.first_slot(|entry| entry.timestamp > timestamp);
        slot.checked_sub(1).map(|slot| self.entry(slot))
    }

    /// The slot number of an existing entry.
    pub fn slot_of(&self, entry: TimeEntry) -> usize {
        self.first_slot(|other| other.timestamp >= entry.timestamp)
    }

    /// The last entry: the segment's largest timestamp.
    pub fn last(&self) -> Option<TimeEntry> {
        self.len().checked_sub(1).map(|slot| self.entry(slot))
    }

    /// The entries, in order.
    pub fn iter(self) -> impl Iterator<Item = TimeEntry> + 'a {
        (0..self.len()).map(move |slot| self.entry(slot))
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Binary search for the first entry that satisfies `past`; `len()` if there is none.
    fn first_slot(&self, past: impl Fn(TimeEntry) -> bool) -> usize {
        self.entries.partition_point(|entry| !past(self.decode(entry)))
    }

    fn entry(&self, slot: usize) -> TimeEntry {
        self.decode(&self.entries[slot])
    }

    fn decode(&self, entry: &[u8; ENTRY_SIZE]) -> TimeEntry {
        let mut fields = &entry[..];
        TimeEntry {
            timestamp: fields.get_i64(),
            offset: self.base_offset.wrapping_add(fields.get_i32().into()),
        }
    }
}
