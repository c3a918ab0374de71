//! Tables with `kv.value=schema`: the log has values as serializers write them, and whoever asks the table has JSON.
//!
//! Invariant: what a table keeps does not depend on when a schema becomes known. A record is a row by its first bytes alone. Who reads
//! one waits for its schema; who cannot wait does what is safe without it: an index puts the row where every search looks, and a
//! transaction that has searched runs again.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::{Error, Result};

use crate::topic::text;
use crate::{Row, Table, ValueCheck, Write};

/// A zero and the id of the schema.
const HEAD_BYTES: usize = 5;

/// Reads and writes values by their schemas: the broker.
pub trait Schemas {
    /// A value as a JSON object, if that takes neither waiting nor more than a moment.
    fn row_at_once(self: Arc<Self>, value: &[u8]) -> Option<Bytes>;

    /// The same for a thread that may wait: also by a schema that was registered just now, at any node.
    fn row(self: Arc<Self>, value: &[u8]) -> Result<Bytes, Unread>;

    /// Waits, for a while, until all schemas are known that are registered by now.
    fn know_all(self: Arc<Self>);

    /// A JSON object as a value of this topic's latest schema. `before`: the value that it is a change of.
    fn value(
        self: Arc<Self>,
        topic: Arc<str>,
        row: Bytes,
        before: Option<Bytes>,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes>> + Send>>;
}

/// Why a value is not read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unread {
    /// Its schema is not to be had. It may come.
    NoSchema(String),
    /// It is no object of its schema.
    Unfit(String),
}

/// The schemas of one topic.
#[derive(Clone)]
pub(crate) struct BySchema {
    pub(crate) topic: Arc<str>,
    pub(crate) known: Arc<OnceLock<Arc<dyn ValueCheck>>>,
}

/// Whether a value begins as serializers begin it.
pub(crate) fn is_framed(value: &[u8]) -> bool {
    value.len() >= HEAD_BYTES && value[0] == 0
}

impl BySchema {
    pub(crate) fn row_at_once(&self, value: &[u8]) -> Option<Bytes> {
        self.known.get()?.clone().row_at_once(value)
    }

    pub(crate) fn know_all(&self) {
        if let Some(schemas) = self.known.get() {
            schemas.clone().know_all();
        }
    }

    /// What the log is to have for a row.
    pub(crate) async fn value(&self, key: &[u8], row: Bytes, before: Option<Bytes>) -> Result<Bytes> {
        let written = self.schemas()?.value(self.topic.clone(), row, before).await;
        written.map_err(|error| match error {
            Error::Invalid { field, reason } => Error::Invalid {
                field,
                reason: format!("row '{}': {reason}", text(key)),
            },
            other => other,
        })
    }

    fn schemas(&self) -> Result<Arc<dyn ValueCheck>> {
        self.known.get().cloned().ok_or_else(|| {
            Error::invalid(format!(
                "the values of {} have schemas (kv.value=schema), which only a broker knows: connect to one",
                self.topic
            ))
        })
    }
}

impl Table {
    /// Its schemas, if its values have any.
    pub(crate) fn by_schema(&self) -> Option<BySchema> {
        self.layout.by_schema.then(|| BySchema {
            topic: self.partition.topic.clone(),
            known: self.value_check.clone(),
        })
    }

    /// A row of the log with its value as everybody sees it. It may wait for a schema.
    #[inline]
    pub(crate) fn decoded(&self, row: Option<Row>) -> Result<Option<Row>> {
        match row {
            Some(row) if self.layout.by_schema => {
                let value = self.json_of(&self.layout.keys.shown(row.key.clone()), &row.value)?;
                Ok(Some(Row { value, ..row }))
            }
            row => Ok(row),
        }
    }

    /// The same of a value. `key`: as it is shown.
    pub(crate) fn json_of(&self, key: &[u8], value: &Bytes) -> Result<Bytes> {
        let Some(by_schema) = self.by_schema() else {
            return Ok(value.clone());
        };
        by_schema.schemas()?.row(value).map_err(|unread| match unread {
            Unread::NoSchema(why) => Error::Unavailable(format!(
                "row '{}' of {} cannot be read: {why}",
                text(key),
                by_schema.topic
            )),
            Unread::Unfit(reason) => Error::Decode { key: text(key), reason },
        })
    }

    /// Gives a write the value that the log is to have.
    pub(crate) async fn encode(&self, write: &mut Write) -> Result<()> {
        if let Some(by_schema) = self.by_schema()
            && let Some(row) = write.value.clone()
        {
            let key = self.layout.keys.shown(write.key.clone());
            write.value = Some(Box::pin(by_schema.value(&key, row, None)).await?);
        }
        Ok(())
    }

    /// The same for one that changes a row, which was read as `was`. Where only its end changes its bytes stay as they were written.
    pub(crate) async fn encode_change(&self, write: &mut Write, was: Option<&[u8]>) -> Result<()> {
        let (Some(by_schema), Some(row)) = (self.by_schema(), write.value.clone()) else {
            return Ok(());
        };
        // If this is another state than the one that was read, the write is refused.
        let hash = self.keydir.hash(&write.key);
        let pending = self.window.lock().newest(hash).map(|pending| pending.value.clone());
        let before = match pending {
            Some(value) => value,
            None => self.stored(hash)?.map(|row| row.value),
        };
        let key = self.layout.keys.shown(write.key.clone());
        let is_same = |before: &Bytes| was == Some(&row[..]) && self.json_of(&key, before).is_ok_and(|it| it == row);
        let value = match before {
            Some(before) if is_same(&before) => Ok(before),
            before => Box::pin(by_schema.value(&key, row, before)).await,
        };
        if value.is_err() {
            // It may rest on what can still be lost.
            Box::pin(self.settle_all()).await?;
        }
        write.value = Some(value?);
        Ok(())
    }

    /// The last look before the log, whichever way the writes have come.
    pub(crate) fn check_encoded(&self, writes: &[Write]) -> Result<()> {
        match self.layout.by_schema && Write::values(writes).flatten().any(|value| !is_framed(value)) {
            false => Ok(()),
            true => Err(Error::invalid(format!(
                "the values of {} have schemas (kv.value=schema), and this one has none: write it over HTTP, or with a serializer",
                self.partition.topic
            ))),
        }
    }
}
