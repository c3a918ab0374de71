//! A table of bytes inside a transaction.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use model::{End, Entry, Error, KvRow, Precondition, Result, Revision};

use super::{BufferedWrite, TableState, Transaction};
use crate::Kv;
use crate::backend::Table;
use crate::background::lock;

/// A [`Kv`] table inside a [`Transaction`]. Reads see the transaction's own writes, which are buffered until it commits.
#[derive(Clone, Debug)]
pub struct KvIn {
    pub(super) transaction: Transaction,
    pub(super) kv: Kv,
}

impl KvIn {
    /// Runs `f` on the transaction's state for this table.
    pub(super) fn with_table_state<R>(&self, f: impl FnOnce(&mut TableState) -> R) -> R {
        let mut parts = self.transaction.state();
        if !parts.contains_key(self.kv.topic()) {
            let part = TableState {
                table: self.kv.table().clone(),
                reads: BTreeMap::new(),
                predicates: Vec::new(),
                writes: BTreeMap::new(),
            };
            parts.insert(self.kv.topic().to_owned(), part);
        }
        f(parts
            .get_mut(self.kv.topic())
            .expect("the entry was inserted if missing"))
    }

    pub(crate) fn table(&self) -> &Table {
        self.kv.table()
    }

    /// The row as the transaction sees it, including its own writes.
    async fn current_row(&self, key: &[u8]) -> Result<Option<BufferedWrite>> {
        let cached = self.with_table_state(|part| match part.writes.get(key) {
            Some(write) => Some(write.clone()),
            None => part.reads.get(key).map(|row| row.clone().map(BufferedWrite::from)),
        });
        if let Some(cached) = cached {
            return Ok(cached);
        }
        Ok(self.read(key).await?.map(BufferedWrite::from))
    }

    /// Reads a row and adds it to the read set.
    async fn read(&self, key: &[u8]) -> Result<Option<KvRow>> {
        let row = self.kv.row(key).await?;
        // If the row was read twice concurrently, keep the first result.
        Ok(self.with_table_state(|part| part.reads.entry(Bytes::copy_from_slice(key)).or_insert(row).clone()))
    }

    fn buffer_write(&self, key: &[u8], write: Option<BufferedWrite>) {
        let key = Bytes::copy_from_slice(key);
        self.with_table_state(|part| {
            let before = part.writes.insert(key.clone(), write);
            lock(&self.transaction.undo).record(self.kv.topic(), key, before);
        });
    }

    /// Returns the value of a key, if any.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        Ok(self.current_row(key.as_ref()).await?.map(|row| row.value))
    }

    /// Returns the values of these keys, in the same order.
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<_> = keys
            .into_iter()
            .map(|key| Bytes::copy_from_slice(key.as_ref()))
            .collect();
        let is_new = |part: &TableState, key: &Bytes| !part.writes.contains_key(key) && !part.reads.contains_key(key);
        let new: Vec<_> = self.with_table_state(|part| keys.iter().filter(|key| is_new(part, key)).cloned().collect());
        let read = self.kv.table().get_many(&new).await?;
        self.with_table_state(|part| {
            for (key, row) in new.into_iter().zip(read) {
                part.reads.entry(key).or_insert(row);
            }
        });
        let mut values = Vec::with_capacity(keys.len());
        for key in &keys {
            values.push(self.get(key).await?);
        }
        Ok(values)
    }

    /// Returns the row as the transaction sees it, with the revision that it had before. Fails with [`Error::Invalid`] for a row that the
    /// transaction has created, because it has no revision yet.
    pub async fn row(&self, key: impl AsRef<[u8]>) -> Result<Option<KvRow>> {
        let key = key.as_ref();
        let Some(BufferedWrite { value, end }) = self.current_row(key).await? else {
            return Ok(None);
        };
        let unwritten = || {
            let key = String::from_utf8_lossy(key);
            Error::invalid(format!(
                "row '{key}' is new in this transaction and has no revision yet"
            ))
        };
        Ok(Some(KvRow {
            key: Bytes::copy_from_slice(key),
            value,
            revision: self.read_revision(key).await?.ok_or_else(unwritten)?,
            expires: match end {
                End::Never => None,
                End::At(time) => Some(time),
                End::After(ttl) => SystemTime::now().checked_add(ttl),
            },
        }))
    }

    /// Like [`row`](Self::row), with the write time that the row had before the transaction.
    pub async fn entry(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        let key = key.as_ref();
        let Some(row) = self.row(key).await? else {
            return Ok(None);
        };
        match self.kv.entry(key).await? {
            Some(entry) if entry.revision == row.revision => Ok(Some(Entry {
                value: row.value,
                expires: row.expires,
                ..entry
            })),
            // The row changed since it was read, so the transaction must be retried.
            other => Err(Precondition::At(row.revision).refusal(key, other.map(|entry| entry.revision))),
        }
    }

    /// The row's revision in the read set, ignoring the transaction's own writes.
    async fn read_revision(&self, key: &[u8]) -> Result<Option<Revision>> {
        let read = |part: &mut TableState| part.reads.get(key).map(|row| row.as_ref().map(|row| row.revision));
        if let Some(revision) = self.with_table_state(read) {
            return Ok(revision);
        }
        Ok(self.read(key).await?.map(|row| row.revision))
    }

    /// Overwrites a row that was at `revision` before the transaction, and keeps its expiry time. Otherwise fails with [`Error::Conflict`].
    pub async fn replace(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, revision: Revision) -> Result<()> {
        Precondition::At(revision).check(key.as_ref(), self.read_revision(key.as_ref()).await?)?;
        let value = Bytes::copy_from_slice(value.as_ref());
        let end = self.current_row(key.as_ref()).await?.map_or(End::Never, |row| row.end);
        self.buffer_write(key.as_ref(), Some(BufferedWrite { value, end }));
        Ok(())
    }

    /// Deletes a row if it was at `revision` before the transaction. Returns whether it was deleted.
    pub async fn delete_at(&self, key: impl AsRef<[u8]>, revision: Revision) -> Result<bool> {
        Ok(self.read_revision(key.as_ref()).await? == Some(revision) && self.delete(key).await?)
    }

    /// Returns whether the key exists.
    pub async fn exists(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.current_row(key.as_ref()).await?.is_some())
    }

    /// Inserts or overwrites a row.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let (value, end) = (Bytes::copy_from_slice(value.as_ref()), End::Never);
        self.buffer_write(key.as_ref(), Some(BufferedWrite { value, end }));
        Ok(())
    }

    /// Inserts or overwrites many rows.
    pub async fn put_many<K: AsRef<[u8]>, V: AsRef<[u8]>>(&self, rows: impl IntoIterator<Item = (K, V)>) -> Result<()> {
        for (key, value) in rows {
            self.put(key, value).await?;
        }
        Ok(())
    }

    /// Inserts a row. Fails with [`Error::Exists`] if the key exists.
    pub async fn insert(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.check_absent(key.as_ref()).await?;
        self.put(key, value).await
    }

    /// Inserts a row that expires after `ttl`. Fails with [`Error::Exists`] if the key exists.
    pub async fn insert_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Result<()> {
        self.check_absent(key.as_ref()).await?;
        self.put_with_ttl(key, value, ttl).await
    }

    async fn check_absent(&self, key: &[u8]) -> Result<()> {
        match self.exists(key).await? {
            false => Ok(()),
            true => Err(Precondition::Absent.refusal(key, None)),
        }
    }

    /// Inserts or overwrites a row that expires after `ttl`.
    pub async fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Result<()> {
        let (value, end) = (Bytes::copy_from_slice(value.as_ref()), End::After(ttl));
        self.buffer_write(key.as_ref(), Some(BufferedWrite { value, end }));
        Ok(())
    }

    /// Makes a row expire after `ttl`. Returns whether the row exists.
    pub async fn expire(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<bool> {
        self.set_expiry(key.as_ref(), End::After(ttl)).await
    }

    /// Removes a row's TTL. Returns whether the row exists.
    pub async fn persist(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.set_expiry(key.as_ref(), End::Never).await
    }

    async fn set_expiry(&self, key: &[u8], end: End) -> Result<bool> {
        let Some(row) = self.current_row(key).await? else {
            return Ok(false);
        };
        self.buffer_write(key, Some(BufferedWrite { end, ..row }));
        Ok(true)
    }

    /// Adds `by` to a counter and returns the new value. A counter is stored as decimal text; a missing one counts as 0.
    pub async fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64> {
        let key = key.as_ref();
        let row = self.current_row(key).await?;
        let sum = model::sum(key, row.as_ref().map(|row| &*row.value), by)?;
        let (value, end) = (sum.to_string().into(), row.map_or(End::Never, |row| row.end));
        self.buffer_write(key, Some(BufferedWrite { value, end }));
        Ok(sum)
    }

    /// Replaces a value with the result of `change`, and returns it. Fails with [`Error::NotFound`] if there is no such row.
    pub async fn update(&self, key: impl AsRef<[u8]>, change: impl FnOnce(&[u8]) -> Result<Vec<u8>>) -> Result<Bytes> {
        let key = key.as_ref();
        let row = self.current_row(key).await?;
        let mut row = row.ok_or_else(|| Precondition::Present.refusal(key, None))?;
        let value = Bytes::from(change(&row.value)?);
        row.value = value.clone();
        self.buffer_write(key, Some(row));
        Ok(value)
    }

    /// Deletes a row. Returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        let existed = self.exists(&key).await?;
        self.buffer_write(key.as_ref(), None);
        Ok(existed)
    }
}
