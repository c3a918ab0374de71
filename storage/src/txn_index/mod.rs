//! The aborted transactions whose markers lie in one segment.
//!
//! The file `<base offset>.txnindex` is Kafka's (`TransactionIndex`), big-endian, entries of 34 bytes in the order of their markers:
//!
//! ```text
//!  version i16 = 0 · producer id i64 · first offset i64 · marker's offset i64 · last stable offset i64
//! ```
//!
//! It has no checksum, and a segment without aborted transactions has no such file. So the file alone says nothing: it counts where
//! it fits a [`Witness`], which the snapshot of the producers keeps.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};

use crate::record_batch::{BatchHeader, Marker};

/// Bytes of an entry.
pub const ENTRY_SIZE: usize = 34;
const VERSION: i16 = 0;

/// A transaction whose records are for nobody.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    /// Its producer.
    pub producer_id: i64,
    /// No record of it lies below, and none of another transaction of this producer from here to the marker.
    pub first_offset: i64,
    /// Its marker's offset.
    pub last_offset: i64,
    /// No transaction that ends behind it begins below this offset.
    pub last_stable_offset: i64,
}

impl Aborted {
    /// What a control batch aborts of a transaction that is open since `first_offset`. Only a commit lets records count. One that the
    /// cleaner has emptied has no records left to speak of.
    pub(crate) fn by(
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
        entry[..2].copy_from_slice(&VERSION.to_be_bytes());
        let fields = [
            self.producer_id,
            self.first_offset,
            self.last_offset,
            self.last_stable_offset,
        ];
        for (place, field) in entry[2..].chunks_exact_mut(8).zip(fields) {
            place.copy_from_slice(&field.to_be_bytes());
        }
        entry
    }
}

/// Aborted transactions, to be asked about batches.
#[derive(Debug, Default)]
pub struct AbortedSet(HashMap<i64, Vec<Aborted>>);

impl AbortedSet {
    /// Of entries in the order of their markers.
    pub fn new(entries: Vec<Aborted>) -> Self {
        let mut by_producer: HashMap<i64, Vec<Aborted>> = HashMap::new();
        for entry in entries {
            by_producer.entry(entry.producer_id).or_default().push(entry);
        }
        AbortedSet(by_producer)
    }

    /// The aborted transaction that a batch has records of, or ends.
    pub fn of(&self, header: &BatchHeader) -> Option<Aborted> {
        if !header.is_of_transaction() {
            return None;
        }
        let (entries, offset) = (self.0.get(&header.producer_id)?, header.last_offset());
        let next = entries.get(entries.partition_point(|entry| entry.last_offset < offset))?;
        (next.first_offset <= offset).then_some(*next)
    }
}

/// The bytes of these entries.
pub fn encode(entries: &[Aborted]) -> Vec<u8> {
    entries.iter().flat_map(Aborted::encode).collect()
}

/// The whole entries in these bytes.
pub fn decode(bytes: &[u8]) -> impl Iterator<Item = Aborted> {
    bytes.chunks_exact(ENTRY_SIZE).map(|entry| {
        let (fields, _) = entry[2..].as_chunks();
        Aborted {
            producer_id: i64::from_be_bytes(fields[0]),
            first_offset: i64::from_be_bytes(fields[1]),
            last_offset: i64::from_be_bytes(fields[2]),
            last_stable_offset: i64::from_be_bytes(fields[3]),
        }
    })
}

/// The first entries of a file, known by their checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    /// How many.
    pub count: u32,
    /// The CRC32C of their bytes.
    pub crc: u32,
}

impl Tally {
    /// With one more.
    #[must_use]
    pub fn and(self, entry: &Aborted) -> Self {
        Tally {
            count: self.count + 1,
            crc: crc32c::crc32c_append(self.crc, &entry.encode()),
        }
    }

    /// The entries that it stands for, if a file's content begins with them.
    pub fn find_in(self, bytes: &[u8]) -> Option<Vec<Aborted>> {
        let bytes = bytes.get(..self.count as usize * ENTRY_SIZE)?;
        (crc32c::crc32c(bytes) == self.crc).then(|| decode(bytes).collect())
    }
}

/// That a segment has aborted transactions, and how its file is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Witness {
    /// The segment.
    pub segment_base: i64,
    /// None of them begins below this offset.
    pub lowest_first: i64,
    /// What the file begins with; `None` where only the batches can tell.
    pub tally: Option<Tally>,
}

impl Witness {
    /// That of a segment with these entries, if it has any.
    pub fn of(segment_base: i64, entries: &[Aborted]) -> Option<Self> {
        Some(Witness {
            segment_base,
            lowest_first: entries.iter().map(|entry| entry.first_offset).min()?,
            tally: Some(entries.iter().fold(Tally::default(), Tally::and)),
        })
    }
}

/// Finds the aborted transactions in batches that it is shown in the log's order. One that began before the first batch counts from
/// the first of its own that is shown.
#[derive(Debug, Default)]
pub struct Finder {
    /// Where each producer's open transaction begins.
    open: HashMap<i64, i64>,
    firsts: BTreeSet<i64>,
}

impl Finder {
    /// Starts at an offset where these producers have transactions open, each since the given offset.
    pub(crate) fn with_open(open: HashMap<i64, i64>) -> Self {
        let firsts = open.values().copied().collect();
        Finder { open, firsts }
    }

    /// Takes the next batch, with the marker that is in it, if any; answers what it aborts.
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
        Aborted::by(header, marker, first, self.firsts.first().copied())
    }
}
