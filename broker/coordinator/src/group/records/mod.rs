//! The records of `__consumer_offsets`, in Kafka's schemas
//! (`group-coordinator/src/main/resources/common/message/*.json`).
//!
//! A key starts with an i16 record type: 0 and 1 for an offset commit, 2 for a classic group's metadata, 3 to 8 and 16
//! for a consumer group, 10 to 15 for a share group, 17 and 19 to 23 for a streams group. A value starts with its
//! schema version, and a null value is a tombstone. All versions can be read; the written versions are those of Kafka
//! 4.3.

mod consumer_group;
mod group_metadata;
mod key;
mod offset_commit;
pub(crate) mod share_group;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use weir_wire::{DecodeError, Reader};

pub(crate) use consumer_group::{
    ConsumerValue, encode_current_assignment, encode_epoch, encode_member, encode_resolved_regex,
    encode_target_assignment, encode_target_epoch, encode_value, read_target_epoch,
};
pub(crate) use group_metadata::{GroupMetadata, MemberMetadata, metadata_key};
pub(crate) use key::{GroupRecordKey, RecordKind};
pub(crate) use offset_commit::{offset_key, offset_value, read_offset_value};

/// A decoded record key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Key {
    /// The committed offset of a partition in a group.
    Offset(OffsetKey),
    /// The members and the generation of a classic group.
    Metadata { group: Arc<str> },
    /// One record of a consumer, share or streams group.
    Record { group: Arc<str>, part: GroupRecordKey },
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetKey {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
}

impl OffsetKey {
    pub(crate) fn new(group: &Arc<str>, topic: &Arc<str>, partition: i32) -> Self {
        Self {
            group: Arc::clone(group),
            topic: Arc::clone(topic),
            partition,
        }
    }
}

/// Decodes a key. Returns `None` for record types of newer Kafka versions, which are skipped, as in Kafka.
///
/// # Errors
/// The record type is known but the key is malformed.
pub(crate) fn read_key(bytes: &[u8]) -> Result<Option<Key>, DecodeError> {
    let mut reader = Reader::new(bytes, false);
    match reader.i16()? {
        0 | 1 => Ok(Some(Key::Offset(OffsetKey {
            group: reader.string()?.into(),
            topic: reader.string()?.into(),
            partition: reader.i32()?,
        }))),
        2 => Ok(Some(Key::Metadata {
            group: reader.string()?.into(),
        })),
        record_type => GroupRecordKey::read(record_type, &mut reader),
    }
}

/// Writes a name with an i16 length. Unlike `Writer::string` it never truncates, which could turn one key into another.
pub(crate) fn put_string(buffer: &mut BytesMut, text: &str) {
    buffer.put_i16(i16::try_from(text.len()).expect("names are checked against MAX_NAME_BYTES when read"));
    buffer.put_slice(text.as_bytes());
}
