//! Typed requests. Large parts are reference-counted, so that they can be shared with a worker thread while the request
//! is kept for a retry.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use model::{AsOf, Error, Reading, Result, Values, WatchPlace};

use crate::{Output, RowChange, Search, Transaction, Watch, Write};

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "a box would add an allocation to every read")]
pub enum Request {
    Table(Table, Operation),
    /// Writes rows of any tables atomically.
    Commit(Arc<Transaction>),
}

/// The table of a request, with the definition to use if the request creates it.
#[derive(Debug, Clone, Default)]
pub struct Table {
    pub name: String,
    pub reading: Reading,
    pub values: Values,
    /// The key format, such as `string/int`.
    pub keys: Option<String>,
    /// Indexes to add if they are missing, such as `city+age address.zip`.
    pub indexes: String,
    /// The id of the topic on which this client has already created `indexes`. An index missing there may have been
    /// dropped on purpose.
    pub given: Option<String>,
}

#[derive(Debug, Clone)]
pub enum Operation {
    /// Reads one row; a missing row is an error.
    GetRow(Bytes),
    /// Puts, merges or deletes one row.
    WriteRow(RowChange),
    /// Reads rows by key; with `written`, also the time of each write.
    Get {
        keys: Vec<Bytes>,
        written: bool,
    },
    /// Writes rows independently of each other.
    Batch(Arc<Vec<Write>>),
    Search(Arc<Search>),
    Watch(Box<Watch>),
    /// Reads the position of a watch group, or commits a new one.
    Group(String, Option<WatchPlace>),
    /// Creates the table, or adds its indexes.
    Define,
    /// Changes topic settings.
    Alter(BTreeMap<String, String>),
    DropIndex(String),
}

impl Request {
    /// The approximate size of the body that [`to_http`](Self::to_http) returns.
    pub fn size(&self) -> usize {
        match self {
            Request::Commit(transaction) => transaction.size(),
            Request::Table(_, Operation::Batch(writes)) => writes.iter().map(Write::size).sum(),
            Request::Table(_, Operation::Get { keys, .. }) => keys.iter().map(Bytes::len).sum(),
            Request::Table(_, Operation::Search(search)) => search.size(),
            Request::Table(..) => 0,
        }
    }
}

impl Table {
    pub fn named(name: impl Into<String>) -> Self {
        let name = name.into();
        Table {
            name,
            ..Table::default()
        }
    }

    pub fn search(self, search: Search) -> Result<Request> {
        if self.reading != Reading::Newest && (search.seen || search.output == Output::Stats) {
            return Err(Error::invalid(
                "'seen' and 'stats' cannot be combined with follower or as_of",
            ));
        }
        Ok(Request::Table(self, Operation::Search(Arc::new(search))))
    }
}

/// The consistency that the parameters `follower` and `as_of` select.
pub fn reading(follower: bool, as_of: Option<&str>) -> Result<Reading> {
    match (follower, as_of) {
        (false, None) => Ok(Reading::Newest),
        (true, None) => Ok(Reading::Follower),
        (false, Some(as_of)) => match as_of.parse::<Timestamp>() {
            Ok(time) => Ok(Reading::AsOf(AsOf::Time(time.as_millisecond()))),
            Err(_) => as_of.parse().map(Reading::AsOf),
        },
        (true, Some(_)) => Err(Error::invalid(
            "follower and as_of cannot be combined: a lagging replica cannot serve a point-in-time read",
        )),
    }
}
