//! Where rows come from: the topics, as one user may see them.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use model::{Find, Index};

use crate::Result;

/// The topics, as one user may see them.
#[async_trait]
pub trait Source: Send + Sync + 'static {
    /// The user's name.
    fn user(&self) -> String;

    /// Waits until the user's next query may begin.
    async fn admit(&self) -> Result<()>;

    /// The topics that the user may know of.
    fn topics(&self) -> Vec<Topic>;

    /// One of them. An error if it cannot be told whether it exists.
    async fn topic(&self, name: &str) -> Result<Option<Topic>>;

    /// Whether the user may read a topic, be there one or not; `audits`: a refusal is noted.
    fn may_read(&self, name: &str, audits: bool) -> Result<()>;

    /// An offset for each partition, as a reader of committed records sees them.
    async fn offsets(&self, topic: &Topic, at: At) -> Result<Vec<i64>>;

    /// Reads. It ends when the answer is dropped.
    async fn read(&self, topic: &Topic, wanted: Wanted) -> Result<Chunks>;
}

/// Records, some megabytes at a time at most.
pub type Chunks = BoxStream<'static, Result<Records>>;

/// One chunk.
pub enum Records {
    /// Each with its own key and value.
    Owned(Vec<Record>),
    /// Rows of a table that are not copied out of the buffers that they were read into.
    Shared(Box<dyn SharedRows>),
}

/// Rows that share their buffers.
pub trait SharedRows: Send {
    /// Their keys and values.
    fn rows(&self) -> Vec<(&[u8], &[u8])>;

    /// The approximate memory that they hold.
    fn size(&self) -> usize;
}

impl Records {
    pub(crate) fn size(&self) -> usize {
        match self {
            Records::Owned(records) => records.iter().map(Record::size).sum(),
            Records::Shared(rows) => rows.size(),
        }
    }

    pub(crate) fn into_owned(self) -> Vec<Record> {
        let copy = |(key, value)| Record::row(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        match self {
            Records::Owned(records) => records,
            Records::Shared(rows) => rows.rows().into_iter().map(copy).collect(),
        }
    }
}

impl FromIterator<Record> for Records {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        Records::Owned(Vec::from_iter(records))
    }
}

/// What is known of a topic without reading it.
#[derive(Debug, Clone)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Another topic of the same name has another one.
    pub id: u128,
    /// How many partitions it has.
    pub partitions: i32,
    /// Whether it is a table.
    pub is_table: bool,
    /// Whether it is a table that accepts only JSON objects as rows.
    pub has_json_rows: bool,
    /// Those of a table.
    pub indexes: Vec<Index>,
}

/// A place in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// Its first record.
    Beginning,
    /// Behind its last one.
    End,
    /// The first record that is not older than this, in milliseconds since 1970; `i64::MAX` if there is none.
    Time(i64),
}

/// What is to be read.
#[derive(Debug, Clone)]
pub enum Wanted {
    /// Rows of a table: that of a key; the first ones of an order; or all that meet a condition, as they come.
    Rows(Box<Find>),
    /// The committed records at these offsets of these partitions.
    Records(Vec<(i32, Range<i64>)>),
}

/// A record. Of a table's row only key and value count.
#[derive(Debug, Clone, Default)]
pub struct Record {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// In milliseconds since 1970; negative if it has none.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
    /// Its headers, by their names.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Record {
    /// A row of a table.
    pub fn row(key: Bytes, value: Bytes) -> Self {
        Record {
            key: Some(key),
            value: Some(value),
            ..Record::default()
        }
    }

    /// The bytes that it takes, about.
    pub fn size(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, value)| name.len() + length(value));
        size_of::<Self>() + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }

    /// The text that its fields are looked for in.
    pub(crate) fn json(&self) -> Option<&str> {
        str::from_utf8(self.value.as_deref()?).ok()
    }
}
