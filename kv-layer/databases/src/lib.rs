//! Rows in SQL databases: SQLite, PostgreSQL and MySQL.
//!
//! A [`Sink`] writes rows to a table of theirs, a [`Source`] reads them. Both go by what the database says of its columns.
//!
//! Invariants: rows and the [`Position`] that they are of change in one transaction, and only from the position that their writer has
//! seen. Users' values reach a database as parameters and their names in quotes. No message has a password.

#![forbid(unsafe_code)]

/// Returns an [`Error::Wrong`] with a formatted message.
macro_rules! bail {
    ($($message:tt)+) => { return Err($crate::Error::Wrong(format!($($message)+))) };
}

mod address;
mod catalog;
mod column_type;
mod dialect;
mod error;
mod export;
mod import;
mod session;
mod tls;
mod value;

#[cfg(test)]
mod tests;

pub use address::{Address, TableAddress};
pub use error::{Error, Result};
pub use export::{Extent, Position, Sink, WriteOptions, WriteResult};
pub use import::{PollRange, Source, Watermark, Watermarks, changed, count_missing};

// Released names.
pub use self::{
    PollRange as Reach, TableAddress as Theirs, Watermark as Mark, Watermarks as Marks, WriteOptions as Writing,
    WriteResult as Written,
};
