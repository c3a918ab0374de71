//! Converts records to a Parquet file in memory: `schema` defines the columns, `infer` adds new ones, and `shred` fills
//! them.
//!
//! Invariant: every record's raw key and value are stored unchanged, however its fields are mapped. A field that no
//! column can represent is stored in `_rest`.

mod declared;
mod infer;
mod json;
mod schema;
mod shred;
mod statistics;
mod write;

#[cfg(test)]
mod tests;

use bytes::Bytes;
use storage::record_batch::{Record, RecordHeader};

pub use infer::Declared;
pub(crate) use schema::Schema;
pub(crate) use statistics::Statistics;
pub(crate) use write::{DataFile, write};

/// A record to be written to a data file.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) record: Record,
    /// The value, decoded with its schema if it has one. Not necessarily valid JSON.
    pub(crate) json: Option<Bytes>,
}

/// A value that its field's column cannot hold, so that a query of that column would miss it.
#[derive(Debug)]
pub(crate) struct Mismatch {
    /// The record's partition and offset.
    pub(crate) position: (i32, i64),
    pub(crate) field: String,
    /// Quoted for a message.
    pub(crate) value: String,
    pub(crate) column_type: &'static str,
    /// A type for `--column` that would hold it. `None` for a nested field.
    pub(crate) wider_type: Option<&'static str>,
}

impl Row {
    /// Approximate memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let header = |it: &RecordHeader| size_of::<RecordHeader>() + it.key.len() + len(&it.value);
        let headers: usize = self.record.headers.iter().map(header).sum();
        size_of::<Row>() + len(&self.record.key) + len(&self.record.value).max(len(&self.json)) + headers
    }

    /// The value's fields, if it is a JSON object.
    pub(crate) fn json_fields(&self) -> Option<json::Members<'_>> {
        json::members(str::from_utf8(self.json.as_deref()?).ok()?)
    }
}
