//! The data structures through which a table finds the records of its log: index blocks, offset sets, batch caches, segment file
//! numbers, and the log fingerprint of saved files. None of them needs a node.
//!
//! Only `weir-tables` uses this crate. It has no stable API.

#![forbid(unsafe_code)]

mod append_cache;
mod batch_cache;
mod blocks;
mod live_offsets;
mod segment_files;
mod sidecar;

use model::Error;

#[doc(hidden)]
pub use append_cache::{AppendCache, CachedBatch};
#[doc(hidden)]
pub use batch_cache::{BatchCache, CacheOwner, DecompressedBatch, decompress_records};
#[doc(hidden)]
pub use blocks::{Blocks, encoding::MAX_CHUNK_OVERSHOOT_BYTES, run::Chunk, run::Run};
#[doc(hidden)]
pub use live_offsets::LiveOffsets;
#[doc(hidden)]
pub use segment_files::{FileList, SegmentFiles};
#[doc(hidden)]
pub use sidecar::{LastBatch, check_free_space, checksum, finish_file};

/// The length of the encoded key hash that ends each index entry.
#[doc(hidden)]
pub const HASH_LEN: usize = 11;

/// Converts a disk or log error into the error that clients see.
#[doc(hidden)]
pub fn unavailable(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(error.to_string())
}
