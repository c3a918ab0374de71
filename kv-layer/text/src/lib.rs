//! Full-text indexes: which rows have which words, by tantivy, in memory.
//!
//! Nothing here starts a thread or touches a file, and nothing changes once it is made: a [`Builder`] makes a [`Segment`], and a
//! [`Shelf`] merges segments into new ones. So a search needs no lock, and whoever has a disk keeps a segment there as bytes.
//! What a word is, and what it is worth, says the crate `model`: searches without an index must agree.

#![forbid(unsafe_code)]

mod encoding;
mod segment;
mod segment_set;
#[cfg(test)]
mod tests;

pub use segment::{Builder, Mark, Segment};
pub use segment_set::Shelf;

use model::Error;

fn broken(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("text index error: {error}"))
}
