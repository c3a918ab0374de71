//! Classic groups: the members join a generation, and the group leader computes the assignment.
//!
//! `join` admits members, `rebalance` forms a generation, `sync` distributes the leader's assignment, `heartbeat`
//! renews and expires sessions, and `leave` removes members.

mod group;
pub(super) mod heartbeat;
pub(super) mod join;
mod leave;
pub(super) mod member;
pub(super) mod rebalance;
pub(super) mod static_member;
pub(super) mod sync;

pub(super) use group::{ClassicGroup, PendingJoin, State};
