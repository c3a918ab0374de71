//! Record keys of consumer, share and streams groups, which are stored as several records.
//!
//! ```text
//! key    i16 kind · group string · [member id or regular expression string]
//! ```

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::put_string;
use super::share_group::SharePart;
use crate::group::streams::records::StreamsPart;
use crate::machine::{Reader, RecordError};

/// Identifies one record of a group. Kafka expects tombstones in this order, and values in reverse order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Share(SharePart),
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
    Streams(StreamsPart),
    /// GroupMetadata, when a group is converted to or from a classic group.
    Classic,
}

impl Part {
    /// Encodes the record key. The names are bounded by `MAX_NAME_BYTES`.
    pub(crate) fn key(&self, group: &str) -> Bytes {
        let (kind, name) = match self {
            Part::Share(part) => part.kind(),
            Part::Classic => (2, None),
            Part::Epoch => (3, None),
            Part::Topics => (4, None),
            Part::Member(member) => (5, Some(member)),
            Part::TargetEpoch => (6, None),
            Part::Target(member) => (7, Some(member)),
            Part::Current(member) => (8, Some(member)),
            Part::Regex(regex) => (16, Some(regex)),
            Part::Streams(part) => part.kind(),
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
    pub(super) fn read<'a>(kind: i16, reader: &mut Reader<'a>) -> Result<Option<(&'a str, Part)>, RecordError> {
        if StreamsPart::has_kind(kind) {
            let group = reader.string("group")?;
            let part = StreamsPart::from_kind(kind, || reader.string("member id").map(Into::into))?;
            return Ok(Some((group, Part::Streams(part))));
        }
        if !matches!(kind, 3..=8 | 10..=16) {
            return Ok(None);
        }
        let group = reader.string("group")?;
        let part = match kind {
            3 => Part::Epoch,
            4 => Part::Topics,
            5 => Part::Member(reader.string("member id")?.into()),
            6 => Part::TargetEpoch,
            7 => Part::Target(reader.string("member id")?.into()),
            8 => Part::Current(reader.string("member id")?.into()),
            10..=15 => Part::Share(SharePart::read(kind, reader)?),
            _ => Part::Regex(reader.string("regular expression")?.into()),
        };
        Ok(Some((group, part)))
    }
}
