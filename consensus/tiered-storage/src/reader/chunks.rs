//! The cache of blocks. Its unit is a *chunk*: consecutive blocks of one segment, downloaded with one request.
//!
//! Invariant: memory is reserved before a download, and released when the last response that uses it is dropped. The
//! limit therefore covers downloads, cached chunks and responses, except for one oversized chunk and one spare buffer.
//! Under memory pressure, prefetching shrinks first; then cache misses queue.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::loading::{IDLE_EVICTION_MS, Loading, MAX_PENDING_DOWNLOADS, PIN_TIMEOUT_MS};
use super::{BlockRef, Downloader, Polled};
use crate::buffers::{Buffer, BufferPool};
use crate::{Lane, ObjectId};
use EvictionPriority::{FullyRead, Pinned, ReadExpected};

pub(super) const MAX_CHUNK_BYTES: usize = 8 << 20;
/// Chunks in this size range, typical of sequential reads, get equal-sized buffers so that the buffers can be reused.
const POOLED_CHUNK_SIZES: Range<usize> = 5 << 20..9 << 20;
/// Fully read chunks may keep 1/`FULLY_READ_CACHE_DIVISOR` of the cache, for readers that follow close behind.
const FULLY_READ_CACHE_DIVISOR: usize = 4;
/// Limits the download for a cache miss, so that its first record arrives soon.
const MAX_MISS_DOWNLOAD_BYTES: usize = 1 << 20;
/// One prefetch takes at most 1/`PREFETCH_MEMORY_DIVISOR` of the available memory.
const PREFETCH_MEMORY_DIVISOR: usize = 8;
/// How often the first queued cache miss retries its memory reservation.
const RESERVE_RETRY_MS: u64 = 5;

/// The partition, the segment and the first block.
type Key = (GroupId, ObjectId, usize);

pub(super) struct ChunkCache {
    source: Arc<Downloader>,
    capacity: usize,
    reserved: Arc<AtomicUsize>,
    buffers: Arc<BufferPool>,
    /// Held by the cache miss that gets memory next. Tokio's mutex is fair.
    miss_queue: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

/// Verified batches.
#[derive(Clone)]
pub(super) struct Chunk {
    pub(super) blocks: Range<usize>,
    pub(super) bytes: Bytes,
    /// The requested size. A chunk is shorter at the end of a segment.
    pub(super) nominal_bytes: usize,
    pub(super) is_prefetched: bool,
}

#[derive(Default)]
struct State {
    entries: BTreeMap<Key, Entry>,
    /// The loaded entries in eviction order, fully read entries first.
    eviction_order: BTreeMap<(EvictionPriority, u64), Key>,
    sequence: u64,
    /// The size of the fully read entries.
    fully_read_bytes: usize,
    /// The number of cache misses waiting for memory.
    waiting: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EvictionPriority {
    FullyRead,
    /// Prefetched, or read in part.
    ReadExpected,
    /// Downloaded for a reader that has not been served yet.
    Pinned,
}

struct Entry {
    end: usize,
    bytes: usize,
    chunk: Loading<Chunk>,
    rank: Option<(EvictionPriority, u64)>,
    used_ms: u64,
}

/// Memory that counts against the cache's capacity until the reservation is dropped.
struct Reservation {
    reserved: Arc<AtomicUsize>,
    len: usize,
    buffer: Buffer,
}

impl ChunkCache {
    pub(super) fn new(source: Arc<Downloader>, capacity: usize) -> Self {
        ChunkCache {
            source,
            capacity,
            reserved: Arc::default(),
            buffers: BufferPool::new(1),
            miss_queue: tokio::sync::Mutex::new(()),
            state: Mutex::default(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.reserved.load(Ordering::Acquire)
    }

    /// Returns the chunk that contains a block, or starts downloading about `wanted_bytes` from there.
    pub(super) fn get_or_download(self: &Arc<Self>, at: &BlockRef, wanted_bytes: u64, waker: &Waker) -> Polled<Chunk> {
        let (now_ms, mut state) = (self.source.runtime.monotonic_ms(), self.state.lock());
        if let Some(key) = state.find(at) {
            let entry = state.entries.get_mut(&key).expect("the key is in the cache");
            if entry.chunk.is_full() {
                drop(state);
                return self.source.retry_later(waker);
            }
            match entry.chunk.poll(now_ms, waker) {
                Some(polled) => return polled,
                None => state.remove(key),
            }
        }
        if state.entries.len() - state.eviction_order.len() >= MAX_PENDING_DOWNLOADS {
            drop(state);
            return self.source.retry_later(waker);
        }
        let is_memory_low = self.available_bytes(&state) < self.capacity / 4
            || state.waiting * MAX_MISS_DOWNLOAD_BYTES > self.capacity / 2;
        let bytes = if is_memory_low {
            1
        } else {
            wanted_bytes.min(MAX_MISS_DOWNLOAD_BYTES as u64) as usize
        };
        let blocks = state.blocks_to_download(at, bytes);
        state.insert(at, &blocks, vec![waker.clone()]);
        state.waiting += 1;
        drop(state);
        self.download(at.clone(), blocks, None);
        Poll::Pending
    }

    /// Returns the chunk that contains a block, if it is in memory.
    pub(super) fn cached(&self, at: &BlockRef) -> Option<Chunk> {
        let state = self.state.lock();
        match &state.entries[&state.find(at)?].chunk {
            Loading::Ready(chunk) => Some(chunk.clone()),
            _ => None,
        }
    }

    /// Starts downloading up to `bytes` from a block on, unless it is cached. Returns the block after that chunk, or
    /// `None` if memory is low.
    pub(super) fn prefetch(self: &Arc<Self>, at: &BlockRef, bytes: usize) -> Option<usize> {
        let mut state = self.state.lock();
        if let Some(key) = state.find(at) {
            return Some(state.entries[&key].end);
        }
        let bytes = bytes.min(self.available_bytes(&state).saturating_sub(self.capacity / 4) / PREFETCH_MEMORY_DIVISOR);
        if state.waiting > 0 && self.available_bytes(&state) < self.capacity / 2
            || bytes < at.footer.len_of(at.block..at.block + 1)
        {
            return None;
        }
        let blocks = state.blocks_to_download(at, bytes);
        let reservation = self.reserve(&mut state, at.footer.len_of(blocks.clone()), FullyRead)?;
        state.insert(at, &blocks, Vec::new());
        drop(state);
        self.download(at.clone(), blocks.clone(), Some((reservation, bytes)));
        Some(blocks.end)
    }

    /// Updates a chunk's eviction priority after a read.
    pub(super) fn mark_read(&self, at: &BlockRef, chunk: &Chunk, is_fully_read: bool) {
        let (now_ms, key) = (self.source.runtime.monotonic_ms(), at.key(chunk.blocks.start));
        let mut state = self.state.lock();
        if state.entries.get(&key).is_some_and(|it| !it.chunk.is_pending()) {
            state.set_eviction_priority(key, if is_fully_read { FullyRead } else { ReadExpected }, now_ms);
        }
    }

    pub(super) fn evict_idle_chunks(&self) {
        self.buffers.free_idle_buffers();
        let (now_ms, mut state) = (self.source.runtime.monotonic_ms(), self.state.lock());
        let is_idle = |key: &Key| state.entries[key].used_ms + IDLE_EVICTION_MS <= now_ms;
        let idle: Vec<_> = state.eviction_order.values().copied().filter(is_idle).collect();
        idle.into_iter().for_each(|key| state.remove(key));
    }

    /// Memory that is free or holds fully read chunks.
    fn available_bytes(&self, state: &State) -> usize {
        (self.capacity + state.fully_read_bytes).saturating_sub(self.bytes())
    }

    /// Reserves `len` bytes, evicting entries up to priority `evicts`. A cache miss also evicts entries whose pin has
    /// expired.
    fn reserve(&self, state: &mut State, len: usize, evicts: EvictionPriority) -> Option<Reservation> {
        let now_ms = self.source.runtime.monotonic_ms();
        let is_pooled = POOLED_CHUNK_SIZES.contains(&len);
        let len = if is_pooled { POOLED_CHUNK_SIZES.end } else { len };
        if is_pooled && state.fully_read_bytes > self.capacity / FULLY_READ_CACHE_DIVISOR {
            let oldest = *state.eviction_order.values().next()?;
            state.remove(oldest);
        }
        while self.bytes() > 0 && self.bytes() + len > self.capacity {
            let (&(class, _), &key) = state.eviction_order.first_key_value()?;
            let pin_expired = evicts == ReadExpected && state.entries[&key].used_ms + PIN_TIMEOUT_MS <= now_ms;
            if class > evicts && !pin_expired {
                return None;
            }
            state.remove(key);
        }
        self.reserved.fetch_add(len, Ordering::AcqRel);
        Some(Reservation {
            reserved: self.reserved.clone(),
            len,
            buffer: if is_pooled {
                self.buffers.take(len)
            } else {
                Buffer::default()
            },
        })
    }

    async fn reserve_fifo(&self, len: usize) -> Reservation {
        let _guard = self.miss_queue.lock().await;
        loop {
            {
                let mut state = self.state.lock();
                if let Some(reservation) = self.reserve(&mut state, len, ReadExpected) {
                    state.waiting -= 1;
                    return reservation;
                }
            }
            self.source.runtime.sleep(RESERVE_RETRY_MS).await;
        }
    }

    /// For a prefetch, the caller passes the reservation and the nominal size.
    fn download(self: &Arc<Self>, at: BlockRef, blocks: Range<usize>, prefetch: Option<(Reservation, usize)>) {
        let this = self.clone();
        let task = async move {
            let (source, len) = (&this.source, at.footer.len_of(blocks.clone()));
            let is_prefetched = prefetch.is_some();
            let (mut reservation, nominal_bytes) = match prefetch {
                Some(prefetch) => prefetch,
                None => (this.reserve_fifo(len).await, len.max(MAX_MISS_DOWNLOAD_BYTES / 2)),
            };
            let request = source.block_requests.acquire().await;
            source.throttle.take(&*source.runtime, len as u64).await;
            let buffer = std::mem::take(&mut reservation.buffer.bytes);
            let read = source
                .bucket
                .get_blocks_into((at.group, at.segment.id), &at.footer, blocks.clone(), buffer);
            let outcome = read.await.map(|bytes| {
                reservation.buffer.bytes = bytes;
                Chunk {
                    blocks: blocks.clone(),
                    bytes: Bytes::from_owner(reservation),
                    nominal_bytes,
                    is_prefetched,
                }
            });
            drop(request);
            let (now_ms, key) = (source.runtime.monotonic_ms(), at.key(blocks.start));
            let mut state = this.state.lock();
            let entry = state.entries.get_mut(&key).expect("a pending entry is not evicted");
            if outcome.is_err() {
                entry.bytes = 0;
            }
            let wakers = entry.chunk.finish(now_ms, outcome);
            state.set_eviction_priority(key, if wakers.is_empty() { ReadExpected } else { Pinned }, now_ms);
            drop(state);
            wakers.into_iter().for_each(Waker::wake);
        };
        self.source.runtime.spawn(Lane::Read, Box::pin(task));
    }
}

impl State {
    /// The entry that covers a block.
    fn find(&self, at: &BlockRef) -> Option<Key> {
        let (key, entry) = self.entries.range(at.key(0)..=at.key(at.block)).next_back()?;
        (entry.end > at.block).then_some(*key)
    }

    /// The blocks to download from `at`: enough for `bytes` and at least one, but stopping at the next cache entry.
    fn blocks_to_download(&self, at: &BlockRef, bytes: usize) -> Range<usize> {
        let next = self.entries.range(at.key(at.block)..at.key(usize::MAX)).next();
        let limit = next.map_or(at.footer.blocks.len(), |((_, _, block), _)| *block);
        let (mut end, mut len) = (at.block, 0);
        while end < limit && len < bytes.max(1) {
            (end, len) = (end + 1, len + at.footer.blocks[end].len as usize);
        }
        at.block..end
    }

    fn insert(&mut self, at: &BlockRef, blocks: &Range<usize>, wakers: Vec<Waker>) {
        let entry = Entry {
            end: blocks.end,
            bytes: at.footer.len_of(blocks.clone()),
            chunk: Loading::Pending(wakers),
            rank: None,
            used_ms: 0,
        };
        self.entries.insert(at.key(blocks.start), entry);
    }

    fn set_eviction_priority(&mut self, key: Key, class: EvictionPriority, now_ms: u64) {
        self.remove_from_eviction_order(key);
        self.sequence += 1;
        let entry = self.entries.get_mut(&key).expect("the key is in the cache");
        (entry.rank, entry.used_ms) = (Some((class, self.sequence)), now_ms);
        self.eviction_order.insert((class, self.sequence), key);
        if class == FullyRead {
            self.fully_read_bytes += entry.bytes;
        }
    }

    fn remove_from_eviction_order(&mut self, key: Key) {
        let entry = self.entries.get_mut(&key).expect("the key is in the cache");
        let Some(rank) = entry.rank.take() else { return };
        self.eviction_order.remove(&rank);
        if rank.0 == FullyRead {
            self.fully_read_bytes -= entry.bytes;
        }
    }

    fn remove(&mut self, key: Key) {
        self.remove_from_eviction_order(key);
        self.entries.remove(&key);
    }
}

impl BlockRef {
    fn key(&self, block: usize) -> Key {
        (self.group, self.segment.id, block)
    }
}

impl AsRef<[u8]> for Reservation {
    fn as_ref(&self) -> &[u8] {
        &self.buffer.bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.reserved.fetch_sub(self.len, Ordering::AcqRel);
    }
}
