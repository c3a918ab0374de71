//! The embedded backend: an in-process node without sockets, and its tables.

mod database;
mod maintenance;
mod topic_settings;
mod watch;
mod watch_group;

use std::ops::Deref;
use std::sync::Arc;

use model::columns::Columns;
use model::{Find, From, Index, KeyFormat, Result, Values};
use tables::Topic;

pub(crate) use database::Database;
pub(crate) use watch::Watch;

/// A table of an embedded database.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    topic: Topic,
    /// Keeps the database open.
    db: Arc<Database>,
}

impl Table {
    pub(crate) fn new(db: &Arc<Database>, topic: &str, values: Values, keys: KeyFormat, indexes: Vec<Index>) -> Self {
        let declared = db.declared_indexes(topic, &indexes);
        let topic = Topic::new(db.tables().clone(), topic, values, indexes);
        let topic = topic.with_keys(keys).with_declared_indexes(declared);
        Table {
            topic: match values {
                Values::Json => topic.for_json(),
                Values::Bytes => topic,
            },
            db: db.clone(),
        }
    }

    /// Changes the topic's settings, unless that would hide or delete rows.
    pub(crate) async fn alter(&self, settings: &[(&str, &str)]) -> Result<()> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let changes = settings.iter().map(owned).collect();
        self.db.tables().alter_checked(self.topic.name(), changes).await
    }

    /// Returns a handle for reads in this read mode.
    pub(crate) fn with_read_mode(mut self, reading: model::Reading) -> Self {
        self.topic = self.topic.reading(reading);
        self
    }

    pub(crate) fn topic(&self) -> Topic {
        self.topic.clone()
    }

    /// All rows, in no particular order.
    pub(crate) async fn scan(&self) -> Result<Rows> {
        Ok(self.wrap_rows(self.topic.scan().await?))
    }

    /// The rows whose keys start with `prefix`, in key order.
    pub(crate) async fn scan_prefix(&self, prefix: &[u8]) -> Result<Rows> {
        Ok(self.wrap_rows(self.topic.walk(prefix, None).await?))
    }

    /// The topic's indexes, including those that the row type declares.
    pub(crate) async fn known_indexes(&self) -> Result<Vec<Index>> {
        self.topic.exists().await?;
        Ok(self.topic.indexes())
    }

    pub(crate) async fn known_columns(&self) -> Result<Arc<Columns>> {
        Ok(self.topic.columns().unwrap_or_default())
    }

    /// Ignores the filter, because there is no network traffic to save.
    pub(crate) async fn watch(
        &self,
        from: &From,
        prefix: &[u8],
        _filter: Option<&Find>,
        skip_invalid: bool,
    ) -> Result<Watch> {
        let mut watch = self.topic.watch(from, prefix).await?;
        watch.skip_invalid = skip_invalid;
        Ok(Watch {
            watch,
            _db: self.db.clone(),
        })
    }

    fn wrap_rows(&self, rows: tables::Rows) -> Rows {
        Rows {
            rows,
            _db: self.db.clone(),
        }
    }
}

impl Deref for Table {
    type Target = Topic;

    fn deref(&self) -> &Topic {
        &self.topic
    }
}

/// An iterator over scanned rows.
pub(crate) struct Rows {
    rows: tables::Rows,
    /// Keeps the database open during the scan.
    _db: Arc<Database>,
}

impl Iterator for Rows {
    type Item = Result<model::KvRow>;

    fn next(&mut self) -> Option<Self::Item> {
        self.rows.next()
    }
}
