//! SQL queries over tables and topics.
//!
//! Invariant: only queries are parsed, and a query can access only its [`Source`]. A value that does not fit its
//! column's type is never dropped: the type is widened and the query restarts.
//!
//! `statement` splits text into statements on the connection's thread. All else runs on the [`Engine`]'s threads: `parse` reads a query,
//! `plan` opens its topics (`read`) and the `catalog`, `bind` gives it PostgreSQL's meaning as a `tree`, `execute` runs that with
//! DataFusion, `pushdown` chooses what is read, and `encode` writes the rows, as JSON or for [`postgres`].
//!
//! A `lookup` of a few rows skips DataFusion. If it is prepared and cheap, it also stays on the connection's thread.

#![forbid(unsafe_code)]

mod bind;
mod cancellation;
mod catalog;
mod command;
mod encode;
mod engine;
mod error;
mod execute;
mod job;
mod json;
mod lookup;
mod parse;
mod plan;
pub mod postgres;
mod pushdown;
mod read;
mod settings;
mod source;
mod statement;
mod tree;

pub use engine::{Engine, Limits};
pub use error::{Error, Fault, Result};
pub use execute::SpillSpace;
pub use source::PointReader;
pub use source::{At, Chunks, Record, Records, SharedRows, Source, Topic, Wanted};
pub use statement::MAX_QUERY_BYTES;
