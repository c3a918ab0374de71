//! Rows as files: JSON lines, CSV and Parquet.
//!
//! Both ways lead through a [`Spool`], which takes records in their order and keeps the latest of each key in a temporary file. So an
//! export knows all its columns before it writes the first row, and an import has checked every row before it writes one.
//!
//! Invariant: what [`write()`] writes, [`read()`] gives back as the same rows. No bytes of a file panic here.

#![forbid(unsafe_code)]

mod charset;
pub mod columns;
mod csv;
mod dedup;
mod error;
mod field;
mod field_types;
mod format;
mod import;
mod json;
mod json_lines;
mod layout;
mod parquet;
pub mod parquet_writer;
mod records;
mod scratch;
pub mod snapshots;
pub mod split;
mod spool;
mod table_metadata;
pub mod text_encoding;
mod text_file;

#[cfg(test)]
mod tests;

use std::io::Write;

pub use charset::Charset;
pub use csv::{Decimal, needs_guard};
pub use error::{At, Error, Result, listed, quoted};
pub use field::Field;
pub use field_types::FieldTypes;
pub use format::Format;
pub use import::{
    Destination, FileImport, ImportOptions, Importer, Read, copy_stream, read, read_with_types, untyped_columns,
};
pub use layout::{Layout, Settings, has_schemas};
pub use records::{RecordSpool, TopicRecord};
pub use spool::{Row, Rows, Spool};
pub use table_metadata::Origin;

// Released names.
pub use self::{ImportOptions as Reading, Importer as Intake, split as pieces};

/// Writes rows as a file. Records whose values are no rows of their table are left out. Says how many were written.
pub fn write(rows: &mut Rows, origin: &Origin, format: Format, out: impl Write + Send) -> Result<u64> {
    let layout = Layout::of(&origin.settings, origin.partitions())?;
    match format {
        Format::JsonLines => json_lines::write(rows, layout.values, out),
        Format::Csv => csv::write(rows, layout.values, out),
        Format::Parquet => parquet::write(rows, &layout, origin, out),
    }?;
    Ok(rows.count())
}
