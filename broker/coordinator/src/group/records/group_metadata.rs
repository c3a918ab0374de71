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
use weir_wire::Writer;

use super::{GroupRecordKey, check_name};
use crate::machine::{Reader, RecordError};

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
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let reader = &mut Reader::new(bytes);
        let version = reader.version("version", RECORD_NAME, 4)?;
        let group = Self {
            protocol_type: read_name(reader, "protocol type")?,
            generation: reader.int32("generation")?,
            protocol: read_nullable_name(reader, "protocol")?,
            leader: read_nullable_name(reader, "leader")?,
            state_timestamp_ms: match version {
                2.. => Some(reader.int64("state timestamp")?).filter(|ms| *ms != NO_TIMESTAMP),
                _ => None,
            },
            members: read_members(reader, version, bytes.len() / MIN_MEMBER_BYTES)?,
        };
        reader.tagged_field_zero()?;
        Ok(group)
    }
}

fn read_members(reader: &mut Reader<'_>, version: i16, limit: usize) -> Result<Vec<MemberMetadata>, RecordError> {
    let field = "members";
    let length = reader.length(field)?;
    if !(0..=limit as i64).contains(&length) {
        return Err(RecordError::Length { field, length });
    }
    (0..length).map(|_| read_member(reader, version)).collect()
}

fn read_member(reader: &mut Reader<'_>, version: i16) -> Result<MemberMetadata, RecordError> {
    let mut member = MemberMetadata {
        member_id: read_name(reader, "member id")?,
        instance_id: match version {
            3.. => read_nullable_name(reader, "instance id")?,
            _ => None,
        },
        client_id: read_name(reader, "client id")?,
        client_host: read_name(reader, "client host")?,
        rebalance_timeout_ms: match version {
            1.. => reader.int32("rebalance timeout")?,
            _ => -1,
        },
        session_timeout_ms: reader.int32("session timeout")?,
        subscription: Bytes::copy_from_slice(reader.bytes("subscription")?),
        assignment: Bytes::copy_from_slice(reader.bytes("assignment")?),
    };
    if member.rebalance_timeout_ms < 0 {
        member.rebalance_timeout_ms = member.session_timeout_ms;
    }
    reader.tagged_field_zero()?;
    Ok(member)
}

fn read_name(reader: &mut Reader<'_>, field: &'static str) -> Result<String, RecordError> {
    Ok(check_name(field, reader.string(field)?)?.to_owned())
}

fn read_nullable_name(reader: &mut Reader<'_>, field: &'static str) -> Result<Option<String>, RecordError> {
    let text = reader.nullable_string(field)?;
    text.map(|text| Ok(check_name(field, text)?.to_owned())).transpose()
}
