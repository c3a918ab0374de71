//! A consumer without a group, which reads many partitions concurrently from given offsets.
//!
//! Invariant: each partition's records are delivered once and in order. At most [`MAX_WAITING`] partition responses are
//! buffered, each limited to [`FetchOptions::max_bytes`] or one larger batch. At most [`MAX_DECODING`] are decoded at a
//! time, each holding only one decompressed batch and a few chunks of records.

mod decode;
mod fetcher;

pub use decode::Decoded;
pub use fetcher::{Chunk, Consumer, Position};

use std::time::Duration;

/// Maximum number of buffered partition responses.
pub const MAX_WAITING: usize = 8;

/// Maximum number of partition responses decoded concurrently.
pub const MAX_DECODING: usize = 4;

#[derive(Debug, Clone)]
pub struct FetchOptions {
    /// Use the `read_committed` isolation level.
    pub committed: bool,
    /// How long a broker waits for new records.
    pub max_wait: Duration,
    /// Like `fetch.max.bytes`.
    pub max_bytes: i32,
    /// Like `max.partition.fetch.bytes`.
    pub partition_max_bytes: i32,
    /// If a partition fails, read the other partitions to their end before returning the error.
    pub finish_others: bool,
    /// Topics to watch for new partitions, which are read from the beginning.
    pub growing: Vec<String>,
}

impl Default for FetchOptions {
    fn default() -> Self {
        FetchOptions {
            committed: true,
            max_wait: Duration::from_millis(500),
            max_bytes: 16 << 20,
            partition_max_bytes: 4 << 20,
            finish_others: false,
            growing: Vec::new(),
        }
    }
}
