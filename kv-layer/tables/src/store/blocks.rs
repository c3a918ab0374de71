//! Sorted index entries, stored in blocks so that about a hundred share one allocation.
//!
//! Invariant: a block's entries sort between its own start key and the next block's. The first block always exists,
//! with an empty start key.

pub(crate) mod encoding;
pub(crate) mod run;

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// A larger block is split.
const BLOCK_BYTES: usize = 4096;
/// A sweep stops after about this many entries, because it blocks writes.
const MAX_ENTRIES_PER_SWEEP: usize = 1_000;
/// The approximate memory of a block's start key and tree node.
const BLOCK_OVERHEAD: usize = 120;
const OFFSET_LEN: usize = 6;
const LENGTH_PREFIX_BYTES: usize = 2;

/// The entries of one index, each with the offset of its record.
pub(crate) struct Blocks {
    blocks: BTreeMap<Box<[u8]>, Block>,
    len: usize,
    /// The approximate memory usage in bytes.
    size: usize,
    /// The block that is swept next.
    next: Box<[u8]>,
    /// The number of entries that sweeps still have to check.
    sweep_debt: usize,
}

/// Consecutive entries, each encoded as length, bytes, offset.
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
            sweep_debt: 0,
        }
    }
}

impl Blocks {
    /// Adds an entry, or raises the offset of an existing one. Returns whether the entry is new.
    pub(crate) fn put(&mut self, entry: &[u8], offset: i64) -> bool {
        let before = self.len;
        self.put_sorted([(entry, offset)]);
        self.len > before
    }

    /// Like [`Blocks::put`] for ascending entries. Those of one block share its lookup and one pass over it.
    pub(crate) fn put_sorted<'e>(&mut self, entries: impl IntoIterator<Item = (&'e [u8], i64)>) {
        let mut entries = entries.into_iter().peekable();
        while let Some((first, offset)) = entries.next() {
            let next_block = |_| self.blocks.range::<[u8], _>((Excluded(first), Unbounded)).next();
            let end = entries.peek().and_then(next_block).map(|(start, _)| start.clone());
            let mut up_to_first = self.blocks.range_mut::<[u8], _>((Unbounded, Included(first)));
            let (_, block) = up_to_first.next_back().expect("the first block has an empty start key");
            let (len, size) = (block.len, block.size());
            let mut at = block.put(0, first, offset);
            while block.bytes.len() <= BLOCK_BYTES
                && let Some((entry, offset)) = entries.next_if(|it| end.as_deref().is_none_or(|end| it.0 < end))
            {
                at = block.put(at, entry, offset);
            }
            self.len += block.len - len;
            let split = (block.len > len && block.bytes.len() > BLOCK_BYTES).then(|| block.split());
            self.size = self.size - size + block.size();
            if let Some((start, half)) = split {
                self.size += half.size();
                self.blocks.insert(start, half);
            }
        }
    }

    /// Schedules `count` more entries for sweeping. Sweeping two entries for each one that is added or becomes stale
    /// keeps half of all entries live.
    #[inline]
    pub(crate) fn add_sweep_debt(&mut self, count: usize) {
        self.sweep_debt += count;
    }

    /// Visits the entries in `from..end` until `visit` returns `false`.
    pub(crate) fn scan(&self, from: &[u8], end: &[u8], mut visit: impl FnMut(&[u8], i64) -> bool) {
        if from >= end {
            return;
        }
        let first = self.blocks.range::<[u8], _>((Unbounded, Included(from))).next_back();
        let more = self.blocks.range::<[u8], _>((Excluded(from), Excluded(end)));
        for (_, block) in first.into_iter().chain(more) {
            for (entry, offset) in block.entries() {
                if entry >= end || (entry >= from && !visit(entry, offset)) {
                    return;
                }
            }
        }
    }

    /// Like [`Blocks::scan`], in descending order.
    pub(crate) fn scan_back(&self, from: &[u8], end: &[u8], mut visit: impl FnMut(&[u8], i64) -> bool) {
        if from >= end {
            return;
        }
        for (start, block) in self.blocks.range::<[u8], _>((Unbounded, Excluded(end))).rev() {
            let entries: Vec<_> = block.entries().filter(|(entry, _)| *entry < end).collect();
            for (entry, offset) in entries.into_iter().rev() {
                if entry < from || !visit(entry, offset) {
                    return;
                }
            }
            if &**start <= from {
                return;
            }
        }
    }

    /// Drops stale entries, cycling through the blocks as far as the sweep debt allows. The rest is carried over.
    pub(crate) fn sweep_stale_entries(&mut self, is_live: impl Fn(&[u8], i64) -> bool) {
        let mut checked = 0;
        while checked < MAX_ENTRIES_PER_SWEEP {
            let next = self.blocks.range::<[u8], _>((Included(&*self.next), Unbounded)).next();
            let Some((start, block)) = next.or_else(|| self.blocks.first_key_value()) else {
                return;
            };
            let count = block.len.max(1);
            if self.sweep_debt < count {
                return;
            }
            self.sweep_debt -= count;
            checked += count;
            let start = start.clone();
            let following = self.blocks.range::<[u8], _>((Excluded(&*start), Unbounded)).next();
            self.next = following.map(|(start, _)| start.clone()).unwrap_or_default();
            let Some(block) = self.blocks.get_mut(&start) else {
                return;
            };
            let before = block.size();
            let dropped = block.retain(&is_live);
            self.len -= dropped;
            self.size = self.size - before + block.size();
            // Stale entries come in clusters, such as those of a row with long lists, so sweep further.
            self.sweep_debt += 2 * dropped;
            if block.len == 0 && !start.is_empty() {
                self.size -= block.size();
                self.blocks.remove(&start);
            }
        }
    }

    /// The approximate memory usage in bytes.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// The number of entries, including stale ones.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }
}

impl Block {
    #[inline]
    fn size(&self) -> usize {
        self.bytes.capacity() + BLOCK_OVERHEAD
    }

    #[inline]
    fn entries(&self) -> impl Iterator<Item = (&[u8], i64)> {
        decode_entries(&self.bytes)
    }

    /// Returns the entry's position. The search starts at position `at`, before which all entries must be smaller.
    fn put(&mut self, mut at: usize, entry: &[u8], offset: i64) -> usize {
        let mut existing = None;
        for (known, known_offset) in decode_entries(&self.bytes[at..]) {
            if known >= entry {
                existing = (known == entry).then_some(known_offset);
                break;
            }
            at += LENGTH_PREFIX_BYTES + known.len() + OFFSET_LEN;
        }
        if let Some(known_offset) = existing {
            if offset > known_offset {
                let position = at + LENGTH_PREFIX_BYTES + entry.len();
                self.bytes[position..position + OFFSET_LEN].copy_from_slice(&write_offset(offset));
            }
        } else {
            self.insert(at, entry, offset);
        }
        at
    }

    fn insert(&mut self, at: usize, entry: &[u8], offset: i64) {
        let length = u16::try_from(entry.len()).expect("the fields of an index have a few hundred bytes each");
        let (end, added) = (self.bytes.len(), LENGTH_PREFIX_BYTES + entry.len() + OFFSET_LEN);
        self.bytes.resize(end + added, 0);
        self.bytes.copy_within(at..end, at + added);
        let (prefix, rest) = self.bytes[at..at + added].split_at_mut(LENGTH_PREFIX_BYTES);
        prefix.copy_from_slice(&length.to_be_bytes());
        rest[..entry.len()].copy_from_slice(entry);
        rest[entry.len()..].copy_from_slice(&write_offset(offset));
        self.len += 1;
    }

    /// Splits off the second half, and returns it with its start key.
    fn split(&mut self) -> (Box<[u8]>, Block) {
        let (mut at, mut kept) = (0, 0);
        for (entry, _) in self.entries() {
            if at >= self.bytes.len() / 2 || kept + 1 == self.len {
                break;
            }
            at += LENGTH_PREFIX_BYTES + entry.len() + OFFSET_LEN;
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

    /// Returns the number of dropped entries.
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

#[inline]
fn decode_entries(mut rest: &[u8]) -> impl Iterator<Item = (&[u8], i64)> {
    std::iter::from_fn(move || {
        let (length, more) = rest.split_first_chunk::<LENGTH_PREFIX_BYTES>()?;
        let (entry, more) = more.split_at(usize::from(u16::from_be_bytes(*length)));
        let (offset, more) = more.split_first_chunk::<OFFSET_LEN>()?;
        rest = more;
        Some((entry, read_offset(offset)))
    })
}

/// Offsets have 48 bits here, as in the keydir.
#[inline]
fn write_offset(offset: i64) -> [u8; OFFSET_LEN] {
    let [_, _, bytes @ ..] = offset.to_be_bytes();
    bytes
}

#[inline]
fn read_offset(bytes: &[u8; OFFSET_LEN]) -> i64 {
    let [a, b, c, d, e, f] = *bytes;
    i64::from_be_bytes([0, 0, a, b, c, d, e, f])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Entries with common prefixes, long enough to make blocks split.
    fn entry(number: u16) -> Vec<u8> {
        let text = format!("{:03}", number % 400);
        [text.as_bytes(), &vec![b'x'; usize::from(number) % 90]].concat()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn behaves_like_sorted_map(
            puts in prop::collection::vec((0u16..1_000, 0i64..1 << 48), 0..1_500),
            range in (0u16..1_000, 0u16..1_000),
            alive in 1i64..4,
            (run_len, chunk_len) in (1usize..600, 1usize..300),
        ) {
            let (mut blocks, mut model) = (Blocks::default(), BTreeMap::<Vec<u8>, i64>::new());
            for puts in puts.chunks(run_len) {
                let mut run = run::Run::default();
                for &(number, offset) in puts {
                    match offset % 4 {
                        0 => _ = blocks.put(&entry(number), offset),
                        _ => run.push(&entry(number), offset),
                    }
                }
                run.sorted_chunks(chunk_len).for_each(|chunk| blocks.put_sorted(chunk.entries()));
            }
            for (number, offset) in puts {
                let known = model.entry(entry(number)).or_default();
                *known = offset.max(*known);
            }
            let all = |blocks: &Blocks, from: &[u8], end: &[u8]| {
                let mut seen = Vec::new();
                blocks.scan(from, end, |entry, offset| {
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
            blocks.scan_back(&from, &end, |entry, offset| {
                back.push((entry.to_vec(), offset));
                true
            });
            back.reverse();
            prop_assert_eq!(back, expected);
            prop_assert_eq!(blocks.len(), model.len());
            prop_assert_eq!(blocks.size(), blocks.blocks.values().map(Block::size).sum::<usize>());
            // After enough sweeps, exactly the live entries remain.
            let is_live = |_: &[u8], offset: i64| offset % alive == 0;
            for _ in 0..3 * (1 + blocks.len() / MAX_ENTRIES_PER_SWEEP) {
                blocks.add_sweep_debt(blocks.len() + 10);
                blocks.sweep_stale_entries(is_live);
            }
            model.retain(|_, offset| *offset % alive == 0);
            prop_assert_eq!(all(&blocks, b"", b"\xFF"), model.into_iter().collect::<Vec<_>>());
            prop_assert_eq!(blocks.size(), blocks.blocks.values().map(Block::size).sum::<usize>());
        }
    }
}
