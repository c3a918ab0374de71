//! An in-process row cache, invalidated by a watch on the table.

mod row_cache;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use model::{Change, Result, Revision};

use super::{Collection, Row, key_text, stored};
use crate::KvChanges;
use crate::background::{BackgroundTask, lock};
use row_cache::{Lookup, RowCache};

/// Minimum time between starts of the watcher, if it fails.
const RESTART_BACKOFF: Duration = Duration::from_secs(1);

/// A collection with an in-process LRU cache of rows. Create it once with [`Collection::cached`]; clones share the cache.
///
/// Writes through the cache are visible to its reads immediately. Other writes normally become visible within moments, and after ten
/// seconds at the latest.
#[derive(Debug)]
pub struct Cached<T> {
    rows: Collection<T>,
    cache: Arc<Mutex<RowCache>>,
    watcher: Arc<Mutex<Option<(Instant, BackgroundTask)>>>,
}

impl<T> Clone for Cached<T> {
    fn clone(&self) -> Self {
        Cached {
            rows: self.rows.clone(),
            cache: self.cache.clone(),
            watcher: self.watcher.clone(),
        }
    }
}

impl<T: Row> Collection<T> {
    /// Returns a cache of the `rows` most recently read rows. The first read starts a thread that watches the table for changes.
    pub fn cached(&self, rows: usize) -> Cached<T> {
        Cached {
            rows: self.clone(),
            cache: Arc::new(Mutex::new(RowCache::new(rows))),
            watcher: Arc::default(),
        }
    }
}

impl<T: Row> Cached<T> {
    /// Returns the row with this key. The absence of a row is cached too.
    pub async fn get(&self, key: T::Key<'_>) -> Result<Option<T>> {
        let key = key_text::<T>(key)?;
        Ok(self.read(vec![key]).await?.pop().flatten())
    }

    /// Returns the rows with these keys, in the same order. Cache misses are fetched together.
    pub async fn get_many<'a>(&self, keys: impl IntoIterator<Item = T::Key<'a>>) -> Result<Vec<Option<T>>> {
        let keys = keys.into_iter().map(key_text::<T>).collect::<Result<_>>()?;
        self.read(keys).await
    }

    /// Like [`Collection::put`], and invalidates the cached row.
    pub async fn put(&self, row: &T) -> Result<Revision> {
        let key = row.key().into_key_bytes()?;
        let written = self.rows.put(row).await;
        lock(&self.cache).invalidate(&key);
        written
    }

    /// Like [`Collection::update`], and invalidates the cached row. `change` gets the stored row, never the cached copy.
    pub async fn update(&self, key: T::Key<'_>, mut change: impl FnMut(&mut T)) -> Result<T> {
        let key = key_text::<T>(key)?;
        let modify = |value: &[u8]| stored::modify(&key, value, stored::infallible(&mut change));
        let changed = self.rows.kv.update(&key, modify).await;
        lock(&self.cache).invalidate(&key);
        stored::decode(&key, &changed?.value)
    }

    /// Like [`Collection::delete`], and invalidates the cached row.
    pub async fn delete(&self, key: T::Key<'_>) -> Result<bool> {
        let key = key_text::<T>(key)?;
        let deleted = self.rows.kv.delete(&key).await;
        lock(&self.cache).invalidate(&key);
        deleted
    }

    /// Invalidates a cached row. Call it after a write that bypassed the cache, such as a transaction.
    pub fn forget(&self, key: T::Key<'_>) -> Result<()> {
        lock(&self.cache).invalidate(&key_text::<T>(key)?);
        Ok(())
    }

    /// Returns the number of cache hits.
    pub fn hits(&self) -> u64 {
        lock(&self.cache).hits
    }

    async fn read(&self, keys: Vec<Vec<u8>>) -> Result<Vec<Option<T>>> {
        let (now, time) = (Instant::now(), SystemTime::now());
        let (mut values, mut misses) = (vec![None; keys.len()], Vec::new());
        for (index, key) in keys.iter().enumerate() {
            match lock(&self.cache).lookup(key, now, time) {
                Lookup::Hit(value) => values[index] = value,
                Lookup::Miss(token) => misses.push((index, token)),
            }
        }
        if !misses.is_empty() {
            self.ensure_watcher();
            let missing: Vec<_> = misses.iter().map(|(index, _)| keys[*index].clone()).collect();
            let rows = self.rows.kv.table().get_many(missing).await?;
            for ((index, token), row) in misses.into_iter().zip(rows) {
                lock(&self.cache).fill(&keys[index], token, row.as_ref());
                values[index] = row.map(|row| row.value);
            }
        }
        stored::decode_each(&keys, values)
    }

    /// Starts or restarts the watcher. Errors are ignored: without a watcher, reads bypass the cache and report any
    /// failure themselves.
    fn ensure_watcher(&self) {
        let mut watcher = lock(&self.watcher);
        let should_restart =
            |(started, work): &(Instant, BackgroundTask)| work.is_finished() && started.elapsed() >= RESTART_BACKOFF;
        if watcher.as_ref().is_none_or(should_restart) {
            let work = BackgroundTask::start(
                "weir-cache",
                invalidate_on_changes(self.rows.kv.watch().skip_invalid(), self.cache.clone()),
            );
            *watcher = work.ok().map(|work| (Instant::now(), work));
        }
    }
}

async fn invalidate_on_changes(mut changes: KvChanges, cache: Arc<Mutex<RowCache>>) {
    if changes.begin().await.is_err() {
        return;
    }
    lock(&cache).reset(true);
    while let Some(Ok(change)) = changes.next().await {
        match change {
            Change::Put(row) => lock(&cache).invalidate(&row.key),
            Change::Delete { key, .. } => lock(&cache).invalidate(&key),
            Change::Restart => lock(&cache).reset(true),
        }
    }
    lock(&cache).reset(false);
}
