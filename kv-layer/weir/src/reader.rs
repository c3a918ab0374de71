//! Read-only views for follower reads and point-in-time reads.

use bytes::Bytes;
use model::{AsOf, Entry, KvRow, Reading, Result};

use crate::{Collection, Kv, Query, Row, Scan, Stored, Where};

/// A read-only view of a collection, created by [`Collection::follower`] or [`Collection::as_of`]. Cheap to create and to clone.
#[derive(Debug)]
pub struct Reader<T>(Collection<T>);

/// A read-only view of a [`Kv`] table, created by [`Kv::follower`] or [`Kv::as_of`].
#[derive(Clone, Debug)]
pub struct KvReader(Kv);

impl<T> Clone for Reader<T> {
    fn clone(&self) -> Self {
        Reader(self.0.clone())
    }
}

impl<T: Row> Collection<T> {
    /// Returns a view that reads from the contacted node's replica without asking other nodes, so it works even without a leader. It sees
    /// only committed data, but may miss recent writes, including your own.
    pub fn follower(&self) -> Reader<T> {
        Reader(Collection::new(self.kv.follower().0))
    }

    /// Returns a view of the table as it was at a `SystemTime`, or just after the write with a given [`Revision`](crate::Revision). A time
    /// includes its whole millisecond; use a revision to exclude a write that follows immediately.
    ///
    /// History reaches back as far as the topic's `min.compaction.lag.ms`. Older reads fail with [`Error::Invalid`](crate::Error::Invalid)
    /// for the field `as_of`.
    pub fn as_of(&self, moment: impl Into<AsOf>) -> Reader<T> {
        Reader(Collection::new(self.kv.as_of(moment).0))
    }
}

impl<T: Row> Reader<T> {
    /// Returns the row with this key, if any.
    pub async fn get(&self, key: T::Key<'_>) -> Result<Option<T>> {
        self.0.get(key).await
    }

    /// Returns the rows with these keys, in the same order.
    pub async fn get_many<'a>(&self, keys: impl IntoIterator<Item = T::Key<'a>>) -> Result<Vec<Option<T>>> {
        self.0.get_many(keys).await
    }

    /// Returns whether a row with this key exists.
    pub async fn exists(&self, key: T::Key<'_>) -> Result<bool> {
        self.0.exists(key).await
    }

    /// Returns the row with this key, with its revision, write time and expiry time.
    pub async fn entry(&self, key: T::Key<'_>) -> Result<Option<Stored<T>>> {
        self.0.entry(key).await
    }

    /// Starts a query, like [`Collection::find`]. Point-in-time queries cannot use indexes.
    pub fn find<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Query<T> {
        self.0.find(condition)
    }

    /// Starts a query for all rows.
    pub fn all(&self) -> Query<T> {
        self.0.all()
    }
}

impl Kv {
    /// Returns a view for follower reads. See [`Collection::follower`].
    pub fn follower(&self) -> KvReader {
        KvReader(Kv::new(self.table().with_read_mode(Reading::Follower)))
    }

    /// Returns a view for point-in-time reads. See [`Collection::as_of`].
    pub fn as_of(&self, moment: impl Into<AsOf>) -> KvReader {
        KvReader(Kv::new(self.table().with_read_mode(Reading::AsOf(moment.into()))))
    }
}

impl KvReader {
    /// Returns the value of a key, if any.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.0.get(key).await
    }

    /// Returns whether the key exists.
    pub async fn exists(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.0.exists(key).await
    }

    /// Returns the values of these keys, in the same order.
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<Bytes>>> {
        self.0.get_many(keys).await
    }

    /// Returns the row with this key, including its revision.
    pub async fn row(&self, key: impl AsRef<[u8]>) -> Result<Option<KvRow>> {
        self.0.row(key).await
    }

    /// Returns the row with this key, including its revision and write time.
    pub async fn entry(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        self.0.entry(key).await
    }

    /// Returns the number of rows.
    pub async fn len(&self) -> Result<u64> {
        self.0.len().await
    }

    /// Returns whether the table has no rows.
    pub async fn is_empty(&self) -> Result<bool> {
        self.0.is_empty().await
    }

    /// Iterates over all rows, in no particular order.
    pub async fn scan(&self) -> Result<Scan> {
        self.0.scan().await
    }

    /// Iterates in key order over the rows whose keys start with `prefix`.
    pub async fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Scan> {
        self.0.scan_prefix(prefix).await
    }
}
