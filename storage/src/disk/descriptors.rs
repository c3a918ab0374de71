//! A bounded cache of open file descriptors, shared by any number of file handles.
//!
//! Invariant: a file with unsynced writes keeps its descriptor. The kernel reports a writeback error once to each
//! descriptor that was open at the time, so closing it early could lose the error.
//!
//! Reads and writes are lock-free: one `ArcSwap` load. Opening, eviction and removal take the ring's mutex, under which
//! no system call is made.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Bound;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwapOption, Guard};
use parking_lot::Mutex;
use rustix::io::Errno;

/// Maximum slots examined per eviction sweep. If all are dirty, the cache stays over its limit until a later sweep.
const MAX_EVICTION_STEPS: usize = 128;

/// How long a sync waits for a free descriptor before it fails.
const SYNC_OPEN_TIMEOUT: Duration = Duration::from_secs(60);
const SYNC_OPEN_BACKOFF: Duration = Duration::from_millis(10);

/// A borrowed or shared descriptor; always `Some`.
pub(super) type DescriptorGuard = Guard<Option<Arc<OwnedFd>>>;

/// A file handle's descriptor, and the state that determines whether it can be evicted.
#[derive(Default)]
pub(super) struct Slot {
    /// Key in the eviction ring; unique per disk.
    pub(super) id: u64,
    descriptor: ArcSwapOption<OwnedFd>,
    recently_used: AtomicBool,
    /// The file is unlinked, so it could not be reopened.
    detached: AtomicBool,
    kept_open: AtomicBool,
    /// Incremented before and after each write, so that a concurrent sync does not count as covering the write.
    written: AtomicU64,
    /// The value of `written` at the start of the last successful sync.
    synced: AtomicU64,
    /// A sync of this file failed: its error state is kept for as long as the handle lives.
    sync_failed: AtomicBool,
    /// A `syncfs` failed while this file was dirty. Only a sync of the file itself clears this.
    syncfs_failed: AtomicBool,
    /// The device of the filesystem, for [`DescriptorCache::dirty_slots_on`].
    device: u64,
}

impl Slot {
    pub(super) fn new(id: u64, device: u64) -> Self {
        Slot {
            id,
            device,
            ..Slot::default()
        }
    }

    pub(super) fn device(&self) -> u64 {
        self.device
    }

    /// Returns the descriptor if it is open.
    pub(super) fn get(&self) -> Option<DescriptorGuard> {
        let guard = self.descriptor.load();
        if guard.is_none() {
            return None;
        }
        if !self.recently_used.load(Ordering::Relaxed) {
            self.recently_used.store(true, Ordering::Relaxed);
        }
        Some(guard)
    }

    /// Pins the descriptor; call before loading it for a write. Eviction removes the descriptor first and then rechecks
    /// for writes, so one side always observes the other.
    pub(super) fn begin_write(&self) {
        self.written.fetch_add(1, Ordering::SeqCst);
        fence(Ordering::SeqCst);
    }

    pub(super) fn end_write(&self) {
        self.written.fetch_add(1, Ordering::SeqCst);
    }

    /// Replaces [`Slot::end_write`] if the file could not be opened, so that a clean file stays clean.
    pub(super) fn cancel_write(&self) {
        let now = self.written.fetch_add(1, Ordering::SeqCst) + 1;
        let _ = self
            .synced
            .compare_exchange(now - 2, now, Ordering::SeqCst, Ordering::SeqCst);
    }

    /// Call before a sync, and pass the result to [`Slot::mark_synced`] on success.
    pub(super) fn begin_sync(&self) -> u64 {
        self.written.load(Ordering::SeqCst)
    }

    pub(super) fn mark_synced(&self, covered: u64) {
        self.synced.fetch_max(covered, Ordering::SeqCst);
        self.syncfs_failed.store(false, Ordering::SeqCst);
    }

    pub(super) fn mark_synced_by_syncfs(&self, covered: u64) {
        if !self.syncfs_failed.load(Ordering::SeqCst) {
            self.synced.fetch_max(covered, Ordering::SeqCst);
        }
    }

    pub(super) fn mark_sync_failed(&self) {
        self.sync_failed.store(true, Ordering::SeqCst);
    }

    pub(super) fn mark_syncfs_failed(&self) {
        self.syncfs_failed.store(true, Ordering::SeqCst);
    }

    pub(super) fn set_detached(&self, detached: bool) {
        self.detached.store(detached, Ordering::SeqCst);
    }

    pub(super) fn keep_open(&self) {
        self.kept_open.store(true, Ordering::SeqCst);
    }

    fn is_dirty(&self) -> bool {
        self.written.load(Ordering::SeqCst) != self.synced.load(Ordering::SeqCst)
            || self.sync_failed.load(Ordering::SeqCst)
    }

    fn is_pinned(&self) -> bool {
        self.is_dirty() || self.detached.load(Ordering::SeqCst) || self.kept_open.load(Ordering::SeqCst)
    }

    /// Removes and returns the descriptor, unless it is pinned.
    fn evict(&self) -> Option<Arc<OwnedFd>> {
        if self.is_pinned() {
            return None;
        }
        let taken = self.descriptor.swap(None)?;
        fence(Ordering::SeqCst);
        if self.is_pinned() {
            // A write started meanwhile. The file cannot have been reopened, because we hold the ring's lock.
            self.descriptor.store(Some(taken));
            return None;
        }
        Some(taken)
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Slot")
            .field("id", &self.id)
            .field("open", &self.descriptor.load().is_some())
            .field("dirty", &self.is_dirty())
            .finish()
    }
}

/// The slots with an open descriptor, in a ring with a clock hand (second chance).
#[derive(Debug)]
pub(super) struct DescriptorCache {
    limit: usize,
    ring: Mutex<EvictionClock>,
    /// A reserved descriptor, closed if a sync hits the open file limit.
    reserved: Mutex<Option<OwnedFd>>,
}

#[derive(Debug, Default)]
struct EvictionClock {
    open: BTreeMap<u64, Arc<Slot>>,
    hand: u64,
}

impl DescriptorCache {
    /// Keeps at most `limit` descriptors open, plus those of dirty, unlinked and in-use files.
    pub(super) fn new(limit: usize) -> Self {
        DescriptorCache {
            limit: limit.max(1),
            ring: Mutex::default(),
            reserved: Mutex::new(open_spare_descriptor()),
        }
    }

    /// Maximum number of evictable descriptors.
    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    /// Descriptors now open.
    pub(super) fn open_count(&self) -> usize {
        self.ring.lock().open.len()
    }

    /// Opens the slot's file and caches the descriptor, unless another thread did so first.
    pub(super) fn open(&self, slot: &Arc<Slot>, open: impl Fn() -> io::Result<OwnedFd>) -> io::Result<DescriptorGuard> {
        let descriptor = self.retry_after_evicting(open)?;
        Ok(self.insert(slot, descriptor))
    }

    /// Calls `open`. If the process is out of descriptors, evicts idle ones and retries once.
    pub(super) fn retry_after_evicting<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match open() {
            Err(error) if is_out_of_descriptors(&error) => {
                let closed = self.ring.lock().evict_down_to(0);
                if closed.is_empty() {
                    return Err(error);
                }
                drop(closed);
                open()
            }
            other => other,
        }
    }

    /// Opens a file for a sync. A failure would count as a failed sync and take a healthy log offline, so this releases
    /// the reserved descriptor if needed, and waits if another thread takes it first.
    pub(super) fn open_for_sync<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let begin = Instant::now();
        loop {
            match self.retry_after_evicting(&open) {
                Err(error) if is_out_of_descriptors(&error) && begin.elapsed() < SYNC_OPEN_TIMEOUT => {}
                other => return other,
            }
            let freed = self.reserved.lock().take().is_some();
            if !freed {
                std::thread::sleep(SYNC_OPEN_BACKOFF);
            }
        }
    }

    /// Reacquires the reserved descriptor if a sync released it.
    pub(super) fn restore_spare_descriptor(&self) {
        let mut reserved = self.reserved.lock();
        if reserved.is_none() {
            *reserved = open_spare_descriptor();
        }
    }

    /// Stores a new descriptor in the slot, evicting others if the cache is full.
    pub(super) fn insert(&self, slot: &Arc<Slot>, descriptor: OwnedFd) -> DescriptorGuard {
        let mut ring = self.ring.lock();
        if let Some(guard) = slot.get() {
            drop(ring);
            return guard; // `descriptor` is closed: another thread was faster
        }
        let descriptor = Arc::new(descriptor);
        slot.recently_used.store(true, Ordering::Relaxed);
        let closed = ring.evict_down_to(self.limit - 1);
        slot.descriptor.store(Some(descriptor.clone()));
        ring.open.insert(slot.id, slot.clone());
        drop(ring);
        drop(closed); // `close` can be slow, so unlock first
        Guard::from_inner(Some(descriptor))
    }

    /// Evicts descriptors above the limit. Call after files have been synced.
    pub(super) fn evict_to_limit(&self) {
        let closed = self.ring.lock().evict_down_to(self.limit);
        drop(closed);
    }

    /// Permanently removes a handle's descriptor from the cache.
    pub(super) fn remove(&self, slot: &Slot) {
        let slot = self.ring.lock().open.remove(&slot.id);
        if let Some(slot) = slot {
            slot.descriptor.store(None);
        }
    }

    /// The dirty slots on one device. All of them are in the ring, as a dirty file stays open.
    pub(super) fn dirty_slots_on(&self, device: u64) -> Vec<Arc<Slot>> {
        let ring = self.ring.lock();
        ring.open
            .values()
            .filter(|slot| slot.device == device && slot.is_dirty())
            .cloned()
            .collect()
    }
}

impl EvictionClock {
    /// Advances the clock hand and evicts slots until at most `keep` are open, for up to [`MAX_EVICTION_STEPS`] steps.
    fn evict_down_to(&mut self, keep: usize) -> Vec<Arc<OwnedFd>> {
        let mut closed = Vec::new();
        for _ in 0..MAX_EVICTION_STEPS {
            if self.open.len() <= keep {
                break;
            }
            let after_hand = (Bound::Excluded(self.hand), Bound::Unbounded);
            let next = self.open.range(after_hand).chain(&self.open).next();
            let Some((_, slot)) = next else { break };
            self.hand = slot.id;
            if slot.recently_used.swap(false, Ordering::Relaxed) {
                continue;
            }
            if let Some(descriptor) = slot.evict() {
                self.open.remove(&self.hand);
                closed.push(descriptor);
            }
        }
        closed
    }
}

fn open_spare_descriptor() -> Option<OwnedFd> {
    std::fs::File::open("/dev/null").ok().map(OwnedFd::from)
}

/// Whether the error is `EMFILE` or `ENFILE`, in which case the file was neither opened nor modified.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}
