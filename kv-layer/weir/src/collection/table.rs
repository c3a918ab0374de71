//! [`Collection`], a table of Rust structs.

use std::marker::PhantomData;
use std::time::{Duration, SystemTime};

use model::{Condition, Entry, Result, Revision};

use super::query::Source;
use super::{Query, Row, Where, key_text, stored};
use crate::Kv;

/// A table whose rows are values of `T`, stored as JSON. Created by [`Weir::collection`](crate::Weir::collection), and cheap to create and
/// to clone. The first write creates the topic.
#[derive(Debug)]
pub struct Collection<T> {
    pub(crate) kv: Kv,
    rows: PhantomData<fn() -> T>,
}

/// A row with its metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored<T> {
    /// The row.
    pub row: T,
    /// The revision of this version of the row.
    pub revision: Revision,
    /// When this version was written.
    pub written: SystemTime,
    /// When the row expires, if it has a TTL.
    pub expires: Option<SystemTime>,
}

impl<T: Row> Stored<T> {
    pub(crate) fn decode(key: &[u8], entry: Entry) -> Result<Self> {
        Ok(Stored {
            row: stored::decode(key, &entry.value)?,
            revision: entry.revision,
            written: entry.written,
            expires: entry.expires,
        })
    }
}

impl<T> Clone for Collection<T> {
    fn clone(&self) -> Self {
        Collection::new(self.kv.clone())
    }
}

impl<T> Collection<T> {
    pub(crate) fn new(kv: Kv) -> Self {
        Collection { kv, rows: PhantomData }
    }
}

impl<T: Row> Collection<T> {
    /// Inserts or overwrites a row, without a per-row TTL, and returns its new revision.
    pub async fn put(&self, row: &T) -> Result<Revision> {
        let (key, value) = stored::encode(row)?;
        self.kv.put(key, value).await
    }

    /// Inserts or overwrites a row that expires after `ttl`. An expired row is invisible at once and deleted soon after.
    pub async fn put_with_ttl(&self, row: &T, ttl: Duration) -> Result<Revision> {
        let (key, value) = stored::encode(row)?;
        self.kv.put_with_ttl(key, value, ttl).await
    }

    /// Inserts a row that expires after `ttl`, such as a lease. Fails with [`Error::Exists`](crate::Error::Exists) if the key exists.
    pub async fn insert_with_ttl(&self, row: &T, ttl: Duration) -> Result<Revision> {
        let (key, value) = stored::encode(row)?;
        self.kv.insert_with_ttl(key, value, ttl).await
    }

    /// Makes a row expire after `ttl`. Returns whether the row exists.
    pub async fn expire(&self, key: T::Key<'_>, ttl: Duration) -> Result<bool> {
        self.kv.expire(key_text::<T>(key)?, ttl).await
    }

    /// Removes a row's TTL. Returns whether the row exists.
    pub async fn persist(&self, key: T::Key<'_>) -> Result<bool> {
        self.kv.persist(key_text::<T>(key)?).await
    }

    /// Inserts a row. Fails with [`Error::Exists`](crate::Error::Exists) if the key exists.
    pub async fn insert(&self, row: &T) -> Result<Revision> {
        let (key, value) = stored::encode(row)?;
        self.kv.insert(key, value).await
    }

    /// Compare-and-set: overwrites a row that is still at `revision`, and keeps its expiry time. Fails with
    /// [`Error::Conflict`](crate::Error::Conflict) if the row was written or deleted since.
    pub async fn replace(&self, row: &T, revision: Revision) -> Result<Revision> {
        let (key, value) = stored::encode(row)?;
        self.kv.replace(key, value, revision).await
    }

    /// Atomically modifies a row and returns the result. Fails with [`Error::NotFound`](crate::Error::NotFound) if there is no such row.
    ///
    /// `change` runs again after a conflicting write, so it must have no side effects. It must not change the key. The row keeps its expiry
    /// time.
    pub async fn update(&self, key: T::Key<'_>, mut change: impl FnMut(&mut T)) -> Result<T> {
        self.try_update(key, |row| stored::infallible(&mut change)(row)).await
    }

    /// Like [`update`](Self::update), but `change` can fail. Its error is returned, and the row is unchanged.
    pub async fn try_update(&self, key: T::Key<'_>, mut change: impl FnMut(&mut T) -> Result<()>) -> Result<T> {
        let key = key_text::<T>(key)?;
        let entry = self
            .kv
            .update(&key, |value| stored::modify(&key, value, &mut change))
            .await?;
        stored::decode(&key, &entry.value)
    }

    /// Deletes a row if it is still at `revision`. Returns whether it was deleted.
    pub async fn delete_at(&self, key: T::Key<'_>, revision: Revision) -> Result<bool> {
        self.kv.delete_at(key_text::<T>(key)?, revision).await
    }

    /// Deletes a row. Returns whether it existed.
    pub async fn delete(&self, key: T::Key<'_>) -> Result<bool> {
        self.kv.delete(key_text::<T>(key)?).await
    }

    /// Writes many rows with shared disk syncs. This is not atomic: after an error some rows may have been written.
    pub async fn put_many<'a>(&self, rows: impl IntoIterator<Item = &'a T>) -> Result<Vec<Revision>> {
        let rows = rows.into_iter().map(stored::encode).collect::<Result<Vec<_>>>()?;
        self.kv.put_many(rows).await
    }

    /// Returns the row with this key, if any.
    pub async fn get(&self, key: T::Key<'_>) -> Result<Option<T>> {
        let key = key_text::<T>(key)?;
        let value = self.kv.get(&key).await?;
        value.map(|value| stored::decode(&key, &value)).transpose()
    }

    /// Returns the rows with these keys, in the same order.
    pub async fn get_many<'a>(&self, keys: impl IntoIterator<Item = T::Key<'a>>) -> Result<Vec<Option<T>>> {
        let keys = keys.into_iter().map(key_text::<T>).collect::<Result<Vec<_>>>()?;
        let values = self.kv.get_many(&keys).await?;
        stored::decode_each(&keys, values)
    }

    /// Returns whether a row with this key exists.
    pub async fn exists(&self, key: T::Key<'_>) -> Result<bool> {
        self.kv.exists(key_text::<T>(key)?).await
    }

    /// Returns the row with this key, with its revision, write time and expiry time.
    pub async fn entry(&self, key: T::Key<'_>) -> Result<Option<Stored<T>>> {
        let key = key_text::<T>(key)?;
        let entry = self.kv.entry(&key).await?;
        entry.map(|entry| Stored::decode(&key, entry)).transpose()
    }

    /// Lists the table's indexes, such as `city+age` and `email:unique`.
    pub async fn indexes(&self) -> Result<Vec<String>> {
        let indexes = self.kv.table().indexes().await?;
        Ok(indexes.iter().map(ToString::to_string).collect())
    }

    /// Drops an index, named as in [`indexes`](Self::indexes), and returns whether it existed. A program whose row type still declares the
    /// index recreates it at its next start.
    pub async fn drop_index(&self, index: &str) -> Result<bool> {
        self.kv.table().drop_index(&index.parse()?).await
    }

    /// Starts a query for the rows that match a condition: `find(|u| u.age.gte(18) & u.city.eq("Oslo"))`. The closure runs once, to build
    /// the condition, and not for each row.
    pub fn find<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Query<T> {
        let condition = condition(&T::handles(&[])).into().into_condition();
        Query::new(Source::Table(self.kv.table().clone()), condition)
    }

    /// Starts a query for all rows.
    pub fn all(&self) -> Query<T> {
        Query::new(Source::Table(self.kv.table().clone()), Ok(Condition::All))
    }
}
