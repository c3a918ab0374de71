//! Finds the latest record of each key.
//!
//! Keys are identified by a 128-bit hash with a random seed. The hashes are partitioned into buckets on disk, and one bucket at a time is
//! loaded into memory.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use twox_hash::XxHash3_128;

use crate::Result;
use crate::scratch::{Block, Scratch};

const BUCKETS: usize = 256;
/// A 16-byte key hash and an 8-byte sequence number.
const ENTRY_BYTES: usize = 24;
/// A bucket's buffer is spilled to disk at this size.
const BLOCK_BYTES: usize = 1024 * ENTRY_BYTES;

/// The key hashes of all records, in order.
#[derive(Debug)]
pub(crate) struct Deduplicator {
    scratch: Scratch,
    buckets: Vec<Bucket>,
    seed: u64,
    /// Number of non-tombstone records so far.
    rows: u64,
}

#[derive(Debug, Clone, Default)]
struct Bucket {
    blocks: Vec<Block>,
    buffer: Vec<u8>,
}

/// A bitmap over the records that have a value.
#[derive(Debug)]
pub(crate) struct RowSet(Vec<u64>);

impl Deduplicator {
    pub(crate) fn new(folder: &Path) -> Result<Self> {
        Ok(Deduplicator {
            scratch: Scratch::new(folder)?,
            buckets: vec![Bucket::default(); BUCKETS],
            seed: RandomState::new().hash_one(()),
            rows: 0,
        })
    }

    pub(crate) fn push(&mut self, key: &[u8], has_value: bool) -> Result<()> {
        let hash = XxHash3_128::oneshot_with_seed(self.seed, key);
        // Rows get odd sequence numbers. A tombstone gets the even number between its neighbouring rows.
        let seq = 2 * self.rows + u64::from(has_value);
        self.rows += u64::from(has_value);
        let bucket = &mut self.buckets[hash as usize % BUCKETS];
        bucket.buffer.extend_from_slice(&hash.to_le_bytes());
        bucket.buffer.extend_from_slice(&seq.to_le_bytes());
        if bucket.buffer.len() >= BLOCK_BYTES {
            bucket.blocks.push(self.scratch.spill(&mut bucket.buffer)?);
        }
        Ok(())
    }

    /// Returns the rows that are the latest record for their key.
    pub(crate) fn finish(self) -> Result<RowSet> {
        let mut chosen = RowSet(vec![0; self.rows.div_ceil(64) as usize]);
        let (mut latest, mut buffer) = (LatestByHash::default(), Vec::new());
        for bucket in &self.buckets {
            latest.clear();
            for block in &bucket.blocks {
                load_entries(self.scratch.read(*block, &mut buffer)?, &mut latest);
            }
            load_entries(&bucket.buffer, &mut latest);
            for row in latest.values().filter(|seq| *seq % 2 == 1).map(|seq| seq / 2) {
                chosen.0[(row / 64) as usize] |= 1 << (row % 64);
            }
        }
        Ok(chosen)
    }
}

/// The latest sequence number for each key hash.
type LatestByHash = std::collections::HashMap<u128, u64, std::hash::BuildHasherDefault<UpperHalfHasher>>;

fn load_entries(entries: &[u8], latest: &mut LatestByHash) {
    for [low, high, seq] in entries.as_chunks::<8>().0.as_chunks::<3>().0 {
        let hash = u128::from(u64::from_le_bytes(*high)) << 64 | u128::from(u64::from_le_bytes(*low));
        latest.insert(hash, u64::from_le_bytes(*seq));
    }
}

/// Uses the upper half of a key hash as is. The lower half selects the bucket.
#[derive(Default)]
struct UpperHalfHasher(u64);

impl std::hash::Hasher for UpperHalfHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash << 8 | u64::from(*byte));
    }

    fn write_u128(&mut self, hash: u128) {
        self.0 = (hash >> 64) as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl RowSet {
    pub(crate) fn contains(&self, row: u64) -> bool {
        self.0[(row / 64) as usize] >> (row % 64) & 1 == 1
    }

    pub(crate) fn remove(&mut self, row: u64) {
        self.0[(row / 64) as usize] &= !(1 << (row % 64));
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().map(|bits| u64::from(bits.count_ones())).sum()
    }
}
