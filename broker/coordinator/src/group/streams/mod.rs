//! Streams groups (KIP-1071): the coordinator stores an application's topology, creates its internal topics, and
//! assigns its tasks.
//!
//! ```text
//! topology + the cluster's topics ─▶ layout: tasks, or what is wrong ─┐
//!                                          members join or leave ─────┴▶ group epoch ─assignor─▶ targets ─heartbeats─▶ each member
//! ```
//!
//! Invariants: a task becomes active on a member only if it is active on no other, including tasks pending revocation.
//! No two threads of a process have the same task, active or standby, because they share its state directory.
//!
//! `request` validates a heartbeat, `heartbeat` handles it, and `rebalance` advances the group and its members, using
//! `assignor` and `reconcile`. `topology` is the application's topology, `layout` derives task and partition counts
//! from it, and `internal_topics` requests the missing topics. `records` has the stored formats, and `describe`
//! implements StreamsGroupDescribe. `static_member` has the rules for instance ids, and
//! `topology_description` keeps the processor graph for display.
//!
//! As in Kafka 4.4 no warm-up tasks are assigned, and there are no regular expressions or changes of a group's topology.

mod assignor;
mod describe;
mod group;
mod heartbeat;
mod internal_topics;
mod layout;
mod member;
mod rebalance;
mod reconcile;
pub(super) mod records;
mod request;
mod static_member;
pub(super) mod status_code;
mod topology;
mod topology_description;

#[cfg(test)]
mod tests;

pub(super) use group::StreamsGroup;
pub(super) use rebalance::{remove_member, resume_deadlines};
pub use request::CheckedStreamsHeartbeat;

/// The group type and protocol type of streams groups.
pub(super) const STREAMS_GROUP_TYPE: &str = "streams";
