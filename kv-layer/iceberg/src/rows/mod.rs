//! Records as a Parquet file: `schema` has the columns, `infer` adds those that values need, `shred` fills them. Pure.
//!
//! Invariant: a record is in the file with its key and value as they are, whatever becomes of its fields. A field that no column gives
//! back stands in `_rest`.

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

/// A record on its way into a file.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) record: Record,
    /// Its value, or what that says by its schema. It need not be JSON.
    pub(crate) json: Option<Bytes>,
}

impl Row {
    /// The memory that it holds.
    pub(crate) fn size(&self) -> usize {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let header = |it: &RecordHeader| size_of::<RecordHeader>() + it.key.len() + len(&it.value);
        let headers: usize = self.record.headers.iter().map(header).sum();
        size_of::<Row>() + len(&self.record.key) + len(&self.record.value).max(len(&self.json)) + headers
    }

    /// The fields of its value.
    pub(crate) fn object(&self) -> Option<json::Members<'_>> {
        json::members(str::from_utf8(self.json.as_deref()?).ok()?)
    }
}
