//! The aborted transactions whose markers lie in one segment.
//!
//! The file `<base offset>.txnindex` is Kafka's (`TransactionIndex`), big-endian, entries of 34 bytes in the order of their markers:
//!
//! ```text
//!  version i16 = 0 · producer id i64 · first offset i64 · marker's offset i64 · last stable offset i64
//! ```
//!
//! The file has no checksum, and is absent if no transaction was aborted. It is therefore trusted only if it matches
//! the [`Witness`] in the producer snapshot.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};

use bytes::BufMut;

use crate::record_batch::{BatchHeader, Marker};

/// Bytes of an entry.
pub const ENTRY_SIZE: usize = 34;
const VERSION: i16 = 0;

/// An aborted transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    pub producer_id: i64,
    /// Lower bound on the transaction's offsets. All of this producer's transactional records from here to the marker
    /// belong to it.
    pub first_offset: i64,
    /// Offset of the abort marker.
    pub last_offset: i64,
    /// No transaction with a later marker starts below this offset.
    pub last_stable_offset: i64,
}

impl Aborted {
    /// The index entry for a control batch that ends the transaction started at `first_offset`. Anything but a commit
    /// counts as an abort, except a batch emptied by compaction, whose transaction has no records left.
    pub(crate) fn from_marker(
        header: &BatchHeader,
        marker: Option<Marker>,
        first_offset: i64,
        next_open: Option<i64>,
    ) -> Option<Self> {
        (header.record_count > 0 && !marker.is_some_and(|marker| marker.commits)).then(|| Aborted {
            producer_id: header.producer_id,
            first_offset,
            last_offset: header.last_offset(),
            last_stable_offset: next_open.unwrap_or(header.next_offset()),
        })
    }

    fn encode(&self) -> [u8; ENTRY_SIZE] {
        let mut entry = [0; ENTRY_SIZE];
        let mut out = &mut entry[..];
        out.put_i16(VERSION);
        out.put_i64(self.producer_id);
        out.put_i64(self.first_offset);
        out.put_i64(self.last_offset);
        out.put_i64(self.last_stable_offset);
        entry
    }
}

/// Aborted transactions, indexed by producer for lookups by batch.
#[derive(Debug, Default)]
pub struct AbortedSet(HashMap<i64, Vec<Aborted>>);

impl AbortedSet {
    /// `entries` must be in marker order.
    pub fn new(entries: Vec<Aborted>) -> Self {
        let mut by_producer: HashMap<i64, Vec<Aborted>> = HashMap::new();
        for entry in entries {
            by_producer.entry(entry.producer_id).or_default().push(entry);
        }
        AbortedSet(by_producer)
    }

    /// The aborted transaction to which a data batch or marker belongs, if any.
    pub fn of(&self, header: &BatchHeader) -> Option<Aborted> {
        if !header.is_of_transaction() {
            return None;
        }
        let (entries, offset) = (self.0.get(&header.producer_id)?, header.last_offset());
        let next = entries.get(entries.partition_point(|entry| entry.last_offset < offset))?;
        (next.first_offset <= offset).then_some(*next)
    }
}

/// Encodes entries in the `.txnindex` format.
pub fn encode(entries: &[Aborted]) -> Vec<u8> {
    entries.iter().flat_map(Aborted::encode).collect()
}

/// Decodes a `.txnindex`, ignoring a partial last entry.
pub fn decode(bytes: &[u8]) -> impl Iterator<Item = Aborted> {
    bytes.as_chunks::<ENTRY_SIZE>().0.iter().map(|entry| {
        let (fields, _) = entry[2..].as_chunks();
        Aborted {
            producer_id: i64::from_be_bytes(fields[0]),
            first_offset: i64::from_be_bytes(fields[1]),
            last_offset: i64::from_be_bytes(fields[2]),
            last_stable_offset: i64::from_be_bytes(fields[3]),
        }
    })
}

/// The count and checksum of the first entries of a `.txnindex`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    pub count: u32,
    /// CRC32C of the encoded entries.
    pub crc: u32,
}

impl Tally {
    /// Extends the count and checksum by one entry.
    #[must_use]
    pub fn and(self, entry: &Aborted) -> Self {
        Tally {
            count: self.count + 1,
            crc: crc32c::crc32c_append(self.crc, &entry.encode()),
        }
    }

    /// Decodes the first `count` entries of a file, if they match the checksum.
    pub fn find_in(self, bytes: &[u8]) -> Option<Vec<Aborted>> {
        let bytes = bytes.get(..self.count as usize * ENTRY_SIZE)?;
        (crc32c::crc32c(bytes) == self.crc).then(|| decode(bytes).collect())
    }
}

/// A summary of a segment's aborted transactions, stored in producer snapshots to validate its `.txnindex`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Witness {
    pub segment_base: i64,
    /// Lower bound on the transactions' first offsets.
    pub lowest_first: i64,
    /// `None` if the index must be rebuilt from the batches.
    pub tally: Option<Tally>,
}

impl Witness {
    /// Summarizes a segment's entries. Returns `None` if there are none.
    pub fn of(segment_base: i64, entries: &[Aborted]) -> Option<Self> {
        Some(Witness {
            segment_base,
            lowest_first: entries.iter().map(|entry| entry.first_offset).min()?,
            tally: Some(entries.iter().fold(Tally::default(), Tally::and)),
        })
    }
}

/// Finds aborted transactions in batches passed in log order. A transaction that began earlier is treated as starting
/// at its first batch seen here.
#[derive(Debug, Default)]
pub struct Finder {
    /// First offset of each producer's open transaction.
    open: HashMap<i64, i64>,
    firsts: BTreeSet<i64>,
}

impl Finder {
    /// Starts with these open transactions, given as first offset by producer id.
    pub(crate) fn with_open_txns(open: HashMap<i64, i64>) -> Self {
        let firsts = open.values().copied().collect();
        Finder { open, firsts }
    }

    /// Processes the next batch and its marker, if any. Returns the transaction that it aborts.
    pub fn see(&mut self, header: &BatchHeader, marker: Option<Marker>) -> Option<Aborted> {
        if !header.is_of_transaction() {
            return None;
        }
        if !header.attributes.is_control() {
            self.firsts
                .insert(*self.open.entry(header.producer_id).or_insert(header.base_offset));
            return None;
        }
        let first = self.open.remove(&header.producer_id)?;
        self.firsts.remove(&first);
        Aborted::from_marker(header, marker, first, self.firsts.first().copied())
    }
}
