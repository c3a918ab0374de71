//! CSV: a line of names, then a line a row.
//!
//! Cells have no types, so a column has the one that all its cells fit: see [`cell::Guess`]. Who writes a file goes by the same
//! guess, and says `NAME:text` where it would be wrong.

mod cell;
mod column;
mod decimal;
mod header;
mod read;
mod write;

pub use cell::needs_guard;
pub use decimal::Decimal;
pub(crate) use header::Header;
pub(crate) use read::CsvReader;
pub(crate) use write::{write, write_records};

/// Behind the name of a column whose cells are text, whatever they look like.
const AS_TEXT: &str = ":text";
