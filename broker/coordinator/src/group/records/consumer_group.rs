//! The values of a consumer group's records. All are of version 0, and flexible.
//!
//! ```text
//! Epoch        epoch i32 · tag 0: hash of the topics i64
//! TargetEpoch  epoch i32 · tag 0: assignment timestamp i64
//! Member       instance id? · rack? · client id · client host · topics [string] · regular expression? · rebalance timeout i32
//!              · assignor? · tag 0: present i8 · session timeout i32 · protocols [name · metadata bytes]
//! Target       [topic id · partitions [i32]]
//! Current      epoch i32 · previous epoch i32 · state i8 · assigned, then to be revoked:
//!              [topic id · partitions [i32] · tag 0: the epochs in which they were assigned [i32]]
//! Regex        topics [string] · offset of the metadata i64 · when it was resolved i64
//! ```

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{BufMut, Bytes, BytesMut};

use super::writer::{
    put_compact_array, put_compact_bytes, put_compact_string, put_nullable_compact_string, put_tag, put_unsigned_varint,
};
use super::{Part, check_name};
use crate::group::assigned::epochs::{MemberState, TargetEpoch};
use crate::group::classic::member::Protocol;
use crate::group::consumer::{
    ClassicProfile, CurrentAssignment, OwnedPartitions, Profile, ResolvedRegex, Subscription,
};
use crate::group::topics::{TopicPartition, by_topic};
use crate::machine::{Reader, RecordError};

const VERSION: i16 = 0;
const NO_TAGS: u32 = 0;

// The states of a member.
const STABLE: u8 = 0;
const REVOKING: u8 = 1;
const WAITING: u8 = 2;

/// A decoded value of a consumer group record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ConsumerValue {
    Epoch { epoch: i32, metadata_hash: i64 },
    TargetEpoch(TargetEpoch),
    Member(Profile),
    Target(Vec<TopicPartition>),
    Current(CurrentAssignment),
    Regex(ResolvedRegex),
}

impl ConsumerValue {
    /// Decodes a record's value. Returns `None` for record types that are not decoded here.
    ///
    /// # Errors
    /// The value is malformed or has an unknown version.
    pub(crate) fn decode(part: &Part, bytes: &[u8]) -> Result<Option<Self>, RecordError> {
        let reader = &mut Reader::new(bytes);
        let version = reader.int16("version")?;
        Ok(Some(match part {
            Part::Topics | Part::Classic | Part::Share(_) | Part::Streams(_) => return Ok(None),
            _ if version != VERSION => {
                let record = "a consumer group's value";
                return Err(RecordError::Version { record, version });
            }
            Part::Epoch => {
                let (epoch, metadata_hash) = read_epoch(reader)?;
                Self::Epoch { epoch, metadata_hash }
            }
            Part::TargetEpoch => Self::TargetEpoch(read_target_epoch(reader)?),
            Part::Member(_) => Self::Member(read_member(reader)?),
            Part::Target(_) => Self::Target(read_partitions(reader, 0)?.partitions().collect()),
            Part::Current(_) => Self::Current(read_current(reader)?),
            Part::Regex(_) => Self::Regex(ResolvedRegex {
                topics: read_names(reader)?,
                metadata_offset: reader.int64("version")?,
                resolved_ms: reader.int64("timestamp")?,
            }),
        }))
    }
}

impl fmt::Display for ConsumerValue {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Epoch { epoch, metadata_hash } => write!(out, "epoch {epoch}, hash of the topics {metadata_hash}"),
            Self::TargetEpoch(it) => write!(out, "{it}"),
            Self::Member(it) => {
                let protocol = if it.classic.is_some() { "classic" } else { "consumer" };
                write!(
                    out,
                    "{protocol} protocol, client {:?} at {:?}",
                    it.client_id, it.client_host
                )?;
                write!(
                    out,
                    ", topics {:?}, rebalance timeout {}",
                    it.subscription.topics, it.rebalance_timeout_ms
                )?;
                let regex = Some(&it.subscription.regex).filter(|regex| !regex.is_empty());
                let optional = [
                    ("regular expression", regex),
                    ("instance", it.instance_id.as_ref()),
                    ("rack", it.rack_id.as_ref()),
                    ("assignor", it.assignor.as_ref()),
                ];
                let mut set = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
                set.try_for_each(|(name, value)| write!(out, ", {name} {value:?}"))
            }
            Self::Target(target) => out.write_str(&format_partitions(target.iter().copied())),
            Self::Current(it) => write!(
                out,
                "epoch {} after {}, {:?}, assigned {}, to revoke {}",
                it.epoch,
                it.previous_epoch,
                it.state,
                format_partitions(it.assigned.partitions()),
                format_partitions(it.revoking.partitions())
            ),
            Self::Regex(it) => write!(out, "topics {:?}, resolved {}", it.topics, it.resolved_ms),
        }
    }
}

/// Formats partitions by topic, with base64 topic ids as in Kafka.
pub(super) fn format_partitions(partitions: impl Iterator<Item = TopicPartition>) -> String {
    let topics = by_topic(partitions).into_iter();
    let topics = topics.map(|(id, partitions)| format!("{} {partitions:?}", URL_SAFE_NO_PAD.encode(id.as_bytes())));
    format!("{{{}}}", topics.collect::<Vec<_>>().join(", "))
}

/// Encodes the value of [`Part::TargetEpoch`], which has the same format in share and streams groups.
pub(crate) fn target_epoch_value(targets: TargetEpoch) -> Bytes {
    epoch_value(targets.number, targets.computed_ms)
}

/// Encodes the value of [`Part::Epoch`]; `tagged` is the metadata hash.
pub(crate) fn epoch_value(epoch: i32, tagged: i64) -> Bytes {
    encode_value(|buffer| {
        buffer.put_i32(epoch);
        match tagged {
            0 => put_unsigned_varint(buffer, NO_TAGS),
            _ => put_tag(buffer, |field| field.put_i64(tagged)),
        }
    })
}

/// The value of [`Part::Member`].
pub(crate) fn member_value(profile: &Profile) -> Bytes {
    encode_value(|buffer| {
        put_nullable_compact_string(buffer, profile.instance_id.as_deref());
        put_nullable_compact_string(buffer, profile.rack_id.as_deref());
        put_compact_string(buffer, &profile.client_id);
        put_compact_string(buffer, &profile.client_host);
        put_names(buffer, &profile.subscription.topics);
        put_compact_string(buffer, &profile.subscription.regex);
        buffer.put_i32(profile.rebalance_timeout_ms);
        put_nullable_compact_string(buffer, profile.assignor.as_deref());
        put_tag(buffer, |field| {
            field.put_u8(profile.classic.is_some().into());
            if let Some(classic) = &profile.classic {
                field.put_i32(classic.session_timeout_ms);
                put_compact_array(field, &classic.protocols, |field, protocol| {
                    put_compact_string(field, &protocol.name);
                    put_compact_bytes(field, &protocol.metadata);
                    put_unsigned_varint(field, NO_TAGS);
                });
                put_unsigned_varint(field, NO_TAGS);
            }
        });
    })
}

/// The value of [`Part::Target`].
pub(crate) fn target_value(target: &[TopicPartition]) -> Bytes {
    encode_value(|buffer| {
        let topics = by_topic(target.iter().copied());
        put_compact_array(buffer, &topics, |buffer, (topic, partitions)| {
            buffer.put_slice(topic.as_bytes());
            put_compact_array(buffer, partitions, |buffer, partition| buffer.put_i32(*partition));
            put_unsigned_varint(buffer, NO_TAGS);
        });
        put_unsigned_varint(buffer, NO_TAGS);
    })
}

/// The value of [`Part::Current`].
pub(crate) fn current_value(current: &CurrentAssignment) -> Bytes {
    encode_value(|buffer| {
        buffer.put_i32(current.epoch);
        buffer.put_i32(current.previous_epoch);
        buffer.put_u8(match current.state {
            MemberState::Stable => STABLE,
            MemberState::Revoking => REVOKING,
            MemberState::Waiting => WAITING,
        });
        for owned in [&current.assigned, &current.revoking] {
            let topics: Vec<_> = owned.entries().chunk_by(|one, next| one.0.0 == next.0.0).collect();
            put_compact_array(buffer, &topics, |buffer, topic| {
                buffer.put_slice(topic[0].0.0.as_bytes());
                put_compact_array(buffer, topic, |buffer, ((_, partition), _)| buffer.put_i32(*partition));
                put_tag(buffer, |field| {
                    put_compact_array(field, topic, |field, (_, epoch)| field.put_i32(*epoch));
                });
            });
        }
        put_unsigned_varint(buffer, NO_TAGS);
    })
}

/// The value of [`Part::Regex`].
pub(crate) fn regex_value(resolved: &ResolvedRegex) -> Bytes {
    encode_value(|buffer| {
        put_names(buffer, &resolved.topics);
        buffer.put_i64(resolved.metadata_offset);
        buffer.put_i64(resolved.resolved_ms);
        put_unsigned_varint(buffer, NO_TAGS);
    })
}

/// Encodes a value. Copies it into an exactly sized buffer, because values stay in memory.
pub(crate) fn encode_value(put_fields: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut buffer = BytesMut::with_capacity(256);
    buffer.put_i16(VERSION);
    put_fields(&mut buffer);
    Bytes::copy_from_slice(&buffer)
}

pub(super) fn put_names(buffer: &mut BytesMut, names: &[Arc<str>]) {
    put_compact_array(buffer, names, |buffer, name| put_compact_string(buffer, name));
}

pub(super) fn read_target_epoch(reader: &mut Reader<'_>) -> Result<TargetEpoch, RecordError> {
    read_epoch(reader).map(|(number, computed_ms)| TargetEpoch { number, computed_ms })
}

fn read_epoch(reader: &mut Reader<'_>) -> Result<(i32, i64), RecordError> {
    let epoch = reader.int32("epoch")?;
    let tagged = reader.first_tag()?.map(|mut field| field.int64("tag 0"));
    Ok((epoch, tagged.transpose()?.unwrap_or(0)))
}

pub(super) fn read_name(reader: &mut Reader<'_>, field: &'static str) -> Result<Option<Arc<str>>, RecordError> {
    let text = reader.nullable_compact_string(field)?;
    text.map(|text| Ok(check_name(field, text)?.into())).transpose()
}

pub(super) fn read_names(reader: &mut Reader<'_>) -> Result<Vec<Arc<str>>, RecordError> {
    let mut names = reader.compact_array("topics", |reader| Ok(read_name(reader, "topic")?.unwrap_or_default()))?;
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn read_member(reader: &mut Reader<'_>) -> Result<Profile, RecordError> {
    Ok(Profile {
        instance_id: read_name(reader, "instance id")?,
        rack_id: read_name(reader, "rack")?,
        client_id: read_name(reader, "client id")?.unwrap_or_default(),
        client_host: read_name(reader, "client host")?.unwrap_or_default(),
        subscription: Arc::new(Subscription {
            topics: read_names(reader)?,
            regex: read_name(reader, "regular expression")?.unwrap_or_default(),
        }),
        rebalance_timeout_ms: reader.int32("rebalance timeout")?,
        assignor: read_name(reader, "assignor")?,
        classic: match reader.first_tag()? {
            Some(mut field) => read_classic(&mut field)?,
            None => None,
        },
    })
}

fn read_classic(reader: &mut Reader<'_>) -> Result<Option<ClassicProfile>, RecordError> {
    if reader.unsigned_varint("classic member")? == 0 {
        return Ok(None);
    }
    let session_timeout_ms = reader.int32("session timeout")?;
    let protocols = reader.compact_array("protocols", |reader| {
        let name = read_name(reader, "protocol")?.unwrap_or_default();
        let metadata = Bytes::copy_from_slice(reader.compact_bytes("metadata")?);
        reader.first_tag()?;
        Ok(Protocol { name, metadata })
    })?;
    Ok(Some(ClassicProfile {
        session_timeout_ms,
        protocols,
    }))
}

fn read_current(reader: &mut Reader<'_>) -> Result<CurrentAssignment, RecordError> {
    let epoch = reader.int32("member epoch")?;
    let previous_epoch = reader.int32("previous epoch")?;
    let state = reader.take("state", 1)?[0];
    let assigned = read_partitions(reader, epoch.max(0))?;
    let revoking = read_partitions(reader, epoch.max(0))?;
    // For an unknown state of a newer Kafka version, derive the state from the member's partitions.
    let state = match state {
        REVOKING => MemberState::Revoking,
        _ if !revoking.is_empty() => MemberState::Revoking,
        STABLE => MemberState::Stable,
        _ => MemberState::Waiting,
    };
    Ok(CurrentAssignment {
        epoch,
        previous_epoch,
        state,
        assigned,
        revoking,
    })
}

/// Reads partitions with their assignment epochs. Kafka before 4.3 wrote none; they default to `epoch`.
pub(super) fn read_partitions(reader: &mut Reader<'_>, epoch: i32) -> Result<OwnedPartitions, RecordError> {
    let mut entries = Vec::new();
    reader.compact_array("topics", |reader| {
        let topic = reader.uuid("topic id")?;
        let partitions = reader.compact_array("partitions", |reader| reader.int32("partition"))?;
        let mut epochs = match reader.first_tag()? {
            Some(mut field) => field.compact_array("epochs", |field| field.int32("epoch"))?,
            None => Vec::new(),
        };
        if epochs.len() != partitions.len() {
            epochs = vec![epoch; partitions.len()];
        }
        entries.extend(partitions.into_iter().map(|partition| (topic, partition)).zip(epochs));
        Ok(())
    })?;
    Ok(entries.into_iter().collect())
}
