//! The members of share groups (KIP-932), and the partitions that such a group has a state of.
//!
//! ```text
//! a subscription ─▶ initializing ─order─▶ initialized ─▶ group epoch ─assignor─▶ targets ─heartbeats─▶ members
//! ```
//!
//! Members share partitions, so nobody has to give one up before another gets it. What is delivered of a partition is not known
//! here, but in its state in `__share_group_state`.
//!
//! Invariant: a partition is assigned only once its state is made. From then on nobody but an administrator makes it anew.
//!
//! `heartbeat` takes the members' requests, `rebalance` moves the group on, with `assignor`. `state_partitions` lists the
//! partitions that have a state, `state_requests` has states made and deleted, `admin` does that for administrators, `describe`
//! says what is to be seen.

mod admin;
mod assignor;
mod config;
mod describe;
mod group;
mod heartbeat;
mod member;
mod rebalance;
mod seed;
mod state_partitions;
pub(super) mod state_requests;

pub use config::ShareGroupConfig;
pub(super) use group::ShareGroup;
pub use heartbeat::CheckedShareHeartbeat;
pub(super) use member::{Current, Profile};
pub(super) use rebalance::{deadline_passed, resume};
pub use seed::ShareGroupSeed;
pub(super) use state_partitions::{Listed, States};
pub use state_requests::{StateChange, StateOrder};

/// The type of such groups, and of their protocol.
pub(super) const SHARE: &str = "share";
