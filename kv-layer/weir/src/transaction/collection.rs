//! A collection inside a transaction.

use std::marker::PhantomData;
use std::time::Duration;

use model::{Condition, Filter, Result, Revision};

use super::KvIn;
use crate::collection::{Query, Row, Source, Stored, Where, key_text, stored, typed_condition, version};

/// A collection inside a [`Transaction`](super::Transaction). Reads see the transaction's own writes, which are buffered until it commits.
pub struct CollectionIn<T> {
    rows: KvIn,
    types: PhantomData<fn() -> T>,
}

impl<T: Row> CollectionIn<T> {
    pub(super) fn new(rows: KvIn) -> Self {
        CollectionIn {
            rows,
            types: PhantomData,
        }
    }

    /// Starts a query that also sees this transaction's writes. Every row that it returns joins the read set, which holds at most 10,000
    /// rows, so set a [`limit`](Query::limit) if there can be more.
    pub fn find<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Query<T> {
        let condition = condition(&T::handles(&[])).into().into_condition();
        Query::new(Source::Transaction(self.rows.clone()), condition)
    }

    /// Starts a query for all rows (at most 10,000).
    pub fn all(&self) -> Query<T> {
        Query::new(Source::Transaction(self.rows.clone()), Ok(Condition::All))
    }

    /// Updates the rows that match the condition (at most 10,000), and returns how many there were.
    pub async fn update_where<W: Into<Where<T>>>(
        &self,
        condition: impl FnOnce(&T::Handles<T>) -> W,
        mut change: impl FnMut(&mut T),
    ) -> Result<u64> {
        let condition = condition(&T::handles(&[])).into().into_condition()?;
        let rows = self.matching_rows(condition).await?;
        for row in &rows {
            self.modify_row(&row.key().into_key_bytes()?, &mut change).await?;
        }
        Ok(rows.len() as u64)
    }

    /// Deletes the rows that match the condition (at most 10,000), and returns how many there were.
    pub async fn delete_where<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Result<u64> {
        let condition = condition(&T::handles(&[])).into().into_condition()?;
        let rows = self.matching_rows(condition).await?;
        for row in &rows {
            self.rows.delete(row.key().into_key_bytes()?).await?;
        }
        Ok(rows.len() as u64)
    }

    /// The rows that match a condition. Rows of older versions are tested after conversion.
    async fn matching_rows(&self, condition: Condition) -> Result<Vec<T>> {
        let stored = version::include_older_rows_if_any(&condition, self.all()).await?;
        let rows = Query::<T>::new(Source::Transaction(self.rows.clone()), Ok(stored)).await?;
        if T::FROM_OLDER.is_none() {
            return Ok(rows);
        }
        let condition = typed_condition::<T>(self.rows.table(), condition).await?;
        let (filter, mut matched) = (Filter::new(&condition), Vec::new());
        for row in rows {
            if filter.holds(&stored::to_json(&row)?)? {
                matched.push(row);
            }
        }
        Ok(matched)
    }

    /// Makes a row expire after `ttl`. Returns whether the row exists.
    pub async fn expire(&self, key: T::Key<'_>, ttl: Duration) -> Result<bool> {
        self.rows.expire(key_text::<T>(key)?, ttl).await
    }

    /// Removes a row's TTL. Returns whether the row exists.
    pub async fn persist(&self, key: T::Key<'_>) -> Result<bool> {
        self.rows.persist(key_text::<T>(key)?).await
    }

    /// Returns the row with this key, if any.
    pub async fn get(&self, key: T::Key<'_>) -> Result<Option<T>> {
        let key = key_text::<T>(key)?;
        let value = self.rows.get(&key).await?;
        value.map(|value| stored::decode(&key, &value)).transpose()
    }

    /// Returns the row with this key, with the revision and write time that it had before the transaction.
    pub async fn entry(&self, key: T::Key<'_>) -> Result<Option<Stored<T>>> {
        let key = key_text::<T>(key)?;
        let entry = self.rows.entry(&key).await?;
        entry.map(|entry| Stored::decode(&key, entry)).transpose()
    }

    /// Returns the rows with these keys, in the same order.
    pub async fn get_many<'a>(&self, keys: impl IntoIterator<Item = T::Key<'a>>) -> Result<Vec<Option<T>>> {
        let keys = keys.into_iter().map(key_text::<T>).collect::<Result<Vec<_>>>()?;
        let values = self.rows.get_many(&keys).await?;
        stored::decode_each(&keys, values)
    }

    /// Returns whether a row with this key exists.
    pub async fn exists(&self, key: T::Key<'_>) -> Result<bool> {
        self.rows.exists(key_text::<T>(key)?).await
    }

    /// Inserts or overwrites a row.
    pub async fn put(&self, row: &T) -> Result<()> {
        let (key, value) = stored::encode(row)?;
        self.rows.put(key, value).await
    }

    /// Inserts or overwrites a row that expires after `ttl`.
    pub async fn put_with_ttl(&self, row: &T, ttl: Duration) -> Result<()> {
        let (key, value) = stored::encode(row)?;
        self.rows.put_with_ttl(key, value, ttl).await
    }

    /// Inserts or overwrites many rows.
    pub async fn put_many<'a>(&self, rows: impl IntoIterator<Item = &'a T>) -> Result<()>
    where
        T: 'a,
    {
        for row in rows {
            self.put(row).await?;
        }
        Ok(())
    }

    /// Inserts a row that expires after `ttl`. Fails with [`Error::Exists`](crate::Error::Exists) if the key exists.
    pub async fn insert_with_ttl(&self, row: &T, ttl: Duration) -> Result<()> {
        let (key, value) = stored::encode(row)?;
        self.rows.insert_with_ttl(key, value, ttl).await
    }

    /// Inserts a row. Fails with [`Error::Exists`](crate::Error::Exists) if the key exists.
    pub async fn insert(&self, row: &T) -> Result<()> {
        let (key, value) = stored::encode(row)?;
        self.rows.insert(key, value).await
    }

    /// Overwrites a row that was at `revision` before the transaction. Otherwise fails with [`Error::Conflict`](crate::Error::Conflict).
    pub async fn replace(&self, row: &T, revision: Revision) -> Result<()> {
        let (key, value) = stored::encode(row)?;
        self.rows.replace(key, value, revision).await
    }

    /// Rewrites every row (at most 10,000) as `T` serializes it now, and returns how many there were.
    pub async fn rewrite(&self) -> Result<u64> {
        let rows = self.all().await?;
        for row in &rows {
            self.modify_row(&row.key().into_key_bytes()?, |_| ()).await?;
        }
        Ok(rows.len() as u64)
    }

    /// Modifies a row and returns the result. Fails with [`Error::NotFound`](crate::Error::NotFound) if there is no such row.
    pub async fn update(&self, key: T::Key<'_>, change: impl FnOnce(&mut T)) -> Result<T> {
        self.modify_row(&key_text::<T>(key)?, change).await
    }

    /// Like [`update`](Self::update), but `change` can fail. Its error is returned, and the row is unchanged.
    pub async fn try_update(&self, key: T::Key<'_>, change: impl FnOnce(&mut T) -> Result<()>) -> Result<T> {
        self.try_modify_row(&key_text::<T>(key)?, change).await
    }

    async fn modify_row(&self, key: &[u8], change: impl FnOnce(&mut T)) -> Result<T> {
        self.try_modify_row(key, stored::infallible(change)).await
    }

    async fn try_modify_row(&self, key: &[u8], change: impl FnOnce(&mut T) -> Result<()>) -> Result<T> {
        let value = self
            .rows
            .update(key, |value| stored::modify(key, value, change))
            .await?;
        stored::decode(key, &value)
    }

    /// Deletes a row if it was at `revision` before the transaction. Returns whether it was deleted.
    pub async fn delete_at(&self, key: T::Key<'_>, revision: Revision) -> Result<bool> {
        self.rows.delete_at(key_text::<T>(key)?, revision).await
    }

    /// Deletes a row. Returns whether it existed.
    pub async fn delete(&self, key: T::Key<'_>) -> Result<bool> {
        self.rows.delete(key_text::<T>(key)?).await
    }
}
