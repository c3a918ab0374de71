//! [`Kv`], a key-value table of byte strings.

use std::time::Duration;

use bytes::Bytes;
use model::{End, Entry, Error, KvRow, Precondition, Result, Revision};

use crate::KvChanges;
use crate::backend::{Rows, Table};

/// A table whose keys and values are byte strings. Created by [`Weir::kv`](crate::Weir::kv), and cheap to create and to clone. The first
/// write creates the topic.
#[derive(Clone, Debug)]
pub struct Kv {
    table: Table,
}

impl Kv {
    pub(crate) fn new(table: Table) -> Self {
        Kv { table }
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    /// Returns the name of the topic.
    pub fn topic(&self) -> &str {
        self.table.name()
    }

    /// Returns the value of a key, if any.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        Ok(self.row(key).await?.map(|row| row.value))
    }

    /// Returns whether the key exists.
    pub async fn exists(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.table.contains(key.as_ref()).await
    }

    /// Returns the values of these keys, in the same order.
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<Bytes>>> {
        let rows = self.table.get_many(keys).await?;
        Ok(rows.into_iter().map(|row| row.map(|row| row.value)).collect())
    }

    /// Returns the row with this key, including its revision.
    pub async fn row(&self, key: impl AsRef<[u8]>) -> Result<Option<KvRow>> {
        self.table.get(key.as_ref()).await
    }

    /// Like [`Kv::row`], but also returns the write time, which is slower.
    pub async fn entry(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        self.table.entry(key.as_ref()).await
    }

    /// Inserts or overwrites a row, without a per-row TTL, and returns its new revision.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Revision> {
        self.write(key, value, Precondition::None, End::Never).await
    }

    /// Inserts or overwrites a row that expires after `ttl`. An expired row is invisible at once and deleted soon after.
    pub async fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Revision> {
        self.write(key, value, Precondition::None, End::After(ttl)).await
    }

    /// Inserts a row that expires after `ttl`, such as a lease. Fails with [`Error::Exists`] if the key exists.
    pub async fn insert_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Revision> {
        self.write(key, value, Precondition::Absent, End::After(ttl)).await
    }

    /// Makes a row expire after `ttl`. Returns whether the row exists.
    pub async fn expire(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<bool> {
        self.table.set_expiry(key.as_ref(), End::After(ttl)).await
    }

    /// Removes a row's TTL. Returns whether the row exists.
    pub async fn persist(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.table.set_expiry(key.as_ref(), End::Never).await
    }

    /// Inserts a row. Fails with [`Error::Exists`] if the key exists.
    pub async fn insert(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Revision> {
        self.write(key, value, Precondition::Absent, End::Never).await
    }

    /// Compare-and-set: overwrites a row that is still at `revision`, and keeps its expiry time. Fails with [`Error::Conflict`] if the row
    /// was written or deleted since.
    pub async fn replace(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        revision: Revision,
    ) -> Result<Revision> {
        let value = Bytes::copy_from_slice(value.as_ref());
        self.table.replace(key.as_ref(), value, revision).await
    }

    async fn write(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        only_if: Precondition,
        end: End,
    ) -> Result<Revision> {
        let value = Bytes::copy_from_slice(value.as_ref());
        self.table.put(key.as_ref(), value, only_if, end).await
    }

    /// Atomically replaces a value with the result of `change`, and returns the new row. `change` runs again after a conflicting write.
    /// Fails with [`Error::NotFound`] if there is no such row.
    pub async fn update(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(&[u8]) -> Result<Vec<u8>>,
    ) -> Result<KvRow> {
        let change = |row: &KvRow| change(&row.value).map(Bytes::from);
        self.table.update(key.as_ref(), change).await
    }

    /// Atomically adds `by` to a counter and returns the new value. A counter is stored as decimal text; a missing one counts as 0.
    pub async fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64> {
        self.table.increment(key.as_ref(), by).await
    }

    /// Deletes a row. Returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.table.delete(key.as_ref(), Precondition::None).await
    }

    /// Deletes a row if it is still at `revision`. Returns whether it was deleted.
    pub async fn delete_at(&self, key: impl AsRef<[u8]>, revision: Revision) -> Result<bool> {
        match self.table.delete(key.as_ref(), Precondition::At(revision)).await {
            Err(Error::Conflict { .. }) => Ok(false),
            other => other,
        }
    }

    /// Writes many rows with shared disk syncs. This is not atomic: after an error some rows may have been written.
    pub async fn put_many<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        rows: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Vec<Revision>> {
        let copy = Bytes::copy_from_slice;
        let copy = |(key, value): (K, V)| (copy(key.as_ref()), copy(value.as_ref()));
        self.table.put_many(rows.into_iter().map(copy)).await
    }

    /// Returns the number of rows.
    pub async fn len(&self) -> Result<u64> {
        self.table.len().await
    }

    /// Returns whether the table has no rows.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// Iterates over all rows, in no particular order. It is not a snapshot, but a key that exists throughout is returned exactly once.
    pub async fn scan(&self) -> Result<Scan> {
        Ok(Scan(self.table.scan().await?))
    }

    /// Iterates in key order over the rows whose keys start with `prefix`, which may be empty. The first call waits while a sorted index of
    /// the keys is built, which then takes about 50 bytes of memory per key.
    pub async fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Scan> {
        Ok(Scan(self.table.scan_prefix(prefix.as_ref()).await?))
    }

    /// Returns a watch, which starts at [`KvChanges::begin`] or the first `next`. A lagging watch may miss overwritten values, but never
    /// the latest one.
    pub fn watch(&self) -> KvChanges {
        KvChanges::new(&self.table)
    }
}

/// An iterator over rows, created by [`Kv::scan`] or [`Kv::scan_prefix`].
pub struct Scan(Rows);

impl Iterator for Scan {
    type Item = Result<KvRow>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next()
    }
}
