//! The consumer group coordinator.
//!
//! One [`Shard`] coordinates every group whose id hashes to one partition of `__consumer_offsets`. It is a pure state
//! machine: requests, the results of its appends, and the time go in; [`Effect`]s come out, to be polled until there
//! are none. It never waits, never looks at a clock, and the same calls always give the same effects.
//!
//! Invariants:
//! - An offset is shown, and its commit answered, only once its record is committed (below the high watermark).
//! - The results of appends take effect in the order of the appends, so of two commits to a partition the one that is
//!   later in the log wins, whenever the answers come.
//! - Every token gets exactly one response.
//! - What a new shard learns by replaying the committed records is what this one would write into a checkpoint.
//!
//! Each protocol has a folder: `classic`, `consumer`, `share`, `streams`. In the last three the coordinator assigns, and what is
//! the same in them is in `assigned`; they rest on `persistence` (records, and what a failed append takes back), `topics` and
//! `group_error`. `offset_commit`, `offset_fetch`, `offset_delete` and `expiry` deal with offsets, `admin` with describing, listing
//! and deleting groups. `append_results` takes the results of appends, `load` and `checkpoint` bring a shard up.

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
mod errors;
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
mod runtime;
mod shard;
mod share;
mod streams;
mod timers;
mod topics;
mod txn_offsets;

#[cfg(test)]
mod tests;

pub use appends::AppendId;
pub use assigned::Family;
pub(crate) use assigned::epochs::JOINING_EPOCH;
pub use assigned::timing::{Bounded, Timing};
pub use config::GroupConfig;
pub use config::MAX_NAME_BYTES;
pub use consumer::{Assignor, CheckedHeartbeat, ConsumerConfig, Lookup, LookupResult};
pub use errors::append_error;
pub use group_error::GroupError;
pub use member_memory::MemberMemory;
pub use metrics::{GroupMetrics, StateCounts};
pub use offset_memory::OffsetMemory;
pub use runtime::{Client, Effect, MetadataSource, Now, Response, Token, UuidSource};
pub use shard::Shard;
pub use share::{CheckedShareHeartbeat, ShareGroupConfig, ShareGroupSeed, StateChange, StateOrder};
pub use streams::{CheckedStreamsHeartbeat, StreamsConfig};

// Released names.
pub use GroupError as Refusal;
