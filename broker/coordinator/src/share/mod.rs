//! Queue semantics for share groups (KIP-932): record locks and delivery state.
//!
//! A partition's leader keeps a [`Queue`] for each group that reads it. A record is locked for one consumer at a time,
//! which accepts, releases or rejects it. Outcomes are saved to the share coordinator ([`state`]), from which the next
//! leader loads them. Locks are not saved, so a new leader redelivers acquired records. Group membership is in
//! [`crate::group`].
//!
//! All decisions are pure. [`read`] and [`dead_letters`] read the local and remote log, and block only on the disk.

pub mod dead_letters;
pub mod queue;
pub mod read;
pub mod sessions;
pub mod state;

use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;

pub use queue::Queue;
pub use state::Summary;
pub use weir_settings::coordinators::{DEAD_LETTER_TOPIC, OFFSET_RESET, OffsetReset, Rules, ShareConfig};

/// Identifies a share-partition: one partition as consumed by one share group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub group: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

/// The FindCoordinator key. Its hash selects the partition of `__share_group_state`.
impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let topic_id = node::topic_id::encode(self.topic_id);
        write!(f, "{}:{topic_id}:{}", self.group, self.partition)
    }
}

impl Key {
    /// Parses the `Display` form. The group id may contain colons.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic_id) = rest.rsplit_once(':').filter(|(group, _)| !group.trim().is_empty())?;
        Some(Key {
            group: group.into(),
            topic_id: node::topic_id::decode(topic_id)?,
            partition: partition.parse().ok()?,
        })
    }
}

/// An error code and message for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    pub error: ResponseError,
    pub message: String,
}

impl Refused {
    /// Creates an error with a custom message.
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        let message = message.into();
        Refused { error, message }
    }
}

impl From<ResponseError> for Refused {
    fn from(error: ResponseError) -> Self {
        let message = match error {
            ResponseError::ShareSessionNotFound => "Share session not found. Fetch with epoch 0 to open one.",
            ResponseError::InvalidShareSessionEpoch => "The share session epoch is not the expected one.",
            ResponseError::ShareSessionLimitReached => "The limit on share sessions or their partitions is reached.",
            ResponseError::UnknownTopicId => "Unknown topic id.",
            ResponseError::UnknownTopicOrPartition => "The partition does not exist.",
            ResponseError::NotLeaderOrFollower => "This broker is not the partition's leader.",
            ResponseError::FencedLeaderEpoch => "The partition has a newer leader.",
            _ => return Refused::new(error, error.to_string()),
        };
        Refused::new(error, message)
    }
}
