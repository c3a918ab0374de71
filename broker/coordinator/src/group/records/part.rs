//! Record keys of consumer, share and streams groups, which are stored as several records.
//!
//! ```text
//! key    i16 kind · group string · [member id or regular expression string]
//! ```

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::put_string;
use super::share_group::ShareRecordKey;
use crate::group::streams::records::StreamsRecordKey;
use crate::machine::{Reader, RecordError};

/// Identifies one record of a group. Kafka expects tombstones in this order, and values in reverse order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupRecordKey {
    Share(ShareRecordKey),
    /// ConsumerGroupCurrentMemberAssignment: a member's epoch and owned partitions.
    Current(Arc<str>),
    /// ConsumerGroupTargetAssignmentMember: a member's target assignment.
    Target(Arc<str>),
    /// ConsumerGroupTargetAssignmentMetadata: the epoch and timestamp of the target assignment.
    TargetEpoch,
    /// ConsumerGroupMemberMetadata: a member's identity and subscription.
    Member(Arc<str>),
    /// ConsumerGroupRegularExpression: the topics that a regex matches.
    Regex(Arc<str>),
    /// ConsumerGroupPartitionMetadata, written by Kafka 4.0. Never decoded, and deleted with its group.
    Topics,
    /// ConsumerGroupMetadata: the group's epoch.
    Epoch,
    Streams(StreamsRecordKey),
    /// GroupMetadata, when a group is converted to or from a classic group.
    Classic,
}

impl GroupRecordKey {
    /// Encodes the record key. The names are bounded by `MAX_NAME_BYTES`.
    pub(crate) fn encode_key(&self, group: &str) -> Bytes {
        let (kind, name) = match self {
            GroupRecordKey::Share(part) => part.record_type_and_member(),
            GroupRecordKey::Classic => (2, None),
            GroupRecordKey::Epoch => (3, None),
            GroupRecordKey::Topics => (4, None),
            GroupRecordKey::Member(member) => (5, Some(member)),
            GroupRecordKey::TargetEpoch => (6, None),
            GroupRecordKey::Target(member) => (7, Some(member)),
            GroupRecordKey::Current(member) => (8, Some(member)),
            GroupRecordKey::Regex(regex) => (16, Some(regex)),
            GroupRecordKey::Streams(part) => part.record_type_and_member(),
        };
        let mut buffer = BytesMut::with_capacity(6 + group.len() + name.map_or(0, |name| name.len()));
        buffer.put_i16(kind);
        put_string(&mut buffer, group);
        if let Some(name) = name {
            put_string(&mut buffer, name);
        }
        buffer.freeze()
    }

    /// Decodes the rest of a key with record type `kind`. Returns `None` for an unknown type.
    pub(super) fn read<'a>(
        kind: i16,
        reader: &mut Reader<'a>,
    ) -> Result<Option<(&'a str, GroupRecordKey)>, RecordError> {
        if StreamsRecordKey::is_streams_record_type(kind) {
            let group = reader.string("group")?;
            let part = StreamsRecordKey::from_record_type(kind, || reader.string("member id").map(Into::into))?;
            return Ok(Some((group, GroupRecordKey::Streams(part))));
        }
        if !matches!(kind, 3..=8 | 10..=16) {
            return Ok(None);
        }
        let group = reader.string("group")?;
        let part = match kind {
            3 => GroupRecordKey::Epoch,
            4 => GroupRecordKey::Topics,
            5 => GroupRecordKey::Member(reader.string("member id")?.into()),
            6 => GroupRecordKey::TargetEpoch,
            7 => GroupRecordKey::Target(reader.string("member id")?.into()),
            8 => GroupRecordKey::Current(reader.string("member id")?.into()),
            10..=15 => GroupRecordKey::Share(ShareRecordKey::read(kind, reader)?),
            _ => GroupRecordKey::Regex(reader.string("regular expression")?.into()),
        };
        Ok(Some((group, part)))
    }
}
