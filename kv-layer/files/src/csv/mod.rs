//! CSV: a header line, then one line per row.
//!
//! Cells are untyped, so a column's type is inferred from all its cells: see [`cell::TypeGuess`]. The writer runs the same
//! inference, and names a column `NAME:text` if the result would be wrong.

mod cell;
mod column;
mod decimal;
mod header;
mod read;
mod totals;
mod write;

pub use cell::needs_guard;
pub use decimal::Decimal;
pub(crate) use header::Header;
pub(crate) use read::CsvReader;
pub use totals::Totals;
pub(crate) use write::{write, write_records};

/// Header suffix that makes a column text and disables type inference.
const TEXT_SUFFIX: &str = ":text";
