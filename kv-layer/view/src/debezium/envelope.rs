//! Connect's `{"schema":…,"payload":…}` envelope. Records repeat their schema, so the most recent ones are kept parsed.

use std::collections::VecDeque;
use std::sync::{Arc, PoisonError, RwLock};

use model::columns::Columns;
use model::json;

use super::columns::{Encoding, columns_of};
use super::schema::{Schema, field_schema};
use super::{UnwrapError, find_field};

const MAX_CACHED_SCHEMAS: usize = 8;

/// A valid JSON document, split into its payload and the schema that came with it.
pub(super) struct Message<'a> {
    schema: Option<Arc<ParsedSchema>>,
    pub(super) payload: &'a str,
}

#[derive(Debug)]
struct ParsedSchema {
    /// What the converter writes before the payload.
    prefix: String,
    /// An error matters only to records that have a row.
    row: Result<Schema, UnwrapError>,
    columns: Option<Arc<Columns>>,
}

/// The schemas of one topic's keys or values.
#[derive(Debug, Default)]
pub(super) struct SchemaCache {
    /// The field of the payload that holds the row, unless the payload is the row.
    row_field: Option<&'static str>,
    /// See [`Schema::parse`].
    rewrites_readable_times: bool,
    seen: RwLock<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    /// Newest first.
    schemas: VecDeque<Arc<ParsedSchema>>,
    /// Includes the columns of evicted schemas.
    columns: Columns,
}

impl Message<'_> {
    /// The row, with its logical types decoded.
    pub(super) fn decode(&self, row: &str) -> Result<String, UnwrapError> {
        let schema = self.schema.as_ref().map_or(Ok(&Schema::Plain), |it| it.row.as_ref());
        let mut decoded = String::with_capacity(row.len());
        schema.map_err(Clone::clone)?.decode("payload", row, &mut decoded)?;
        Ok(decoded)
    }

    pub(super) fn columns(&self) -> Option<Arc<Columns>> {
        self.schema.as_ref()?.columns.clone()
    }
}

impl SchemaCache {
    pub(super) fn new(row_field: Option<&'static str>, rewrites_readable_times: bool) -> Self {
        SchemaCache {
            row_field,
            rewrites_readable_times,
            seen: RwLock::default(),
        }
    }

    /// `None` if `bytes` are not JSON.
    pub(super) fn open<'a>(&self, bytes: &'a [u8]) -> Option<Message<'a>> {
        let text = str::from_utf8(bytes).ok()?.trim_ascii();
        if let Some(schema) = self.find(text)
            && let Some(payload) = text[schema.prefix.len()..].strip_suffix('}')
            && json::is_value(payload.as_bytes())
        {
            let (schema, payload) = (Some(schema), payload.trim_ascii());
            return Some(Message { schema, payload });
        }
        let (schema, payload) = split_envelope(text)?;
        let schema = schema.map(|schema| self.get_or_parse(schema));
        Some(Message { schema, payload })
    }

    /// Columns that fit the rows of all schemas so far.
    pub(super) fn columns(&self) -> Columns {
        self.seen.read().unwrap_or_else(PoisonError::into_inner).columns.clone()
    }

    fn find(&self, text: &str) -> Option<Arc<ParsedSchema>> {
        let seen = self.seen.read().unwrap_or_else(PoisonError::into_inner);
        seen.schemas.iter().find(|it| text.starts_with(&it.prefix)).cloned()
    }

    fn get_or_parse(&self, schema: &str) -> Arc<ParsedSchema> {
        let prefix = format!(r#"{{"schema":{schema},"payload":"#);
        if let Some(cached) = self.find(&prefix) {
            return cached;
        }
        let row = self.row_field.map_or(Ok(schema), |name| field_schema(schema, name));
        let columns = row.as_ref().ok().and_then(|row| columns_of(row, Encoding::Decoded));
        let parsed = Arc::new(ParsedSchema {
            prefix,
            row: row.and_then(|row| Schema::parse(row, self.rewrites_readable_times)),
            columns: columns.map(Arc::new),
        });
        let mut seen = self.seen.write().unwrap_or_else(PoisonError::into_inner);
        if let (Ok(_), Some(columns)) = (&parsed.row, &parsed.columns) {
            seen.columns = seen.columns.merge(columns);
        }
        seen.schemas.push_front(parsed.clone());
        seen.schemas.truncate(MAX_CACHED_SCHEMAS);
        parsed
    }
}

/// The schema, if there is one, and the payload. `None` if `text` is not JSON.
pub(crate) fn split_envelope(text: &str) -> Option<(Option<&str>, &str)> {
    let Some(fields) = json::members(text) else {
        return json::is_value(text.as_bytes()).then_some((None, text));
    };
    // As in `JsonConverter`, an envelope has no other fields. A row may have two columns with these names.
    let parts = find_field(&fields, "schema").zip(find_field(&fields, "payload"));
    Some(match parts.filter(|_| fields.len() == 2) {
        Some(("null", payload)) => (None, payload),
        Some((schema, payload)) if schema.starts_with('{') => (Some(schema), payload),
        _ => (None, text),
    })
}
