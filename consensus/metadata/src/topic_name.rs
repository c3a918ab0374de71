//! Which names a topic may have, and which topics are the broker's own (Kafka's `Topic`).

/// Committed offsets and groups.
pub const CONSUMER_OFFSETS_TOPIC: &str = "__consumer_offsets";
/// States of transactions.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// Where share groups stand in their partitions.
pub const SHARE_GROUP_STATE_TOPIC: &str = "__share_group_state";
/// What is decided of commits over several tables, until all of it is in them.
pub const TABLE_COMMITS_TOPIC: &str = "__table_commits";
/// The metadata's own log. It is no topic of the image, and none may take its name.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";
/// The longest name of a topic, in bytes: with the partition and a suffix it must still be the name of a directory.
pub const MAX_TOPIC_NAME_LEN: usize = 249;

/// Why a name cannot be a topic's. Scripts look for "is invalid", as Kafka says.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTopicName {
    /// It is empty.
    #[error("Topic name is invalid: it must not be empty.")]
    Empty,
    /// It is `.` or `..`, which no directory can be named.
    #[error("Topic name is invalid: '{name}' is not allowed.")]
    Dots {
        /// The name.
        name: String,
    },
    /// It is longer than [`MAX_TOPIC_NAME_LEN`].
    #[error("Topic name is invalid: it has {len} characters, but at most {MAX_TOPIC_NAME_LEN} are allowed.")]
    TooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// It has a character that is not allowed.
    #[error("Topic name is invalid: '{name}' has characters other than ASCII alphanumerics, '.', '_' and '-'.")]
    Character {
        /// The name.
        name: String,
    },
}

/// Whether a topic may have this name.
pub fn validate_topic_name(name: &str) -> Result<(), InvalidTopicName> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    match name {
        "" => Err(InvalidTopicName::Empty),
        "." | ".." => Err(InvalidTopicName::Dots { name: name.to_owned() }),
        _ if name.len() > MAX_TOPIC_NAME_LEN => Err(InvalidTopicName::TooLong { len: name.len() }),
        _ if !name.bytes().all(is_allowed) => Err(InvalidTopicName::Character { name: name.to_owned() }),
        _ => Ok(()),
    }
}

/// See [`is_internal_topic`].
pub const INTERNAL_TOPICS: [&str; 4] = [
    CONSUMER_OFFSETS_TOPIC,
    TRANSACTION_STATE_TOPIC,
    SHARE_GROUP_STATE_TOPIC,
    TABLE_COMMITS_TOPIC,
];

/// Whether a topic is written by the brokers, and so shown as internal and closed to producers (Kafka:
/// `Topic.isInternal`).
pub fn is_internal_topic(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

/// The partition of `__consumer_offsets` that a group belongs to: Java's `String.hashCode`, its absolute value (0 for the
/// least integer), modulo the number of partitions (Kafka: `GroupCoordinatorService.partitionFor`).
pub fn offsets_partition(group_id: &str, partitions: i32) -> i32 {
    let hash = group_id
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.checked_abs().unwrap_or(0).checked_rem(partitions).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_belongs_to_the_partition_of_its_java_hash() {
        // "abc".hashCode() = 96354, "".hashCode() = 0; "polygenelubricants" has the least integer.
        assert_eq!(offsets_partition("abc", 50), 96354 % 50);
        assert_eq!(offsets_partition("", 50), 0);
        assert_eq!(offsets_partition("polygenelubricants", 50), 0);
        // "orders".hashCode() = -1008770331
        assert_eq!(offsets_partition("orders", 50), 31);
    }
}
