//! A collection inside a transaction.

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use model::{Condition, Filter, Result, Revision};

use super::KvIn;
use crate::collection::{Query, Row, Stored, Where, key_text, stored, version};

/// A collection inside a transaction.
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

    /// The rows that meet a condition, as outside of transactions, with those that were written here. All that it finds are read: at
    /// most 10,000 rows, so name a [`limit`](Query::limit) where there can be more.
    pub fn find<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Query<T> {
        Query::new(
            self.rows.clone().into(),
            condition(&T::handles(&[])).into().into_condition(),
        )
    }

    /// All rows, at most 10,000.
    pub fn all(&self) -> Query<T> {
        Query::new(self.rows.clone().into(), Ok(Condition::All))
    }

    /// Changes all rows that meet the condition, at most 10,000, and says how many.
    pub async fn update_where<W: Into<Where<T>>>(
        &self,
        condition: impl FnOnce(&T::Handles<T>) -> W,
        mut change: impl FnMut(&mut T),
    ) -> Result<u64> {
        let condition = condition(&T::handles(&[])).into().into_condition()?;
        let rows = self.meeting(condition).await?;
        for row in &rows {
            self.change(&row.key().text()?, &mut change).await?;
        }
        Ok(rows.len() as u64)
    }

    /// Deletes all rows that meet the condition, at most 10,000, and says how many.
    pub async fn delete_where<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Result<u64> {
        let condition = condition(&T::handles(&[])).into().into_condition()?;
        let rows = self.meeting(condition).await?;
        for row in &rows {
            self.rows.delete(row.key().text()?).await?;
        }
        Ok(rows.len() as u64)
    }

    /// The rows that meet a condition; of older versions those that do once they are converted.
    async fn meeting(&self, condition: Condition) -> Result<Vec<T>> {
        let stored = version::among_stored(&condition, self.all()).await?;
        let rows = Query::<T>::new(self.rows.clone().into(), Ok(stored)).await?;
        if T::FROM_OLDER.is_none() {
            return Ok(rows);
        }
        let (filter, mut met) = (Filter::new(&condition), Vec::new());
        for row in rows {
            if filter.holds(&stored::json(&row)?)? {
                met.push(row);
            }
        }
        Ok(met)
    }

    /// Lets a row end after this time; whether there is one.
    pub async fn expire(&self, key: T::Key<'_>, ttl: Duration) -> Result<bool> {
        self.rows.expire(key_text::<T>(key)?, ttl).await
    }

    /// Lets a row stay that was to end; whether there is one.
    pub async fn persist(&self, key: T::Key<'_>) -> Result<bool> {
        self.rows.persist(key_text::<T>(key)?).await
    }

    /// The row of a key.
    pub async fn get(&self, key: T::Key<'_>) -> Result<Option<T>> {
        let key = key_text::<T>(key)?;
        let value = self.rows.get(&key).await?;
        value.map(|value| stored::read(&key, &value)).transpose()
    }

    /// The row of a key, with the revision and the time of the record that it had before the transaction.
    pub async fn entry(&self, key: T::Key<'_>) -> Result<Option<Stored<T>>> {
        let key = key_text::<T>(key)?;
        let entry = self.rows.entry(&key).await?;
        entry.map(|entry| Stored::read(&key, entry)).transpose()
    }

    /// The rows of several keys, in their order.
    pub async fn get_many<'a>(&self, keys: impl IntoIterator<Item = T::Key<'a>>) -> Result<Vec<Option<T>>> {
        let keys = keys.into_iter().map(key_text::<T>).collect::<Result<Vec<_>>>()?;
        let values = self.rows.get_many(&keys).await?;
        let read = |(key, value): (&Vec<u8>, Option<Bytes>)| value.map(|value| stored::read(key, &value)).transpose();
        keys.iter().zip(values).map(read).collect()
    }

    /// Whether there is a row of this key.
    pub async fn exists(&self, key: T::Key<'_>) -> Result<bool> {
        self.rows.exists(key_text::<T>(key)?).await
    }

    /// Writes a row, whether there is one of its key or not.
    pub async fn put(&self, row: &T) -> Result<()> {
        let (key, value) = stored::written(row)?;
        self.rows.put(key, value).await
    }

    /// Writes a row that ends after this time, whether there is one of its key or not.
    pub async fn put_with_ttl(&self, row: &T, ttl: Duration) -> Result<()> {
        let (key, value) = stored::written(row)?;
        self.rows.put_with_ttl(key, value, ttl).await
    }

    /// Writes many rows.
    pub async fn put_many<'a>(&self, rows: impl IntoIterator<Item = &'a T>) -> Result<()>
    where
        T: 'a,
    {
        for row in rows {
            self.put(row).await?;
        }
        Ok(())
    }

    /// Writes a new row that ends after this time: [`Error::Exists`](crate::Error::Exists) where there is one of its key.
    pub async fn insert_with_ttl(&self, row: &T, ttl: Duration) -> Result<()> {
        let (key, value) = stored::written(row)?;
        self.rows.insert_with_ttl(key, value, ttl).await
    }

    /// Writes a new row: [`Error::Exists`] where there is one of its key.
    pub async fn insert(&self, row: &T) -> Result<()> {
        let (key, value) = stored::written(row)?;
        self.rows.insert(key, value).await
    }

    /// Writes a row that was still at this revision when the transaction began: [`Error::Conflict`](crate::Error::Conflict) where
    /// somebody else had written or deleted it.
    pub async fn replace(&self, row: &T, revision: Revision) -> Result<()> {
        let (key, value) = stored::written(row)?;
        self.rows.replace(key, value, revision).await
    }

    /// Writes all rows again, at most 10,000, as the type writes them today, and says how many.
    pub async fn rewrite(&self) -> Result<u64> {
        let rows = self.all().await?;
        for row in &rows {
            self.change(&row.key().text()?, |_| ()).await?;
        }
        Ok(rows.len() as u64)
    }

    /// Changes a row, and gives what it has become: [`Error::NotFound`] where there is none.
    pub async fn update(&self, key: T::Key<'_>, change: impl FnOnce(&mut T)) -> Result<T> {
        self.change(&key_text::<T>(key)?, change).await
    }

    /// The same with a change that can refuse: its error is the answer then, and the row stays as it is.
    pub async fn try_update(&self, key: T::Key<'_>, change: impl FnOnce(&mut T) -> Result<()>) -> Result<T> {
        self.try_change(&key_text::<T>(key)?, change).await
    }

    async fn change(&self, key: &[u8], change: impl FnOnce(&mut T)) -> Result<T> {
        let change = |row: &mut T| {
            change(row);
            Ok(())
        };
        self.try_change(key, change).await
    }

    async fn try_change(&self, key: &[u8], change: impl FnOnce(&mut T) -> Result<()>) -> Result<T> {
        let value = self
            .rows
            .update(key, |value| stored::changed(key, value, change))
            .await?;
        stored::read(key, &value)
    }

    /// Deletes a row that was still at this revision when the transaction began, and says whether it was.
    pub async fn delete_at(&self, key: T::Key<'_>, revision: Revision) -> Result<bool> {
        self.rows.delete_at(key_text::<T>(key)?, revision).await
    }

    /// Deletes a row; whether there was one.
    pub async fn delete(&self, key: T::Key<'_>) -> Result<bool> {
        self.rows.delete(key_text::<T>(key)?).await
    }
}
