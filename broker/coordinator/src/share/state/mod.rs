//! The share coordinator: keeps for each [`Key`](super::Key) where the group stands, and what is settled beyond.
//!
//! One [`Shard`] has the keys that hash to one partition of `__share_group_state`. It is a pure [`Machine`](crate::machine::Machine).
//!
//! Invariants:
//! - A change is answered when its record is committed. A key has one change under way; what is asked meanwhile waits in its order.
//! - Each record is a whole snapshot, so the topic is compacted like those of the other coordinators. Kafka's updates are read.
//! - A leader that has read a state fences all earlier ones, and a state that was initialized anew fences who read the old one.
//! - Only a new initialization takes back what is settled, or the loss of its records ([`EpochEnd`]). A late write never does.
//! - An initialization or deletion that arrives after a later order's initialization changes nothing ([`OrderId`]).

mod fence;
mod load;
mod partition_state;
pub(crate) mod record;
mod shard;

#[cfg(test)]
mod tests;

use kafka_protocol::ResponseError;

pub use fence::{EpochEnd, Fence, OrderId};
pub use partition_state::{Span, Stored, Summary, UNSET};
pub use shard::{Reply, Shard, StateRequest};

/// Whether a write was refused because the state is not its writer's any more.
pub fn is_final(error: ResponseError) -> bool {
    use ResponseError::{FencedLeaderEpoch, FencedStateEpoch, InvalidRequest, UnknownTopicOrPartition};
    matches!(
        error,
        FencedLeaderEpoch | FencedStateEpoch | InvalidRequest | UnknownTopicOrPartition
    )
}

// Released names.
pub use StateRequest as Ask;
