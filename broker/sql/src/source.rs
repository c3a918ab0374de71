//! The interface through which queries read topics.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};
use model::columns::Columns;
use model::{Condition, Find, Index, Value};

use crate::{Result, json};

/// Access to topics with one user's permissions.
#[async_trait]
pub trait Source: Send + Sync + 'static {
    /// The user's name.
    fn user(&self) -> String;

    /// Waits until the user's next query may begin.
    async fn admit(&self) -> Result<()>;

    /// Lists the topics that the user may describe.
    fn topics(&self) -> Vec<Topic>;

    /// Looks up a topic that the user may describe. Fails if its existence cannot be determined.
    async fn topic(&self, name: &str) -> Result<Option<Topic>>;

    /// Checks that the user may read a topic, whether or not it exists. If `audits` is set, a denial is audited.
    fn may_read(&self, name: &str, audits: bool) -> Result<()>;

    /// Returns one offset per partition, with `read_committed` isolation.
    async fn offsets(&self, topic: &Topic, at: At) -> Result<Vec<i64>>;

    /// Starts a read. Dropping the returned stream cancels it.
    async fn read(&self, topic: &Topic, wanted: Wanted) -> Result<Chunks>;

    /// Reads the rows of a table that have exactly these keys.
    async fn read_keys(&self, table: &Topic, keys: Vec<Bytes>) -> Result<Chunks> {
        let mut reads = Vec::new();
        for key in keys {
            let mut find = Find::all(Condition::All);
            (find.key, find.scan) = (Some(key.to_vec()), true);
            let chunks = self.read(table, Wanted::Rows(Box::new(find))).await?;
            // With numeric keys, looking up `07` may return the row with key `7`.
            reads.push(chunks.map_ok(move |it| {
                it.into_owned()
                    .into_iter()
                    .filter(|row| row.key.as_ref() == Some(&key))
                    .collect()
            }));
        }
        Ok(stream::iter(reads).flatten().boxed())
    }

    /// Reads rows by a condition or order that was planned for these [declared columns](Source::declared_columns). If they can
    /// change, a read that would use others must fail with [`Fault::Changed`](crate::Fault::Changed).
    async fn read_as_declared(&self, table: &Topic, find: Box<Find>, _columns: &Columns) -> Result<Chunks> {
        self.read(table, Wanted::Rows(find)).await
    }

    /// Prepares repeated reads of a table with these declared columns, by key or else by `index`, which is bound to their types.
    fn point_reader(
        self: Arc<Self>,
        _table: &Topic,
        _columns: Option<Arc<Columns>>,
        _index: Option<Index>,
    ) -> Option<Box<dyn PointReader>> {
        None
    }

    /// The columns in the topic's settings. [`Source::read`] must compare and sort by their types.
    fn declared_columns(&self, _topic: &Topic) -> Option<Arc<Columns>> {
        None
    }

    /// The columns of the registered schemas of the topic's values.
    fn registered_columns(&self, _topic: &Topic) -> Option<Arc<Columns>> {
        None
    }

    /// The number of rows in a table, if it is available.
    async fn row_count(&self, _table: &Topic) -> Option<u64> {
        None
    }

    /// A number that grows with each row that is written to a table, and includes all acknowledged writes. `None` if it is not
    /// cheaply available.
    async fn version(&self, _table: &Topic) -> Option<u64> {
        None
    }
}

/// Reads a few rows without waiting. Returns `None` if it cannot, or if the table or its declared columns have changed.
/// [`Source::may_read`] is called before each read.
pub trait PointReader: Send {
    /// The row with this key, if there is one.
    fn get(&mut self, key: &[u8]) -> Option<Vec<Record>>;

    /// All rows whose first indexed fields have these values, and possibly others.
    fn candidates(&mut self, values: &[Value]) -> Option<Vec<Record>>;
}

/// A stream of records, in chunks of at most a few megabytes.
pub type Chunks = BoxStream<'static, Result<Records>>;

/// One chunk of records.
pub enum Records {
    /// Records that own their keys and values.
    Owned(Vec<Record>),
    /// Table rows that still point into their read buffers, to avoid a copy.
    Shared(Box<dyn SharedRows>),
}

/// Rows that share their buffers.
pub trait SharedRows: Send {
    /// Returns the key and value of each row.
    fn rows(&self) -> Vec<(&[u8], &[u8])>;

    /// The approximate memory usage in bytes.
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

/// A topic's metadata.
#[derive(Debug, Clone)]
pub struct Topic {
    pub name: String,
    /// The topic id, which changes if the topic is recreated.
    pub id: u128,
    /// The number of partitions.
    pub partitions: i32,
    pub is_table: bool,
    /// Whether the topic is a table that accepts only JSON objects as rows.
    pub has_json_rows: bool,
    /// The secondary indexes, if the topic is a table.
    pub indexes: Vec<Index>,
}

impl Topic {
    /// Whether both describe one table, and a plan for one is valid for the other.
    pub fn is_same_table(&self, other: &Topic) -> bool {
        self.is_table
            && other.is_table
            && (self.id, self.has_json_rows, &self.indexes) == (other.id, other.has_json_rows, &other.indexes)
    }
}

/// A position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// The first record.
    Beginning,
    /// The offset after the last record.
    End,
    /// The first record at or after this Unix time in milliseconds. The offset is `i64::MAX` if there is none.
    Time(i64),
}

/// A read request.
#[derive(Debug, Clone)]
pub enum Wanted {
    /// Table rows: a key lookup, the first rows in a sort order, or an unordered scan with a condition.
    Rows(Box<Find>),
    /// The committed records at these offsets of these partitions.
    Records(Vec<(i32, Range<i64>)>),
}

/// A Kafka record, or a table row, for which only `key` and `value` are set.
#[derive(Debug, Clone, Default)]
pub struct Record {
    pub partition: i32,
    pub offset: i64,
    /// Unix time in milliseconds; negative if the record has no timestamp.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// The name and value of each header.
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

    /// The approximate memory usage in bytes.
    pub fn size(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, value)| name.len() + length(value));
        size_of::<Self>() + length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }

    /// The JSON text of a field of the value.
    pub(crate) fn field(&self, path: &[String]) -> Option<&str> {
        path.iter()
            .try_fold(self.json()?, |value, name| json::get_field(value, name))
    }

    /// The value as text to parse as JSON, or `None` if it is null or not UTF-8.
    pub(crate) fn json(&self) -> Option<&str> {
        str::from_utf8(self.value.as_deref()?).ok()
    }
}
