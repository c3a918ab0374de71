//! The log cleaner: retains the latest record of each key, and tombstones until their delete horizon.
//!
//! [`dirty_ratio`] selects the range to clean, [`OffsetMap`] holds the latest offset of each key, [`Filter`] decides
//! which records are retained, and [`segment_groups`] which segments are merged. [`Clean`] uses them to run one
//! compaction round in steps. The log's owner then swaps in the cleaned segments: see [`crate::log::Replacement`].
//!
//! Invariants:
//! - nothing at or above the round's end is touched; that end is at most the high watermark, the last stable offset and
//!   the active segment's base offset;
//! - aborted records are removed without being mapped; once a transaction has no batches left, its marker expires like
//!   a tombstone;
//! - a record is superseded only by a later one in the offset map, so an interrupted or partial round never loses a
//!   key's latest record;
//! - segment groups are replaced oldest first, so a tombstone outlives the records it deletes;
//! - offsets never change: a batch keeps its base and last offset, and removed records leave gaps.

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
