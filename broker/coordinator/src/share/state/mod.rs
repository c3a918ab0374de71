//! The share coordinator: stores each [`Key`](super::Key)'s start offset and the delivery state of later records.
//!
//! One [`Shard`] has the keys that hash to one partition of `__share_group_state`. It is a pure [`Machine`](crate::machine::Machine).
//!
//! Invariants:
//! - A change is acknowledged after its record is committed. A key has one change in flight; later requests are queued
//!   in order.
//! - Each record is a full snapshot, so the topic is compacted like the other coordinators' topics. Kafka's update
//!   records can be read.
//! - A leader's read fences all earlier leaders, and a reinitialization fences the readers of the old state.
//! - A completed delivery is undone only by a reinitialization or the loss of its records ([`EpochEnd`]), never by a
//!   late write.
//! - An initialization or deletion that arrives after a newer initialization has no effect ([`OrderId`]).

mod fence;
mod machine;
mod partition_state;
pub(crate) mod record;
mod shard;

#[cfg(test)]
mod tests;

use kafka_protocol::ResponseError;

pub use fence::{EpochEnd, Fence, OrderId};
pub use partition_state::{Span, Stored, Summary, UNSET};
pub use shard::{Reply, Shard, StateRequest};

/// Whether a write failed permanently, because the writer no longer owns the state.
pub fn is_final(error: ResponseError) -> bool {
    use ResponseError::{FencedLeaderEpoch, FencedStateEpoch, InvalidRequest, UnknownTopicOrPartition};
    matches!(
        error,
        FencedLeaderEpoch | FencedStateEpoch | InvalidRequest | UnknownTopicOrPartition
    )
}
