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

    /// Waits until the rows are written, or are not to be. An error where that cannot be done for now.
    pub(crate) async fn over(&self) -> Result<()> {
        let mut told = self.0.subscribe();
        let over = told.wait_for(Option::is_some).await;
        over.ok().and_then(|over| over.clone()).unwrap_or(Ok(()))
    }

    /// What a producer meets who wants a row that is held.
    pub(crate) fn keeps_out(&self) -> AppendError {
        match self.stuck() {
            // Nobody knows how long that takes.
            true => AppendError::NotReady,
            false => AppendError::Held,
        }
    }

    /// The rows are written, or are not to be.
    pub(crate) fn is_over(&self) {
        self.0.send_replace(Some(Ok(())));
    }

    /// Whether rows are held that cannot be written for now.
    pub(crate) fn stuck(&self) -> bool {
        matches!(*self.0.borrow(), Some(Err(_)))
    }

    /// Whoever wants a row that is still held is told this from now on.
    pub(crate) fn is_stuck(&self, error: &Error) {
        self.0.send_replace(Some(Err(error.clone())));
    }
}

/// The locked rows of one table.
#[derive(Debug, Default)]
pub(crate) struct RowLocks {
    /// To be seen without the lock.
    are_there: AtomicBool,
    of_rows: Mutex<HashMap<KeyHash, LockedRow>>,
    /// Taken inside the lock of `of_rows`.
    read: Mutex<ReadLocks>,
    /// See [`crate::Tables::releases`].
    pub(crate) released: Arc<Notify>,
}

/// Locks on what transactions have read.
#[derive(Debug, Default)]
struct ReadLocks {
    rows: HashMap<KeyHash, Arc<Lock>>,
    /// One that has searched holds all rows, also those that are not there.
    all: Option<Arc<Lock>>,
}

/// A locked row, with the value that it is about to get.
#[derive(Debug)]
struct LockedRow {
    hold: Arc<Lock>,
    pub(crate) key: Bytes,
    value: Option<Bytes>,
}

impl RowLocks {
    /// Holds rows. Only under the table's gate, and where nobody else does.
    pub(crate) fn take<'w>(&self, rows: impl Iterator<Item = (KeyHash, &'w Write)>, hold: &Arc<Lock>) {
        let mut of_rows = self.of_rows.lock();
        for (row, write) in rows {
            let held = LockedRow {
                hold: hold.clone(),
                key: write.key.clone(),
                value: write.value.clone(),
            };
            let before = of_rows.insert(row, held);
            assert!(before.is_none(), "two commits hold one row");
        }
        self.are_there.fetch_or(!of_rows.is_empty(), Ordering::AcqRel);
    }

    /// The same of rows that were read, and of all after a search. Others can read them still.
    pub(crate) fn take_read(&self, rows: impl Iterator<Item = KeyHash>, has_searched: bool, hold: &Arc<Lock>) {
        let _of_rows = self.of_rows.lock();
        let mut read = self.read.lock();
        assert!(read.all.is_none(), "nothing is agreed to while a search is held");
        read.rows.extend(rows.map(|row| (row, hold.clone())));
        read.all = has_searched.then(|| hold.clone());
        self.are_there.store(true, Ordering::Release);
    }

    /// Lets go of all rows of one commit.
    pub(crate) fn release(&self, hold: &Arc<Lock>) {
        let mut of_rows = self.of_rows.lock();
        of_rows.retain(|_, held| !Arc::ptr_eq(&held.hold, hold));
        let mut read = self.read.lock();
        read.rows.retain(|_, held| !Arc::ptr_eq(held, hold));
        read.all.take_if(|held| Arc::ptr_eq(held, hold));
        let are_there = !of_rows.is_empty() || !read.rows.is_empty() || read.all.is_some();
        self.are_there.store(are_there, Ordering::Release);
    }

    /// Whether any row is held.
    pub(crate) fn are_there(&self) -> bool {
        self.are_there.load(Ordering::Acquire)
    }

    /// What holds the first of these rows that is held.
    pub(crate) fn of_any(&self, mut rows: impl Iterator<Item = KeyHash>) -> Option<Arc<Lock>> {
        if !self.are_there() {
            return None;
        }
        let of_rows = self.of_rows.lock();
        let read = self.read.lock();
        let of_row = |row| of_rows.get(&row).map(|held| &held.hold).or_else(|| read.rows.get(&row));
        read.all.as_ref().or_else(|| rows.find_map(of_row)).cloned()
    }

    /// What is about to write a row.
    pub(crate) fn of_written(&self, row: KeyHash) -> Option<Arc<Lock>> {
        self.of_rows.lock().get(&row).map(|held| held.hold.clone())
    }

    /// What holds a row that is about to have such a key and value, and whether that is sure. Where there are more than so many bytes to
    /// be looked at it is any that is there.
    pub(crate) fn of_coming(
        &self,
        most_bytes: usize,
        is_meant: impl Fn(&Bytes, &[u8]) -> bool,
    ) -> Option<(Arc<Lock>, bool)> {
        if !self.are_there() {
            return None;
        }
        let of_rows = self.of_rows.lock();
        let size = |held: &LockedRow| held.key.len() + held.value.as_ref().map_or(0, Bytes::len);
        if of_rows.values().map(size).sum::<usize>() > most_bytes {
            return of_rows.values().next().map(|held| (held.hold.clone(), false));
        }
        let is_meant = |held: &&LockedRow| held.value.as_ref().is_some_and(|value| is_meant(&held.key, value));
        // The same one whatever the order of the map, so that simulations replay.
        let first = of_rows.values().filter(is_meant).min_by_key(|held| &held.key);
        first.map(|held| (held.hold.clone(), true))
    }

    /// In the order of their first keys.
    pub(crate) fn all(&self) -> Vec<Arc<Lock>> {
        let of_rows = self.of_rows.lock();
        let (mut all, mut seen): (Vec<_>, HashSet<_>) = (of_rows.values().collect(), HashSet::new());
        all.sort_unstable_by_key(|held| &held.key);
        all.retain(|held| seen.insert(Arc::as_ptr(&held.hold)));
        all.into_iter().map(|held| held.hold.clone()).collect()
    }
}
