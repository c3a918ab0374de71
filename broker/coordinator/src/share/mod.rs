//! What makes a topic a queue for a share group (KIP-932): who holds which record, and what has become of it.
//!
//! A partition's leader keeps a [`Queue`] for each group that reads it: records are locked for one consumer at a time, and accepted,
//! released or rejected. What is settled goes to the coordinator of `__share_group_state` ([`state`]), where the next leader finds it.
//! Locks are not stored: a new leader delivers again whatever was held. Who is in a group is the affair of [`crate::group`].
//!
//! All decisions are pure. [`read`] and [`dead_letters`] look into both tiers of a log, and wait for nothing but the disk.

mod config;
pub mod dead_letters;
pub mod queue;
pub mod read;
pub mod sessions;
pub mod state;

use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;

pub use config::{DEAD_LETTER_TOPIC, OFFSET_RESET, OffsetReset, Rules, ShareConfig};
pub use queue::Queue;
pub use state::Summary;

/// One partition, as one group reads it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The share group.
    pub group: Arc<str>,
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
}

/// As FindCoordinator names it. Its hash chooses the partition of `__share_group_state`.
impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let topic_id = node::topic_id::encode(self.topic_id);
        write!(f, "{}:{topic_id}:{}", self.group, self.partition)
    }
}

impl Key {
    /// Reads what [`Key`] prints. The group's name may have colons.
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

/// Why something was not done, for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The code.
    pub error: ResponseError,
    /// In words.
    pub message: String,
}

impl Refused {
    /// With words of its own.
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

// Released names.
pub use dead_letters as letters;
