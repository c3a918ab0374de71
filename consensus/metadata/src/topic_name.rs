//! Topic name validation and the names of internal topics (Kafka's `Topic`).

/// Stores committed offsets and group metadata.
pub const CONSUMER_OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Stores the transaction coordinator's state.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// Stores the progress of share groups in each partition.
pub const SHARE_GROUP_STATE_TOPIC: &str = "__share_group_state";
/// Stores the decisions of multi-table commits until all tables have applied them.
pub const TABLE_COMMITS_TOPIC: &str = "__table_commits";
/// The metadata log. It is not a topic in the image, and its name is reserved.
pub const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";
/// In bytes. With the partition number and a suffix, the name must still be a valid directory name.
pub const MAX_TOPIC_NAME_LEN: usize = 249;

/// Why a topic name is invalid. Scripts match on Kafka's wording "is invalid".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTopicName {
    #[error("Topic name is invalid: it must not be empty.")]
    Empty,
    /// `.` and `..` are not valid directory names.
    #[error("Topic name is invalid: '{name}' is not allowed.")]
    Dots { name: String },
    /// It is longer than [`MAX_TOPIC_NAME_LEN`].
    #[error("Topic name is invalid: it has {len} characters, but at most {MAX_TOPIC_NAME_LEN} are allowed.")]
    TooLong {
        /// Its length in bytes.
        len: usize,
    },
    /// It has a character that is not allowed.
    #[error("Topic name is invalid: '{name}' has characters other than ASCII alphanumerics, '.', '_' and '-'.")]
    Character { name: String },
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

/// The partition of `__consumer_offsets` for a group: the absolute value of Java's `String.hashCode` (0 for
/// `i32::MIN`), modulo the partition count (Kafka: `GroupCoordinatorService.partitionFor`).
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
    fn offsets_partition_matches_java_hash() {
        // "abc".hashCode() = 96354, "".hashCode() = 0, "polygenelubricants".hashCode() = i32::MIN.
        assert_eq!(offsets_partition("abc", 50), 96354 % 50);
        assert_eq!(offsets_partition("", 50), 0);
        assert_eq!(offsets_partition("polygenelubricants", 50), 0);
        // "orders".hashCode() = -1008770331
        assert_eq!(offsets_partition("orders", 50), 31);
    }
}
