//! A topic's records as an Apache Iceberg table, in version 2 of its format.
//!
//! An [`Appender`] reads the topic. `rows` makes a Parquet file of its records, with columns for their fields; `table` commits that.
//!
//! Invariant: a snapshot has each committed record before the offsets that it names once, and no other. Both become visible by the
//! making of one file, which fails where that file is there already.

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
