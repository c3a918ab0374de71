//! What hashes, lists, sets, sorted sets and streams have in common: a head, a record for each element, and pages with their order.
//!
//! Invariant: whatever changes a collection writes its head, last and in the same batch. So a turn rests on the head alone.
//! Invariant: the other records are named by an id that no other collection ever has. Once no head has it they are nobody's, for good.

mod btree;
mod copy;
mod garbage;
mod named_elements;
mod page;
mod side_map;

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use tables::Row;

use crate::layout::{self, Id, stored};
use crate::memory::Charge;
use crate::rows::{Done, Found, Halt, Read, Rows, WRONG_TYPE};
pub(crate) use btree::{MAX_READ, TOO_MANY};
use btree::{MAX_READ_BYTES, Pages};
pub use garbage::{collect_garbage, is_garbage_record};
pub(crate) use named_elements::{name_of, number_of};
use page::Page;
pub(crate) use side_map::SideMap;

pub(crate) const DAMAGED: &str =
    "ERR this key is corrupt: its records were modified outside the Redis protocol; DEL it";
const NOT_HERE: &str = "ERR hashes, lists, sets, sorted sets and streams require a table with one partition, \
                        kv.value=bytes and plain keys; SELECT a numbered database";
/// The first byte of a head.
const VERSION: u8 = 1;

/// The type of a collection, as its head has it.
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

/// What `TYPE` calls the collection with this head.
pub fn type_name(head: &[u8]) -> &'static str {
    kind_of(head).map_or("unknown", |(_, name)| name)
}

/// The id of the collection with this head.
pub(crate) fn id_in(head: &[u8]) -> Option<Id> {
    kind_of(head).and(head.get(2..)?.first_chunk().copied())
}

/// Whether the records with this id are nobody's. The turn rests on its not having been renamed meanwhile.
pub fn is_abandoned(rows: &mut dyn Rows, id: &Id) -> Result<bool, Halt> {
    let Some(owner) = rows.read(&layout::owner(id), Read::Rests)? else {
        return Ok(true);
    };
    // Both what is committed and what is newest have to say so. Nothing rests on the head: its key may be in use again, and busy.
    for how in [Read::Told, Read::Along] {
        // What a later release has written is left alone, and so is what an import still writes: see `import_order`.
        let has_it = |head: Row| !head.value.starts_with(&[VERSION]) || head.value.get(2..18) == Some(id);
        if rows.read(&owner.value, how)?.is_some_and(has_it) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A collection, while one command works on it. That of a key without one is empty.
#[derive(Debug)]
pub(crate) struct Collection {
    /// The key of its head.
    key: Bytes,
    kind: Kind,
    ends_ms: Option<i64>,
    /// The highest id that an entry of a stream has had.
    pub(crate) last: u128,
    root: Page,
    pages: Pages,
    is_new: bool,
    has_changed: bool,
    /// Whether it has a garbage record, if that is known.
    has_garbage: Option<bool>,
    /// Bytes of the elements that were read to be kept.
    read: usize,
    charge: Charge,
}

impl Collection {
    pub(crate) fn open(rows: &mut dyn Rows, key: &Bytes, kind: Kind) -> Result<Self, Halt> {
        Self::open_any(rows, key, &[kind])
    }

    /// One of any of these types. If the key does not exist, it is of the first.
    pub(crate) fn open_any(rows: &mut dyn Rows, key: &Bytes, kinds: &[Kind]) -> Result<Self, Halt> {
        if !rows.takes_collections() {
            return Err(NOT_HERE.into());
        }
        match rows.find(key, Read::Rests)? {
            None => Ok(Self::new(key, kinds[0])),
            Some(Found::Head(head)) => match Self::of(&head).ok_or(DAMAGED)? {
                found if kinds.contains(&found.kind) => Ok(found),
                _ => Err(WRONG_TYPE.into()),
            },
            Some(Found::String(_)) => Err(WRONG_TYPE.into()),
        }
    }

    /// An empty one in place of whatever the key has.
    pub(crate) fn replace(rows: &mut dyn Rows, key: &Bytes, kind: Kind) -> Result<Self, Halt> {
        if rows.find(key, Read::Rests)?.is_some() {
            rows.write(key, None, None)?;
        }
        Self::open(rows, key, kind)
    }

    fn new(key: &Bytes, kind: Kind) -> Self {
        Collection {
            key: layout::head(&stored(key, true)),
            kind,
            ends_ms: None,
            last: 0,
            root: Page::default(),
            pages: Pages::new(rand::random(), 1),
            is_new: true,
            has_garbage: Some(false),
            has_changed: false,
            read: 0,
            charge: Charge::default(),
        }
    }

    fn of(head: &Row) -> Option<Self> {
        let (kind, _) = kind_of(&head.value)?;
        let mut bytes = head.value.slice(2..);
        let id = bytes.try_get_u128().ok()?.to_be_bytes();
        let next = bytes.try_get_u64().ok().filter(|next| *next < 1 << 63)?;
        let last = if kind == Kind::Stream {
            bytes.try_get_u128().ok()?
        } else {
            0
        };
        Some(Collection {
            key: head.key.clone(),
            kind,
            ends_ms: head.ends_ms,
            last,
            root: Page::read(bytes)?,
            pages: Pages::new(id, next),
            is_new: false,
            has_garbage: None,
            has_changed: false,
            read: 0,
            charge: Charge::default(),
        })
    }

    /// Writes what has changed. One without elements is gone, unless it is a stream.
    pub(crate) fn save(mut self, rows: &mut dyn Rows) -> Done {
        if !self.has_changed {
            return Ok(());
        }
        self.pages.save(rows)?;
        if self.len() == 0 && self.kind != Kind::Stream {
            return self.clear(rows);
        }
        self.collect_some(rows)?;
        if self.is_new {
            if rows.read(&layout::MARK, Read::Rests)?.is_none() {
                rows.put(&layout::MARK, Some(Bytes::from_static(&[VERSION])), None)?;
            }
            rows.put(&layout::owner(&self.pages.id), Some(self.key.clone()), None)?;
        }
        let mut head = vec![VERSION, self.kind as u8];
        head.put_slice(&self.pages.id);
        head.put_u64(self.pages.next);
        if self.kind == Kind::Stream {
            head.put_u128(self.last);
        }
        self.root.write(&mut head);
        rows.put(&self.key, Some(head.into()), self.ends_ms)
    }

    /// Deletes it. The records of a large one are left to who sweeps.
    pub(crate) fn clear(self, rows: &mut dyn Rows) -> Done {
        if self.is_new {
            return Ok(());
        }
        if self.root.height == 0 && (self.len() == 0 || rows.has_room()) {
            for item in &self.root.items {
                rows.put(&self.key_of(&item.first), None, None)?;
            }
            rows.put(&layout::owner(&self.pages.id), None, None)?;
        }
        rows.put(&self.key, None, None)
    }

    /// The same by its head, whatever is in that.
    pub(crate) fn delete(rows: &mut dyn Rows, head: &Row) -> Done {
        match Self::of(head) {
            Some(collection) => collection.clear(rows),
            None => rows.put(&head.key, None, None),
        }
    }

    /// Gives it a key that has nothing.
    pub(crate) fn rename(rows: &mut dyn Rows, head: Row, key: &Bytes) -> Done {
        let (id, key) = (
            Self::of(&head).ok_or(DAMAGED)?.pages.id,
            layout::head(&stored(key, true)),
        );
        rows.put(&head.key, None, None)?;
        rows.put(&layout::owner(&id), Some(key.clone()), None)?;
        rows.put(&key, Some(head.value), head.ends_ms)
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// About how much memory it takes while it is open.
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

    /// The ranks from one to another, where negative ones count from the end.
    pub(crate) fn between(&self, start: i64, stop: i64) -> Range<u64> {
        let len = self.len() as i64;
        let place = |at: i64| if at < 0 { at + len } else { at };
        let start = place(start).clamp(0, len);
        start as u64..place(stop).saturating_add(1).clamp(start, len) as u64
    }

    /// How many entries there are of which something holds, that holds of none behind them.
    pub(crate) fn rank(&self, rows: &mut dyn Rows, is_before: impl Fn(&[u8]) -> bool) -> Result<u64, Halt> {
        self.pages.rank(rows, &self.root, &is_before)
    }

    /// The entries of some ranks.
    pub(crate) fn entries(&self, rows: &mut dyn Rows, ranks: Range<u64>) -> Result<Vec<Bytes>, Halt> {
        if ranks.end.min(self.len()).saturating_sub(ranks.start) > MAX_READ {
            return Err(TOO_MANY.into());
        }
        let mut found = (Vec::new(), 0);
        self.pages.range(rows, &self.root, ranks, &mut found)?;
        Ok(found.0)
    }

    pub(crate) fn entry(&self, rows: &mut dyn Rows, rank: u64) -> Result<Bytes, Halt> {
        Ok(self.entries(rows, rank..rank + 1)?.pop().ok_or(DAMAGED)?)
    }

    fn key_of(&self, entry: &[u8]) -> Bytes {
        match self.kind {
            Kind::List | Kind::Stream => layout::element(&self.pages.id, entry),
            Kind::Hash | Kind::Set | Kind::Sorted => layout::element(&self.pages.id, name_of(entry)),
        }
    }

    /// The record of an entry, for who only looks at it.
    pub(crate) fn glance(&self, rows: &mut dyn Rows, entry: &[u8]) -> Result<Bytes, Halt> {
        Ok(rows.read(&self.key_of(entry), Read::Along)?.ok_or(DAMAGED)?.value)
    }

    /// The same for who keeps it.
    pub(crate) fn value(&mut self, rows: &mut dyn Rows, entry: &[u8]) -> Result<Bytes, Halt> {
        let value = self.glance(rows, entry)?;
        self.count_read(&value).map(|()| value)
    }

    fn count_read(&mut self, value: &[u8]) -> Done {
        self.read += value.len();
        match self.read > MAX_READ_BYTES {
            true => Err(TOO_MANY.into()),
            false => self.charge.resize(self.read),
        }
    }

    pub(crate) fn set_value(&mut self, rows: &mut dyn Rows, entry: &[u8], value: Bytes) -> Done {
        self.has_changed = true;
        rows.put(&self.key_of(entry), Some(value), None)
    }

    /// A number that is higher than all that it has given.
    pub(crate) fn number(&mut self) -> u64 {
        self.pages.number()
    }

    /// Adds an element before the one that has this rank.
    pub(crate) fn insert(&mut self, rows: &mut dyn Rows, rank: u64, entry: Bytes, value: Bytes) -> Done {
        self.set_value(rows, &entry, value)?;
        self.pages.insert(rows, &mut self.root, rank, entry)
    }

    /// Takes the element of a rank out, and tells its entry.
    pub(crate) fn remove(&mut self, rows: &mut dyn Rows, rank: u64) -> Result<Bytes, Halt> {
        self.has_changed = true;
        let entry = self.pages.remove(rows, &mut self.root, rank)?;
        rows.put(&self.key_of(&entry), None, None)?;
        Ok(entry)
    }

    /// Takes those of some ranks out, and saves.
    pub(crate) fn cut(mut self, rows: &mut dyn Rows, ranks: Range<u64>) -> Done {
        if ranks == (0..self.len()) && self.kind != Kind::Stream {
            return self.clear(rows);
        }
        self.remove_range(rows, ranks)?;
        self.save(rows)
    }
}
