//! Share group membership (KIP-932), and the list of partitions for which a group has share state.
//!
//! ```text
//! a subscription ─▶ initializing ─order─▶ initialized ─▶ group epoch ─assignor─▶ targets ─heartbeats─▶ members
//! ```
//!
//! Members share partitions, so there is no revocation. Delivery progress is not tracked here, but in each partition's
//! share state in `__share_group_state`.
//!
//! Invariant: a partition is assigned only after its share state is initialized. After that, only an admin request
//! reinitializes it.
//!
//! `heartbeat` handles the members' requests, and `rebalance` advances the group, using `assignor`. `state_partitions`
//! lists the partitions with share state, and `state_requests` initializes and deletes that state. `admin` and
//! `describe` implement the admin APIs.

mod admin;
mod assignor;
mod describe;
mod group;
mod heartbeat;
mod member;
mod rebalance;
mod seed;
mod state_partitions;
pub(super) mod state_requests;

pub(super) use group::ShareGroup;
pub use heartbeat::CheckedShareHeartbeat;
pub(super) use member::{CurrentAssignment, Profile};
pub(super) use rebalance::{remove_member, resume_timers};
pub use seed::ShareGroupSeed;
pub(super) use state_partitions::{StatePartitions, TopicEntry};
pub use state_requests::{StateChange, StateOrder};

/// The group type and protocol type of share groups.
pub(super) const SHARE_GROUP_TYPE: &str = "share";
