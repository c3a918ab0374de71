//! The part of the remote log's state that Raft replicates: the manifest's id and a fixed-size summary.
//!
//! ```text
//! version u8 = 1 | manifest id | enabled u8 | has uploaded u8 | log start i64 | its epoch i32 | all extent | first extent | last batch
//! ```
//!
//! The round comes first, so a newer pointer compares greater bytewise. Decoding ignores further bytes. A leader appends
//! `H` to tell replicas to hold their local segments.

use crate::codec::{Encodable, encode_fields};
use crate::{Extent, LastBatch, ObjectId};

const VERSION: u8 = 1;

/// A summary of a partition's remote log, which serves most queries without a request to the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pointer {
    pub manifest: ObjectId,
    /// `false` after tiering was disabled, in which case there are no segments.
    pub is_enabled: bool,
    /// Whether a segment was uploaded since tiering was enabled.
    pub has_uploaded: bool,
    /// The log start offset when the manifest was written.
    pub log_start: i64,
    /// The leader epoch at the log start offset, or -1 if there is none.
    pub log_start_epoch: i32,
    /// The combined extent of all segments.
    pub all: Extent,
    /// The first segment.
    pub first: Extent,
    /// The batch that ends at the remote end.
    pub last_batch: LastBatch,
}

impl Pointer {
    /// The remote end: every offset from the log start up to this one is in the store.
    pub fn end(&self) -> i64 {
        self.all.end
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        self.put(&mut out);
        out
    }

    /// Returns `None` if `bytes` is not an encoded pointer.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Self::get(&mut bytes.strip_prefix(&[VERSION])?)
    }
}

encode_fields!(Pointer: manifest, is_enabled, has_uploaded, log_start, log_start_epoch, all, first, last_batch);
