//! The table API without I/O: a typed [`Request`], its [`Reply`] or stream of [`Chunk`]s, and their JSON form.
//!
//! Every gateway decodes into these types. The JSON form is both the public HTTP API and the protocol between nodes.

#![forbid(unsafe_code)]

mod error;
mod reply;
mod request;
mod request_json;
mod search;
mod stream;
mod transaction;
mod watch;
mod write;

pub use error::ApiError;
pub use reply::{PAGE_BYTES, Page, Reply, TimedRow, Written};
pub use request::{Operation, Request, Table, reading};
pub use request_json::{MAX_BODY_BYTES, MAX_ROWS};
pub use search::{Output, Search, check_has_fields};
pub use stream::{Chunk, ChunkBuffer, Item};
pub use transaction::{Predicate, Read, Transaction};
pub use watch::Watch;
pub use write::{Change, Key, Payload, RowChange, Write, ttl};

/// Query parameters in their order. Values are bytes, because a key prefix need not be UTF-8.
pub type Params = Vec<(String, Vec<u8>)>;

/// Converts a parameter value that must be UTF-8.
pub fn text(value: Vec<u8>) -> model::Result<String> {
    String::from_utf8(value).map_err(|_| model::Error::invalid("a query parameter is not valid UTF-8"))
}
