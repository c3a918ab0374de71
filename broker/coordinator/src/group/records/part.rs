//! The keys of groups that are stored in many records.
//!
//! ```text
//! key    i16 kind · group string · [member id or regular expression string]
//! ```

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::share_group::SharePart;
use super::writer::put_string;
use crate::group::streams::records::StreamsPart;
use crate::machine::{Reader, RecordError};

/// Which of a group's records one is. Kafka wants tombstones in this order, and takes values in the opposite one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// One of a share group.
    Share(SharePart),
    /// ConsumerGroupCurrentMemberAssignment: a member's epoch, and what it holds.
    Current(Arc<str>),
    /// ConsumerGroupTargetAssignmentMember: what a member is to hold.
    Target(Arc<str>),
    /// ConsumerGroupTargetAssignmentMetadata: for which epoch the targets were made, and when.
    TargetEpoch,
    /// ConsumerGroupMemberMetadata: who a member is, and what it subscribes to.
    Member(Arc<str>),
    /// ConsumerGroupRegularExpression: the topics that one matches.
    Regex(Arc<str>),
    /// ConsumerGroupPartitionMetadata, which Kafka 4.0 wrote. It is kept unread, and goes with its group.
    Topics,
    /// ConsumerGroupMetadata: the group's epoch.
    Epoch,
    /// Those of a streams group.
    Streams(StreamsPart),
    /// GroupMetadata, where a group turns into a classic one, or was one.
    Classic,
}

impl Part {
    /// Its key. The names are bounded by `MAX_NAME_BYTES`.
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

    /// Reads the group and the part from what follows the kind in a key; `None` where the kind is none of these.
    pub(super) fn read<'a>(kind: i16, reader: &mut Reader<'a>) -> Result<Option<(&'a str, Part)>, RecordError> {
        if StreamsPart::has_kind(kind) {
            let group = reader.string("group")?;
            let part = StreamsPart::of_kind(kind, || reader.string("member id").map(Into::into))?;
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
