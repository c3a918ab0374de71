//! GroupMetadataKey and GroupMetadataValue.
//!
//! ```text
//! key    i16 2 · group string
//! value  i16 version · protocol type string · generation i32 · protocol nullable string · leader nullable string
//!        [v2+ state timestamp i64] · members [
//!          member id string · [v3+ instance id nullable string] · client id string · client host string
//!          [v1+ rebalance timeout i32] · session timeout i32 · subscription bytes · assignment bytes ]
//!   v4   the same, flexible
//! ```

use bytes::{Bytes, BytesMut};
use weir_wire::{DecodeError, Reader, Writer};

use super::GroupRecordKey;

const RECORD_NAME: &str = "GroupMetadataValue";
/// The latest non-flexible version. Kafka 4.3 writes it too, so that older brokers can read it.
const WRITTEN_VERSION: i16 = 3;
const NO_TIMESTAMP: i64 = -1;
/// No member is smaller than this in any version, which bounds how many a value can hold.
const MIN_MEMBER_BYTES: usize = 9;

/// A classic group as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupMetadata {
    /// Empty if the group has never had a member.
    pub(crate) protocol_type: String,
    pub(crate) generation: i32,
    pub(crate) protocol: Option<String>,
    pub(crate) leader: Option<String>,
    /// Wall-clock time of the last state change; absent in records from Kafka before 2.1.
    pub(crate) state_timestamp_ms: Option<i64>,
    pub(crate) members: Vec<MemberMetadata>,
}

/// A member as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
}

/// The key of a classic group's metadata.
pub(crate) fn metadata_key(group: &str) -> Bytes {
    GroupRecordKey::Classic.encode_key(group)
}

impl GroupMetadata {
    /// The value as Kafka 4.3 writes it. Every name is bounded by `MAX_NAME_BYTES`.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::new(BytesMut::new(), false);
        out.i16(WRITTEN_VERSION);
        out.string(&self.protocol_type);
        out.i32(self.generation);
        out.nullable_string(self.protocol.as_deref());
        out.nullable_string(self.leader.as_deref());
        out.i64(self.state_timestamp_ms.unwrap_or(NO_TIMESTAMP));
        out.structures(&self.members, |out, member| {
            out.string(&member.member_id);
            out.nullable_string(member.instance_id.as_deref());
            out.string(&member.client_id);
            out.string(&member.client_host);
            out.i32(member.rebalance_timeout_ms);
            out.i32(member.session_timeout_ms);
            out.byte_array(&member.subscription);
            out.byte_array(&member.assignment);
        });
        out.bytes.freeze()
    }

    /// Reads a value of any version.
    ///
    /// # Errors
    /// The value is malformed or has an unknown version.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes, false);
        let version = reader.version(RECORD_NAME, 4)?;
        let group = Self {
            protocol_type: read_name(reader)?,
            generation: reader.i32()?,
            protocol: read_nullable_name(reader)?,
            leader: read_nullable_name(reader)?,
            state_timestamp_ms: match version {
                2.. => Some(reader.i64()?).filter(|ms| *ms != NO_TIMESTAMP),
                _ => None,
            },
            members: (0..reader.count(MIN_MEMBER_BYTES)?)
                .map(|_| read_member(reader, version))
                .collect::<Result<_, _>>()?,
        };
        reader.skip_tagged_fields()?;
        Ok(group)
    }
}

fn read_member(reader: &mut Reader<'_>, version: i16) -> Result<MemberMetadata, DecodeError> {
    let mut member = MemberMetadata {
        member_id: read_name(reader)?,
        instance_id: match version {
            3.. => read_nullable_name(reader)?,
            _ => None,
        },
        client_id: read_name(reader)?,
        client_host: read_name(reader)?,
        rebalance_timeout_ms: match version {
            1.. => reader.i32()?,
            _ => -1,
        },
        session_timeout_ms: reader.i32()?,
        subscription: Bytes::copy_from_slice(reader.bytes()?),
        assignment: Bytes::copy_from_slice(reader.bytes()?),
    };
    if member.rebalance_timeout_ms < 0 {
        member.rebalance_timeout_ms = member.session_timeout_ms;
    }
    reader.skip_tagged_fields()?;
    Ok(member)
}

fn read_name(reader: &mut Reader<'_>) -> Result<String, DecodeError> {
    Ok(reader.string()?.to_owned())
}

fn read_nullable_name(reader: &mut Reader<'_>) -> Result<Option<String>, DecodeError> {
    Ok(reader.nullable_string()?.map(str::to_owned))
}
