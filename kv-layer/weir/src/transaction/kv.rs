//! A table of bytes inside a transaction.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use model::{End, Entry, Error, KvRow, Result, Revision};

use super::{BufferedWrite, Part, ReadRow, Transaction};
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
    /// Looks at the transaction's part of this table, or changes it.
    pub(super) fn with<R>(&self, act: impl FnOnce(&mut Part) -> R) -> R {
        let mut parts = self.transaction.state();
        if !parts.contains_key(self.kv.topic()) {
            let part = Part {
                table: self.kv.table().clone(),
                reads: BTreeMap::new(),
                searches: Vec::new(),
                writes: BTreeMap::new(),
            };
            parts.insert(self.kv.topic().to_owned(), part);
        }
        act(parts.get_mut(self.kv.topic()).expect("it was just looked for"))
    }

    pub(crate) fn table(&self) -> &Table {
        self.kv.table()
    }

    /// What a row is to be by now.
    async fn planned(&self, key: &[u8]) -> Result<Option<BufferedWrite>> {
        let known = self.with(|part| match part.writes.get(key) {
            Some(planned) => Some(planned.clone()),
            None => part.reads.get(key).map(|seen| seen.clone().map(BufferedWrite::from)),
        });
        if let Some(known) = known {
            return Ok(known);
        }
        Ok(self.read(key).await?.map(BufferedWrite::from))
    }

    /// Reads a row that the transaction rests on from now on.
    async fn read(&self, key: &[u8]) -> Result<Option<ReadRow>> {
        let seen = self.kv.row(key).await?.map(ReadRow::from);
        // It may have been read twice at the same time: the first one counts.
        Ok(self.with(|part| part.reads.entry(Bytes::copy_from_slice(key)).or_insert(seen).clone()))
    }

    fn plan(&self, key: &[u8], planned: Option<BufferedWrite>) {
        let key = Bytes::copy_from_slice(key);
        self.with(|part| {
            let before = part.writes.insert(key.clone(), planned);
            lock(&self.transaction.undo).note(self.kv.topic(), key, before);
        });
    }

    /// Returns the value of a key, if any.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        Ok(self.planned(key.as_ref()).await?.map(|row| row.value))
    }

    /// Returns the values of these keys, in the same order.
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<_> = keys
            .into_iter()
            .map(|key| Bytes::copy_from_slice(key.as_ref()))
            .collect();
        let is_new = |part: &Part, key: &Bytes| !part.writes.contains_key(key) && !part.reads.contains_key(key);
        let new: Vec<_> = self.with(|part| keys.iter().filter(|key| is_new(part, key)).cloned().collect());
        let read = self.kv.table().get_many(&new).await?;
        self.with(|part| {
            for (key, row) in new.into_iter().zip(read) {
                part.reads.entry(key).or_insert(row.map(ReadRow::from));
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
        let Some(BufferedWrite { value, end }) = self.planned(key).await? else {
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
            revision: self.read_at(key).await?.ok_or_else(unwritten)?,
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
            // Then the transaction begins anew.
            other => Err(conflict(key, other.map(|entry| entry.revision))),
        }
    }

    /// The revision that the transaction rests on, whatever it has written since.
    async fn read_at(&self, key: &[u8]) -> Result<Option<Revision>> {
        let read = |part: &mut Part| part.reads.get(key).map(|seen| seen.as_ref().map(|seen| seen.revision));
        if let Some(revision) = self.with(read) {
            return Ok(revision);
        }
        Ok(self.read(key).await?.map(|seen| seen.revision))
    }

    /// Refuses what is not at this revision, or was not before the transaction.
    async fn check_at(&self, key: &[u8], revision: Revision) -> Result<()> {
        match self.read_at(key).await? {
            current if current == Some(revision) => Ok(()),
            current => Err(conflict(key, current)),
        }
    }

    /// Overwrites a row that was at `revision` before the transaction, and keeps its expiry time. Otherwise fails with [`Error::Conflict`].
    pub async fn replace(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, revision: Revision) -> Result<()> {
        self.check_at(key.as_ref(), revision).await?;
        let value = Bytes::copy_from_slice(value.as_ref());
        let end = self.planned(key.as_ref()).await?.map_or(End::Never, |row| row.end);
        self.plan(key.as_ref(), Some(BufferedWrite { value, end }));
        Ok(())
    }

    /// Deletes a row if it was at `revision` before the transaction. Returns whether it was deleted.
    pub async fn delete_at(&self, key: impl AsRef<[u8]>, revision: Revision) -> Result<bool> {
        match self.check_at(key.as_ref(), revision).await {
            Ok(()) => self.delete(key).await,
            Err(Error::Conflict { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the key exists.
    pub async fn exists(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.planned(key.as_ref()).await?.is_some())
    }

    /// Inserts or overwrites a row.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let (value, end) = (Bytes::copy_from_slice(value.as_ref()), End::Never);
        self.plan(key.as_ref(), Some(BufferedWrite { value, end }));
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
            true => Err(Error::Exists {
                key: String::from_utf8_lossy(key).into_owned(),
                index: None,
            }),
        }
    }

    /// Inserts or overwrites a row that expires after `ttl`.
    pub async fn put_with_ttl(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Result<()> {
        let (value, end) = (Bytes::copy_from_slice(value.as_ref()), End::After(ttl));
        self.plan(key.as_ref(), Some(BufferedWrite { value, end }));
        Ok(())
    }

    /// Makes a row expire after `ttl`. Returns whether the row exists.
    pub async fn expire(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<bool> {
        self.set_end(key.as_ref(), End::After(ttl)).await
    }

    /// Removes a row's TTL. Returns whether the row exists.
    pub async fn persist(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.set_end(key.as_ref(), End::Never).await
    }

    async fn set_end(&self, key: &[u8], end: End) -> Result<bool> {
        let row = self.planned(key).await?;
        let is_there = row.is_some();
        if let Some(row) = row {
            self.plan(key, Some(BufferedWrite { end, ..row }));
        }
        Ok(is_there)
    }

    /// Adds `by` to a counter and returns the new value. A counter is stored as decimal text; a missing one counts as 0.
    pub async fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64> {
        let key = key.as_ref();
        let row = self.planned(key).await?;
        let sum = model::sum(key, row.as_ref().map(|row| &*row.value), by)?;
        let (value, end) = (sum.to_string().into(), row.map_or(End::Never, |row| row.end));
        self.plan(key, Some(BufferedWrite { value, end }));
        Ok(sum)
    }

    /// Replaces a value with the result of `change`, and returns it. Fails with [`Error::NotFound`] if there is no such row.
    pub async fn update(&self, key: impl AsRef<[u8]>, change: impl FnOnce(&[u8]) -> Result<Vec<u8>>) -> Result<Bytes> {
        let key = key.as_ref();
        let mut row = self.planned(key).await?.ok_or_else(|| Error::NotFound {
            key: String::from_utf8_lossy(key).into_owned(),
        })?;
        let value = Bytes::from(change(&row.value)?);
        row.value = value.clone();
        self.plan(key, Some(row));
        Ok(value)
    }

    /// Deletes a row. Returns whether it existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        let was_there = self.exists(&key).await?;
        self.plan(key.as_ref(), None);
        Ok(was_there)
    }
}

fn conflict(key: &[u8], current: Option<Revision>) -> Error {
    Error::Conflict {
        key: String::from_utf8_lossy(key).into_owned(),
        current,
    }
}
