//! Turns the JSON records of Kafka Connect and Debezium into keys and rows.
//!
//! Field order, numbers and strings keep their original text. Only values whose schema names a logical type are rewritten, so
//! records without the `schema`/`payload` envelope keep Connect's encodings, such as days since 1970 for a date.

mod decimal;
mod key;
mod logical;
mod schema;
mod time;
mod unavailable;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use model::json;
use schema::Schema;
pub use unavailable::fill_unavailable;

/// The format of a source topic's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unwrap {
    /// The output of Connect's `JsonConverter`: the payload is the row.
    Connect,
    /// Debezium's change events, written by that converter: `after` is the row.
    Debezium,
}

/// What a record's value means for its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The key's new row.
    Row {
        /// A JSON object.
        json: Vec<u8>,
        /// Whether the row needs [`fill_unavailable`].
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

impl Unwrap {
    /// The key as a table stores it: `{"id":7}` becomes `7`, and `{"shop":"a/b","id":7}` becomes `a%2Fb/7`. A key that is neither a
    /// JSON object nor a JSON string, such as one from `StringConverter`, is unchanged.
    pub fn key(self, key: &[u8]) -> Result<Cow<'_, [u8]>, UnwrapError> {
        key::flatten(key)
    }

    /// Interprets a value. A tombstone has none, and is left to the caller.
    pub fn value(self, json: &[u8]) -> Result<Event, UnwrapError> {
        let Envelope { schema, payload } = Envelope::parse(json).ok_or(UnwrapError::NotJson)?;
        if payload == "null" {
            return Ok(Event::Delete);
        }
        match self {
            Unwrap::Connect => Ok(Event::Row {
                json: decode_row("the payload", schema, payload)?.into_bytes(),
                has_unavailable: false,
            }),
            Unwrap::Debezium => parse_change_event(schema, payload),
        }
    }
}

/// A valid JSON document, split into its payload and the schema that came with it.
struct Envelope<'a> {
    schema: Option<&'a str>,
    payload: &'a str,
}

impl<'a> Envelope<'a> {
    /// `None` if `bytes` are not JSON.
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let text = str::from_utf8(bytes).ok()?.trim_ascii();
        let bare = Envelope {
            schema: None,
            payload: text,
        };
        let Some(fields) = json::members(text) else {
            return json::is_value(bytes).then_some(bare);
        };
        // As in `JsonConverter`, an envelope has no other fields. A row may have two columns with these names.
        Some(
            match (
                fields.len(),
                find_field(&fields, "schema"),
                find_field(&fields, "payload"),
            ) {
                (2, Some("null"), Some(payload)) => Envelope { schema: None, payload },
                (2, schema @ Some(object), Some(payload)) if object.starts_with('{') => Envelope { schema, payload },
                _ => bare,
            },
        )
    }
}

fn parse_change_event(schema: Option<&str>, payload: &str) -> Result<Event, UnwrapError> {
    let fields = json::members(payload).ok_or(UnwrapError::NotAnObject("the change event"))?;
    let operation = find_field(&fields, "op").ok_or(UnwrapError::NotAChangeEvent)?;
    match json::string_lossy(operation).as_deref() {
        Some("c" | "r" | "u") => {
            let schema = schema.map(|schema| schema::field_schema(schema, "after")).transpose()?;
            let row = decode_row("`after`", schema, find_field(&fields, "after").unwrap_or("null"))?;
            Ok(Event::Row {
                has_unavailable: unavailable::has_placeholder(&row),
                json: row.into_bytes(),
            })
        }
        Some("d") => Ok(Event::Delete),
        Some("t") => Ok(Event::Truncate),
        Some("m") => Ok(Event::Ignore),
        _ => Err(UnwrapError::UnknownOperation),
    }
}

fn decode_row(what: &'static str, schema: Option<&str>, value: &str) -> Result<String, UnwrapError> {
    let row = decode(schema, value)?;
    match json::is_object(row.as_bytes()) {
        true => Ok(row),
        false => Err(UnwrapError::NotAnObject(what)),
    }
}

/// `value` with its logical types decoded.
fn decode(schema: Option<&str>, value: &str) -> Result<String, UnwrapError> {
    let schema = schema.map_or(Ok(Schema::Plain), Schema::parse)?;
    let mut decoded = String::with_capacity(value.len());
    schema.decode("payload", value, &mut decoded)?;
    Ok(decoded)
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
