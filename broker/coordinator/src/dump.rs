//! The coordinators' records as text, for `weir log dump`.

use bytes::Bytes;
use weir_wire::DecodeError;

use crate::group::records::{GroupMetadata, GroupRecordKey, Key, RecordKind, read_key, read_offset_value};
use crate::share::state::{self, Span};
use crate::transaction::record;

/// Describes a record of `__transaction_state`.
pub fn transaction(key: Option<&Bytes>, value: Option<&Bytes>) -> Result<String, DecodeError> {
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
pub fn share(key: Option<&Bytes>, value: Option<&Bytes>) -> Result<String, DecodeError> {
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
        (Ok(Some(Key::Offset(key))), value) => {
            let (group, topic, partition) = (key.group, key.topic, key.partition);
            let what = describe(value.map(|value| read_offset_value(value, offset)), |it| {
                format!(
                    "{}, leader epoch {}, metadata {:?}, committed {}",
                    it.offset, it.leader_epoch, it.metadata, it.commit_timestamp_ms
                )
            });
            format!("offset of group {group:?} for {topic}-{partition}: {what}")
        }
        (Ok(Some(Key::Record { group, part })), value) => {
            let what = describe(value.map(|value| part.decode_value(value)), |it| it.to_string());
            match part {
                GroupRecordKey::Consumer(RecordKind::Epoch) => format!("consumer group {group:?}: {what}"),
                GroupRecordKey::Consumer(kind) => format!("consumer group {group:?}, {kind}: {what}"),
                GroupRecordKey::Share(RecordKind::Epoch) => format!("share group {group:?}: {what}"),
                GroupRecordKey::Share(kind) => format!("share group {group:?}, {kind}: {what}"),
                GroupRecordKey::Streams(kind) => format!("streams group {group:?}, {kind}: {what}"),
                GroupRecordKey::Classic => format!("group {group:?}: {what}"),
            }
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
