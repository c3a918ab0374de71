//! Entries in the order of their bytes, in blocks: one allocation for a hundred of them.
//!
//! Invariant: a block's entries lie between its own name and the next block's; the first block's name is empty, and it is
//! always there.

pub(super) mod encoding;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// A block that is larger is divided.
const BLOCK_BYTES: usize = 4096;
/// So many entries are looked at in one go, at least where more is owed: writes wait for it.
const LOOKED_AT: usize = 1_000;
/// Memory that a block takes beside its entries, about: its name, its place in the tree.
const BLOCK_OVERHEAD: usize = 120;
/// Bytes of an entry's offset.
const OFFSET: usize = 6;
/// Bytes of an entry's length.
const LENGTH: usize = 2;

/// The entries of one index, each with the offset of the record that it is of.
pub(super) struct Blocks {
    blocks: BTreeMap<Box<[u8]>, Block>,
    len: usize,
    /// Memory that the blocks take, about.
    size: usize,
    /// The block that is swept next.
    next: Box<[u8]>,
    /// Entries that are to be looked at.
    owed: usize,
}

/// Entries one behind the other: length, bytes, offset.
#[derive(Default)]
struct Block {
    bytes: Vec<u8>,
    len: usize,
}

impl Default for Blocks {
    fn default() -> Self {
        Blocks {
            blocks: BTreeMap::from([(Box::default(), Block::default())]),
            len: 0,
            size: BLOCK_OVERHEAD,
            next: Box::default(),
            owed: 0,
        }
    }
}

impl Blocks {
    /// Adds an entry; one that is there already gets the offset, if that is greater than its own. Whether it is new.
    pub(super) fn put(&mut self, entry: &[u8], offset: i64) -> bool {
        let found = self
            .blocks
            .range_mut::<[u8], _>((Unbounded, Included(entry)))
            .next_back();
        let (_, block) = found.expect("the first block's name is empty");
        let before = block.size();
        if !block.put(entry, offset) {
            return false;
        }
        self.len += 1;
        let divided = (block.bytes.len() > BLOCK_BYTES).then(|| block.divide());
        self.size = self.size - before + block.size();
        if let Some((name, half)) = divided {
            self.size += half.size();
            self.blocks.insert(name, half);
        }
        true
    }

    /// So many entries more are to be looked at: two for each that was added or may have died keep half of them alive.
    pub(super) fn owe(&mut self, looks: usize) {
        self.owed += looks;
    }

    /// Shows the entries from `from` on that lie before `end`, until `see` has enough.
    pub(super) fn each(&self, from: &[u8], end: &[u8], mut see: impl FnMut(&[u8], i64) -> bool) {
        if from >= end {
            return;
        }
        let first = self.blocks.range::<[u8], _>((Unbounded, Included(from))).next_back();
        let more = self.blocks.range::<[u8], _>((Excluded(from), Excluded(end)));
        for (_, block) in first.into_iter().chain(more) {
            for (entry, offset) in block.entries() {
                if entry >= end || (entry >= from && !see(entry, offset)) {
                    return;
                }
            }
        }
    }

    /// The same from the last one on, back to `from`.
    pub(super) fn each_back(&self, from: &[u8], end: &[u8], mut see: impl FnMut(&[u8], i64) -> bool) {
        if from >= end {
            return;
        }
        for (name, block) in self.blocks.range::<[u8], _>((Unbounded, Excluded(end))).rev() {
            let entries: Vec<_> = block.entries().filter(|(entry, _)| *entry < end).collect();
            for (entry, offset) in entries.into_iter().rev() {
                if entry < from || !see(entry, offset) {
                    return;
                }
            }
            if &**name <= from {
                return;
            }
        }
    }

    /// Looks at entries in turn and drops the dead ones: at as many as are owed, but for a rest that is left to the next time.
    pub(super) fn sweep(&mut self, is_live: impl Fn(&[u8], i64) -> bool) {
        let mut looked_at = 0;
        while looked_at < LOOKED_AT {
            let next = self.blocks.range::<[u8], _>((Included(&*self.next), Unbounded)).next();
            let Some((name, block)) = next.or_else(|| self.blocks.first_key_value()) else {
                return;
            };
            let looks = block.len.max(1);
            if self.owed < looks {
                return;
            }
            self.owed -= looks;
            looked_at += looks;
            let name = name.clone();
            let behind = self.blocks.range::<[u8], _>((Excluded(&*name), Unbounded)).next();
            self.next = behind.map(|(name, _)| name.clone()).unwrap_or_default();
            let Some(block) = self.blocks.get_mut(&name) else {
                return;
            };
            let before = block.size();
            let dropped = block.retain(&is_live);
            self.len -= dropped;
            self.size = self.size - before + block.size();
            // Where many have died together, as those of a row with long lists, there are more.
            self.owed += 2 * dropped;
            if block.len == 0 && !name.is_empty() {
                self.size -= block.size();
                self.blocks.remove(&name);
            }
        }
    }

    /// The memory that it takes, about, in bytes.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// How many entries there are, dead ones included.
    pub(super) fn len(&self) -> usize {
        self.len
    }
}

impl Block {
    fn size(&self) -> usize {
        self.bytes.capacity() + BLOCK_OVERHEAD
    }

    fn entries(&self) -> impl Iterator<Item = (&[u8], i64)> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            let (length, more) = rest.split_first_chunk::<LENGTH>()?;
            let (entry, more) = more.split_at(usize::from(u16::from_be_bytes(*length)));
            let (offset, more) = more.split_first_chunk::<OFFSET>()?;
            rest = more;
            Some((entry, read_offset(offset)))
        })
    }

    /// Whether the entry is new.
    fn put(&mut self, entry: &[u8], offset: i64) -> bool {
        let mut at = 0;
        let mut there = None;
        for (known, known_offset) in self.entries() {
            if known >= entry {
                there = (known == entry).then_some(known_offset);
                break;
            }
            at += LENGTH + known.len() + OFFSET;
        }
        if let Some(known_offset) = there {
            if offset > known_offset {
                let place = at + LENGTH + entry.len();
                self.bytes[place..place + OFFSET].copy_from_slice(&write_offset(offset));
            }
            return false;
        }
        let length = u16::try_from(entry.len()).expect("the fields of an index have a few hundred bytes each");
        let new = [&length.to_be_bytes()[..], entry, &write_offset(offset)].concat();
        self.bytes.splice(at..at, new);
        self.len += 1;
        true
    }

    /// Takes the second half away, and answers its first entry with it.
    fn divide(&mut self) -> (Box<[u8]>, Block) {
        let (mut at, mut kept) = (0, 0);
        for (entry, _) in self.entries() {
            if at >= self.bytes.len() / 2 || kept + 1 == self.len {
                break;
            }
            at += LENGTH + entry.len() + OFFSET;
            kept += 1;
        }
        let half = Block {
            bytes: self.bytes.split_off(at),
            len: self.len - kept,
        };
        self.bytes.shrink_to_fit();
        self.len = kept;
        let first = half.entries().next().map(|(entry, _)| entry.into());
        (first.unwrap_or_default(), half)
    }

    /// Drops entries; answers how many.
    fn retain(&mut self, keep: impl Fn(&[u8], i64) -> bool) -> usize {
        let kept: Vec<_> = self.entries().filter(|(entry, offset)| keep(entry, *offset)).collect();
        let dropped = self.len - kept.len();
        if dropped > 0 {
            let write = |(entry, offset): &(&[u8], i64)| {
                [&(entry.len() as u16).to_be_bytes()[..], entry, &write_offset(*offset)].concat()
            };
            let bytes = kept.iter().flat_map(write).collect();
            self.len -= dropped;
            self.bytes = bytes;
        }
        dropped
    }
}

/// Offsets have 48 bits here, as in the keydir.
fn write_offset(offset: i64) -> [u8; OFFSET] {
    let [_, _, bytes @ ..] = offset.to_be_bytes();
    bytes
}

fn read_offset(bytes: &[u8; OFFSET]) -> i64 {
    let [a, b, c, d, e, f] = *bytes;
    i64::from_be_bytes([0, 0, a, b, c, d, e, f])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A few thousand bytes of entries with common beginnings, so that blocks are divided.
    fn entry(number: u16) -> Vec<u8> {
        let text = format!("{:03}", number % 400);
        [text.as_bytes(), &vec![b'x'; usize::from(number) % 90]].concat()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn it_is_a_sorted_map(
            puts in prop::collection::vec((0u16..1_000, 0i64..1 << 48), 0..1_500),
            range in (0u16..1_000, 0u16..1_000),
            alive in 1i64..4,
        ) {
            let (mut blocks, mut model) = (Blocks::default(), BTreeMap::<Vec<u8>, i64>::new());
            for (number, offset) in puts {
                blocks.put(&entry(number), offset);
                let known = model.entry(entry(number)).or_default();
                *known = offset.max(*known);
            }
            let all = |blocks: &Blocks, from: &[u8], end: &[u8]| {
                let mut seen = Vec::new();
                blocks.each(from, end, |entry, offset| {
                    seen.push((entry.to_vec(), offset));
                    true
                });
                seen
            };
            let (from, end) = (entry(range.0), entry(range.1));
            let expected: Vec<_> = model
                .iter()
                .filter(|(entry, _)| **entry >= from && **entry < end)
                .map(|(entry, offset)| (entry.clone(), *offset))
                .collect();
            prop_assert_eq!(all(&blocks, &from, &end), expected.clone());
            let mut back = Vec::new();
            blocks.each_back(&from, &end, |entry, offset| {
                back.push((entry.to_vec(), offset));
                true
            });
            back.reverse();
            prop_assert_eq!(back, expected);
            prop_assert_eq!(blocks.len(), model.len());
            prop_assert_eq!(blocks.size(), blocks.blocks.values().map(Block::size).sum::<usize>());
            // Swept as often as it takes, the dead ones are gone and the others are there.
            let is_live = |_: &[u8], offset: i64| offset % alive == 0;
            for _ in 0..3 * (1 + blocks.len() / LOOKED_AT) {
                blocks.owe(blocks.len() + 10);
                blocks.sweep(is_live);
            }
            model.retain(|_, offset| *offset % alive == 0);
            prop_assert_eq!(all(&blocks, b"", b"\xFF"), model.into_iter().collect::<Vec<_>>());
            prop_assert_eq!(blocks.size(), blocks.blocks.values().map(Block::size).sum::<usize>());
        }
    }
}
