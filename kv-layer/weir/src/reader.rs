//! Tables for who only reads, and means another state than the newest: that of the nearest replica, or one of the past.

use bytes::Bytes;
use model::{AsOf, Entry, KvRow, Reading, Result};

use crate::{Collection, Kv, Query, Row, Scan, Stored, Where};

/// A state of a collection that can only be read: see [`Collection::follower`] and [`Collection::as_of`]. Cheap to make and to clone.
#[derive(Debug)]
pub struct Reader<T>(Collection<T>);

/// The same of a table of bytes.
#[derive(Clone, Debug)]
pub struct KvReader(Kv);

impl<T> Clone for Reader<T> {
    fn clone(&self) -> Self {
        Reader(self.0.clone())
    }
}

impl<T: Row> Collection<T> {
    /// The rows as the node that is asked has them, without a word with other nodes: also while there is no leader. They are committed,
    /// and may lack the last writes, one's own too.
    pub fn follower(&self) -> Reader<T> {
        Reader(Collection::new(self.kv().follower().0))
    }

    /// The rows as they were at a `SystemTime`, or right behind the write of a [`Revision`](crate::Revision). The past reaches as far back
    /// as the topic's `min.compaction.lag.ms`: beyond, reads are [`Error::Invalid`](crate::Error::Invalid) with the field `as_of`.
    pub fn as_of(&self, moment: impl Into<AsOf>) -> Reader<T> {
        Reader(Collection::new(self.kv().as_of(moment).0))
    }
}

impl<T: Row> Reader<T> {
    /// The row of a key.
    pub async fn get(&self, key: T::Key<'_>) -> Result<Option<T>> {
        self.0.get(key).await
    }

    /// The rows of several keys, in their order.
    pub async fn get_many<'a>(&self, keys: impl IntoIterator<Item = T::Key<'a>>) -> Result<Vec<Option<T>>> {
        self.0.get_many(keys).await
    }

    /// Whether there is a row of this key.
    pub async fn exists(&self, key: T::Key<'_>) -> Result<bool> {
        self.0.exists(key).await
    }

    /// The row of a key, with its revision and the time of its writing.
    pub async fn entry(&self, key: T::Key<'_>) -> Result<Option<Stored<T>>> {
        self.0.entry(key).await
    }

    /// The rows that meet a condition, as by [`Collection::find`]. In the past no index helps.
    pub fn find<W: Into<Where<T>>>(&self, condition: impl FnOnce(&T::Handles<T>) -> W) -> Query<T> {
        self.0.find(condition)
    }

    /// All rows.
    pub fn all(&self) -> Query<T> {
        self.0.all()
    }
}

impl Kv {
    /// As [`Collection::follower`].
    pub fn follower(&self) -> KvReader {
        KvReader(Kv::new(self.table().reading(Reading::Follower)))
    }

    /// As [`Collection::as_of`].
    pub fn as_of(&self, moment: impl Into<AsOf>) -> KvReader {
        KvReader(Kv::new(self.table().reading(Reading::AsOf(moment.into()))))
    }
}

impl KvReader {
    /// The value of a key.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.0.get(key).await
    }

    /// Whether there is a row of this key.
    pub async fn exists(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.0.exists(key).await
    }

    /// The values of several keys, in their order.
    pub async fn get_many<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>) -> Result<Vec<Option<Bytes>>> {
        self.0.get_many(keys).await
    }

    /// The row of a key, with its revision.
    pub async fn row(&self, key: impl AsRef<[u8]>) -> Result<Option<KvRow>> {
        self.0.row(key).await
    }

    /// The row of a key, with its revision and the time of its writing.
    pub async fn entry(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>> {
        self.0.entry(key).await
    }

    /// How many rows there are.
    pub async fn len(&self) -> Result<u64> {
        self.0.len().await
    }

    /// Whether there are no rows.
    pub async fn is_empty(&self) -> Result<bool> {
        self.0.is_empty().await
    }

    /// All rows, in no particular order.
    pub async fn scan(&self) -> Result<Scan> {
        self.0.scan().await
    }

    /// The rows whose keys begin with `prefix`, in the order of their keys.
    pub async fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Scan> {
        self.0.scan_prefix(prefix).await
    }
}
