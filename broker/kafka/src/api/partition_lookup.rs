//! Looks up the partitions in a request, and maps those that are not on this broker to Kafka errors.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use node::{Isolation, Located, Partition, TopicKey};
use uuid::Uuid;

/// A topic as a request names it, whose versions do so by name or by id.
pub(super) fn key(name: &str, id: Uuid, is_by_id: bool) -> TopicKey<'_> {
    match is_by_id {
        true => TopicKey::Id(id),
        false => TopicKey::Name(name),
    }
}

/// The partition, if this broker has it, or why not. A topic is not known by the name, or by the id, that the client gave.
/// While its disk hangs it is refused, because the request would hang too, and take a thread with it.
pub(super) fn here<'a>(located: Located<'a>, topic: TopicKey<'_>) -> Result<&'a Arc<Partition>, ResponseError> {
    match (located, topic) {
        (Located::Here(partition), _) if partition.dir().is_blocked() => Err(ResponseError::KafkaStorageError),
        (Located::Here(partition), _) => Ok(partition),
        (Located::Elsewhere(_), _) => Err(ResponseError::NotLeaderOrFollower),
        (Located::NoTopic, TopicKey::Id(_)) => Err(ResponseError::UnknownTopicId),
        (Located::NoTopic | Located::NoPartition, _) => Err(ResponseError::UnknownTopicOrPartition),
    }
}

/// A request's `isolation_level`; `None` for one that there is not.
pub(super) fn isolation_of(level: i8) -> Option<Isolation> {
    match level {
        0 => Some(Isolation::Uncommitted),
        1 => Some(Isolation::Committed),
        _ => None,
    }
}
