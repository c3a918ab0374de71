//! A copy of the rows that are read most, in this process. A watcher takes out those that change.

mod lru;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use model::{Change, Result, Revision};

use super::{Collection, Row, key_text, stored};
use crate::KvChanges;
use crate::background::{Background, lock};
use lru::{Lookup, Lru};

/// A watcher that has failed is begun anew after this time at the earliest.
const PAUSE: Duration = Duration::from_secs(1);

/// A collection with an in-process LRU cache of rows. Create it once with [`Collection::cached`]; clones share the cache.
///
/// Writes through the cache are visible to its reads immediately. Other writes normally become visible within moments, and after ten
/// seconds at the latest.
#[derive(Debug)]
pub struct Cached<T> {
    rows: Collection<T>,
    kept: Arc<Mutex<Lru>>,
    watcher: Arc<Mutex<Option<(Instant, Background)>>>,
}

impl<T> Clone for Cached<T> {
    fn clone(&self) -> Self {
        Cached {
            rows: self.rows.clone(),
            kept: self.kept.clone(),
            watcher: self.watcher.clone(),
        }
    }
}

impl<T: Row> Collection<T> {
    /// Returns a cache of the `rows` most recently read rows. The first read starts a thread that watches the table for changes.
    pub fn cached(&self, rows: usize) -> Cached<T> {
        Cached {
            rows: self.clone(),
            kept: Arc::new(Mutex::new(Lru::new(rows))),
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
        let key = row.key().text()?;
        let written = self.rows.put(row).await;
        lock(&self.kept).forget(&key);
        written
    }

    /// Like [`Collection::update`], and invalidates the cached row. `change` gets the stored row, never the cached copy.
    pub async fn update(&self, key: T::Key<'_>, mut change: impl FnMut(&mut T)) -> Result<T> {
        let key = key_text::<T>(key)?;
        let mut change = |row: &mut T| {
            change(row);
            Ok(())
        };
        let changed = self
            .rows
            .kv
            .update(&key, |value| stored::changed(&key, value, &mut change));
        let changed = changed.await;
        lock(&self.kept).forget(&key);
        stored::read(&key, &changed?.value)
    }

    /// Like [`Collection::delete`], and invalidates the cached row.
    pub async fn delete(&self, key: T::Key<'_>) -> Result<bool> {
        let key = key_text::<T>(key)?;
        let deleted = self.rows.kv.delete(&key).await;
        lock(&self.kept).forget(&key);
        deleted
    }

    /// Invalidates a cached row. Call it after a write that bypassed the cache, such as a transaction.
    pub fn forget(&self, key: T::Key<'_>) -> Result<()> {
        lock(&self.kept).forget(&key_text::<T>(key)?);
        Ok(())
    }

    /// Returns the number of cache hits.
    pub fn hits(&self) -> u64 {
        lock(&self.kept).hits
    }

    async fn read(&self, keys: Vec<Vec<u8>>) -> Result<Vec<Option<T>>> {
        let (now, time) = (Instant::now(), SystemTime::now());
        let (mut values, mut wanted) = (vec![None; keys.len()], Vec::new());
        for (place, key) in keys.iter().enumerate() {
            match lock(&self.kept).look(key, now, time) {
                Lookup::Known(value) => values[place] = value,
                Lookup::Wanted(ticket) => wanted.push((place, ticket)),
            }
        }
        if !wanted.is_empty() {
            self.keep_watching();
            let missing: Vec<_> = wanted.iter().map(|(place, _)| keys[*place].clone()).collect();
            let rows = self.rows.kv.table().get_many(missing).await?;
            for ((place, ticket), row) in wanted.into_iter().zip(rows) {
                lock(&self.kept).hand_in(&keys[place], ticket, row.as_ref());
                values[place] = row.map(|row| row.value);
            }
        }
        stored::read_each(&keys, values)
    }

    /// Without a watcher all reads go to the table, which tells what is wrong.
    fn keep_watching(&self) {
        let mut watcher = lock(&self.watcher);
        let is_over = |(begun, work): &(Instant, Background)| work.has_ended() && begun.elapsed() >= PAUSE;
        if watcher.as_ref().is_none_or(is_over) {
            let work = Background::start("weir-cache", watch(self.rows.kv.watch(), self.kept.clone()));
            *watcher = work.ok().map(|work| (Instant::now(), work));
        }
    }
}

async fn watch(mut changes: KvChanges, kept: Arc<Mutex<Lru>>) {
    if changes.begin().await.is_err() {
        return;
    }
    lock(&kept).begin_anew(true);
    while let Some(Ok(change)) = changes.next().await {
        match change {
            Change::Put(row) => lock(&kept).forget(&row.key),
            Change::Delete { key, .. } => lock(&kept).forget(&key),
            Change::Restart => lock(&kept).begin_anew(true),
        }
    }
    lock(&kept).begin_anew(false);
}
