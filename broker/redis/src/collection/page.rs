//! A page of a collection's order, and its bytes.

use bytes::{Buf, BufMut, Bytes};

/// A page with more items, or with more bytes in some, is split.
const MAX_ITEMS: usize = 64;
const MAX_BYTES: usize = 1 << 10;
const FEWEST_TO_SPLIT: usize = 4;
/// No tree is higher, and none has more entries below one item.
const HIGHEST: u8 = 64;
const MAX_BELOW: u64 = 1 << 48;

/// Entries, or the pages that have them.
#[derive(Debug, Clone, Default)]
pub(super) struct Page {
    /// 0 where it has entries itself.
    pub(super) height: u8,
    pub(super) items: Vec<Item>,
}

/// An entry, or a page below.
#[derive(Debug, Clone)]
pub(super) struct Item {
    /// The first entry in it.
    pub(super) first: Bytes,
    /// The number of that page.
    pub(super) page: u64,
    /// How many entries are in it.
    pub(super) count: u64,
}

impl Page {
    pub(super) fn count(&self) -> u64 {
        self.items.iter().map(|item| item.count).sum()
    }

    /// How it stands in the page above. It is not empty.
    pub(super) fn item(&self, page: u64) -> Item {
        Item {
            first: self.items[0].first.clone(),
            page,
            count: self.count(),
        }
    }

    /// Which item has the entry of a rank, and the rank within it. The last one has those behind the end.
    pub(super) fn place(&self, mut rank: u64) -> (usize, u64) {
        let mut place = 0;
        while place + 1 < self.items.len() && rank >= self.items[place].count {
            rank -= self.items[place].count;
            place += 1;
        }
        (place, rank)
    }

    /// Gives its second half away, if it has too much.
    pub(super) fn split(&mut self) -> Option<Page> {
        let (len, bytes) = (self.items.len(), self.items.iter().map(|item| item.first.len()));
        (len > MAX_ITEMS || len >= FEWEST_TO_SPLIT && bytes.sum::<usize>() > MAX_BYTES).then(|| Page {
            height: self.height,
            items: self.items.split_off(len / 2),
        })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.put_u8(self.height);
        for item in &self.items {
            put_number(out, item.first.len() as u64);
            out.put_slice(&item.first);
            if self.height > 0 {
                put_number(out, item.page);
                put_number(out, item.count);
            }
        }
    }

    /// `None` where the bytes are no page.
    pub(super) fn read(mut bytes: Bytes) -> Option<Page> {
        let height = bytes.try_get_u8().ok().filter(|height| *height <= HIGHEST)?;
        let mut items = Vec::new();
        while !bytes.is_empty() {
            let len = usize::try_from(number(&mut bytes)?).ok()?;
            let first = (len <= bytes.len()).then(|| bytes.split_to(len))?;
            let (page, count) = match height {
                0 => (0, 1),
                _ => (number(&mut bytes)?, number(&mut bytes)?),
            };
            // Each entry begins with a number of eight bytes.
            if len < 8 || !(1..MAX_BELOW).contains(&count) || items.len() > MAX_ITEMS {
                return None;
            }
            items.push(Item { first, page, count });
        }
        (height == 0 || !items.is_empty()).then_some(Page { height, items })
    }
}

/// Seven bits in a byte, the lowest first.
fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8(number as u8);
}

fn number(bytes: &mut Bytes) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.try_get_u8().ok()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
