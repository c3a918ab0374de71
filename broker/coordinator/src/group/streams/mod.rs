//! Streams groups (KIP-1071): the coordinator knows an application's topology, sees to its internal topics, and assigns its tasks.
//!
//! ```text
//! topology + the cluster's topics ─▶ layout: tasks, or what is wrong ─┐
//!                                          members come or go ────────┴▶ group epoch ─assignor─▶ targets ─heartbeats─▶ each member
//! ```
//!
//! Invariants: a task is made active at a member only while it is active at no other, be it assigned or still to be revoked. No
//! two threads of a process have the same task, active or as a standby: they share one directory for the task's state.
//!
//! `request` checks a heartbeat, `heartbeat` takes it, `rebalance` moves group and member on, with `assignor` and `reconcile`.
//! `topology` is what the application says of itself, `layout` what comes of that in this cluster, `internal_topics` asks for the
//! topics that are missing. `records` has what is stored, `offsets` says who may commit, `describe` what is to be seen.
//! `static_member` has the rules for instance ids, `topology_description` keeps the processor graph for display.
//!
//! As in Kafka 4.4 no warm-up tasks are assigned, and there are no regular expressions or changes of a group's topology.

mod assignor;
mod config;
mod describe;
mod group;
mod heartbeat;
mod internal_topics;
mod layout;
mod member;
pub(super) mod offsets;
mod rebalance;
mod reconcile;
pub(super) mod records;
mod request;
mod static_member;
mod topology;
mod topology_description;

#[cfg(test)]
mod tests;

pub use config::StreamsConfig;
pub(super) use group::StreamsGroup;
pub(super) use rebalance::{deadline_passed, resume};
pub use request::CheckedStreamsHeartbeat;

/// The type of these groups, and their protocol's.
pub(super) const STREAMS: &str = "streams";
