//! The side that has the rows in this process: a node without sockets, and its tables.

mod database;
mod maintenance;
mod topic_settings;
mod watch;
mod watch_group;

use std::ops::Deref;
use std::sync::Arc;

use model::{Find, From, Index, KeyFormat, Result, Values};
use tables::Topic;

pub(crate) use database::Database;
pub(crate) use watch::Watch;

/// The rows of one topic.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    topic: Topic,
    /// The database stays as long as somebody has a table of it.
    db: Arc<Database>,
}

impl Table {
    pub(crate) fn new(db: &Arc<Database>, topic: &str, values: Values, keys: KeyFormat, indexes: Vec<Index>) -> Self {
        let given = db.given(topic, &indexes);
        let topic = Topic::new(db.tables().clone(), topic, values, indexes);
        let topic = topic.with_keys(keys).with_given(given);
        Table {
            topic: match values {
                Values::Json => topic.for_json(),
                Values::Bytes => topic,
            },
            db: db.clone(),
        }
    }

    /// The same for who only reads, and means this state of it.
    pub(crate) fn reading(mut self, reading: model::Reading) -> Self {
        self.topic = self.topic.reading(reading);
        self
    }

    /// The topic itself.
    pub(crate) fn topic(&self) -> Topic {
        self.topic.clone()
    }

    /// All rows, in no particular order.
    pub(crate) async fn scan(&self) -> Result<Rows> {
        Ok(self.read(self.topic.scan().await?))
    }

    /// The rows whose keys begin with `prefix`, in their order.
    pub(crate) async fn walk(&self, prefix: &[u8]) -> Result<Rows> {
        Ok(self.read(self.topic.walk(prefix, None).await?))
    }

    /// The indexes that the topic has, with those that its rows' type gives it.
    pub(crate) async fn known_indexes(&self) -> Result<Vec<Index>> {
        self.topic.exists().await?;
        Ok(self.topic.indexes())
    }

    /// All changes are told: there is no way that they could be spared.
    pub(crate) async fn watch(&self, from: &From, prefix: &[u8], _only: Option<&Find>) -> Result<Watch> {
        Ok(Watch {
            watch: self.topic.watch(from, prefix).await?,
            _db: self.db.clone(),
        })
    }

    fn read(&self, rows: tables::Rows) -> Rows {
        Rows {
            rows,
            _db: self.db.clone(),
        }
    }
}

/// What a topic can do, its tables can.
impl Deref for Table {
    type Target = Topic;

    fn deref(&self) -> &Topic {
        &self.topic
    }
}

/// Rows that are read one after the other.
pub(crate) struct Rows {
    rows: tables::Rows,
    /// The database stays as long as somebody reads it.
    _db: Arc<Database>,
}

impl Iterator for Rows {
    type Item = Result<model::KvRow>;

    fn next(&mut self) -> Option<Self::Item> {
        self.rows.next()
    }
}
