//! The storage shared by hashes, lists, sets, sorted sets and streams: a head record, one record per element, and
//! B-tree pages that order the elements.
//!
//! Invariant: every change to a collection's elements writes its head, last and in the same batch. So only the head
//! needs to be in a batch's read set. A stream's consumer groups have their own root record (see `stream_metadata`).
//!
//! Invariant: the other records are keyed by a collection id that is never reused. Once no head has that id, they are
//! orphaned permanently.

mod btree;
mod copy;
mod garbage;
mod named_elements;
mod page;
mod stream_metadata;

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use tables::Row;

use crate::layout::{self, Id, stored};
use crate::memory::Charge;
use crate::rows::{Done, Halt, KeyRecord, Read, Rows, WRONG_TYPE};
use btree::{MAX_READ_BYTES, Pages};
pub(crate) use btree::{MAX_READ_ENTRIES, READ_TOO_LARGE};
pub use garbage::{collect_garbage, is_garbage_record};
pub(crate) use named_elements::{name_of, sequence_or_score};
use page::Page;
pub(crate) use stream_metadata::StreamMetadataMap;

pub(crate) const CORRUPT: &str =
    "ERR this key is corrupt: its records were modified outside the Redis protocol; DEL it";
const UNSUPPORTED_TABLE: &str = "ERR hashes, lists, sets, sorted sets and streams require a table with one partition, \
                        kv.value=bytes and plain keys; SELECT a numbered database";
/// The format version, stored in the first byte of a head record.
const VERSION: u8 = 1;

/// The type of a collection, as stored in its head record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    Hash = b'h',
    List = b'l',
    Set = b's',
    Sorted = b'z',
    Stream = b'x',
}

const KINDS: [(Kind, &str); 5] = [
    (Kind::Hash, "hash"),
    (Kind::List, "list"),
    (Kind::Set, "set"),
    (Kind::Sorted, "zset"),
    (Kind::Stream, "stream"),
];

pub(crate) fn kind_of(head: &[u8]) -> Option<(Kind, &'static str)> {
    KINDS
        .into_iter()
        .find(|(kind, _)| head.starts_with(&[VERSION, *kind as u8]))
}

/// The name that `TYPE` returns for the collection with this head record.
pub fn type_name(head: &[u8]) -> &'static str {
    kind_of(head).map_or("unknown", |(_, name)| name)
}

pub(crate) fn collection_id(head: &[u8]) -> Option<Id> {
    kind_of(head).and(head.get(2..)?.first_chunk().copied())
}

/// Whether the records with this id are orphaned. Adds the owner record to the read set, so that a concurrent rename
/// conflicts.
pub fn is_abandoned(rows: &mut dyn Rows, id: &Id) -> Result<bool, Halt> {
    let Some(owner) = rows.read(&layout::owner_record_key(id), Read::Rests)? else {
        return Ok(true);
    };
    // Checks both the committed and the latest head. The head stays out of the read set: its key may have been reused
    // and be written often.
    for mode in [Read::Returned, Read::Dependent] {
        // Keeps collections written by a later release or by an import in progress (see `import_order`).
        let is_owner = |head: Row| !head.value.starts_with(&[VERSION]) || head.value.get(2..18) == Some(id);
        if rows.read(&owner.value, mode)?.is_some_and(is_owner) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A collection, opened for one command. A missing key opens as an empty collection.
#[derive(Debug)]
pub(crate) struct Collection {
    head_key: Bytes,
    kind: Kind,
    expires_ms: Option<i64>,
    /// For a stream, the highest entry id so far.
    pub(crate) last_id: u128,
    root: Page,
    pages: Pages,
    is_new: bool,
    has_changed: bool,
    /// Whether the collection has a garbage record. `None` until looked up.
    has_garbage: Option<bool>,
    /// Total size of the element values read and held in memory.
    bytes_read: usize,
    charge: Charge,
}

impl Collection {
    pub(crate) fn open(rows: &mut dyn Rows, key: &Bytes, kind: Kind) -> Result<Self, Halt> {
        Self::open_any(rows, key, &[kind])
    }

    /// Opens a collection of any of `kinds`. A missing key opens as the first kind.
    pub(crate) fn open_any(rows: &mut dyn Rows, key: &Bytes, kinds: &[Kind]) -> Result<Self, Halt> {
        if !rows.takes_collections() {
            return Err(UNSUPPORTED_TABLE.into());
        }
        match rows.find(key, Read::Rests)? {
            None => Ok(Self::new(key, kinds[0])),
            Some(KeyRecord::Head(head)) => match Self::from_head(&head).ok_or(CORRUPT)? {
                found if kinds.contains(&found.kind) => Ok(found),
                _ => Err(WRONG_TYPE.into()),
            },
            Some(KeyRecord::String(_)) => Err(WRONG_TYPE.into()),
        }
    }

    /// Deletes the key's current value, and opens an empty collection in its place.
    pub(crate) fn replace_with_empty(rows: &mut dyn Rows, key: &Bytes, kind: Kind) -> Result<Self, Halt> {
        if rows.find(key, Read::Rests)?.is_some() {
            rows.write(key, None, None)?;
        }
        Self::open(rows, key, kind)
    }

    fn new(key: &Bytes, kind: Kind) -> Self {
        Collection {
            head_key: layout::head(&stored(key, true)),
            kind,
            expires_ms: None,
            last_id: 0,
            root: Page::default(),
            pages: Pages::new(rand::random(), 1),
            is_new: true,
            has_garbage: Some(false),
            has_changed: false,
            bytes_read: 0,
            charge: Charge::default(),
        }
    }

    fn from_head(head: &Row) -> Option<Self> {
        let (kind, _) = kind_of(&head.value)?;
        let mut bytes = head.value.slice(2..);
        let id = bytes.try_get_u128().ok()?.to_be_bytes();
        let next = bytes.try_get_u64().ok().filter(|next| *next < 1 << 63)?;
        let last_id = if kind == Kind::Stream {
            bytes.try_get_u128().ok()?
        } else {
            0
        };
        Some(Collection {
            head_key: head.key.clone(),
            kind,
            expires_ms: head.ends_ms,
            last_id,
            root: Page::decode(bytes)?,
            pages: Pages::new(id, next),
            is_new: false,
            has_garbage: None,
            has_changed: false,
            bytes_read: 0,
            charge: Charge::default(),
        })
    }

    /// Writes the changes. An empty collection is deleted, unless it is a stream.
    pub(crate) fn save(mut self, rows: &mut dyn Rows) -> Done {
        if !self.has_changed {
            assert!(!self.pages.is_dirty(), "changed pages, but the head is not written");
            return Ok(());
        }
        self.pages.save(rows)?;
        if self.len() == 0 && self.kind != Kind::Stream {
            return self.clear(rows);
        }
        self.collect_incrementally(rows)?;
        if self.is_new {
            if rows.read(&layout::MARK, Read::Rests)?.is_none() {
                rows.put(&layout::MARK, Some(Bytes::from_static(&[VERSION])), None)?;
            }
            rows.put(
                &layout::owner_record_key(&self.pages.id),
                Some(self.head_key.clone()),
                None,
            )?;
        }
        let mut head = vec![VERSION, self.kind as u8];
        head.put_slice(&self.pages.id);
        head.put_u64(self.pages.next_number);
        if self.kind == Kind::Stream {
            head.put_u128(self.last_id);
        }
        self.root.encode(&mut head);
        rows.put(&self.head_key, Some(head.into()), self.expires_ms)
    }

    /// Deletes the collection. The records of a large collection are left to the sweeper.
    pub(crate) fn clear(self, rows: &mut dyn Rows) -> Done {
        if self.is_new {
            return Ok(());
        }
        if self.root.height == 0 && (self.len() == 0 || rows.has_room()) {
            for item in &self.root.items {
                rows.put(&self.element_key(&item.first), None, None)?;
            }
            rows.put(&layout::owner_record_key(&self.pages.id), None, None)?;
        }
        rows.put(&self.head_key, None, None)
    }

    /// Deletes the collection with this head record, even if the record is corrupt.
    pub(crate) fn delete(rows: &mut dyn Rows, head: &Row) -> Done {
        match Self::from_head(head) {
            Some(collection) => collection.clear(rows),
            None => rows.put(&head.key, None, None),
        }
    }

    /// Moves the collection to `key`, which must not exist.
    pub(crate) fn rename(rows: &mut dyn Rows, head: Row, key: &Bytes) -> Done {
        let (id, key) = (
            Self::from_head(&head).ok_or(CORRUPT)?.pages.id,
            layout::head(&stored(key, true)),
        );
        rows.put(&head.key, None, None)?;
        rows.put(&layout::owner_record_key(&id), Some(key.clone()), None)?;
        rows.put(&key, Some(head.value), head.ends_ms)
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// Approximate memory used by the root page.
    pub(crate) fn root_bytes(&self) -> usize {
        self.root
            .items
            .iter()
            .map(|item| size_of_val(item) + item.first.len())
            .sum()
    }

    pub(crate) fn exists(&self) -> bool {
        !self.is_new
    }

    pub(crate) fn len(&self) -> u64 {
        self.root.count()
    }

    /// Converts inclusive Redis indexes into a range of ranks. Negative indexes count from the end.
    pub(crate) fn rank_range(&self, start: i64, stop: i64) -> Range<u64> {
        let len = self.len() as i64;
        let resolve = |at: i64| if at < 0 { at + len } else { at };
        let start = resolve(start).clamp(0, len);
        start as u64..resolve(stop).saturating_add(1).clamp(start, len) as u64
    }

    /// The number of leading entries that satisfy `is_before`, as in `slice::partition_point`.
    pub(crate) fn rank(&self, rows: &mut dyn Rows, is_before: impl Fn(&[u8]) -> bool) -> Result<u64, Halt> {
        self.pages.rank(rows, &self.root, &is_before)
    }

    /// Returns the entries in a range of ranks.
    pub(crate) fn entries(&self, rows: &mut dyn Rows, ranks: Range<u64>) -> Result<Vec<Bytes>, Halt> {
        if ranks.end.min(self.len()).saturating_sub(ranks.start) > MAX_READ_ENTRIES {
            return Err(READ_TOO_LARGE.into());
        }
        let mut found = (Vec::new(), 0);
        self.pages.collect_range(rows, &self.root, ranks, &mut found)?;
        Ok(found.0)
    }

    pub(crate) fn entry(&self, rows: &mut dyn Rows, rank: u64) -> Result<Bytes, Halt> {
        Ok(self.entries(rows, rank..rank + 1)?.pop().ok_or(CORRUPT)?)
    }

    fn element_key(&self, entry: &[u8]) -> Bytes {
        match self.kind {
            Kind::List | Kind::Stream => layout::element_key(&self.pages.id, entry),
            Kind::Hash | Kind::Set | Kind::Sorted => layout::element_key(&self.pages.id, name_of(entry)),
        }
    }

    /// Reads an entry's value without charging it to the memory budget. The caller must not hold on to it.
    pub(crate) fn peek_value(&self, rows: &mut dyn Rows, entry: &[u8]) -> Result<Bytes, Halt> {
        Ok(rows
            .read(&self.element_key(entry), Read::Dependent)?
            .ok_or(CORRUPT)?
            .value)
    }

    /// Reads an entry's value and charges it to the memory budget.
    pub(crate) fn value(&mut self, rows: &mut dyn Rows, entry: &[u8]) -> Result<Bytes, Halt> {
        let value = self.peek_value(rows, entry)?;
        self.charge_read(&value).map(|()| value)
    }

    fn charge_read(&mut self, value: &[u8]) -> Done {
        self.bytes_read += value.len();
        match self.bytes_read > MAX_READ_BYTES {
            true => Err(READ_TOO_LARGE.into()),
            false => self.charge.resize(self.bytes_read),
        }
    }

    pub(crate) fn set_value(&mut self, rows: &mut dyn Rows, entry: &[u8], value: Bytes) -> Done {
        self.has_changed = true;
        rows.put(&self.element_key(entry), Some(value), None)
    }

    /// Allocates the collection's next sequence number.
    pub(crate) fn allocate_sequence_number(&mut self) -> u64 {
        self.pages.allocate_sequence_number()
    }

    /// Inserts an element at `rank`.
    pub(crate) fn insert(&mut self, rows: &mut dyn Rows, rank: u64, entry: Bytes, value: Bytes) -> Done {
        self.set_value(rows, &entry, value)?;
        self.pages.insert(rows, &mut self.root, rank, entry)
    }

    /// Removes the element at `rank` and returns its entry.
    pub(crate) fn remove(&mut self, rows: &mut dyn Rows, rank: u64) -> Result<Bytes, Halt> {
        self.has_changed = true;
        let entry = self.pages.remove(rows, &mut self.root, rank)?;
        rows.put(&self.element_key(&entry), None, None)?;
        Ok(entry)
    }

    /// Removes a range of ranks and saves the collection.
    pub(crate) fn remove_and_save(mut self, rows: &mut dyn Rows, ranks: Range<u64>) -> Done {
        if ranks == (0..self.len()) && self.kind != Kind::Stream {
            return self.clear(rows);
        }
        self.remove_range(rows, ranks)?;
        self.save(rows)
    }
}
