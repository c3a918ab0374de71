//! The binary's allocator: mimalloc, made to return unused memory.
//!
//! mimalloc has a heap per thread, with pages for each block size. A heap keeps the last empty page of each size, and notices blocks
//! that other threads freed only when it needs that size again. Left alone, each thread would come to hold its peak use of every
//! size, so the process would grow for hours after its live data has levelled off.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ffi::c_long;
use std::time::{Duration, Instant};

use libmimalloc_sys::{
    mi_collect, mi_option_arena_purge_min_size, mi_option_arena_purge_mult, mi_option_purge_delay,
    mi_option_set_default,
};
use mimalloc::MiMalloc;

/// The time until freed memory returns to the OS. With the default of several seconds, freed batches and responses add up.
const PURGE_DELAY_MS: c_long = 20;
/// The smallest free range that returns to the OS. The default of 2 MiB keeps huge pages whole, but the broker disables those.
const MIN_PURGE_KIB: c_long = 64;
/// Smaller allocations are too frequent to read the clock.
const MIN_TIMED_BYTES: usize = 4 << 10;

thread_local! {
    /// It has no destructor and does not allocate, so the allocator can use it at any time.
    static NEXT_COLLECTION: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Only a heap's own thread can collect it, so each does that while it allocates. An idle thread keeps at most what it used in its
/// last interval.
pub(crate) struct Allocator {
    pub(crate) collection_interval: Duration,
}

impl Allocator {
    /// Call before a second thread starts.
    pub(crate) fn configure() {
        // SAFETY: these calls only set integer options.
        unsafe {
            mi_option_set_default(mi_option_purge_delay, PURGE_DELAY_MS);
            // The delay is multiplied by this, which is 4 by default.
            mi_option_set_default(mi_option_arena_purge_mult, 1);
            mi_option_set_default(mi_option_arena_purge_min_size, MIN_PURGE_KIB);
        }
    }

    #[inline]
    fn before_allocating(&self, size: usize) {
        if size >= MIN_TIMED_BYTES {
            self.collect_if_due();
        }
    }

    #[inline(never)]
    fn collect_if_due(&self) {
        let (now, due) = (Instant::now(), NEXT_COLLECTION.get());
        if due.is_some_and(|due| now < due) {
            return;
        }
        NEXT_COLLECTION.set(now.checked_add(self.collection_interval));
        if due.is_some() {
            // SAFETY: the call has no preconditions, and this thread is not inside mimalloc.
            unsafe { mi_collect(true) };
        }
    }
}

// SAFETY: each method passes its arguments to mimalloc unchanged, and a collection frees no block that is in use.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.before_allocating(layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.before_allocating(layout.size());
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        self.before_allocating(size);
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the same contract.
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}
