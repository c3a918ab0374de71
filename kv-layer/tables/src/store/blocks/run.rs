//! Sorts the entries of an index build before they are added to the blocks.

use super::{Block, LENGTH_PREFIX_BYTES, OFFSET_LEN, decode_entries};

/// Index entries in the order in which they were found.
#[derive(Default)]
pub(crate) struct Run {
    entries: Block,
    keys: Vec<SortKey>,
}

struct SortKey {
    /// The entry's first bytes, padded with zeros. They decide most comparisons without a cache miss.
    prefix: [u8; 16],
    start: u32,
    end: u32,
}

/// Consecutive entries of a sorted run.
pub(crate) struct Chunk(Vec<u8>);

impl Run {
    pub(crate) fn push(&mut self, entry: &[u8], offset: i64) {
        let (mut prefix, start) = ([0; 16], self.entries.bytes.len());
        let len = entry.len().min(prefix.len());
        prefix[..len].copy_from_slice(&entry[..len]);
        self.entries.insert(start, entry, offset);
        let [start, end] = [start, self.entries.bytes.len()].map(|it| u32::try_from(it).expect("a run is below 4 GiB"));
        self.keys.push(SortKey { prefix, start, end });
    }

    /// The memory in use, in bytes.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.entries.bytes.len() + size_of_val(&self.keys[..])
    }

    /// Returns the entries in order, `len` at a time. Copying them overlaps their cache misses, outside of any lock.
    pub(crate) fn sorted_chunks(&mut self, len: usize) -> impl Iterator<Item = Chunk> {
        let bytes = &self.entries.bytes[..];
        let prefix = |key: &SortKey| u128::from_be_bytes(key.prefix);
        let entry = |key: &SortKey| &bytes[key.start as usize + LENGTH_PREFIX_BYTES..key.end as usize - OFFSET_LEN];
        self.keys.sort_unstable_by_key(prefix);
        for ties in self.keys.chunk_by_mut(|a, b| a.prefix == b.prefix) {
            ties.sort_unstable_by_key(entry);
        }
        self.keys.chunks(len).map(move |keys| {
            let encoded = keys.iter().map(|key| &bytes[key.start as usize..key.end as usize]);
            Chunk(Vec::from_iter(encoded).concat())
        })
    }
}

impl Chunk {
    #[inline]
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&[u8], i64)> {
        decode_entries(&self.0)
    }
}
