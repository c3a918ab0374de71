//! Caches where readers of a segment stopped, so that a consumer's next fetch needs no search.
//!
//! Invariant: a cached position is a batch boundary at or below the high watermark. Truncation never goes below that,
//! so it stays valid for the life of the segment.

use parking_lot::Mutex;

/// Number of distinct read positions cached per segment.
const CAPACITY: usize = 8;

#[derive(Debug, Default)]
pub(super) struct ReadPositions {
    cache: Mutex<Positions>,
}

#[derive(Debug, Default)]
struct Positions {
    /// Expected fetch offsets, each with the byte position of its batch.
    entries: [Option<(i64, u64)>; CAPACITY],
    /// The slot to overwrite next.
    oldest: usize,
}

impl ReadPositions {
    /// Where a read of `offset` begins, if a reader stopped there.
    pub(super) fn position_of(&self, offset: i64) -> Option<u64> {
        let cache = self.cache.lock();
        let mut known = cache.entries.iter().flatten();
        known.find(|entry| entry.0 == offset).map(|entry| entry.1)
    }

    /// Clears the cache after a truncation.
    pub(super) fn clear(&self) {
        *self.cache.lock() = Positions::default();
    }

    /// Records that a fetch of `offset` starts at byte `position`.
    pub(super) fn insert(&self, offset: i64, position: u64) {
        let mut cache = self.cache.lock();
        if cache.entries.iter().flatten().any(|entry| entry.0 == offset) {
            return;
        }
        let oldest = cache.oldest;
        cache.entries[oldest] = Some((offset, position));
        cache.oldest = (oldest + 1) % CAPACITY;
    }
}
