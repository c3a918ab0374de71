//! The LRU cache of rows. A change invalidates its row.

use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use lru::LruCache;
use model::KvRow;

/// Entries expire after this time, which bounds staleness while a broken connection goes unnoticed.
const MAX_AGE: Duration = Duration::from_secs(10);

/// A slot is reserved before its row is fetched, and invalidation removes the slot. A row that changes during the fetch
/// is therefore not cached.
#[derive(Debug)]
pub(super) struct RowCache {
    capacity: usize,
    /// Nothing is cached unless a watch is delivering invalidations.
    is_watched: bool,
    slots: LruCache<Bytes, Slot>,
    last_token: u64,
    pub(super) hits: u64,
}

#[derive(Debug)]
struct Slot {
    token: u64,
    created: Instant,
    /// `None` while the fetch is in flight, and `Some(None)` if the row does not exist.
    value: Option<Option<Bytes>>,
    expires: Option<SystemTime>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Lookup {
    /// The value, or `None` if the row does not exist.
    Hit(Option<Bytes>),
    /// The caller must fetch the row, and pass it to [`RowCache::fill`] with this token.
    Miss(u64),
}

impl RowCache {
    pub(super) fn new(capacity: usize) -> Self {
        RowCache {
            capacity,
            is_watched: false,
            slots: LruCache::unbounded(),
            last_token: 0,
            hits: 0,
        }
    }

    pub(super) fn lookup(&mut self, key: &[u8], now: Instant, time: SystemTime) -> Lookup {
        let is_fresh = |slot: &&mut Slot| now < slot.created + MAX_AGE && slot.expires.is_none_or(|end| time < end);
        if let Some(slot) = self.slots.get_mut(key).filter(is_fresh) {
            self.hits += u64::from(slot.value.is_some());
            return slot.value.clone().map_or(Lookup::Miss(slot.token), Lookup::Hit);
        }
        self.invalidate(key);
        self.last_token += 1;
        if self.is_watched {
            let slot = Slot {
                token: self.last_token,
                created: now,
                value: None,
                expires: None,
            };
            self.slots.put(Bytes::copy_from_slice(key), slot);
        }
        if self.slots.len() > self.capacity {
            self.slots.pop_lru();
        }
        Lookup::Miss(self.last_token)
    }

    /// Caches a row that was fetched after `token` was issued, unless its slot has been invalidated since.
    pub(super) fn fill(&mut self, key: &[u8], token: u64, row: Option<&KvRow>) {
        let is_awaited = |slot: &&mut Slot| slot.token == token && slot.value.is_none();
        if let Some(slot) = self.slots.peek_mut(key).filter(is_awaited) {
            // Copy the value, so that it does not pin the whole read buffer.
            slot.value = Some(row.map(|row| Bytes::copy_from_slice(&row.value)));
            slot.expires = row.and_then(|row| row.expires);
        }
    }

    pub(super) fn invalidate(&mut self, key: &[u8]) {
        self.slots.pop(key);
    }

    /// Clears the cache, and records whether a watch is now running.
    pub(super) fn reset(&mut self, is_watched: bool) {
        self.slots.clear();
        self.is_watched = is_watched;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watched(capacity: usize) -> RowCache {
        let mut cache = RowCache::new(capacity);
        cache.reset(true);
        cache
    }

    /// Returns whether the lookup was a hit. A miss caches the row as absent.
    fn get(cache: &mut RowCache, key: &str, now: Instant) -> bool {
        let Lookup::Miss(token) = cache.lookup(key.as_bytes(), now, SystemTime::UNIX_EPOCH) else {
            return true;
        };
        cache.fill(key.as_bytes(), token, None);
        false
    }

    #[test]
    fn evicts_least_recently_used_and_expires_old_entries() {
        let (mut cache, now) = (watched(2), Instant::now());
        let found = ["a", "b", "a", "c", "a", "b"].map(|key| get(&mut cache, key, now));
        assert_eq!(found, [false, false, true, false, true, false]);
        assert_eq!((cache.slots.len(), cache.hits), (2, 2));
        assert!(!get(&mut cache, "a", now + MAX_AGE));
    }

    #[test]
    fn row_invalidated_during_fetch_is_not_cached() {
        let (mut cache, now) = (watched(2), Instant::now());
        let Lookup::Miss(early) = cache.lookup(b"a", now, SystemTime::UNIX_EPOCH) else {
            panic!("nothing is known yet");
        };
        cache.invalidate(b"a");
        cache.lookup(b"a", now, SystemTime::UNIX_EPOCH);
        cache.fill(b"a", early, None);
        assert!(!get(&mut cache, "a", now));
    }

    #[test]
    fn caches_nothing_without_watcher_or_capacity() {
        for mut cache in [RowCache::new(2), watched(0)] {
            assert_eq!([(); 2].map(|()| get(&mut cache, "a", Instant::now())), [false; 2]);
        }
    }
}
