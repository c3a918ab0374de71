//! An LRU cache of manifests, pages and footers.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Poll, Waker};

use lru::LruCache;
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::loading::{IDLE_EVICTION_MS, Loading, MAX_PENDING_DOWNLOADS, PIN_TIMEOUT_MS};
use super::{Downloader, Polled};
use crate::{Footer, Lane, Manifest, ObjectId, Page, RemoteError, Segment};

/// The approximate size of an entry, excluding its lists.
const ENTRY_OVERHEAD_BYTES: usize = 512;

type Key = (GroupId, ObjectId);
/// The concrete type depends on the object's kind.
type Index = Arc<dyn Any + Send + Sync>;

pub(super) struct IndexCache {
    source: Arc<Downloader>,
    capacity: usize,
    state: Mutex<State>,
}

struct State {
    entries: BTreeMap<Key, Entry>,
    /// The entries that are not pending.
    lru: LruCache<Key, ()>,
    bytes: usize,
}

struct Entry {
    index: Loading<Index>,
    bytes: usize,
    used_ms: u64,
    /// Downloaded but not read yet.
    is_unread: bool,
}

impl IndexCache {
    pub(super) fn new(source: Arc<Downloader>, capacity: usize) -> Self {
        IndexCache {
            source,
            capacity,
            state: Mutex::new(State {
                entries: BTreeMap::new(),
                lru: LruCache::unbounded(),
                bytes: 0,
            }),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    pub(super) fn manifest(self: &Arc<Self>, group: GroupId, id: ObjectId, waker: &Waker) -> Polled<Arc<Manifest>> {
        self.get_or_download((group, id), waker, move |source| async move {
            let manifest = source.bucket.get_manifest(group, id).await?;
            Ok((manifest_bytes(&manifest), manifest))
        })
    }

    pub(super) fn page(self: &Arc<Self>, group: GroupId, &page: &Page, waker: &Waker) -> Polled<Arc<Vec<Segment>>> {
        self.get_or_download((group, page.id), waker, move |source| async move {
            let segments = source.bucket.get_page(group, &page).await?;
            Ok((size_of_val(&segments[..]), segments))
        })
    }

    pub(super) fn footer(self: &Arc<Self>, group: GroupId, &segment: &Segment, waker: &Waker) -> Polled<Arc<Footer>> {
        self.get_or_download((group, segment.id), waker, move |source| async move {
            let footer = source.bucket.get_footer(group, &segment).await?;
            Ok((
                size_of_val(&footer.blocks[..]) + size_of_val(&footer.aborted[..]),
                footer,
            ))
        })
    }

    pub(super) fn insert_manifest(&self, group: GroupId, manifest: Arc<Manifest>) {
        self.finish_load((group, manifest.id), false, Ok((manifest_bytes(&manifest), manifest)));
    }

    pub(super) fn evict_idle_indexes(&self) {
        let (now_ms, mut state) = (self.source.runtime.monotonic_ms(), self.state.lock());
        while let Some((&key, ())) = state.lru.peek_lru()
            && state.entries[&key].used_ms + IDLE_EVICTION_MS <= now_ms
        {
            state.remove(key);
        }
    }

    fn get_or_download<T: Send + Sync + 'static, F>(
        self: &Arc<Self>,
        key: Key,
        waker: &Waker,
        download: impl FnOnce(Arc<Downloader>) -> F,
    ) -> Polled<Arc<T>>
    where
        F: Future<Output = Result<(usize, T), RemoteError>> + Send + 'static,
    {
        let (now_ms, mut state) = (self.source.runtime.monotonic_ms(), self.state.lock());
        if state.entries.get(&key).is_some_and(|it| it.index.is_full()) {
            drop(state);
            return self.source.retry_later(waker);
        }
        if let Some(polled) = state.entries.get_mut(&key).and_then(|it| it.index.poll(now_ms, waker)) {
            if polled.is_ready() {
                state.touch(key, now_ms).is_unread = false;
            }
            return polled.map_ok(|index| index.downcast().expect("an object has one kind of index"));
        }
        state.remove(key);
        if state.entries.len() - state.lru.len() >= MAX_PENDING_DOWNLOADS {
            drop(state);
            return self.source.retry_later(waker);
        }
        state.entries.insert(key, Entry::pending(vec![waker.clone()]));
        drop(state);
        let (this, download) = (self.clone(), download(self.source.clone()));
        let task = async move {
            let _request = this.source.index_requests.acquire().await;
            let outcome = download.await.map(|(bytes, index)| (bytes, Arc::new(index) as Index));
            this.finish_load(key, true, outcome);
        };
        self.source.runtime.spawn(Lane::Read, Box::pin(task));
        Poll::Pending
    }

    fn finish_load(&self, key: Key, is_unread: bool, outcome: Result<(usize, Index), RemoteError>) {
        let (now_ms, mut state) = (self.source.runtime.monotonic_ms(), self.state.lock());
        let bytes = ENTRY_OVERHEAD_BYTES + outcome.as_ref().map_or(0, |(bytes, _)| *bytes);
        let mut entry = state.remove(key).unwrap_or_else(|| Entry::pending(Vec::new()));
        let wakers = entry.index.finish(now_ms, outcome.map(|(_, index)| index));
        (entry.bytes, entry.is_unread) = (bytes, is_unread);
        // A read needs up to three indexes at once, so a tiny cache exceeds its limit to keep the entries in use.
        let pin_ms = |entry: &Entry| PIN_TIMEOUT_MS / if entry.is_unread { 1 } else { 2 };
        let is_in_use = |entry: &Entry| now_ms < entry.used_ms + pin_ms(entry);
        while state.bytes + bytes > self.capacity
            && let Some((&oldest, ())) = state.lru.peek_lru()
            && (!is_in_use(&state.entries[&oldest]) || state.bytes + bytes > MIN_CACHE_BYTES)
        {
            state.remove(oldest);
        }
        state.bytes += bytes;
        state.entries.insert(key, entry);
        state.touch(key, now_ms);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Enough for a manifest of a million segments, a page and many footers.
const MIN_CACHE_BYTES: usize = 2 << 20;

impl State {
    fn touch(&mut self, key: Key, now_ms: u64) -> &mut Entry {
        let entry = self.entries.get_mut(&key).expect("the key is in the cache");
        entry.used_ms = now_ms;
        self.lru.put(key, ());
        entry
    }

    fn remove(&mut self, key: Key) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        self.lru.pop(&key);
        self.bytes -= entry.bytes;
        Some(entry)
    }
}

impl Entry {
    fn pending(wakers: Vec<Waker>) -> Self {
        Entry {
            index: Loading::Pending(wakers),
            bytes: 0,
            used_ms: 0,
            is_unread: false,
        }
    }
}

fn manifest_bytes(manifest: &Manifest) -> usize {
    size_of_val(&manifest.pages[..]) + size_of_val(&manifest.tail[..]) + size_of_val(manifest.epochs.entries())
}
