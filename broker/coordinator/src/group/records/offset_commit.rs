//! OffsetCommitKey and OffsetCommitValue.
//!
//! ```text
//! key    i16 0 or 1 · group string · topic string · partition i32
//! value  i16 version
//!   v0   offset i64 · metadata string · commit timestamp i64
//!   v1   … · expire timestamp i64                        (a commit with its own retention, OffsetCommit v2–4)
//!   v2   as v0
//!   v3   offset i64 · leader epoch i32 · metadata string · commit timestamp i64
//!   v4   as v3, flexible · tag 0: topic id uuid, where it is known
//! ```

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;
use weir_wire::{DecodeError, Reader, Writer};

use super::put_string;
use crate::group::offsets::CommittedOffset;

const RECORD_NAME: &str = "OffsetCommitValue";
const NO_TIMESTAMP: i64 = -1;
const TAG_TOPIC_ID: u32 = 0;

/// The key of a partition's committed offset. The names are bounded by `MAX_NAME_BYTES`.
pub(crate) fn offset_key(group: &str, topic: &str, partition: i32) -> Bytes {
    let mut buffer = BytesMut::with_capacity(10 + group.len() + topic.len());
    buffer.put_i16(1);
    put_string(&mut buffer, group);
    put_string(&mut buffer, topic);
    buffer.put_i32(partition);
    buffer.freeze()
}

/// Encodes the value as Kafka 4.3 does: version 4, or version 1 if the commit has its own expiry. In version 1 the
/// metadata must be at most `MAX_NAME_BYTES` long.
pub(crate) fn offset_value(offset: &CommittedOffset) -> Bytes {
    let flexible = offset.expire_timestamp_ms.is_none();
    let mut out = Writer::new(BytesMut::with_capacity(48 + offset.metadata.len()), flexible);
    match offset.expire_timestamp_ms {
        Some(expire_timestamp_ms) => {
            out.i16(1);
            out.i64(offset.offset);
            out.string(&offset.metadata);
            out.i64(offset.commit_timestamp_ms);
            out.i64(expire_timestamp_ms);
        }
        None => {
            out.i16(4);
            out.i64(offset.offset);
            out.i32(offset.leader_epoch);
            // Do not use `Writer::string`, which would truncate long metadata.
            out.byte_array(offset.metadata.as_bytes());
            out.i64(offset.commit_timestamp_ms);
            if offset.topic_id.is_nil() {
                out.no_tagged_fields();
            } else {
                out.unsigned_varint(1);
                out.unsigned_varint(TAG_TOPIC_ID);
                out.unsigned_varint(16);
                out.uuid(offset.topic_id);
            }
        }
    }
    out.bytes.freeze()
}

/// Decodes a value of any version. `record_offset` is the record's offset in the log.
///
/// # Errors
/// The value is malformed or has an unknown version.
pub(crate) fn read_offset_value(bytes: &[u8], record_offset: i64) -> Result<CommittedOffset, DecodeError> {
    let mut reader = Reader::new(bytes, false);
    let version = reader.version(RECORD_NAME, 4)?;
    let offset = reader.i64()?;
    let leader_epoch = if version >= 3 { reader.i32()? } else { -1 };
    let metadata = reader.string()?;
    let commit_timestamp_ms = reader.i64()?;
    let expire_timestamp_ms = if version == 1 { reader.i64()? } else { NO_TIMESTAMP };
    let mut topic_id = Uuid::nil();
    reader.tagged_fields(|tag, field| {
        if tag == TAG_TOPIC_ID {
            topic_id = field.uuid()?;
        }
        Ok(())
    })?;
    Ok(CommittedOffset {
        offset,
        leader_epoch,
        metadata: metadata.into(),
        commit_timestamp_ms,
        expire_timestamp_ms: (expire_timestamp_ms != NO_TIMESTAMP).then_some(expire_timestamp_ms),
        topic_id,
        record_offset,
    })
}
