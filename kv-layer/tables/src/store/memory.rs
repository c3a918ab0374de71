//! The memory budget for the keys and indexes of all tables: `weir.tables.memory.bytes`.
//!
//! Committed records are applied regardless of the limit, because the log is the source of truth. The limit is
//! therefore enforced before appending: new keys are rejected while memory is full. Existing rows can still be updated
//! and deleted.
//!
//! Invariant: a *cache*, which is anything that only speeds up reads, never makes the memory full. Caches use what keys, unique indexes
//! and views leave free, and are evicted when those grow.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use model::{Error, Result};
use parking_lot::Mutex;
use storage::memory::Budget;

use super::BatchCache;

/// A cache that was used within this time is not evicted for another of its kind. Otherwise two could keep evicting each other.
const RECENT_USE_WINDOW_MS: u64 = 60_000;
/// Loading from the log may exceed the memory limit by `limit / LIMIT_SLACK_DIVISOR`.
const LIMIT_SLACK_DIVISOR: usize = 8;

/// The memory of a node's tables.
pub struct Memory {
    bound: usize,
    required: AtomicUsize,
    cached: AtomicUsize,
    holders: Mutex<Vec<Weak<dyn CacheHolder>>>,
    /// Not part of [`Memory::used`]: it shrinks when keys and indexes need the memory.
    batches: BatchCache,
    /// Called whenever an operation is rejected because memory is full.
    on_full: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

/// An owner of evictable caches.
pub(crate) trait CacheHolder: Send + Sync {
    fn caches(self: Arc<Self>) -> Vec<EvictableCache>;
}

/// A candidate for eviction.
pub(crate) struct EvictableCache {
    pub(crate) priority: CachePriority,
    pub(crate) idle_ms: u64,
    pub(crate) evict: Box<dyn FnOnce()>,
}

/// The lowest is evicted first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CachePriority {
    /// Key indexes and histories, which any read can build.
    Implicit,
    /// Indexes that a table declares.
    Declared,
    /// Never evicted.
    Required,
}

impl Memory {
    /// A budget of `bound` bytes. The default is half of the machine's or cgroup's memory.
    pub fn new(bound: Option<usize>) -> Self {
        Memory {
            bound: bound.unwrap_or_else(|| Budget::Tables.bytes()),
            required: AtomicUsize::new(0),
            cached: AtomicUsize::new(0),
            holders: Mutex::default(),
            batches: BatchCache::default(),
            on_full: OnceLock::new(),
        }
    }

    /// The limit in bytes.
    pub fn bound(&self) -> usize {
        self.bound
    }

    /// The bytes in use.
    pub fn used(&self) -> usize {
        self.unevictable_bytes()
            .saturating_add(self.cached.load(Ordering::Relaxed))
    }

    /// The bytes that cannot be evicted.
    pub fn unevictable_bytes(&self) -> usize {
        self.required.load(Ordering::Relaxed)
    }

    pub(crate) fn register_cache_holder(&self, holder: Weak<dyn CacheHolder>) {
        let mut holders = self.holders.lock();
        if holders.len() == holders.capacity() {
            holders.retain(|holder| holder.strong_count() > 0);
        }
        holders.push(holder);
    }

    /// Evicts caches until `bytes` more of this priority fit, and returns whether they do. The caller must hold no lock of a loaded table.
    pub(crate) fn make_room(&self, bytes: usize, priority: CachePriority) -> bool {
        let fits = || self.used().saturating_add(bytes) <= self.bound;
        if !fits() && self.cached.load(Ordering::Relaxed) > 0 {
            let holders = self.holders.lock().clone();
            let mut caches = Vec::from_iter(holders.iter().filter_map(Weak::upgrade).flat_map(CacheHolder::caches));
            caches.retain(|cache| {
                cache.priority < priority || cache.priority == priority && cache.idle_ms > RECENT_USE_WINDOW_MS
            });
            caches.sort_by_key(|cache| (cache.priority, Reverse(cache.idle_ms)));
            caches
                .into_iter()
                .take_while(|_| !fits())
                .for_each(|cache| (cache.evict)());
        }
        fits()
    }

    /// The decompressed batches of all tables.
    pub(crate) fn batch_cache(&self) -> &BatchCache {
        &self.batches
    }

    /// The bytes that [`Memory::batch_cache`] may take: half of what keys and indexes leave.
    pub(crate) fn batch_cache_capacity(&self) -> usize {
        self.bound.saturating_sub(self.used()) / 2
    }

    /// Sets a callback for each operation that is rejected because memory is full. Later calls are ignored.
    pub fn on_full(&self, callback: impl Fn() + Send + Sync + 'static) {
        let _ = self.on_full.set(Box::new(callback));
    }

    /// Whether new keys are rejected.
    pub fn is_full(&self) -> bool {
        self.unevictable_bytes() >= self.bound
    }

    /// Fails a load that exceeds the limit plus slack. Without slack, a table that had filled the memory could not be
    /// loaded after a restart.
    pub(crate) fn check_limit(&self) -> Result<()> {
        self.make_room(0, CachePriority::Required);
        match self.has_room(0) {
            true => Ok(()),
            false => Err(self.full_error()),
        }
    }

    /// Whether `bytes` more fit within the limit plus slack.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        self.unevictable_bytes().saturating_add(bytes) <= self.bound.saturating_add(self.bound / LIMIT_SLACK_DIVISOR)
    }

    /// Builds the out-of-memory error, and calls the `on_full` callback.
    pub(crate) fn full_error(&self) -> Error {
        if let Some(callback) = self.on_full.get() {
            callback();
        }
        Error::Full(format!(
            "table keys and indexes have reached their memory limit (weir.tables.memory.bytes={})",
            self.bound
        ))
    }
}

impl std::fmt::Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Memory({} of {})", self.used(), self.bound)
    }
}

/// Memory that is charged to the budget until this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    memory: Arc<Memory>,
    bytes: AtomicUsize,
    cached: AtomicUsize,
}

impl Reservation {
    pub(crate) fn new(memory: &Arc<Memory>) -> Self {
        Reservation {
            memory: memory.clone(),
            bytes: AtomicUsize::new(0),
            cached: AtomicUsize::new(0),
        }
    }

    /// Sets the bytes that cannot be evicted.
    pub(crate) fn set_unevictable_bytes(&self, bytes: usize) {
        self.update_byte_counters(&self.bytes, &self.memory.required, bytes);
    }

    /// Sets the bytes of caches.
    pub(crate) fn set_cached_bytes(&self, bytes: usize) {
        self.update_byte_counters(&self.cached, &self.memory.cached, bytes);
    }

    fn update_byte_counters(&self, own: &AtomicUsize, sum: &AtomicUsize, bytes: usize) {
        if own.load(Ordering::Relaxed) != bytes {
            let before = own.swap(bytes, Ordering::Relaxed);
            sum.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
            self.memory.batches.shrink_to(self.memory.batch_cache_capacity());
        }
    }

    /// The reserved bytes, excluding caches that may be about to be evicted.
    pub(crate) fn used(&self) -> usize {
        let excess = self.memory.used().saturating_sub(self.memory.bound);
        self.bytes.load(Ordering::Relaxed) + self.cached.load(Ordering::Relaxed).saturating_sub(excess)
    }

    pub(crate) fn budget(&self) -> &Arc<Memory> {
        &self.memory
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set_unevictable_bytes(0);
        self.set_cached_bytes(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_are_counted_and_released() {
        let memory = Arc::new(Memory::new(Some(100)));
        let (one, other) = (Reservation::new(&memory), Reservation::new(&memory));
        one.set_unevictable_bytes(70);
        other.set_unevictable_bytes(20);
        assert!(!memory.is_full());
        other.set_unevictable_bytes(30);
        assert!(memory.is_full() && memory.check_limit().is_ok());
        other.set_unevictable_bytes(50);
        assert!(memory.check_limit().is_err());
        one.set_unevictable_bytes(60);
        assert_eq!(memory.used(), 110);
        drop(other);
        assert_eq!(memory.used(), 60);
        let calls = Arc::new(AtomicUsize::new(0));
        let count = calls.clone();
        memory.on_full(move || {
            count.fetch_add(1, Ordering::Relaxed);
        });
        assert!(memory.full_error().to_string().contains("weir.tables.memory.bytes=100"));
        assert_eq!(calls.load(Ordering::Relaxed), 1);
    }
}
