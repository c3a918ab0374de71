//! Interprets a record's value: a plain row, a flattened change event, or Debezium's envelope.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use model::columns::Columns;
use model::json;
use twox_hash::XxHash3_128;

use super::envelope::{Message, SchemaCache};
use super::schema::Attributes;
use super::{UnwrapError, find_field, has_placeholder, mongodb};
use crate::Envelope;
use crate::decoder::{SourceEvent, SourcePosition};

/// The field with which Debezium's flattening transformations mark a delete.
pub(crate) const DELETED_FIELD: &str = "__deleted";
/// The fields that show a row to be a flattened change event.
pub(crate) const CHANGE_MARKS: [&str; 2] = [DELETED_FIELD, "__op"];
/// The size of the hash that identifies a table.
const TABLE_HASH_BITS: u32 = 48;
/// The bits of a MySQL position that hold the offset in its binlog file.
const BINLOG_OFFSET_BITS: u32 = 40;

/// Unwraps the keys and values of one topic.
#[derive(Debug)]
pub(crate) struct Unwrapper {
    /// Without one, only logical types are decoded.
    envelope: Option<Envelope>,
    /// The version of the view's definition.
    version: u32,
    /// Whether a row with [`DELETED_FIELD`] set is a delete.
    pub(crate) applies_deleted_field: bool,
    value_schemas: SchemaCache,
    pub(super) key_schemas: SchemaCache,
    /// The field names of the first key.
    pub(super) key_fields: OnceLock<Vec<String>>,
    /// Whether the last change event came from a database other than MongoDB. A tombstone does not name its database.
    is_relational: AtomicBool,
}

impl Unwrapper {
    pub(crate) fn new(envelope: Option<Envelope>, version: u32) -> Self {
        Unwrapper {
            envelope,
            version,
            applies_deleted_field: version >= 2 && envelope == Some(Envelope::Connect),
            value_schemas: SchemaCache::new((envelope == Some(Envelope::Debezium)).then_some("after"), version >= 2),
            key_schemas: SchemaCache::default(),
            key_fields: OnceLock::new(),
            is_relational: AtomicBool::new(false),
        }
    }

    pub(crate) fn event(&self, value: &[u8]) -> Result<SourceEvent<'static>, UnwrapError> {
        let envelope = self.value_schemas.open(value).ok_or(UnwrapError::NotJson)?;
        if envelope.payload == "null" || (self.applies_deleted_field && is_marked_deleted(envelope.payload.as_bytes()))
        {
            return Ok(SourceEvent::Delete);
        }
        if self.envelope == Some(Envelope::Debezium) {
            return self.change_event(&envelope);
        }
        let row = envelope.decode(envelope.payload)?;
        self.row_event("the payload", row, &envelope, SourcePosition::default())
    }

    /// Columns that fit all rows so far, and the fields of their keys, which need not be columns.
    pub(crate) fn columns(&self) -> Columns {
        Columns {
            key: self.key_fields.get().cloned().unwrap_or_default(),
            ..self.value_schemas.columns()
        }
    }

    pub(super) fn may_be_mongodb(&self) -> bool {
        self.version >= 2 && self.envelope == Some(Envelope::Debezium) && !self.is_relational.load(Relaxed)
    }

    fn change_event(&self, envelope: &Message<'_>) -> Result<SourceEvent<'static>, UnwrapError> {
        let fields = json::members(envelope.payload).ok_or(UnwrapError::NotAnObject("the change event"))?;
        let operation = find_field(&fields, "op").ok_or(UnwrapError::NotAChangeEvent)?;
        let source = find_field(&fields, "source").filter(|_| self.version >= 2);
        let source = source.and_then(json::members).unwrap_or_default();
        let after = find_field(&fields, "after").unwrap_or("null");
        let is_mongodb = match find_field(&source, "connector") {
            Some(connector) => connector == r#""mongodb""#,
            None if after == "null" => self.may_be_mongodb(),
            None => self.version >= 2 && after.starts_with('"'),
        };
        self.is_relational.store(!is_mongodb, Relaxed);
        match json::string_lossy(operation).as_deref() {
            Some("c" | "r" | "u") if is_mongodb => {
                let what = "`after`, which MongoDB always sends only with capture.mode=change_streams_update_full and \
                            capture.mode.full.update.type=post_image,";
                let document = mongodb::to_plain_json(after).ok_or(UnwrapError::NotAnObject(what))?;
                self.row_event(what, document, envelope, position(&fields, &source))
            }
            Some("c" | "r" | "u") => {
                self.row_event("`after`", envelope.decode(after)?, envelope, position(&fields, &source))
            }
            Some("d") => Ok(SourceEvent::Delete),
            Some("t") => Ok(SourceEvent::Truncate(position(&fields, &source))),
            Some("m") => Ok(SourceEvent::Ignore),
            _ => Err(UnwrapError::UnknownOperation),
        }
    }

    fn row_event(
        &self,
        what: &'static str,
        row: String,
        envelope: &Message<'_>,
        position: SourcePosition,
    ) -> Result<SourceEvent<'static>, UnwrapError> {
        if !json::is_object(row.as_bytes()) {
            return Err(UnwrapError::NotAnObject(what));
        }
        let may_be_partial = self
            .envelope
            .is_some_and(|it| it == Envelope::Debezium || self.version >= 2);
        Ok(SourceEvent::Row {
            has_unavailable: may_be_partial && has_placeholder(&row),
            json: row.into_bytes().into(),
            columns: envelope.columns().filter(|_| self.version >= 2),
            position,
        })
    }
}

/// The mark is a string for relational databases, and a boolean for MongoDB.
pub(crate) fn is_marked_deleted(row: &[u8]) -> bool {
    matches!(
        find_field(&fields_if_marked(row), DELETED_FIELD),
        Some("true" | r#""true""#)
    )
}

pub(crate) fn is_flattened_change(row: &[u8]) -> bool {
    fields_if_marked(row)
        .iter()
        .any(|(name, _)| CHANGE_MARKS.contains(&&**name))
}

/// Parses a row only if it can have one of the [`CHANGE_MARKS`].
fn fields_if_marked(row: &[u8]) -> Attributes<'_> {
    let marked = str::from_utf8(row).ok().filter(|row| row.contains("\"__"));
    marked.and_then(json::members).unwrap_or_default()
}

/// Reads a change event's `source` block. Log positions are those of PostgreSQL, Oracle, MySQL and MariaDB.
fn position(event: &Attributes<'_>, source: &Attributes<'_>) -> SourcePosition {
    let text = |name| Some(find_field(source, name)?.trim_matches('"'));
    let number = |name| text(name)?.parse::<u64>().ok();
    let binlog = || {
        let file: u64 = text("file")?.rsplit_once('.')?.1.parse().ok()?;
        file.checked_mul(1 << BINLOG_OFFSET_BITS)?.checked_add(number("pos")?)
    };
    let table = text("table").filter(|it| *it != "null").map(|table| {
        // A PostgreSQL connector reads one database, which can get another name without a new topic.
        let database = text("db").filter(|_| text("connector") != Some("postgresql"));
        let parts = [text("name"), database, text("schema"), Some(table)].map(Option::unwrap_or_default);
        (XxHash3_128::oneshot(parts.join("\0").as_bytes()) >> (u128::BITS - TABLE_HASH_BITS)) as u64
    });
    SourcePosition {
        table,
        sent_ms: find_field(event, "ts_ms").and_then(|it| it.parse().ok()),
        log: number("lsn").or_else(|| number("scn")).or_else(binlog),
        time_ms: text("ts_ms").and_then(|it| it.parse().ok()),
    }
}
