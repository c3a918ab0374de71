//! Taking, releasing and waiting for a table's row locks.

use std::sync::Arc;

use bytes::Bytes;
use model::Result;
use storage::planted::Bug;

use super::Table;
use crate::store::{Lock, UniqueKeys, Write};

impl Table {
    /// Locks a transaction's rows and new unique values, which must be unlocked. The caller must hold the gate.
    pub(crate) fn lock_rows(&self, writes: &[Write], unique: &UniqueKeys, lock: &Arc<Lock>) {
        let rows = writes.iter().map(|write| (self.keydir.hash(&write.key), write));
        self.locks.lock_writes(rows, lock);
        self.uniques.lock_values(unique, lock);
    }

    /// Releases all locks of one transaction in this table.
    pub(crate) fn release(&self, lock: &Arc<Lock>) {
        self.uniques.release(lock);
        self.locks.release(lock);
        self.locks.released.notify_waiters();
    }

    /// Waits until no transaction is about to write this row, because its other rows may be visible already.
    pub async fn released(&self, key: &[u8]) -> Result<()> {
        if self.has_strict_locks() {
            // Boxed, to keep the futures of ordinary reads small.
            Box::pin(self.await_decided(key)).await?;
        }
        if !self.locks.any_locked() || Bug::HeldRowRead.is_planted() {
            return Ok(());
        }
        match self.locks.write_lock_of(self.keydir.hash(key)) {
            Some(lock) => lock.wait().await,
            None => Ok(()),
        }
    }

    /// The first read or write lock on any of these rows.
    pub(crate) fn find_row_lock<'k>(&self, keys: impl Iterator<Item = &'k Bytes>) -> Option<Arc<Lock>> {
        self.locks.find_lock(keys.map(|key| self.keydir.hash(key)))
    }

    /// Whether a transaction is about to write this row.
    pub(crate) fn is_locked(&self, key: &[u8]) -> bool {
        self.locks.any_locked() && self.locks.write_lock_of(self.keydir.hash(key)).is_some()
            || self.has_strict_locks() && self.is_undecided(key)
    }

    /// Like [`Table::released`], for all rows that are currently locked.
    pub async fn all_released(&self) -> Result<()> {
        if self.has_strict_locks() {
            self.await_stable(self.reader.committed()).await?;
        }
        if self.locks.any_locked() {
            for lock in self.locks.all_write_locks() {
                lock.wait().await?;
            }
        }
        Ok(())
    }
}
