//! Row locks of multi-partition transactions.
//!
//! Until all rows of a transaction are applied, nobody else reads or writes a row that it writes. In a cluster, partitions are not
//! validated at the same instant, so the rows that it has read are locked against writers too.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use consensus::AppendError;
use model::{Error, Result};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{KeyHash, Write};

/// A lock that others can wait for. One transaction uses the same one for all its rows.
#[derive(Debug)]
pub(crate) struct Lock(watch::Sender<Option<Result<()>>>);

impl Lock {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Lock(watch::Sender::new(None)))
    }

    /// Waits until the transaction has written its rows or aborted. Fails if it is stalled.
    pub(crate) async fn wait(&self) -> Result<()> {
        let mut receiver = self.0.subscribe();
        let state = receiver.wait_for(Option::is_some).await;
        state.ok().and_then(|state| state.clone()).unwrap_or(Ok(()))
    }

    /// The error for a producer that writes a locked row.
    pub(crate) fn producer_error(&self) -> AppendError {
        match self.is_stalled() {
            // A stall can last indefinitely, so the producer should not wait.
            true => AppendError::NotReady,
            false => AppendError::Held,
        }
    }

    /// Wakes the waiters after the transaction has written its rows or aborted.
    pub(crate) fn release(&self) {
        self.0.send_replace(Some(Ok(())));
    }

    /// Whether the transaction holds locks on rows that it currently cannot write.
    pub(crate) fn is_stalled(&self) -> bool {
        matches!(*self.0.borrow(), Some(Err(_)))
    }

    /// Fails current and future waiters with this error.
    pub(crate) fn set_stalled(&self, error: &Error) {
        self.0.send_replace(Some(Err(error.clone())));
    }
}

/// The locked rows of one table.
#[derive(Debug, Default)]
pub(crate) struct RowLocks {
    /// Lets readers skip the mutex if nothing is locked.
    any_locked: AtomicBool,
    writes: Mutex<HashMap<KeyHash, LockedRow>>,
    /// Lock order: `writes`, then `reads`.
    reads: Mutex<ReadLocks>,
    /// See [`crate::Tables::releases`].
    pub(crate) released: Arc<Notify>,
}

/// Locks on what transactions have read.
#[derive(Debug, Default)]
struct ReadLocks {
    rows: HashMap<KeyHash, Arc<Lock>>,
    /// A transaction that has run a query locks the whole partition, including absent keys.
    all: Option<Arc<Lock>>,
}

/// A locked row, with the value that it is about to get.
#[derive(Debug)]
struct LockedRow {
    lock: Arc<Lock>,
    pub(crate) key: Bytes,
    value: Option<Bytes>,
}

impl RowLocks {
    /// Takes write locks. The caller must hold the gate, and the rows must be unlocked.
    pub(crate) fn lock_writes<'w>(&self, rows: impl Iterator<Item = (KeyHash, &'w Write)>, lock: &Arc<Lock>) {
        let mut writes = self.writes.lock();
        for (row, write) in rows {
            let held = LockedRow {
                lock: lock.clone(),
                key: write.key.clone(),
                value: write.value.clone(),
            };
            let before = writes.insert(row, held);
            assert!(before.is_none(), "two transactions locked the same row");
        }
        self.any_locked.fetch_or(!writes.is_empty(), Ordering::AcqRel);
    }

    /// Takes read locks on these rows, or on the whole partition if `has_searched`. They do not block readers.
    pub(crate) fn lock_reads(&self, rows: impl Iterator<Item = KeyHash>, has_searched: bool, lock: &Arc<Lock>) {
        let _writes = self.writes.lock();
        let mut read = self.reads.lock();
        assert!(read.all.is_none(), "a transaction was prepared despite a query lock");
        read.rows.extend(rows.map(|row| (row, lock.clone())));
        read.all = has_searched.then(|| lock.clone());
        self.any_locked.store(true, Ordering::Release);
    }

    /// Releases all locks of one transaction.
    pub(crate) fn release(&self, lock: &Arc<Lock>) {
        let mut writes = self.writes.lock();
        writes.retain(|_, held| !Arc::ptr_eq(&held.lock, lock));
        let mut read = self.reads.lock();
        read.rows.retain(|_, held| !Arc::ptr_eq(held, lock));
        read.all.take_if(|held| Arc::ptr_eq(held, lock));
        let any_locked = !writes.is_empty() || !read.rows.is_empty() || read.all.is_some();
        self.any_locked.store(any_locked, Ordering::Release);
    }

    pub(crate) fn any_locked(&self) -> bool {
        self.any_locked.load(Ordering::Acquire)
    }

    /// The first read or write lock on any of these rows.
    pub(crate) fn find_lock(&self, mut rows: impl Iterator<Item = KeyHash>) -> Option<Arc<Lock>> {
        if !self.any_locked() {
            return None;
        }
        let writes = self.writes.lock();
        let read = self.reads.lock();
        let of_row = |row| writes.get(&row).map(|held| &held.lock).or_else(|| read.rows.get(&row));
        read.all.as_ref().or_else(|| rows.find_map(of_row)).cloned()
    }

    pub(crate) fn write_lock_of(&self, row: KeyHash) -> Option<Arc<Lock>> {
        self.writes.lock().get(&row).map(|held| held.lock.clone())
    }

    /// Finds the lock of a row whose new value matches, and returns it with `true`. If the locked rows exceed
    /// `max_bytes`, returns any lock with `false`.
    pub(crate) fn find_lock_by_value(
        &self,
        max_bytes: usize,
        is_match: impl Fn(&Bytes, &[u8]) -> bool,
    ) -> Option<(Arc<Lock>, bool)> {
        if !self.any_locked() {
            return None;
        }
        let writes = self.writes.lock();
        let size = |held: &LockedRow| held.key.len() + held.value.as_ref().map_or(0, Bytes::len);
        if writes.values().map(size).sum::<usize>() > max_bytes {
            return writes.values().next().map(|held| (held.lock.clone(), false));
        }
        let is_match = |held: &&LockedRow| held.value.as_ref().is_some_and(|value| is_match(&held.key, value));
        // Independent of the map's order, so that simulations are deterministic.
        let first = writes.values().filter(is_match).min_by_key(|held| &held.key);
        first.map(|held| (held.lock.clone(), true))
    }

    /// All distinct write locks, ordered by their lowest key.
    pub(crate) fn all_write_locks(&self) -> Vec<Arc<Lock>> {
        let writes = self.writes.lock();
        let (mut all, mut seen): (Vec<_>, HashSet<_>) = (writes.values().collect(), HashSet::new());
        all.sort_unstable_by_key(|held| &held.key);
        all.retain(|held| seen.insert(Arc::as_ptr(&held.lock)));
        all.into_iter().map(|held| held.lock.clone()).collect()
    }
}
