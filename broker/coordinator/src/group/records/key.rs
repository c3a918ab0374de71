//! Record keys of consumer, share and streams groups, which are stored as several records.
//!
//! ```text
//! key    i16 kind · group string · [member id or regular expression string]
//! ```

use std::fmt;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use weir_wire::{DecodeError, Reader};

use super::share_group::ShareValue;
use super::{ConsumerValue, Key, put_string};
use crate::group::streams;

/// Identifies one record of a group. Kafka expects tombstones in this order, and values in reverse order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupRecordKey {
    Share(RecordKind),
    Consumer(RecordKind),
    Streams(RecordKind),
    /// GroupMetadata, when a group is converted to or from a classic group.
    Classic,
}

/// What a record stores. Kafka's schema names start with the group type, as in ShareGroupMemberMetadata.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RecordKind {
    /// CurrentMemberAssignment: a member's epoch, and its partitions or tasks.
    Current(Arc<str>),
    /// TargetAssignmentMember: a member's target assignment.
    Target(Arc<str>),
    /// TargetAssignmentMetadata: the epoch and timestamp of the target assignment.
    TargetEpoch,
    /// MemberMetadata: a member's identity and subscription.
    Member(Arc<str>),
    /// RegularExpression of a consumer group: the topics that a regex matches.
    Regex(Arc<str>),
    /// PartitionMetadata of a consumer group, written by Kafka 4.0. Never decoded, and deleted with its group.
    Topics,
    /// StatePartitionMetadata of a share group: the partitions that have share state.
    States,
    /// Metadata: the group's epoch.
    Epoch,
    /// Topology of a streams group.
    Topology,
}

impl GroupRecordKey {
    /// Encodes the record key. The names are bounded by `MAX_NAME_BYTES`.
    pub(crate) fn encode_key(&self, group: &str) -> Bytes {
        use RecordKind::*;
        let (record_type, name) = match self {
            Self::Classic => (2, None),
            Self::Consumer(Epoch) => (3, None),
            Self::Consumer(Topics) => (4, None),
            Self::Consumer(Member(id)) => (5, Some(id)),
            Self::Consumer(TargetEpoch) => (6, None),
            Self::Consumer(Target(id)) => (7, Some(id)),
            Self::Consumer(Current(id)) => (8, Some(id)),
            Self::Consumer(Regex(regex)) => (16, Some(regex)),
            Self::Share(Member(id)) => (10, Some(id)),
            Self::Share(Epoch) => (11, None),
            Self::Share(TargetEpoch) => (12, None),
            Self::Share(Target(id)) => (13, Some(id)),
            Self::Share(Current(id)) => (14, Some(id)),
            Self::Share(States) => (15, None),
            Self::Streams(Epoch) => (17, None),
            Self::Streams(Member(id)) => (19, Some(id)),
            Self::Streams(TargetEpoch) => (20, None),
            Self::Streams(Target(id)) => (21, Some(id)),
            Self::Streams(Current(id)) => (22, Some(id)),
            Self::Streams(Topology) => (23, None),
            _ => unreachable!("{self:?} has no record type"),
        };
        let mut buffer = BytesMut::with_capacity(6 + group.len() + name.map_or(0, |name| name.len()));
        buffer.put_i16(record_type);
        put_string(&mut buffer, group);
        if let Some(name) = name {
            put_string(&mut buffer, name);
        }
        buffer.freeze()
    }

    /// Decodes the rest of a key with this record type. Returns `None` for an unknown type.
    pub(super) fn read(record_type: i16, reader: &mut Reader<'_>) -> Result<Option<Key>, DecodeError> {
        use RecordKind::*;
        if !matches!(record_type, 3..=8 | 10..=17 | 19..=23) {
            return Ok(None);
        }
        let group = reader.string()?.into();
        let kind = match record_type {
            3 | 11 | 17 => Epoch,
            5 | 10 | 19 => Member(reader.string()?.into()),
            6 | 12 | 20 => TargetEpoch,
            7 | 13 | 21 => Target(reader.string()?.into()),
            8 | 14 | 22 => Current(reader.string()?.into()),
            4 => Topics,
            15 => States,
            16 => Regex(reader.string()?.into()),
            _ => Topology,
        };
        let part = match record_type {
            10..=15 => Self::Share(kind),
            17.. => Self::Streams(kind),
            _ => Self::Consumer(kind),
        };
        Ok(Some(Key::Record { group, part }))
    }

    /// Decodes the record's value, to validate or to display it.
    pub(crate) fn decode_value(&self, bytes: &[u8]) -> Result<Box<dyn fmt::Display>, DecodeError> {
        Reader::new(bytes, false).i16()?;
        Ok(match self {
            Self::Consumer(RecordKind::Topics) | Self::Classic => Box::new("not decoded"),
            Self::Consumer(kind) => Box::new(ConsumerValue::decode(kind, bytes)?),
            Self::Share(kind) => Box::new(ShareValue::decode(kind, bytes)?),
            Self::Streams(kind) => Box::new(streams::records::decode_for_display(kind, bytes)?),
        })
    }
}

impl fmt::Display for RecordKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Current(id) => write!(out, "assignment of {id:?}"),
            Self::Target(id) => write!(out, "target of {id:?}"),
            Self::TargetEpoch => out.write_str("targets"),
            Self::Member(id) => write!(out, "member {id:?}"),
            Self::Regex(regex) => write!(out, "regular expression {regex:?}"),
            Self::Topics => out.write_str("topics"),
            Self::States => out.write_str("states"),
            Self::Epoch => out.write_str("epoch"),
            Self::Topology => out.write_str("topology"),
        }
    }
}
