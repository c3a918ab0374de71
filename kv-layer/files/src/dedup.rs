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
/// A hash, and the record's turn.
const ENTRY_BYTES: usize = 24;
/// A bucket's entries go to the disk when they have so many bytes.
const BLOCK_BYTES: usize = 1024 * ENTRY_BYTES;

/// The key hashes of all records, in order.
#[derive(Debug)]
pub(crate) struct Deduplicator {
    scratch: Scratch,
    buckets: Vec<Bucket>,
    seed: u64,
    /// Records with a value so far.
    rows: u64,
}

#[derive(Debug, Clone, Default)]
struct Bucket {
    blocks: Vec<Block>,
    newest: Vec<u8>,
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

    /// Notes the next record.
    pub(crate) fn push(&mut self, key: &[u8], has_value: bool) -> Result<()> {
        let hash = XxHash3_128::oneshot_with_seed(self.seed, key);
        // A deletion has its turn between the row before it and the one behind.
        let turn = 2 * self.rows + u64::from(has_value);
        self.rows += u64::from(has_value);
        let bucket = &mut self.buckets[hash as usize % BUCKETS];
        bucket.newest.extend_from_slice(&hash.to_le_bytes());
        bucket.newest.extend_from_slice(&turn.to_le_bytes());
        if bucket.newest.len() >= BLOCK_BYTES {
            bucket.blocks.push(self.scratch.take(&mut bucket.newest)?);
        }
        Ok(())
    }

    /// The records with a value behind which no other has their key.
    pub(crate) fn finish(self) -> Result<RowSet> {
        let mut chosen = RowSet(vec![0; self.rows.div_ceil(64) as usize]);
        let (mut turns, mut room) = (Turns::default(), Vec::new());
        for bucket in &self.buckets {
            turns.clear();
            for block in &bucket.blocks {
                note(self.scratch.read(*block, &mut room)?, &mut turns);
            }
            note(&bucket.newest, &mut turns);
            for row in turns.values().filter(|turn| *turn % 2 == 1).map(|turn| turn / 2) {
                chosen.0[(row / 64) as usize] |= 1 << (row % 64);
            }
        }
        Ok(chosen)
    }
}

/// The latest turn of each hash.
type Turns = std::collections::HashMap<u128, u64, std::hash::BuildHasherDefault<Hashed>>;

fn note(entries: &[u8], turns: &mut Turns) {
    for [low, high, turn] in entries.as_chunks::<8>().0.as_chunks::<3>().0 {
        let hash = u128::from(u64::from_le_bytes(*high)) << 64 | u128::from(u64::from_le_bytes(*low));
        turns.insert(hash, u64::from_le_bytes(*turn));
    }
}

/// Takes of a hash the half that has not chosen its bucket.
#[derive(Default)]
struct Hashed(u64);

impl std::hash::Hasher for Hashed {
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
    pub(crate) fn has(&self, row: u64) -> bool {
        self.0[(row / 64) as usize] >> (row % 64) & 1 == 1
    }

    pub(crate) fn remove(&mut self, row: u64) {
        self.0[(row / 64) as usize] &= !(1 << (row % 64));
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().map(|bits| u64::from(bits.count_ones())).sum()
    }
}
