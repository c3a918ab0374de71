//! The binary's allocator: mimalloc, made to return unused memory.
//!
//! mimalloc has a heap per thread, with pages for each block size. A heap keeps the last empty page of each size, and notices blocks
//! that other threads freed only when it needs that size again. Left alone, each thread would come to hold its peak use of every
//! size, so the process would grow for hours after its live data has levelled off.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ffi::c_long;
use std::ptr::null_mut;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use libmimalloc_sys::{
    mi_arenas_purge, mi_collect, mi_option_arena_purge_min_size, mi_option_set_default, mi_process_info,
};
use mimalloc::MiMalloc;
use storage::memory::Budget;

/// How often the heap's growth is checked. mimalloc checks its own purge delay only every 10,000 slow allocations, so a few
/// large requests could leave 100 MB of freed buffers resident.
const PURGE_INTERVAL_MS: u64 = 20;
/// The smallest free range that returns to the OS. The default of 2 MiB keeps huge pages whole, but the broker disables those.
const MIN_PURGE_KIB: c_long = 64;
/// Smaller allocations are too frequent to read the clock.
const MIN_TIMED_BYTES: usize = 4 << 10;

thread_local! {
    /// It has no destructor and does not allocate, so the allocator can use it at any time.
    static NEXT_COLLECTION: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Only a heap's own thread can collect it, so each does that while it allocates. A thread that may fall idle after a burst
/// must therefore allocate [`MIN_TIMED_BYTES`] periodically, as the broker's workers do.
pub(crate) struct Allocator {
    pub(crate) collection_interval: Duration,
}

impl Allocator {
    /// Call before a second thread starts.
    pub(crate) fn configure() {
        // SAFETY: this only sets an integer option.
        unsafe { mi_option_set_default(mi_option_arena_purge_min_size, MIN_PURGE_KIB) };
    }

    #[inline]
    fn before_allocating(&self, size: usize) {
        if size >= MIN_TIMED_BYTES {
            self.release_unused();
        }
    }

    #[inline(never)]
    fn release_unused(&self) {
        let now = Instant::now();
        self.collect_if_due(now);
        purge_if_due(now);
    }

    fn collect_if_due(&self, now: Instant) {
        let due = NEXT_COLLECTION.get();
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

/// Returns free pages to the OS if the heap has grown by more than the buffers of all requests can take. Those are needed again at
/// once, and faulting them in costs more than the copy into them. Free pages belong to no thread, so one caller per interval checks.
fn purge_if_due(now: Instant) {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    static LAST_INTERVAL: AtomicU64 = AtomicU64::new(0);
    static LOWEST_SINCE_PURGE: AtomicUsize = AtomicUsize::new(0);
    let interval = now.saturating_duration_since(*START).as_millis() as u64 / PURGE_INTERVAL_MS;
    if LAST_INTERVAL.load(Relaxed) >= interval || LAST_INTERVAL.fetch_max(interval, Relaxed) >= interval {
        return;
    }
    let bytes = heap_bytes();
    if bytes.saturating_sub(LOWEST_SINCE_PURGE.fetch_min(bytes, Relaxed)) >= Budget::Requests.bytes() {
        // SAFETY: the call has no preconditions, and this thread is not inside mimalloc.
        unsafe { mi_arenas_purge() };
        LOWEST_SINCE_PURGE.store(heap_bytes(), Relaxed);
    }
}

/// The size of all pages that are in use, or have been since they last returned to the OS.
fn heap_bytes() -> usize {
    let (mut committed, skip) = (0, null_mut());
    // SAFETY: mimalloc writes only through the pointers that are not null.
    unsafe { mi_process_info(skip, skip, skip, skip, skip, &raw mut committed, skip, skip) };
    committed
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
