//! The cache of blocks. Its unit is a *chunk*: consecutive blocks of one segment, downloaded with one request.
//!
//! Invariant: memory is reserved before a download, and released when the last response that refers to it is dropped. So the bound
//! covers all three, except for a single chunk that exceeds it, and one spare buffer. Under pressure prefetch shrinks first; then misses
//! wait in turn.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::journal::GroupId;
use storage::planted::Defect;

use super::loading::{IDLE_MS, Loading, MAX_LOADING, PINNED_MS};
use super::{Place, Polled, Source};
use crate::buffers::{Buffer, BufferPool};
use crate::{Lane, ObjectId};

pub(super) const MAX_CHUNK_BYTES: usize = 8 << 20;
/// Chunks of these sizes, as a replay has them, get equal buffers, so that each can take over that of an earlier one.
const POOLED_BYTES: Range<usize> = 5 << 20..9 << 20;
/// A replay leaves this part of the cache filled with what it has read, for readers that follow it.
const EXHAUSTED_SHARE: usize = 4;
/// A miss downloads at most so much, so that its first record arrives soon.
const MAX_MISS_BYTES: usize = 1 << 20;
/// One prefetch takes at most this part of the memory that is not in use.
const PREFETCH_SHARE: usize = 8;
/// How often the first waiting miss looks for memory.
const WAIT_MS: u64 = 5;

/// The partition, the segment and the first block.
type Key = (GroupId, ObjectId, usize);

pub(super) struct Chunks {
    source: Arc<Source>,
    capacity: usize,
    reserved: Arc<AtomicUsize>,
    buffers: Arc<BufferPool>,
    /// Held by the miss that gets memory next. Tokio's mutex is fair.
    turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

/// Verified batches.
#[derive(Clone)]
pub(super) struct Chunk {
    pub(super) blocks: Range<usize>,
    pub(super) bytes: Bytes,
    /// The size that was asked for. The end of a segment cuts a chunk short.
    pub(super) nominal_bytes: usize,
    pub(super) is_prefetched: bool,
}

#[derive(Default)]
struct State {
    entries: BTreeMap<Key, Entry>,
    /// The entries that are not pending, in the order of eviction: those that were read to their end come first.
    by_use: BTreeMap<(Use, u64), Key>,
    sequence: u64,
    /// Bytes of the entries that were read to their end.
    exhausted_bytes: usize,
    /// Misses that have no memory yet.
    waiting: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Exhausted,
    /// Prefetched, or read in part.
    Expected,
    /// A miss that was not served yet.
    Pinned,
}

struct Entry {
    end: usize,
    bytes: usize,
    chunk: Loading<Chunk>,
    rank: Option<(Use, u64)>,
    used_ms: u64,
}

/// Memory that counts against the bound until this is dropped.
struct Reservation {
    reserved: Arc<AtomicUsize>,
    len: usize,
    buffer: Buffer,
}

impl Chunks {
    pub(super) fn new(source: Arc<Source>, capacity: usize) -> Self {
        Chunks {
            source,
            capacity,
            reserved: Arc::default(),
            buffers: BufferPool::new(1),
            turn: tokio::sync::Mutex::new(()),
            state: Mutex::default(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.reserved.load(Ordering::Acquire)
    }

    /// The chunk with a block that a reader needs now, who takes about `wanted_bytes`.
    pub(super) fn demand(self: &Arc<Self>, place: &Place, wanted_bytes: u64, waker: &Waker) -> Polled<Chunk> {
        let (now_ms, mut state) = (self.source.runtime.monotonic_ms(), self.state.lock());
        if let Some(key) = state.find(place) {
            let entry = state.entries.get_mut(&key).expect("it was just found");
            match entry.chunk.poll(now_ms, waker) {
                Some(polled) => return polled,
                None => state.remove(key),
            }
        }
        if state.entries.len() - state.by_use.len() >= MAX_LOADING {
            return Poll::Pending;
        }
        let is_crowded =
            self.available(&state) < self.capacity / 4 || state.waiting * MAX_MISS_BYTES > self.capacity / 2;
        let bytes = if is_crowded {
            1
        } else {
            wanted_bytes.min(MAX_MISS_BYTES as u64) as usize
        };
        let blocks = state.span(place, bytes);
        state.insert(place, &blocks, vec![waker.clone()]);
        state.waiting += 1;
        drop(state);
        self.download(place.clone(), blocks, None);
        Poll::Pending
    }

    /// The chunk with a block, if it is in memory.
    pub(super) fn cached(&self, place: &Place) -> Option<Chunk> {
        let state = self.state.lock();
        match &state.entries[&state.find(place)?].chunk {
            Loading::Ready(chunk) => Some(chunk.clone()),
            _ => None,
        }
    }

    /// Starts to download up to so many bytes from a block on, unless that is cached. Returns the block after that chunk; `None` if
    /// memory is short.
    pub(super) fn prefetch(self: &Arc<Self>, place: &Place, bytes: usize) -> Option<usize> {
        let mut state = self.state.lock();
        if let Some(key) = state.find(place) {
            return Some(state.entries[&key].end);
        }
        let bytes = bytes.min(self.available(&state).saturating_sub(self.capacity / 4) / PREFETCH_SHARE);
        if state.waiting > 0 && self.available(&state) < self.capacity / 2
            || bytes < place.footer.len_of(place.block..place.block + 1)
        {
            return None;
        }
        let blocks = state.span(place, bytes);
        let reservation = self.reserve(&mut state, place.footer.len_of(blocks.clone()), Use::Exhausted)?;
        state.insert(place, &blocks, Vec::new());
        drop(state);
        self.download(place.clone(), blocks.clone(), Some((reservation, bytes)));
        Some(blocks.end)
    }

    /// A reader has taken batches from a chunk.
    pub(super) fn served(&self, place: &Place, chunk: &Chunk, is_exhausted: bool) {
        let (now_ms, key) = (self.source.runtime.monotonic_ms(), place.key(chunk.blocks.start));
        let mut state = self.state.lock();
        if state.entries.get(&key).is_some_and(|it| !it.chunk.is_pending()) {
            state.rank(key, if is_exhausted { Use::Exhausted } else { Use::Expected }, now_ms);
        }
    }

    pub(super) fn release_idle(&self) {
        self.buffers.release_idle();
        let (now_ms, mut state) = (self.source.runtime.monotonic_ms(), self.state.lock());
        let is_idle = |key: &Key| state.entries[key].used_ms + IDLE_MS <= now_ms;
        let idle: Vec<_> = state.by_use.values().copied().filter(is_idle).collect();
        idle.into_iter().for_each(|key| state.remove(key));
    }

    /// Memory that is free, or holds what was read already.
    fn available(&self, state: &State) -> usize {
        (self.capacity + state.exhausted_bytes).saturating_sub(self.bytes())
    }

    /// Evicts entries up to this class, and pinned ones that have waited in vain, until there is room.
    fn reserve(&self, state: &mut State, len: usize, evicts: Use) -> Option<Reservation> {
        let now_ms = self.source.runtime.monotonic_ms();
        let is_pooled = POOLED_BYTES.contains(&len);
        let len = if is_pooled { POOLED_BYTES.end } else { len };
        if is_pooled && state.exhausted_bytes > self.capacity / EXHAUSTED_SHARE {
            let oldest = *state.by_use.values().next()?;
            state.remove(oldest);
        }
        while self.bytes() > 0 && self.bytes() + len > self.capacity {
            let (&(class, _), &key) = state.by_use.first_key_value()?;
            let has_waited = evicts == Use::Expected && state.entries[&key].used_ms + PINNED_MS <= now_ms;
            if class > evicts && !has_waited {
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

    async fn reserve_in_turn(&self, len: usize) -> Reservation {
        let _turn = self.turn.lock().await;
        loop {
            {
                let mut state = self.state.lock();
                if let Some(reservation) = self.reserve(&mut state, len, Use::Expected) {
                    state.waiting -= 1;
                    return reservation;
                }
            }
            self.source.runtime.sleep(WAIT_MS).await;
        }
    }

    /// A prefetch comes with its memory and its nominal size.
    fn download(self: &Arc<Self>, place: Place, blocks: Range<usize>, prefetch: Option<(Reservation, usize)>) {
        let this = self.clone();
        let task = async move {
            let (source, len) = (&this.source, place.footer.len_of(blocks.clone()));
            let (is_prefetched, began_ms) = (prefetch.is_some(), source.runtime.monotonic_ms());
            let (mut reservation, nominal_bytes) = match prefetch {
                Some(prefetch) => prefetch,
                None => (this.reserve_in_turn(len).await, len.max(MAX_MISS_BYTES / 2)),
            };
            let request = source.block_requests.acquire().await;
            source.throttle.take(&*source.runtime, len as u64).await;
            let buffer = std::mem::take(&mut reservation.buffer.bytes);
            let read =
                source
                    .bucket
                    .get_blocks_into((place.group, place.segment.id), &place.footer, blocks.clone(), buffer);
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
            let (now_ms, key) = (source.runtime.monotonic_ms(), place.key(blocks.start));
            let mut state = this.state.lock();
            let entry = state.entries.get_mut(&key).expect("a pending entry is not evicted");
            if outcome.is_err() {
                entry.bytes = 0;
            }
            let wakers = entry.chunk.finish(now_ms, outcome);
            state.rank(key, if wakers.is_empty() { Use::Expected } else { Use::Pinned }, now_ms);
            if Defect::RemoteDownloadCanceled.is_planted() && now_ms > began_ms + 500 {
                state.remove(key);
            }
            drop(state);
            wakers.into_iter().for_each(Waker::wake);
        };
        self.source.runtime.spawn(Lane::Read, Box::pin(task));
    }
}

impl State {
    /// The entry that covers a block.
    fn find(&self, place: &Place) -> Option<Key> {
        let (key, entry) = self.entries.range(place.key(0)..=place.key(place.block)).next_back()?;
        (entry.end > place.block).then_some(*key)
    }

    /// The blocks from this one on that reach so many bytes, at least one, up to the next entry.
    fn span(&self, place: &Place, bytes: usize) -> Range<usize> {
        let next = self.entries.range(place.key(place.block)..place.key(usize::MAX)).next();
        let limit = next.map_or(place.footer.blocks.len(), |((_, _, block), _)| *block);
        let (mut end, mut len) = (place.block, 0);
        while end < limit && len < bytes.max(1) {
            (end, len) = (end + 1, len + place.footer.blocks[end].len as usize);
        }
        place.block..end
    }

    fn insert(&mut self, place: &Place, blocks: &Range<usize>, wakers: Vec<Waker>) {
        let entry = Entry {
            end: blocks.end,
            bytes: place.footer.len_of(blocks.clone()),
            chunk: Loading::Pending(wakers),
            rank: None,
            used_ms: 0,
        };
        self.entries.insert(place.key(blocks.start), entry);
    }

    fn rank(&mut self, key: Key, class: Use, now_ms: u64) {
        self.unrank(key);
        self.sequence += 1;
        let entry = self.entries.get_mut(&key).expect("it was just seen");
        (entry.rank, entry.used_ms) = (Some((class, self.sequence)), now_ms);
        self.by_use.insert((class, self.sequence), key);
        if class == Use::Exhausted {
            self.exhausted_bytes += entry.bytes;
        }
    }

    fn unrank(&mut self, key: Key) {
        let entry = self.entries.get_mut(&key).expect("it was just seen");
        let Some(rank) = entry.rank.take() else { return };
        self.by_use.remove(&rank);
        if rank.0 == Use::Exhausted {
            self.exhausted_bytes -= entry.bytes;
        }
    }

    fn remove(&mut self, key: Key) {
        self.unrank(key);
        self.entries.remove(&key);
    }
}

impl Place {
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
