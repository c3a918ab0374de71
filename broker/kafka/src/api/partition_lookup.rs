//! Looks up the partitions in a request, and maps those that are not on this broker to Kafka errors.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use node::{Isolation, Located, Partition, TopicKey};
use uuid::Uuid;

/// Identifies a topic by name or by id, depending on the request version.
pub(super) fn topic_key(name: &str, id: Uuid, is_by_id: bool) -> TopicKey<'_> {
    match is_by_id {
        true => TopicKey::Id(id),
        false => TopicKey::Name(name),
    }
}

/// Returns the local partition, or the Kafka error for its absence. Rejects a partition whose disk is stalled, because
/// the request would block a thread.
pub(super) fn require_local<'a>(
    located: Located<'a>,
    topic: TopicKey<'_>,
) -> Result<&'a Arc<Partition>, ResponseError> {
    match (located, topic) {
        (Located::Here(partition), _) if partition.dir().is_blocked() => Err(ResponseError::KafkaStorageError),
        (Located::Here(partition), _) => Ok(partition),
        (Located::Elsewhere(_), _) => Err(ResponseError::NotLeaderOrFollower),
        (Located::NoTopic, TopicKey::Id(_)) => Err(ResponseError::UnknownTopicId),
        (Located::NoTopic | Located::NoPartition, _) => Err(ResponseError::UnknownTopicOrPartition),
    }
}

/// Parses a request's `isolation_level`; `None` if it is invalid.
pub(super) fn isolation_of(level: i8) -> Option<Isolation> {
    match level {
        0 => Some(Isolation::Uncommitted),
        1 => Some(Isolation::Committed),
        _ => None,
    }
}
