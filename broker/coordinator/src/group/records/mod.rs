//! The records of `__consumer_offsets`, in Kafka's schemas
//! (`group-coordinator/src/main/resources/common/message/*.json`).
//!
//! A key starts with an i16 that says what it is: 0 and 1 an offset commit, 2 a classic group's metadata, 3 to 8 and 16
//! the parts of a consumer group, 10 to 15 those of a share group, 17 and 19 to 23 those of a streams group.
//! A value starts with its schema's version.
//! A null value is a tombstone. Every version is read; what Kafka 4.3 writes is written.

mod consumer_group;
mod group_metadata;
mod offset_commit;
mod part;
pub(crate) mod share_group;
mod writer;

#[cfg(test)]
mod tests;

use super::config::MAX_NAME_BYTES;
use crate::machine::{Reader, RecordError};

pub(crate) use consumer_group::{
    ConsumerValue, current_value, epoch_value, member_value, regex_value, target_epoch_value, target_value, value,
};
pub(crate) use group_metadata::{GroupMetadata, MemberMetadata, metadata_key};
pub(crate) use offset_commit::{offset_key, offset_value, read_offset_value};
pub(crate) use part::Part;
pub(crate) use writer::{put_string, put_unsigned_varint};

/// What a record is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Key {
    /// The committed offset of a partition in a group.
    Offset {
        group: String,
        topic: String,
        partition: i32,
    },
    /// The members and the generation of a classic group.
    Metadata { group: String },
    /// One of the records of a consumer group.
    Part { group: String, part: Part },
}

/// Reads a key. `None` where the kind is of a later Kafka; such records are skipped, as Kafka skips them.
///
/// # Errors
/// A known kind whose bytes are not a key.
pub(crate) fn read_key(bytes: &[u8]) -> Result<Option<Key>, RecordError> {
    let mut reader = Reader::new(bytes);
    match reader.int16("key version")? {
        0 | 1 => Ok(Some(Key::Offset {
            group: reader.string("group")?.to_owned(),
            topic: reader.string("topic")?.to_owned(),
            partition: reader.int32("partition")?,
        })),
        2 => Ok(Some(Key::Metadata {
            group: reader.string("group")?.to_owned(),
        })),
        kind => Ok(Part::read(kind, &mut reader)?.map(|(group, part)| Key::Part {
            group: group.to_owned(),
            part,
        })),
    }
}

/// A name that will be written again, so it must fit into the string of a record.
fn name<'a>(field: &'static str, text: &'a str) -> Result<&'a str, RecordError> {
    if text.len() > MAX_NAME_BYTES {
        return Err(RecordError::Length {
            field,
            length: text.len() as i64,
        });
    }
    Ok(text)
}
