//! Whether a row can be read without blocking on the disk, for threads that serve many clients.
//!
//! Asking the kernel costs as much as reading the row. A positive answer is therefore cached for a few seconds, per 64 KiB of a file.
//! If a page is evicted in that time the read blocks, which is rare.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Table;
use crate::store::KeyHash;

/// One cached result covers `1 << REGION_BITS` bytes of a file.
const REGION_BITS: u32 = 16;
/// Cached results expire at each multiple of this interval.
const CACHE_TTL_MS: u64 = 8_192;
/// The cache is direct-mapped. After a collision the kernel is asked again.
const CACHE_SLOTS: usize = 1 << 14;
/// Limits on one read on such a thread.
const MAX_ROWS: usize = 128;
const MAX_BYTES: usize = 128 << 10;
const MAX_UNAPPLIED_RECORDS: i64 = 64;

static RESIDENT_REGIONS: [AtomicU64; CACHE_SLOTS] = [const { AtomicU64::new(0) }; CACHE_SLOTS];

/// The rows and bytes of one read so far.
#[derive(Default)]
pub(crate) struct ReadBudget {
    rows: usize,
    bytes: usize,
}

impl ReadBudget {
    /// Counts a row. Returns whether it is in memory and within the limits.
    pub(crate) fn admits(&mut self, table: &Table, hash: KeyHash) -> bool {
        let length = table.keydir.find(hash).and_then(|location| match location.bytes {
            Some(bytes) => Some(bytes.len),
            None => Some(table.cached_batch(location.offset)?.record(location.offset)?.len()),
        });
        self.rows += 1;
        self.bytes += length.unwrap_or(0);
        self.rows <= MAX_ROWS && self.bytes <= MAX_BYTES && table.is_row_cached(hash)
    }
}

impl Table {
    /// Whether a read has at most a few records to apply first, and needs no schema for them.
    pub(crate) fn is_nearly_applied(&self) -> bool {
        !self.layout.by_schema && self.reader.high_watermark().offset - self.applied_offset() <= MAX_UNAPPLIED_RECORDS
    }

    /// Whether this key can be looked up without blocking on the disk.
    pub(crate) fn is_cached(&self, key: &[u8]) -> bool {
        self.is_row_cached(self.keydir.hash(key))
    }

    fn is_row_cached(&self, hash: KeyHash) -> bool {
        let Some(location) = self.keydir.find(hash) else {
            return true;
        };
        // The row's schema may have to be fetched.
        if self.layout.by_schema {
            return false;
        }
        let Some(location) = location.bytes else {
            return self.cached_batch(location.offset).is_some();
        };
        let region = location.position >> REGION_BITS;
        let time = self.node.clock().monotonic_ms() / CACHE_TTL_MS + 1;
        let table = std::ptr::from_ref(self).addr() as u64;
        let id = table ^ u64::from(location.file) << 48 ^ u64::from(region) << 32;
        // Fibonacci hashing.
        let tag = id.wrapping_add(time).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let slot = &RESIDENT_REGIONS[(tag >> (u64::BITS - CACHE_SLOTS.ilog2())) as usize];
        if slot.load(Ordering::Relaxed) == tag {
            return true;
        }
        let files = self.files.load();
        let Some(Some(file)) = files.get(usize::from(location.file)) else {
            return false;
        };
        let is_resident = file
            .is_resident(u64::from(location.position), location.len.min(1 << REGION_BITS))
            .unwrap_or(false);
        if is_resident {
            slot.store(tag, Ordering::Relaxed);
        }
        is_resident
    }
}
