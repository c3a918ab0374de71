//! Serializes an index in pieces, and reads it back: consecutive entries, in the format of the blocks.

use std::ops::Bound::{Included, Unbounded};

use super::{BLOCK_BYTES, Block, Blocks, LENGTH, OFFSET};
use crate::store::HASH_LEN;

/// A block that is made of bytes has about as many: there is room for more entries.
const FILLED: usize = BLOCK_BYTES * 3 / 4;
/// The most bytes that a piece has beyond those that were asked for.
pub(crate) const MAX_BEYOND: usize = BLOCK_BYTES + LENGTH + u16::MAX as usize + OFFSET;

impl Blocks {
    /// The entries from the block of this name on, about `most` bytes of them, and the name of the next block. Who asks on until
    /// there is none gets all entries that stay there meanwhile, each once and in their order. Of others he may get some.
    pub(crate) fn bytes(&self, from: &[u8], most: usize) -> (Vec<u8>, Option<Box<[u8]>>) {
        let mut bytes = Vec::new();
        for (name, block) in self.blocks.range::<[u8], _>((Included(from), Unbounded)) {
            if bytes.len() >= most {
                return (bytes, Some(name.clone()));
            }
            bytes.extend(&block.bytes);
        }
        (bytes, None)
    }

    /// Adds such entries behind all that there are. Whether they are entries, and belong there.
    pub(crate) fn append(&mut self, mut bytes: &[u8]) -> bool {
        while let Some((block, rest)) = Block::of(bytes) {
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
    /// A block of the first of these entries, and the others; `None` where there are none, or they are not in order.
    fn of(bytes: &[u8]) -> Option<(Block, &[u8])> {
        let (mut rest, mut len, mut last) = (bytes, 0, None);
        while !rest.is_empty() && bytes.len() - rest.len() < FILLED {
            let (length, more) = rest.split_first_chunk::<LENGTH>()?;
            let (entry, more) = more.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
            let (_, more) = more.split_first_chunk::<OFFSET>()?;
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
        blocks.each(b"", &[u8::MAX], |entry, offset| {
            all.push((entry.to_vec(), offset));
            true
        });
        all
    }

    fn size(blocks: &Blocks) -> usize {
        blocks.blocks.values().map(Block::size).sum()
    }

    #[test]
    fn an_index_is_made_of_its_bytes_again_whatever_comes_and_goes_meanwhile() {
        let (mut blocks, count) = (Blocks::default(), 3_000);
        for number in 0..count {
            blocks.put(&entry(2 * number), i64::from(number));
        }
        let before = all(&blocks);
        let (mut copy, mut from, mut pieces) = (Blocks::default(), Some(Box::default()), 0);
        while let Some(name) = from {
            let (bytes, next) = blocks.bytes(&name, 10_000);
            assert!(bytes.len() <= 10_000 + MAX_BEYOND);
            assert!(copy.append(&bytes));
            from = next;
            pieces += 1;
            // Blocks are divided, and one that has lost all its entries goes.
            for number in 0..200 {
                blocks.put(&entry(2 * (number * 13 % count) + 1), 1 << 40);
            }
            blocks.owe(400);
            blocks.sweep(|_, offset| offset < 1 << 40);
        }
        assert!(pieces > 5);
        let copied: Vec<_> = all(&copy).into_iter().filter(|(_, offset)| *offset < 1 << 40).collect();
        assert_eq!(copied, before);
        assert_eq!(copy.size(), size(&copy));
        assert_eq!(copy.len(), all(&copy).len());
        // It is an index as any other.
        copy.put(&entry(1), 7);
        assert!(all(&copy).contains(&(entry(1), 7)));
    }

    #[test]
    fn what_are_no_entries_in_their_order_is_refused() {
        let mut blocks = Blocks::default();
        for number in 0..300 {
            blocks.put(&entry(number), 1);
        }
        let (bytes, next) = blocks.bytes(b"", usize::MAX);
        assert_eq!(next, None);
        let mut copy = Blocks::default();
        assert!(copy.append(&[]) && copy.append(&bytes));
        assert!(!copy.append(&bytes), "they are there");
        for cut in 1..100 {
            assert_eq!(Blocks::default().append(&bytes[..cut]), cut % (bytes.len() / 300) == 0);
        }
        assert!(!Blocks::default().append(&[0; 100]), "entries have a key's hash");
        assert!(!Blocks::default().append(&[u8::MAX; 100]));
    }
}
