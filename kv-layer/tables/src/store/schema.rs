//! Tables with `kv.value=schema`: the log holds values in the schema registry's wire format, and clients of the table see JSON.
//!
//! A row is shown as the topic's latest schema reads it, so an index holds for one such schema and is rebuilt for the next.
//!
//! Invariant: a table's state does not depend on when a schema becomes known. The first bytes of a value decide whether it is a row. A
//! reader waits for the schema. Code that cannot wait falls back safely: an index files the row where every query looks, and a
//! transaction that has run a query is retried.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use model::columns::Columns;
use model::unavailable::CANNOT_DECODE;
use model::{Error, Result};

use super::{Write, key_text, with_row_key};

/// The magic byte 0 and the schema id.
const SCHEMA_HEADER_BYTES: usize = 5;

/// Encodes and decodes values by their schemas. Implemented by the broker.
pub trait Schemas {
    /// The id of a topic's latest schema that this node knows.
    fn latest_id(self: Arc<Self>, topic: &str) -> Option<i32>;

    /// Decodes a value to a JSON object as the schema `reader` reads it, if that is quick and needs no waiting.
    fn row_at_once(self: Arc<Self>, reader: Option<i32>, value: &[u8]) -> Option<Bytes>;

    /// Decodes a value to a JSON object as the topic's latest schema reads it. May block to fetch a schema that was just
    /// registered on any node.
    fn row(self: Arc<Self>, topic: &str, value: &[u8]) -> Result<Bytes, SchemaError>;

    /// Waits, with a timeout, until this node knows all schemas that are registered so far.
    fn await_all_schemas(self: Arc<Self>);

    /// Whether this node has read the registry recently enough to rely on [`Schemas::columns`]. If not, it starts to.
    fn is_recent(self: Arc<Self>) -> bool {
        true
    }

    /// The columns of a topic's decoded values, across the versions of its subject that this node knows.
    fn columns(self: Arc<Self>, _topic: &str) -> Option<Arc<Columns>> {
        None
    }

    /// Encodes a JSON object with the topic's latest schema. `before` is the stored value, and `is_update` says that
    /// the row was derived from it.
    fn value(
        self: Arc<Self>,
        topic: Arc<str>,
        row: Bytes,
        before: Option<Bytes>,
        is_update: bool,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes>> + Send>>;
}

/// Why a value cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SchemaError {
    /// The schema registry is unavailable.
    Unreachable(String),
    /// The schema is not registered, but may be later.
    NoSchema(String),
    /// The value is not an object that matches its schema.
    Unfit(String),
}

/// Encodes and decodes the values of one topic.
#[derive(Clone)]
pub(crate) struct SchemaCodec {
    pub(crate) topic: Arc<str>,
    pub(crate) registry: Arc<OnceLock<Arc<dyn ValueCheck>>>,
}

/// Whether a value starts with the header of the schema registry's wire format.
pub(crate) fn has_schema_header(value: &[u8]) -> bool {
    value.len() >= SCHEMA_HEADER_BYTES && value[0] == 0
}

impl SchemaCodec {
    pub(crate) fn latest_id(&self) -> Option<i32> {
        self.registry.get()?.clone().latest_id(&self.topic)
    }

    pub(crate) fn try_decode(&self, reader: Option<i32>, value: &[u8]) -> Option<Bytes> {
        self.registry.get()?.clone().row_at_once(reader, value)
    }

    pub(crate) fn decode(&self, value: &[u8]) -> Result<Result<Bytes, SchemaError>> {
        Ok(self.require_registry()?.row(&self.topic, value))
    }

    /// The client's error for a row that cannot be decoded.
    pub(crate) fn decode_error(&self, key: &[u8], error: SchemaError) -> Error {
        match error {
            SchemaError::Unreachable(why) | SchemaError::NoSchema(why) => Error::Unavailable(format!(
                "{CANNOT_DECODE} '{}' of table {}: {why}",
                key_text(key),
                self.topic
            )),
            SchemaError::Unfit(reason) => Error::Decode {
                key: key_text(key),
                reason,
            },
        }
    }

    /// The registry's types for queries.
    pub(crate) fn columns(&self) -> Option<Arc<Columns>> {
        let registry = self.registry.get()?;
        registry.clone().columns(&self.topic)?.for_decoded_rows().map(Arc::new)
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.registry.get().is_none_or(|it| !it.clone().is_recent())
    }

    pub(crate) fn sync_schemas(&self) {
        if let Some(schemas) = self.registry.get() {
            schemas.clone().await_all_schemas();
        }
    }

    /// Encodes a JSON row for the log.
    pub(crate) async fn encode(&self, key: &[u8], row: Bytes, before: Option<Bytes>, is_update: bool) -> Result<Bytes> {
        let written = self
            .require_registry()?
            .value(self.topic.clone(), row, before, is_update)
            .await;
        written.map_err(|error| with_row_key(key, error))
    }

    fn require_registry(&self) -> Result<Arc<dyn ValueCheck>> {
        self.registry.get().cloned().ok_or_else(|| {
            Error::invalid(format!(
                "table {} has kv.value=schema, which needs a broker's schema registry: connect to a broker",
                self.topic
            ))
        })
    }
}

/// Validates values against their schemas. Implemented by the broker.
pub trait ValueCheck: Schemas + fmt::Debug + Send + Sync {
    /// Fails if a value is invalid for this topic, or cannot be validated now.
    fn check_values<'w>(
        self: Arc<Self>,
        topic: Arc<str>,
        writes: &'w [Write],
    ) -> Pin<Box<dyn Future<Output = Result<()>> + Send + 'w>>;
}
