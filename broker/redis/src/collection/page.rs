//! A B-tree page and its encoding.

use std::ops::Deref;

use bytes::{Buf, BufMut, Bytes};

/// A page is split if it has more items than this, or exceeds [`MAX_BYTES`] with at least [`MIN_SPLIT_ITEMS`] items.
const MAX_ITEMS: usize = 64;
const MAX_BYTES: usize = 1 << 10;
const MIN_SPLIT_ITEMS: usize = 4;
/// A page with a greater height is corrupt.
const MAX_HEIGHT: u8 = 64;
const MAX_SUBTREE_ENTRIES: u64 = 1 << 48;
const MAX_SHORT_ENTRY_BYTES: usize = 32;

/// A leaf of entries, or an inner page of child pointers.
#[derive(Debug, Clone, Default)]
pub(super) struct Page {
    /// 0 for a leaf.
    pub(super) height: u8,
    pub(super) items: Vec<Item>,
}

/// An entry in a leaf, or a child pointer in an inner page.
#[derive(Debug, Clone)]
pub(super) struct Item {
    /// The entry itself, or the first entry in the child's subtree.
    pub(super) first: Entry,
    /// The child's page number.
    pub(super) page: u64,
    /// The number of entries in the subtree; 1 in a leaf.
    pub(super) count: u64,
}

/// The bytes of an entry. Every command decodes whole pages, and copying a short entry is cheaper than counting a reference.
#[derive(Debug, Clone)]
pub(super) enum Entry {
    Short([u8; MAX_SHORT_ENTRY_BYTES], u8),
    Shared(Bytes),
}

impl Entry {
    /// Takes `len` bytes off `rest`, which is the end of `page`.
    fn take(page: &Bytes, rest: &mut &[u8], len: usize) -> Option<Self> {
        let (chunk, entry) = (rest.first_chunk(), rest.split_off(..len)?);
        Some(match chunk {
            Some(chunk) if len <= MAX_SHORT_ENTRY_BYTES => Entry::Short(*chunk, len as u8),
            _ => Entry::Shared(page.slice_ref(entry)),
        })
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        match self {
            Entry::Short(..) => Bytes::copy_from_slice(self),
            Entry::Shared(bytes) => bytes.clone(),
        }
    }
}

impl Deref for Entry {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Entry::Short(bytes, len) => &bytes[..usize::from(*len)],
            Entry::Shared(bytes) => bytes,
        }
    }
}

impl Page {
    pub(super) fn count(&self) -> u64 {
        self.items.iter().map(|item| item.count).sum()
    }

    /// The pointer to this page for its parent. The page must not be empty.
    pub(super) fn parent_item(&self, page: u64) -> Item {
        Item {
            first: self.items[0].first.clone(),
            page,
            count: self.count(),
        }
    }

    /// Returns the index of the child that contains `rank`, and the rank within that child. Ranks past the end map to
    /// the last child.
    pub(super) fn child_at_rank(&self, mut rank: u64) -> (usize, u64) {
        let mut index = 0;
        while index + 1 < self.items.len() && rank >= self.items[index].count {
            rank -= self.items[index].count;
            index += 1;
        }
        (index, rank)
    }

    /// Splits off the second half if the page is too large.
    pub(super) fn split(&mut self) -> Option<Page> {
        let (len, bytes) = (self.items.len(), self.items.iter().map(|item| item.first.len()));
        (len > MAX_ITEMS || len >= MIN_SPLIT_ITEMS && bytes.sum::<usize>() > MAX_BYTES).then(|| Page {
            height: self.height,
            items: self.items.split_off(len / 2),
        })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        // Enough unless the varints are unusually long.
        let varint_bytes = if self.height == 0 { 1 } else { 7 };
        out.reserve(
            1 + self
                .items
                .iter()
                .map(|item| item.first.len() + varint_bytes)
                .sum::<usize>(),
        );
        out.put_u8(self.height);
        for item in &self.items {
            put_varint(out, item.first.len() as u64);
            out.put_slice(&item.first);
            if self.height > 0 {
                put_varint(out, item.page);
                put_varint(out, item.count);
            }
        }
    }

    /// Returns `None` if the page is corrupt.
    pub(super) fn decode(encoded: Bytes) -> Option<Page> {
        let mut bytes = &encoded[..];
        let height = bytes.try_get_u8().ok().filter(|height| *height <= MAX_HEIGHT)?;
        // An item takes at least nine bytes, and a command may add one.
        let mut items = Vec::with_capacity((bytes.len() / 9).min(MAX_ITEMS) + 1);
        while !bytes.is_empty() {
            let len = usize::try_from(get_varint(&mut bytes)?).ok()?;
            let first = Entry::take(&encoded, &mut bytes, len)?;
            let (page, count) = match height {
                0 => (0, 1),
                _ => (get_varint(&mut bytes)?, get_varint(&mut bytes)?),
            };
            // Each entry begins with a number of eight bytes.
            if len < 8 || !(1..MAX_SUBTREE_ENTRIES).contains(&count) || items.len() > MAX_ITEMS {
                return None;
            }
            items.push(Item { first, page, count });
        }
        (height == 0 || !items.is_empty()).then_some(Page { height, items })
    }
}

/// Writes an unsigned LEB128 varint.
fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn get_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
