//! Turns the JSON records of Kafka Connect and Debezium into keys and rows.
//!
//! Field order, numbers and strings keep their original text. Only values whose schema names a logical type are rewritten, so
//! records without the `schema`/`payload` envelope keep Connect's encodings, such as days since 1970 for a date.

mod columns;
mod decimal;
mod envelope;
mod event;
mod key;
mod logical;
mod mongodb;
mod schema;
mod structured;
mod time;
mod unavailable;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use crate::Envelope;
use crate::decoder::SourceEvent;
pub use columns::registered_columns;
pub(crate) use envelope::split_envelope;
pub(crate) use event::{CHANGE_MARKS, DELETED_FIELD, Unwrapper, is_flattened_change, is_marked_deleted};
pub(crate) use unavailable::{fill_unavailable, has_placeholder};

/// What a record's value means for its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The key's new row.
    Row {
        /// A JSON object.
        json: Vec<u8>,
        /// Whether a field is Debezium's placeholder for an unchanged value.
        has_unavailable: bool,
    },
    /// The row was deleted.
    Delete,
    /// The source table was truncated. Such a record has no key.
    Truncate,
    /// A logical decoding message, which changes no row.
    Ignore,
}

/// Why a key or value cannot be unwrapped. Messages name fields but never quote their values.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnwrapError {
    /// The value is not JSON.
    #[error("the value is not valid JSON")]
    NotJson,
    /// The named part of the record must be an object.
    #[error("{0} is not a JSON object")]
    NotAnObject(&'static str),
    /// The value has no `op`.
    #[error("the value is not a Debezium change event: it has no `op`; for flattened events, use `--unwrap connect`")]
    NotAChangeEvent,
    /// The value has an `op` that Debezium does not define.
    #[error("unknown Debezium operation: `op` must be c, r, u, d, t or m")]
    UnknownOperation,
    /// The schema is malformed.
    #[error("invalid Connect schema: {0}")]
    Schema(&'static str),
    /// A value does not have the encoding of its logical type.
    #[error("field `{field}` does not match its schema: expected {expected}")]
    Mismatch {
        /// The name of the innermost field.
        field: String,
        /// The encoding that the schema requires.
        expected: &'static str,
    },
    /// The key identifies no row.
    #[error("the key is null, has no fields, or has a null field")]
    NullKey,
}

impl Envelope {
    /// Interprets a value. A tombstone has none, and is left to the caller.
    pub fn value(self, json: &[u8]) -> Result<Event, UnwrapError> {
        Ok(match Unwrapper::new(Some(self), 1).event(json)? {
            SourceEvent::Row {
                json, has_unavailable, ..
            } => Event::Row {
                json: json.into_owned(),
                has_unavailable,
            },
            SourceEvent::Delete => Event::Delete,
            SourceEvent::Truncate(_) => Event::Truncate,
            SourceEvent::Ignore => Event::Ignore,
        })
    }
}

/// The value of an object's field. If the name is repeated, the last one wins, as in tables.
fn find_field<'a>(fields: &[(Cow<'_, str>, &'a str)], name: &str) -> Option<&'a str> {
    fields.iter().rfind(|(other, _)| other == name).map(|(_, value)| *value)
}

/// Appends an object's separator, if needed, and the name of its next field.
fn push_field_name(object: &mut String, name: &str) {
    if !object.ends_with('{') {
        object.push(',');
    }
    object.push_str(&serde_json::to_string(name).expect("a string can be serialized"));
    object.push(':');
}
