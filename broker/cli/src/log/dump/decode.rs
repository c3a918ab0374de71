//! Decodes the records of internal topics to text.

use bytes::Bytes;

use node::metadata::record::{Record as MetadataRecord, SnapshotPart};
use weir_coordinator::dump::{group, share, transaction};

/// The record format of an internal topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InternalTopicFormat {
    /// `__consumer_offsets`.
    Groups,
    /// `__transaction_state`.
    Transactions,
    /// `__share_group_state`.
    Shares,
    /// `__cluster_metadata`.
    Metadata,
}

impl InternalTopicFormat {
    /// Detects the format from the name of the partition's directory.
    pub(super) fn of(partition: &str) -> Option<Self> {
        match partition.rsplit_once('-') {
            Some(("__consumer_offsets", _)) => Some(InternalTopicFormat::Groups),
            Some(("__transaction_state", _)) => Some(InternalTopicFormat::Transactions),
            Some(("__share_group_state", _)) => Some(InternalTopicFormat::Shares),
            Some(("__cluster_metadata", _)) => Some(InternalTopicFormat::Metadata),
            _ => None,
        }
    }

    pub(super) fn decode(self, offset: i64, key: Option<&Bytes>, value: Option<&Bytes>) -> String {
        match self {
            InternalTopicFormat::Groups => group(offset, key, value),
            InternalTopicFormat::Transactions => {
                transaction(key, value).unwrap_or_else(|problem| format!("(not readable: {problem})"))
            }
            InternalTopicFormat::Shares => {
                share(key, value).unwrap_or_else(|problem| format!("(not readable: {problem})"))
            }
            InternalTopicFormat::Metadata => value.map_or("nothing".to_owned(), |value| format_metadata_record(value)),
        }
    }
}

fn format_metadata_record(value: &[u8]) -> String {
    match (SnapshotPart::decode(value), MetadataRecord::decode(value)) {
        (Some(part), _) => format!("{part:?}"),
        (None, Ok(record)) => format!("{record:?}"),
        (None, Err(problem)) => problem.to_string(),
    }
}
