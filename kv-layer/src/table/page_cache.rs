//! Whether a row can be read without blocking on the disk, for threads that serve many clients.
//!
//! Asking the kernel costs as much as reading the row. A positive answer is therefore cached for a few seconds, per 64 KiB of a file.
//! If a page is evicted in that time the read blocks, which is rare.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Table;

/// How much of a file is asked for at once: bits of a position.
const PIECE_BITS: u32 = 16;
/// An answer counts until the clock's next step of so many milliseconds.
const KEPT_MS: u64 = 8_192;
/// Pieces that are remembered. One takes another's place by chance, and is asked for again.
const REMEMBERED: usize = 1 << 14;

static SEEN: [AtomicU64; REMEMBERED] = [const { AtomicU64::new(0) }; REMEMBERED];

impl Table {
    /// Whether the row of this key, or that there is none, is known without waiting for the disk.
    pub(crate) fn is_cached(&self, key: &[u8]) -> bool {
        let hash = self.keydir.hash(key);
        let Some(place) = self.keydir.find(hash) else {
            return true;
        };
        // Its schema may have to be fetched.
        if self.layout.by_schema {
            return false;
        }
        let Some(place) = place.bytes else {
            return self.cached_batch(place.offset).is_some();
        };
        let piece = place.position >> PIECE_BITS;
        let time = self.node.clock().monotonic_ms() / KEPT_MS + 1;
        let table = std::ptr::from_ref(self).addr() as u64;
        let name = table ^ u64::from(place.file) << 48 ^ u64::from(piece) << 32;
        // Spread by Fibonacci's multiplier.
        let seen = name.wrapping_add(time).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let slot = &SEEN[(seen >> (u64::BITS - REMEMBERED.ilog2())) as usize];
        if slot.load(Ordering::Relaxed) == seen {
            return true;
        }
        let files = self.files.load();
        let Some(Some(file)) = files.get(usize::from(place.file)) else {
            return false;
        };
        let is_there = file
            .is_resident(u64::from(place.position), place.len.min(1 << PIECE_BITS))
            .unwrap_or(false);
        if is_there {
            slot.store(seen, Ordering::Relaxed);
        }
        is_there
    }
}
