//! The members of share groups (KIP-932), and the partitions that such a group has a state of.
//!
//! ```text
//! a subscription ─▶ initializing ─order─▶ initialized ─▶ group epoch ─assignor─▶ targets ─heartbeats─▶ members
//! ```
//!
//! Members share partitions, so nobody has to give one up before another gets it. What is delivered of a partition is not known here,
//! but in its state in `__share_group_state`.
//!
//! Invariant: a partition is assigned only once its state is made. From then on nobody but an administrator makes it anew.
//!
//! `heartbeat` takes the members' requests, `advance` moves the group on, with `assignor`. `states` lists the partitions that have a
//! state, `orders` has states made and deleted, `admin` does that for administrators, `describe` says what is to be seen.

mod admin;
mod advance;
mod assignor;
mod config;
mod describe;
mod group;
mod heartbeat;
mod member;
pub(super) mod orders;
mod seed;
mod states;

pub(super) use advance::{deadline_passed, resume};
pub use config::ShareGroupConfig;
pub(super) use group::ShareGroup;
pub use heartbeat::CheckedShareHeartbeat;
pub(super) use member::{Current, Profile};
pub use orders::{StateChange, StateOrder};
pub use seed::ShareGroupSeed;
pub(super) use states::{Listed, States};

/// The type of such groups, and of their protocol.
pub(super) const SHARE: &str = "share";
