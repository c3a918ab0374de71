//! Serializes an index in chunks, and reads it back: consecutive entries, in the format of the blocks.

use std::ops::Bound::{Included, Unbounded};

use super::{BLOCK_BYTES, Block, Blocks, LENGTH_PREFIX_BYTES, OFFSET_LEN};
use crate::store::HASH_LEN;

/// The target size of a loaded block, which leaves space for insertions.
const TARGET_BLOCK_BYTES: usize = BLOCK_BYTES * 3 / 4;
/// The maximum number of bytes by which a chunk exceeds the requested size.
pub(crate) const MAX_CHUNK_OVERSHOOT_BYTES: usize = BLOCK_BYTES + LENGTH_PREFIX_BYTES + u16::MAX as usize + OFFSET_LEN;

impl Blocks {
    /// Returns about `max_bytes` of entries from the block `from` on, and the start key of the next block. Successive
    /// calls return each entry that exists throughout exactly once, in order. Other entries may or may not be included.
    pub(crate) fn encode_chunk(&self, from: &[u8], max_bytes: usize) -> (Vec<u8>, Option<Box<[u8]>>) {
        let mut bytes = Vec::new();
        for (start, block) in self.blocks.range::<[u8], _>((Included(from), Unbounded)) {
            if bytes.len() >= max_bytes {
                return (bytes, Some(start.clone()));
            }
            bytes.extend(&block.bytes);
        }
        (bytes, None)
    }

    /// Appends a chunk after all existing entries. Returns `false` if it is malformed or out of order.
    pub(crate) fn append_chunk(&mut self, mut bytes: &[u8]) -> bool {
        while let Some((block, rest)) = Block::parse(bytes) {
            let last = self.blocks.last_key_value().and_then(|(_, last)| last.entries().last());
            let Some((first, _)) = block.entries().next() else {
                return false;
            };
            if last.is_some_and(|(last, _)| last >= first) {
                return false;
            }
            let name = match self.len {
                0 => Box::default(),
                _ => first.into(),
            };
            self.len += block.len;
            self.size += block.size();
            let replaced = self.blocks.insert(name, block);
            self.size -= replaced.map_or(0, |empty| empty.size());
            bytes = rest;
        }
        bytes.is_empty()
    }
}

impl Block {
    /// Parses one block, and returns the remaining bytes too. `None` if it is empty, malformed or out of order.
    fn parse(bytes: &[u8]) -> Option<(Block, &[u8])> {
        let (mut rest, mut len, mut last) = (bytes, 0, None);
        while !rest.is_empty() && bytes.len() - rest.len() < TARGET_BLOCK_BYTES {
            let (length, more) = rest.split_first_chunk::<LENGTH_PREFIX_BYTES>()?;
            let (entry, more) = more.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
            let (_, more) = more.split_first_chunk::<OFFSET_LEN>()?;
            if entry.len() < HASH_LEN || last.is_some_and(|last| last >= entry) {
                return None;
            }
            (rest, len, last) = (more, len + 1, Some(entry));
        }
        let bytes = bytes[..bytes.len() - rest.len()].to_vec();
        (len > 0).then_some((Block { bytes, len }, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: u32) -> Vec<u8> {
        format!("{number:08} of a row").into_bytes()
    }

    fn all(blocks: &Blocks) -> Vec<(Vec<u8>, i64)> {
        let mut all = Vec::new();
        blocks.scan(b"", &[u8::MAX], |entry, offset| {
            all.push((entry.to_vec(), offset));
            true
        });
        all
    }

    fn size(blocks: &Blocks) -> usize {
        blocks.blocks.values().map(Block::size).sum()
    }

    #[test]
    fn index_round_trips_during_concurrent_changes() {
        let (mut blocks, count) = (Blocks::default(), 3_000);
        for number in 0..count {
            blocks.put(&entry(2 * number), i64::from(number));
        }
        let before = all(&blocks);
        let (mut copy, mut from, mut pieces) = (Blocks::default(), Some(Box::default()), 0);
        while let Some(name) = from {
            let (bytes, next) = blocks.encode_chunk(&name, 10_000);
            assert!(bytes.len() <= 10_000 + MAX_CHUNK_OVERSHOOT_BYTES);
            assert!(copy.append_chunk(&bytes));
            from = next;
            pieces += 1;
            // Split blocks, and remove those that become empty.
            for number in 0..200 {
                blocks.put(&entry(2 * (number * 13 % count) + 1), 1 << 40);
            }
            blocks.add_sweep_debt(400);
            blocks.sweep_stale_entries(|_, offset| offset < 1 << 40);
        }
        assert!(pieces > 5);
        let copied: Vec<_> = all(&copy).into_iter().filter(|(_, offset)| *offset < 1 << 40).collect();
        assert_eq!(copied, before);
        assert_eq!(copy.size(), size(&copy));
        assert_eq!(copy.len(), all(&copy).len());
        // The loaded index accepts new entries.
        copy.put(&entry(1), 7);
        assert!(all(&copy).contains(&(entry(1), 7)));
    }

    #[test]
    fn rejects_malformed_or_unsorted_entries() {
        let mut blocks = Blocks::default();
        for number in 0..300 {
            blocks.put(&entry(number), 1);
        }
        let (bytes, next) = blocks.encode_chunk(b"", usize::MAX);
        assert_eq!(next, None);
        let mut copy = Blocks::default();
        assert!(copy.append_chunk(&[]) && copy.append_chunk(&bytes));
        assert!(!copy.append_chunk(&bytes), "duplicate entries were accepted");
        for cut in 1..100 {
            assert_eq!(
                Blocks::default().append_chunk(&bytes[..cut]),
                cut % (bytes.len() / 300) == 0
            );
        }
        assert!(!Blocks::default().append_chunk(&[0; 100]), "entries have a key's hash");
        assert!(!Blocks::default().append_chunk(&[u8::MAX; 100]));
    }
}
