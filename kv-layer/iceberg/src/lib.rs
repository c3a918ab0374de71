//! Exports a topic's records to an Apache Iceberg table (format version 2).
//!
//! An [`Appender`] reads the topic. `rows` writes its records to a Parquet file with a column per field, and `table`
//! commits that file.
//!
//! Invariant: a snapshot contains exactly the committed records below its checkpoint offsets, each once. Data and
//! offsets become visible together through the creation of one metadata file, which fails if that file already exists.

#![forbid(unsafe_code)]

/// Returns an [`Error::Refused`] with a formatted message.
macro_rules! bail {
    ($($message:tt)+) => { return Err($crate::Error::Refused(format!($($message)+))) };
}

mod append;
mod catalog;
mod checkpoint;
mod error;
mod rows;
mod table;
mod values;

pub use append::{Appended, Appender, Event, Options};
pub use catalog::Catalog;
pub use error::{Error, Result};
pub use rows::Declared;
pub use values::Values;
pub use values::load_registry;
