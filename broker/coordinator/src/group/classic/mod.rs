//! Classic groups: the members gather in a generation, and one of them, the leader, assigns.
//!
//! How a group's life runs through the files: `join` lets members in, `rebalance` gathers them into a generation, `sync`
//! hands out the leader's assignment, `heartbeat` keeps and expires sessions, `leave` lets them go.

mod group;
pub(super) mod heartbeat;
pub(super) mod join;
mod leave;
pub(super) mod member;
pub(super) mod rebalance;
pub(super) mod static_member;
pub(super) mod sync;

pub(super) use group::{ClassicGroup, PendingJoin, State};
