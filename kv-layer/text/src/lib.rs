//! In-memory full-text indexes, built on tantivy.
//!
//! This crate starts no threads and does no I/O. Segments are immutable: a [`Builder`] creates a [`Segment`], and a
//! [`SegmentSet`] merges segments into new ones. Searches therefore need no lock, and the caller can persist a segment as
//! bytes. Tokenization and scoring live in the `model` crate, because searches without an index must give the same
//! results.

#![forbid(unsafe_code)]

mod encoding;
mod segment;
mod segment_set;
#[cfg(test)]
mod tests;

pub use segment::{Builder, Mark, Segment};
pub use segment_set::SegmentSet;

use model::Error;

fn index_error(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("text index error: {error}"))
}
