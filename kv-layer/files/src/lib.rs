//! Exports and imports table rows as JSON Lines, CSV and Parquet.
//!
//! Both directions go through a [`Spool`], a temporary file that keeps the latest record of each key. So an export
//! knows all columns before it writes the first row, and an import validates all rows before it writes any.
//!
//! Invariant: [`read()`] returns exactly the rows that [`write()`] wrote. Malformed files never cause a panic.

#![forbid(unsafe_code)]

/// Returns an [`Error::File`].
macro_rules! bail {
    ($($message:tt)+) => {
        return Err($crate::Error::File(format!($($message)+)))
    };
}

pub mod columns;
mod csv;
mod dedup;
mod details;
mod error;
mod field;
mod field_types;
mod format;
mod import;
mod json;
mod json_lines;
mod layout;
mod parquet;
pub mod parquet_types;
pub mod parquet_writer;
mod records;
mod scratch;
pub mod snapshots;
pub mod split;
mod spool;
mod table_metadata;
mod text_file;

#[cfg(test)]
mod tests;

use std::io::Write;

pub use csv::{Decimal, Totals, needs_guard};
pub use details::{Base64, Details, Header, is_exempt_from_ttl};
pub use error::{At, Error, Result, listed, quoted};
pub use field::Field;
pub use field_types::FieldTypes;
pub use format::Format;
pub use import::{Destination, Fallback, ImportOptions, Importer, KeySpellings, Positions, Read, SourceColumn};
pub use layout::{Layout, Settings, has_schemas};
pub use records::{RecordSpool, TopicRecord};
pub use spool::{Row, Rows, Spool};
pub use table_metadata::Origin;

/// Exports rows to a file and returns their count. Skips records whose values are not valid rows of the table.
pub fn write(rows: &mut Rows, origin: &Origin, format: Format, out: impl Write + Send) -> Result<u64> {
    let layout = Layout::of(&origin.settings, origin.partitions())?;
    match format {
        Format::JsonLines => json_lines::write(rows, layout.values, out),
        Format::Csv => csv::write(rows, layout.values, out),
        Format::Parquet => parquet::write(rows, &layout, origin, out),
    }?;
    Ok(rows.count())
}
