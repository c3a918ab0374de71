//! Consumer groups (KIP-848): the coordinator assigns, and each member moves to its share by its own heartbeats.
//!
//! ```text
//! members or topics change ─▶ group epoch ─assignor─▶ targets, of that epoch ─heartbeats─▶ each member: revokes, gets the
//!                                                                                          epoch, gets what others let go
//! ```
//!
//! Invariant: a partition is given to a member only while no other holds it, be it assigned or still to be revoked.
//!
//! `heartbeat` takes the requests, `rebalance` moves group and member on, with `assignors` and `reconcile`. `regex` finds the
//! topics of regular expressions. `classic_members` serves members of the classic protocol in such a group, `migration` turns
//! one kind of group into the other. `offsets` says who may commit, `describe` what is to be seen.

mod assignors;
pub(super) mod classic_members;
mod config;
mod describe;
mod group;
mod heartbeat;
mod member;
pub(super) mod migration;
pub(super) mod offsets;
mod rebalance;
mod reconcile;
mod regex;
mod subscriptions;

pub use assignors::Assignor;
pub use config::ConsumerConfig;
pub(super) use group::ConsumerGroup;
pub use heartbeat::CheckedHeartbeat;
pub(super) use member::{ClassicProfile, Current, Held, Profile};
pub(super) use rebalance::{deadline_passed, resume};
pub use regex::{Lookup, LookupResult};
pub(super) use subscriptions::{Resolved, Subscription};
