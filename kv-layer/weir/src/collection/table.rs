//! The rows of one topic as a Rust type.

use std::marker::PhantomData;
use std::time::{Duration, SystemTime};

use model::{Condition, Entry, Result, Revision};

use super::{Query, Row, Where, stored};
use crate::Kv;

/// The rows of one topic as the Rust type `T`. Cheap to make and to clone; the topic is made at the first write.
#[derive(Debug)]
pub struct Collection<T> {
    pub(super) kv: Kv,
    rows: PhantomData<fn() -> T>,
}

/// A row with what is known of it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored<T> {
    /// The row.
    pub row: T,
    /// Which state of the row it is.
    pub revision: Revision,
    /// When it was written.
    pub written: SystemTime,
    /// When it ends, if it does.
    pub expires: Option<SystemTime>,
}

impl<T: Row> Stored<T> {
    pub(crate) fn read(key: &[u8], entry: Entry) -> Result<Self> {
        Ok(Stored {
            row: stored::read(key, &entry.value)?,
            revision: entry.revision,
            written: entry.written,
            expires: entry.expires,
        })
    }
}

impl<T> Clone for Collection<T> {
    fn clone(&self) -> Self {
        Collection {
            kv: self.kv.clone(),
            rows: PhantomData,
        }
    }
}

impl<T> Collection<T> {
    pub(crate) fn new(kv: Kv) -> Self {
        Collection { kv, rows: PhantomData }
    }

    pub(crate) fn kv(&self) -> &Kv {
        &self.kv
    }

    pub(crate) fn into_kv(self) -> Kv {
        self.kv
    }
}

impl<T: Row> Collection<T> {
    /// Writes a row, whether there is one of its key or not. It does not end.
    pub async fn put(&self, row: &T) -> Result<Revision> {
        let (key, value) = stored::written(row)?;
        self.kv.put(key, value).await
    }

    /// Writes a row that ends after this time: nobody sees it from then on, and soon it is deleted.
    pub async fn put_with_ttl(&self, row: &T, ttl: Duration) -> Result<Revision> {
        let (key, value) = stored::written(row)?;
        self.kv.put_with_ttl(key, value, ttl).await
    }

    /// Writes a new row that ends after this time, such as a lease: [`Error::Exists`](crate::Error::Exists) where there is one
    /// of its key.
    pub async fn insert_with_ttl(&self, row: &T, ttl: Duration) -> Result<Revision> {
        let (key, value) = stored::written(row)?;
        self.kv.insert_with_ttl(key, value, ttl).await
    }

    /// Lets a row end after this time; whether there is one.
    pub async fn expire(&self, key: T::Key<'_>, ttl: Duration) -> Result<bool> {
        self.kv.expire(T::key_of(key).text()?, ttl).await
    }

    /// Lets a row stay that was to end; whether there is one.
    pub async fn persist(&self, key: T::Key<'_>) -> Result<bool> {
        self.kv.persist(T::key_of(key).text()?).await
    }

    /// Writes a new row: [`Error::Exists`](crate::Error::Exists) where there is one of its key.
    pub async fn insert(&self, row: &T) -> Result<Revision> {
        let (key, value) = stored::written(row)?;
        self.kv.insert(key, value).await
    }

    /// Writes a row that is still at this revision: [`Error::Conflict`](crate::Error::Conflict) where somebody else has
    /// written or deleted it. It ends when it did before.
    pub async fn replace(&self, row: &T, revision: Revision) -> Result<Revision> {
        let (key, value) = stored::written(row)?;
        self.kv.replace(key, value, revision).await
    }

    /// Changes a row, and gives what it has become: [`Error::NotFound`](crate::Error::NotFound) where there is none.
    ///
    /// `change` runs again if somebody else writes the row at the same time: it must do nothing but change it. The row
    /// keeps its key, and ends when it did before.
    pub async fn update(&self, key: T::Key<'_>, mut change: impl FnMut(&mut T)) -> Result<T> {
        let change = |row: &mut T| {
            change(row);
            Ok(())
        };
        self.try_update(key, change).await
    }

    /// The same with a change that can refuse: its error is the answer then, and the row stays as it is.
    pub async fn try_update(&self, key: T::Key<'_>, mut change: impl FnMut(&mut T) -> Result<()>) -> Result<T> {
        let key = T::key_of(key).text()?;
        let entry = self
            .kv
            .update(&key, |value| stored::changed(&key, value, &mut change))
            .await?;
        stored::read(&key, &entry.value)
    }

    /// Deletes a row that is still at this revision, and says whether it was.
    pub async fn delete_at(&self, key: T::Key<'_>, revision: Revision) -> Result<bool> {
        self.kv.delete_at(T::key_of(key).text()?, revision).await
    }

    /// Deletes a row, and says whether there was one.
    pub async fn delete(&self, key: T::Key<'_>) -> Result<bool> {
        self.kv.delete(T::key_of(key).text()?).await
    }

    /// Writes many rows, each for itself: they share their way to the disk. After an error some may have been written.
    pub async fn put_many<'a>(&self, rows: impl IntoIterator<Item = &'a T>) -> Result<Vec<Revision>> {
        let rows = rows.into_iter().map(stored::written).collect::<Result<Vec<_>>>()?;
        self.kv.put_many(rows).await
    }

    /// The row of a key.
    pub async fn get(&self, key: T::Key<'_>) -> Result<Option<T>> {
        let key = T::key_of(key).text()?;
        let value = self.kv.get(&key).await?;
        value.map(|value| stored::read(&key, &value)).transpose()
    }

    /// The rows of several keys, in their order.
    pub async fn get_many<'a>(&self, keys: impl IntoIterator<Item = T::Key<'a>>) -> Result<Vec<Option<T>>> {
        let keys = keys
            .into_iter()
            .map(|key| T::key_of(key).text())
            .collect::<Result<Vec<_>>>()?;
        let values = self.kv.get_many(&keys).await?;
        let read = |(key, value): (&Vec<u8>, Option<_>)| {
            value.map(|value: bytes::Bytes| stored::read(key, &value)).transpose()
        };
        keys.iter().zip(values).map(read).collect()
    }

    /// Whether there is a row of this key.
    pub async fn exists(&self, key: T::Key<'_>) -> Result<bool> {
        self.kv.exists(T::key_of(key).text()?).await
    }

    /// The row of a key, with its revision and the time of its writing.
    pub async fn entry(&self, key: T::Key<'_>) -> Result<Option<Stored<T>>> {
        let key = T::key_of(key).text()?;
        let entry = self.kv.entry(&key).await?;
        entry.map(|entry| Stored::read(&key, entry)).transpose()
    }

    /// The indexes that the topic has: `city+age`, `email:unique`.
    pub async fn indexes(&self) -> Result<Vec<String>> {
        let indexes = self.kv.table().indexes().await?;
        Ok(indexes.iter().map(ToString::to_string).collect())
    }

    /// Takes an index away, as [`indexes`](Self::indexes) names it, and says whether there was one. A program whose type has its
    /// attribute makes it anew at its next start.
    pub async fn drop_index(&self, index: &str) -> Result<bool> {
        self.kv.table().drop_index(&index.parse()?).await
    }

    /// The rows that meet a condition: `find(|u| u.age.gte(18) & u.city.eq("Oslo"))`. The closure gets the fields and
    /// runs once, here.
    pub fn find<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Query<T> {
        Query::new(
            self.kv.table().clone().into(),
            condition(&T::handles(&[])).into().into_condition(),
        )
    }

    /// All rows.
    pub fn all(&self) -> Query<T> {
        Query::new(self.kv.table().clone().into(), Ok(Condition::All))
    }
}
