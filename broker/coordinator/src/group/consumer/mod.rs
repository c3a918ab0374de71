//! Consumer groups (KIP-848): the coordinator computes a target assignment, and each member reconciles through its own
//! heartbeats.
//!
//! ```text
//! members or topics change ─▶ group epoch ─assignor─▶ targets, of that epoch ─heartbeats─▶ each member: revokes, gets the
//!                                                                                          epoch, gets freed partitions
//! ```
//!
//! Invariant: a partition is assigned to a member only if no other member owns it, including partitions pending
//! revocation.
//!
//! `heartbeat` handles the requests, and `rebalance` advances the group and its members, using `assignors` and
//! `reconcile`. `regex` resolves regex subscriptions. `classic_members` serves classic-protocol members, and
//! `migration` upgrades and downgrades groups. `describe` implements ConsumerGroupDescribe.

mod assignors;
pub(super) mod classic_members;
mod describe;
mod group;
mod heartbeat;
mod member;
pub(super) mod migration;
mod rebalance;
mod reconcile;
mod regex;
mod subscriptions;

pub(super) use group::ConsumerGroup;
pub use heartbeat::CheckedHeartbeat;
pub(super) use member::{ClassicProfile, CurrentAssignment, OwnedPartitions, Profile};
pub(super) use rebalance::{remove_members, resume_deadlines};
pub use regex::{Lookup, LookupResult};
pub(super) use subscriptions::{ResolvedRegex, Subscription};
