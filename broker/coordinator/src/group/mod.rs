//! The consumer group coordinator.
//!
//! One [`Shard`] coordinates every group whose id hashes to one partition of `__consumer_offsets`. It is a pure state
//! machine: requests, the results of its appends, and the time go in; [`Effect`]s come out, to be polled until there
//! are none. It never waits, never looks at a clock, and the same calls always give the same effects.
//!
//! Invariants:
//! - An offset becomes visible, and its commit is acknowledged, only after its record is below the high watermark.
//! - Append results are applied in append order, so of two commits to a partition the later one in the log wins, in
//!   whatever order the results arrive.
//! - Every token gets exactly one response.
//! - Replaying the committed records yields the same state as this shard's checkpoint.
//!
//! Each protocol has a folder: `classic`, `consumer`, `share`, `streams`. The last three use server-side assignment and
//! share the code in `assigned`, `persistence` (records, and rollback after a failed append), `topics` and
//! `group_error`. `offset_commit`, `offset_fetch`, `offset_delete` and `expiry` handle offsets; `admin` describes,
//! lists and deletes groups. `append_results` applies the results of appends, and `load` and `checkpoint` restore a
//! shard.

mod admin;
mod append_results;
mod appends;
mod assigned;
mod checkpoint;
mod classic;
mod config;
mod consumer;
mod consumer_protocol;
mod deletion;
mod expiry;
mod group_entry;
mod group_error;
mod load;
mod machine;
mod member_memory;
mod metrics;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_memory;
mod offsets;
mod persistence;
pub(crate) mod records;
mod ref_counts;
mod runtime;
mod shard;
mod share;
mod streams;
mod timers;
pub(crate) mod topics;
mod txn_offsets;

#[cfg(test)]
mod tests;

pub use appends::AppendId;
pub(crate) use assigned::epochs::JOINING_EPOCH;
pub use config::{GroupConfig, MAX_NAME_BYTES};
pub use consumer::{CheckedHeartbeat, Lookup, LookupResult};
pub use group_error::{GroupError, append_error};
pub use member_memory::MemberMemory;
pub(crate) use metrics::Events;
pub use metrics::{GroupMetrics, StateCounts};
pub use offset_memory::OffsetMemory;
pub use runtime::{Client, Effect, MetadataSource, Now, Response, Token, UuidSource};
pub use shard::Shard;
pub use share::{CheckedShareHeartbeat, ShareGroupSeed, StateChange, StateOrder};
pub use streams::CheckedStreamsHeartbeat;
pub use weir_settings::coordinators::{
    Assignor, Bounded, ConsumerConfig, Family, ShareGroupConfig, StreamsConfig, Timing,
};
