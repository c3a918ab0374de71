//! A collection's auxiliary records: a sorted map and a small counters record. Streams keep their consumer groups and
//! counters there.
//!
//! They are keyed by the collection's id, so they survive a rename and are swept with it.
//!
//! Invariant: every change to the map writes its root record but not the head, so a batch's read set needs both.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::btree::Pages;
use super::page::Page;
use super::{CORRUPT, Collection, MAX_READ_ENTRIES, READ_TOO_LARGE};
use crate::layout::{self, Id};
use crate::rows::{Done, Halt, Read, Rows};

/// Both records are keyed like elements. They cannot collide with stream entries, whose ids have a different length.
const ROOT_NAME: &[u8] = b"groups";
const COUNTERS_NAME: &[u8] = b"counters";
/// The map's pages are numbered from here, far above the collection's own.
const FIRST_PAGE: u64 = 1 << 62;
const COPY_CHUNK_ENTRIES: u64 = 1_000;

/// A counted B-tree whose pages hold the values too. An entry is a key of at least 8 bytes, the value, and the value's length in 2 bytes.
pub(crate) struct StreamMetadataMap {
    root: Page,
    pages: Pages,
    has_changed: bool,
}

impl StreamMetadataMap {
    fn new(id: Id) -> Self {
        StreamMetadataMap {
            root: Page::default(),
            pages: Pages::new(id, FIRST_PAGE),
            has_changed: false,
        }
    }

    /// The number of keys less than `key`.
    pub(crate) fn rank(&self, rows: &mut dyn Rows, key: &[u8]) -> Result<u64, Halt> {
        self.pages
            .rank(rows, &self.root, &|entry| entry[..key_len(entry)] < *key)
    }

    /// The ranks of the keys that start with `prefix`.
    pub(crate) fn prefix_ranks(&self, rows: &mut dyn Rows, prefix: &[u8]) -> Result<Range<u64>, Halt> {
        let is_within = |entry: &[u8]| entry[..key_len(entry).min(prefix.len())] <= *prefix;
        let (start, end) = (self.rank(rows, prefix)?, self.pages.rank(rows, &self.root, &is_within)?);
        Ok(start..end.max(start))
    }

    /// Returns the key-value pairs in a range of ranks.
    pub(crate) fn entries(&self, rows: &mut dyn Rows, ranks: Range<u64>) -> Result<Vec<(Bytes, Bytes)>, Halt> {
        if ranks.end.saturating_sub(ranks.start) > MAX_READ_ENTRIES {
            return Err(READ_TOO_LARGE.into());
        }
        let mut found = (Vec::new(), 0);
        self.pages.collect_range(rows, &self.root, ranks, &mut found)?;
        let split = |mut entry: Bytes| {
            let key = entry.split_to(key_len(&entry));
            (key, entry.slice(..entry.len().saturating_sub(2)))
        };
        Ok(found.0.into_iter().map(split).collect())
    }

    /// The rank that a key has or would have, and its value.
    fn find(&self, rows: &mut dyn Rows, key: &[u8]) -> Result<(u64, Option<Bytes>), Halt> {
        let rank = self.rank(rows, key)?;
        let found = self.entries(rows, rank..rank + 1)?.pop();
        Ok((rank, found.filter(|(it, _)| it == key).map(|(_, value)| value)))
    }

    pub(crate) fn get(&self, rows: &mut dyn Rows, key: &[u8]) -> Result<Option<Bytes>, Halt> {
        Ok(self.find(rows, key)?.1)
    }

    /// Sets or removes a key, and returns its previous value.
    pub(crate) fn put(&mut self, rows: &mut dyn Rows, key: &[u8], value: Option<&[u8]>) -> Result<Option<Bytes>, Halt> {
        let (rank, previous) = self.find(rows, key)?;
        if previous.as_deref() == value {
            return Ok(previous);
        }
        self.remove(rows, rank..rank + u64::from(previous.is_some()))?;
        if let Some(value) = value {
            self.insert(rows, rank, key, value)?;
        }
        Ok(previous)
    }

    fn insert(&mut self, rows: &mut dyn Rows, rank: u64, key: &[u8], value: &[u8]) -> Done {
        let len = u16::try_from(value.len()).expect("values are bounded by the length of names");
        self.has_changed = true;
        let entry = [key, value, &len.to_be_bytes()].concat();
        self.pages.insert(rows, &mut self.root, rank, entry.into())
    }

    pub(crate) fn remove(&mut self, rows: &mut dyn Rows, ranks: Range<u64>) -> Done {
        self.has_changed |= !ranks.is_empty();
        ranks
            .rev()
            .try_for_each(|rank| self.pages.remove(rows, &mut self.root, rank).map(drop))
    }

    /// Allocates a number that is unique within this map.
    pub(crate) fn allocate_sequence_number(&mut self) -> u64 {
        self.pages.allocate_sequence_number()
    }

    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed
    }

    pub(crate) fn save(mut self, rows: &mut dyn Rows) -> Done {
        if !self.has_changed {
            assert!(!self.pages.is_dirty(), "changed pages, but the root is not written");
            return Ok(());
        }
        self.pages.save(rows)?;
        let mut record = Vec::new();
        record.put_u64(self.pages.next_number);
        self.root.encode(&mut record);
        rows.put(
            &layout::element_key(&self.pages.id, ROOT_NAME),
            Some(record.into()),
            None,
        )
    }
}

fn key_len(entry: &[u8]) -> usize {
    let value_len = entry.last_chunk().map_or(0, |len| u16::from_be_bytes(*len));
    entry.len().saturating_sub(2 + usize::from(value_len))
}

impl Collection {
    pub(crate) fn open_stream_metadata(&self, rows: &mut dyn Rows) -> Result<StreamMetadataMap, Halt> {
        let mut map = StreamMetadataMap::new(self.pages.id);
        if self.exists()
            && let Some(mut row) = rows.read(&layout::element_key(&self.pages.id, ROOT_NAME), Read::Rests)?
        {
            let next = row.value.try_get_u64().ok();
            map.pages.next_number = next
                .filter(|next| (FIRST_PAGE..1 << 63).contains(next))
                .ok_or(CORRUPT)?;
            map.root = Page::decode(row.value).ok_or(CORRUPT)?;
        }
        Ok(map)
    }

    pub(crate) fn counters_record(&self, rows: &mut dyn Rows) -> Result<Option<Bytes>, Halt> {
        let row = rows.read(&layout::element_key(&self.pages.id, COUNTERS_NAME), Read::Dependent)?;
        Ok(row.map(|row| row.value))
    }

    /// Also marks the head as changed: the counters are only written together with it.
    pub(crate) fn set_counters_record(&mut self, rows: &mut dyn Rows, record: Bytes) -> Done {
        self.mark_changed();
        rows.put(&layout::element_key(&self.pages.id, COUNTERS_NAME), Some(record), None)
    }

    /// Makes [`Collection::save`] write the head.
    pub(crate) fn mark_changed(&mut self) {
        self.has_changed = true;
    }

    pub(super) fn copy_stream_metadata(&self, rows: &mut dyn Rows, copy: &mut Collection) -> Done {
        if let Some(record) = self.counters_record(rows)? {
            copy.set_counters_record(rows, record)?;
        }
        let (from, mut to) = (self.open_stream_metadata(rows)?, StreamMetadataMap::new(copy.pages.id));
        to.pages.next_number = from.pages.next_number;
        for start in (0..from.root.count()).step_by(COPY_CHUNK_ENTRIES as usize) {
            for (key, value) in from.entries(rows, start..start + COPY_CHUNK_ENTRIES)? {
                to.insert(rows, to.root.count(), &key, &value)?;
            }
        }
        to.save(rows)
    }
}
