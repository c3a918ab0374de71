//! The coordinators' records as text, for `weir log dump`.

use bytes::Bytes;

use crate::group::records::share_group::ShareValue;
use crate::group::records::{ConsumerValue, GroupMetadata, GroupRecordKey, Key, read_key, read_offset_value};
use crate::machine::RecordError;
use crate::share::state::{self, Span};
use crate::transaction::record;

/// Describes a record of `__transaction_state`.
pub fn transaction(key: Option<&Bytes>, value: Option<&Bytes>) -> Result<String, RecordError> {
    let Some(id) = record::read_key(key.map_or(&[], |key| key))? else {
        return Ok("record of an unknown type".to_owned());
    };
    let Some(stored) = value.map(|value| record::read_value(value)).transpose()?.flatten() else {
        return Ok(format!("transactional id {id}: expired"));
    };
    let partitions = stored
        .partitions
        .iter()
        .map(|(topic, index)| format!(", {topic}-{index}"));
    Ok(format!(
        "transactional id {id}: {}, producer {} epoch {}{}",
        stored.status.name(),
        stored.producer.id,
        stored.producer.epoch,
        partitions.collect::<String>()
    ))
}

/// Describes a record of `__share_group_state`.
pub fn share(key: Option<&Bytes>, value: Option<&Bytes>) -> Result<String, RecordError> {
    let Some((kind, key)) = state::record::read_key(key.map_or(&[], |key| key))? else {
        return Ok("record of an unknown type".to_owned());
    };
    let Some(value) = value else {
        return Ok(format!("share partition {key}: deleted"));
    };
    let stored = state::record::read_value(kind, value)?.stored;
    let spans = stored.spans.iter().map(|span| {
        let state = match span.state {
            Span::ACCEPTED => "accepted",
            Span::ARCHIVING => "waiting for dead letters",
            Span::ARCHIVED => "archived",
            _ => "available",
        };
        format!(
            ", {}..{} {state} after {} deliveries",
            span.first, span.last, span.deliveries
        )
    });
    let (start, spans) = (stored.summary.start_offset, spans.collect::<String>());
    Ok(format!("share partition {key}: from offset {start}{spans}"))
}

/// Describes a record of `__consumer_offsets`.
pub fn group(offset: i64, key: Option<&Bytes>, value: Option<&Bytes>) -> String {
    let Some(key) = key else {
        return "record without a key".to_owned();
    };
    match (read_key(key), value) {
        (Err(problem), _) => format!("(not readable: {problem})"),
        (Ok(None), _) => {
            let kind = key.get(..2).map_or(-1, |kind| i16::from_be_bytes([kind[0], kind[1]]));
            format!("record of unknown type {kind}")
        }
        (
            Ok(Some(Key::Offset {
                group,
                topic,
                partition,
            })),
            value,
        ) => {
            let what = describe(value.map(|value| read_offset_value(value, offset)), |it| {
                format!(
                    "{}, leader epoch {}, metadata {:?}, committed {}",
                    it.offset, it.leader_epoch, it.metadata, it.commit_timestamp_ms
                )
            });
            format!("offset of group {group:?} for {topic}-{partition}: {what}")
        }
        (
            Ok(Some(Key::Part {
                group,
                part: GroupRecordKey::Share(part),
            })),
            value,
        ) => {
            let what = describe(value.map(|value| ShareValue::decode(&part, value)), |it| it.to_string());
            format!("share group {group:?}{part}: {what}")
        }
        (
            Ok(Some(Key::Part {
                group,
                part: GroupRecordKey::Streams(part),
            })),
            value,
        ) => {
            let what = describe(value.map(|value| part.decode_for_display(value)), |it| it.to_string());
            format!("streams group {group:?}, {part}: {what}")
        }
        (Ok(Some(Key::Part { group, part })), value) => {
            let decoded = value.map(|value| ConsumerValue::decode(&part, value));
            let what = describe(decoded, |it| it.map_or("not decoded".to_owned(), |it| it.to_string()));
            let of = match part {
                GroupRecordKey::Epoch
                | GroupRecordKey::Classic
                | GroupRecordKey::Share(_)
                | GroupRecordKey::Streams(_) => String::new(),
                GroupRecordKey::TargetEpoch => ", targets".to_owned(),
                GroupRecordKey::Topics => ", topics".to_owned(),
                GroupRecordKey::Member(id) => format!(", member {id:?}"),
                GroupRecordKey::Target(id) => format!(", target of {id:?}"),
                GroupRecordKey::Current(id) => format!(", assignment of {id:?}"),
                GroupRecordKey::Regex(regex) => format!(", regular expression {regex:?}"),
            };
            format!("consumer group {group:?}{of}: {what}")
        }
        (Ok(Some(Key::Metadata { group })), value) => {
            let what = describe(value.map(|value| GroupMetadata::decode(value)), |it| {
                let members: Vec<&str> = it.members.iter().map(|member| member.member_id.as_str()).collect();
                format!(
                    "generation {}, protocol {:?} {:?}, leader {:?}, members {members:?}",
                    it.generation, it.protocol_type, it.protocol, it.leader
                )
            });
            format!("group {group:?}: {what}")
        }
    }
}

/// Describes a decoded value; a tombstone has none.
fn describe<T>(value: Option<Result<T, impl std::fmt::Display>>, show: impl FnOnce(T) -> String) -> String {
    match value {
        None => "deleted".to_owned(),
        Some(Ok(value)) => show(value),
        Some(Err(problem)) => format!("(not readable: {problem})"),
    }
}
