//! Exports rows to and imports rows from SQLite, PostgreSQL and MySQL.
//!
//! A [`Sink`] writes to an external table, and a [`Source`] reads from one. Both take the column types from the
//! database's catalog.
//!
//! Invariants: rows and their [`Position`] are updated in one transaction, and only if the position is still the one
//! that the writer read. User values are always bound as parameters, and identifiers are always quoted. No message
//! contains a password.

#![forbid(unsafe_code)]

/// Returns an [`Error::Wrong`] with a formatted message.
macro_rules! bail {
    ($($message:tt)+) => { return Err($crate::Error::Wrong(format!($($message)+))) };
}

mod address;
mod catalog;
mod column_type;
mod declared;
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
