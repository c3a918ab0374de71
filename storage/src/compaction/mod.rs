//! The log cleaner: of each key the latest record stays, and tombstones until their time.
//!
//! Decisions and bytes, apart from the log's own files: what is to be cleaned ([`dirty_ratio`]), the latest offset of each key
//! ([`OffsetMap`]), which records of a batch stay ([`Filter`]), which segments become one ([`segment_groups`]); and [`Clean`], which
//! does one round over one log with them, in steps. That a cleaned segment takes the place of the old ones is the log's
//! and its owner's part: see [`crate::log::Replacement`].
//!
//! Invariants:
//! - nothing at or above the round's end is touched, which is at or below the high watermark, below the active segment, and
//!   at or below the last stable offset;
//! - records of aborted transactions are not mapped, and go; a marker goes as a tombstone does, once its transaction has no batch left;
//! - of a key's records, those below the latest one that the round has mapped go, and that one stays. So a round that was
//!   broken off anywhere, or that mapped a part only, loses no key's latest record;
//! - groups of segments are replaced from the log's beginning on: where a tombstone goes, what it deletes is gone before it;
//! - offsets never change: a batch keeps its base offset and its last offset, so what is left has gaps.

mod clean;
mod dirty_ratio;
mod idempotency_hold;
mod offset_map;
mod retain_records;
mod segment_groups;
#[cfg(test)]
mod tests;
mod transactions;

pub use clean::{Clean, CleanError, CleanOptions, CleanStats, Progress};
pub use dirty_ratio::{Choice, CompactionConfig, SegmentFacts, choose};
pub use idempotency_hold::{KEEP_HEADER, KEEP_MS};
pub use offset_map::{BYTES_PER_KEY, KeyHash, OffsetMap};
pub use retain_records::{Filter, Filtered, LastBatch};
pub use segment_groups::{SegmentSize, group};
