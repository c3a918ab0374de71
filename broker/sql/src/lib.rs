//! Questions in SQL, over tables and topics.
//!
//! Invariant: nothing but a query is ever parsed, and it reaches nothing but its [`Source`]. A value that does not fit its column is
//! never left out or rounded: the column becomes wider, and the query begins anew.
//!
//! The way of a query: `statement` cuts text into statements, on the connection's thread. All else is done on the threads of the
//! [`Engine`]: `dialect` turns PostgreSQL's forms into DataFusion's, `plan` opens the topics (`read`) and the `catalog`, `pushdown` chooses what
//! is read of them, and `encode` writes the rows, as JSON or for [`postgres`].

#![forbid(unsafe_code)]

mod arithmetic;
mod catalog;
mod dialect;
mod encode;
mod engine;
mod error;
mod job;
mod join_cancellation;
mod json;
mod memory;
mod plan;
pub mod postgres;
mod pushdown;
mod read;
mod settings;
mod source;
mod statement;
mod types;

pub use engine::{Engine, Limits};
pub use error::{Error, Fault, Result};
pub use source::{At, Chunks, Record, Records, SharedRows, Source, Topic, Wanted};
pub use statement::MAX_QUERY_BYTES;
