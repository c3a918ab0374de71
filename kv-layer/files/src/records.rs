//! Exports the records of a topic that is not a table. Every record becomes one row, whatever its key and value are.
//!
//! A record is spooled as a JSON object with a field for each column, from which the formats infer their columns as for a table.

use std::io::Write;
use std::path::Path;

use model::columns::Columns;

use crate::columns::{self, HEADERS, KEY, KEY_BASE64, OFFSET, PARTITION, TIMESTAMP, TOMBSTONE, VALUE, VALUE_BASE64};
use crate::json::{self, ObjectBuilder, push_text};
use crate::layout::declared_columns;
use crate::{Format, Result, Row, Settings, Spool, csv, json_lines, parquet};

/// A sample row that defines the names and types of the first columns of every CSV and Parquet topic export, even an
/// empty one.
pub(crate) const LEADING_COLUMNS: &[u8] = br#"{"_key":"k","_partition":0,"_offset":0,"_timestamp":0}"#;

/// A record of a topic.
#[derive(Debug, Clone, Copy)]
pub struct TopicRecord<'a> {
    pub partition: i32,
    pub offset: i64,
    /// Milliseconds since 1970, or -1 if it has no timestamp.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    /// `None` in a tombstone.
    pub value: Option<&'a [u8]>,
    /// The keys and values of its headers.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// Collects records in a temporary file, then writes them in the same order.
#[derive(Debug)]
pub struct RecordSpool {
    spool: Spool,
    object: ObjectBuilder,
    count: u64,
    columns: Columns,
}

impl RecordSpool {
    /// Creates an empty spool with its temporary files in `folder`.
    pub fn new(folder: &Path) -> Result<Self> {
        Ok(RecordSpool {
            spool: Spool::new(folder, 0)?,
            object: ObjectBuilder::default(),
            count: 0,
            columns: Columns::default(),
        })
    }

    /// Gives a Parquet file the types that the topic's settings declare.
    pub fn declare(&mut self, settings: &Settings) {
        self.columns = declared_columns(settings);
        self.columns.columns.retain(|it| !is_own(&it.name));
    }

    pub fn push(&mut self, record: TopicRecord<'_>) -> Result<()> {
        let object = &mut self.object;
        object.clear();
        push_bytes(object, [KEY, KEY_BASE64], record.key);
        write!(object.begin_field(PARTITION), "{}", record.partition)?;
        write!(object.begin_field(OFFSET), "{}", record.offset)?;
        if record.timestamp != -1 {
            write!(object.begin_field(TIMESTAMP), "{}", record.timestamp)?;
        }
        if !record.headers.is_empty() {
            push_headers(object.begin_field(HEADERS), record.headers);
        }
        match record.value {
            Some(value) => push_value(object, value),
            None => object.begin_field(TOMBSTONE).extend_from_slice(b"true"),
        }
        self.count += 1;
        // The spool keeps one row per key, so each record gets a unique key.
        self.spool
            .put(Row::new(&self.count.to_le_bytes(), object.close()))
            .map(drop)
    }

    /// Writes all records as a file, and returns their number.
    pub fn write(self, format: Format, out: impl Write + Send) -> Result<u64> {
        let mut rows = self.spool.finish()?;
        match format {
            Format::JsonLines => json_lines::write_records(&mut rows, out),
            Format::Csv => csv::write_records(&mut rows, out),
            Format::Parquet => parquet::write_records(&mut rows, &self.columns, out),
        }?;
        match self.count - rows.count() {
            0 => Ok(self.count),
            lost => bail!("{lost} records cannot be written in this format"),
        }
    }
}

fn is_own(name: &str) -> bool {
    columns::is_own(name) || [PARTITION, OFFSET, TIMESTAMP, HEADERS, TOMBSTONE].contains(&name)
}

/// The fields of a JSON object become columns. Any other value is kept whole, and so is an object with a field whose name is reserved.
fn push_value(object: &mut ObjectBuilder, value: &[u8]) {
    let is_reserved =
        |name: json::Text<'_>| name.may_start_with_underscore() && name.to_str().is_some_and(|name| is_own(&name));
    let mut has_reserved = false;
    let is_object =
        json::is_utf_8(value) && json::each_field(value, |name, _| has_reserved |= is_reserved(name)).is_some();
    if is_object && !has_reserved {
        return object.push_all(value);
    }
    push_bytes(object, [VALUE, VALUE_BASE64], Some(value));
    if is_object {
        json::each_field(value, |name, value| {
            if !is_reserved(name) {
                object.push(name, value);
            }
        });
    }
}

fn push_headers(out: &mut Vec<u8>, headers: &[(&[u8], Option<&[u8]>)]) {
    let mut header = ObjectBuilder::default();
    for (number, (key, value)) in headers.iter().enumerate() {
        header.clear();
        push_bytes(&mut header, ["key", "key_base64"], Some(key));
        push_bytes(&mut header, ["value", "value_base64"], *value);
        out.push(if number == 0 { b'[' } else { b',' });
        out.extend_from_slice(header.close());
    }
    out.push(b']');
}

/// Adds `bytes` to the text column, or to the base64 column if they are binary. Control characters other than tabs and
/// line breaks count as binary, so that Avro values and integer keys do not alternate between the two columns.
fn push_bytes(object: &mut ObjectBuilder, [as_text, as_base64]: [&str; 2], bytes: Option<&[u8]>) {
    let Some(bytes) = bytes else { return };
    let is_binary = |byte: &u8| *byte < b' ' && !b"\t\n\r".contains(byte);
    match str::from_utf8(bytes) {
        Ok(text) if !bytes.iter().any(is_binary) => push_text(text, object.begin_field(as_text)),
        _ => push_text(&columns::to_base64(bytes), object.begin_field(as_base64)),
    }
}
