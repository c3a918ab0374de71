//! Tables with `kv.value=schema`: the log holds values in the schema registry's wire format, and clients of the table see JSON.
//!
//! Invariant: a table's state does not depend on when a schema becomes known. The first bytes of a value decide whether it is a row. A
//! reader waits for the schema. Code that cannot wait falls back safely: an index files the row where every query looks, and a
//! transaction that has run a query is retried.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::{Error, Result};

use super::{Write, key_text, name_row};

/// A zero and the id of the schema.
const HEAD_BYTES: usize = 5;

/// Reads and writes values by their schemas: the broker.
pub trait Schemas {
    /// A value as a JSON object, if that takes neither waiting nor more than a moment.
    fn row_at_once(self: Arc<Self>, value: &[u8]) -> Option<Bytes>;

    /// The same for a thread that may wait: also by a schema that was registered just now, at any node.
    fn row(self: Arc<Self>, value: &[u8]) -> Result<Bytes, SchemaError>;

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

/// Why a value cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SchemaError {
    /// Nobody can say now whether its schema is registered.
    Away(String),
    /// Its schema is not registered. It may come.
    NoSchema(String),
    /// It is no object of its schema.
    Unfit(String),
}

/// Encodes and decodes the values of one topic.
#[derive(Clone)]
pub(crate) struct SchemaCodec {
    pub(crate) topic: Arc<str>,
    pub(crate) known: Arc<OnceLock<Arc<dyn ValueCheck>>>,
}

/// Whether a value begins as serializers begin it.
pub(crate) fn is_framed(value: &[u8]) -> bool {
    value.len() >= HEAD_BYTES && value[0] == 0
}

impl SchemaCodec {
    pub(crate) fn row_at_once(&self, value: &[u8]) -> Option<Bytes> {
        self.known.get()?.clone().row_at_once(value)
    }

    pub(crate) fn row(&self, value: &[u8]) -> Result<Result<Bytes, SchemaError>> {
        Ok(self.schemas()?.row(value))
    }

    /// What is told to who asks for a row that is not read.
    pub(crate) fn error(&self, key: &[u8], unread: SchemaError) -> Error {
        match unread {
            SchemaError::Away(why) | SchemaError::NoSchema(why) => Error::Unavailable(format!(
                "cannot decode row '{}' of table {}: {why}",
                key_text(key),
                self.topic
            )),
            SchemaError::Unfit(reason) => Error::Decode {
                key: key_text(key),
                reason,
            },
        }
    }

    pub(crate) fn know_all(&self) {
        if let Some(schemas) = self.known.get() {
            schemas.clone().know_all();
        }
    }

    /// What the log is to have for a row.
    pub(crate) async fn value(&self, key: &[u8], row: Bytes, before: Option<Bytes>) -> Result<Bytes> {
        let written = self.schemas()?.value(self.topic.clone(), row, before).await;
        written.map_err(|error| name_row(key, error))
    }

    fn schemas(&self) -> Result<Arc<dyn ValueCheck>> {
        self.known.get().cloned().ok_or_else(|| {
            Error::invalid(format!(
                "table {} has kv.value=schema, which needs a broker's schema registry: connect to a broker",
                self.topic
            ))
        })
    }
}

/// Knows the schemas: the broker.
pub trait ValueCheck: Schemas + fmt::Debug + Send + Sync {
    /// An error where a value is none that this topic takes, or that cannot be told now.
    fn check_values<'w>(
        self: Arc<Self>,
        topic: Arc<str>,
        writes: &'w [Write],
    ) -> Pin<Box<dyn Future<Output = Result<()>> + Send + 'w>>;
}
