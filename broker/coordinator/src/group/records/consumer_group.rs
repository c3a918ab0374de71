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
use bytes::{Bytes, BytesMut};
use weir_wire::{DecodeError, Reader, Writer};

use super::RecordKind;
use crate::group::assigned::epochs::{MemberState, TargetEpoch};
use crate::group::classic::member::Protocol;
use crate::group::consumer::{
    ClassicProfile, CurrentAssignment, OwnedPartitions, Profile, ResolvedRegex, Subscription,
};
use crate::group::topics::{TopicPartition, group_by_topic};

const VERSION: i16 = 0;

// The states of a member.
const MEMBER_STABLE: i8 = 0;
const MEMBER_REVOKING: i8 = 1;
const MEMBER_WAITING: i8 = 2;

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
    /// Decodes a record's value. Must not be called for [`RecordKind::Topics`].
    ///
    /// # Errors
    /// The value is malformed or has an unknown version.
    pub(crate) fn decode(part: &RecordKind, bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes, false);
        reader.version("a consumer group's value", VERSION)?;
        Ok(match part {
            RecordKind::Epoch => {
                let (epoch, metadata_hash) = read_epoch(reader)?;
                Self::Epoch { epoch, metadata_hash }
            }
            RecordKind::TargetEpoch => Self::TargetEpoch(read_target_epoch(reader)?),
            RecordKind::Member(_) => Self::Member(read_member(reader)?),
            RecordKind::Target(_) => Self::Target(read_partitions(reader, 0)?.partitions().collect()),
            RecordKind::Current(_) => Self::Current(read_current_assignment(reader)?),
            RecordKind::Regex(_) => Self::Regex(ResolvedRegex {
                topics: read_names(reader)?,
                metadata_offset: reader.i64()?,
                resolved_ms: reader.i64()?,
            }),
            _ => unreachable!("{part:?} is not decoded for a consumer group"),
        })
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
    let topics = group_by_topic(partitions).into_iter();
    let topics = topics.map(|(id, partitions)| format!("{} {partitions:?}", URL_SAFE_NO_PAD.encode(id.as_bytes())));
    format!("{{{}}}", topics.collect::<Vec<_>>().join(", "))
}

/// Encodes the value of [`RecordKind::TargetEpoch`], which has the same format in share and streams groups.
pub(crate) fn encode_target_epoch(targets: TargetEpoch) -> Bytes {
    encode_epoch(targets.number, targets.computed_ms)
}

/// Encodes an epoch, with `tagged` as tagged field 0: the metadata hash in [`RecordKind::Epoch`], or the timestamp in
/// [`RecordKind::TargetEpoch`].
pub(crate) fn encode_epoch(epoch: i32, tagged: i64) -> Bytes {
    encode_value(|out| {
        out.i32(epoch);
        match tagged {
            0 => out.no_tagged_fields(),
            _ => out.single_tagged_field(0, |field| field.i64(tagged)),
        }
    })
}

/// The value of [`RecordKind::Member`].
pub(crate) fn encode_member(profile: &Profile) -> Bytes {
    encode_value(|out| {
        out.nullable_string(profile.instance_id.as_deref());
        out.nullable_string(profile.rack_id.as_deref());
        out.string(&profile.client_id);
        out.string(&profile.client_host);
        put_names(out, &profile.subscription.topics);
        out.string(&profile.subscription.regex);
        out.i32(profile.rebalance_timeout_ms);
        out.nullable_string(profile.assignor.as_deref());
        out.single_tagged_field(0, |field| {
            field.i8(profile.classic.is_some().into());
            if let Some(classic) = &profile.classic {
                field.i32(classic.session_timeout_ms);
                field.structures(&classic.protocols, |field, protocol| {
                    field.string(&protocol.name);
                    field.byte_array(&protocol.metadata);
                });
                field.no_tagged_fields();
            }
        });
    })
}

/// The value of [`RecordKind::Target`].
pub(crate) fn encode_target_assignment(target: &[TopicPartition]) -> Bytes {
    encode_value(|out| {
        put_partitions(out, target);
        out.no_tagged_fields();
    })
}

/// The value of [`RecordKind::Current`].
pub(crate) fn encode_current_assignment(current: &CurrentAssignment) -> Bytes {
    encode_value(|out| {
        out.i32(current.epoch);
        out.i32(current.previous_epoch);
        out.i8(match current.state {
            MemberState::Stable => MEMBER_STABLE,
            MemberState::Revoking => MEMBER_REVOKING,
            MemberState::Waiting => MEMBER_WAITING,
        });
        for owned in [&current.assigned, &current.revoking] {
            let topics: Vec<_> = owned.entries().chunk_by(|one, next| one.0.0 == next.0.0).collect();
            out.array(topics, |out, topic| {
                out.uuid(topic[0].0.0);
                out.array(topic, |out, ((_, partition), _)| out.i32(*partition));
                out.single_tagged_field(0, |field| field.array(topic, |field, (_, epoch)| field.i32(*epoch)));
            });
        }
        out.no_tagged_fields();
    })
}

/// The value of [`RecordKind::Regex`].
pub(crate) fn encode_resolved_regex(resolved: &ResolvedRegex) -> Bytes {
    encode_value(|out| {
        put_names(out, &resolved.topics);
        out.i64(resolved.metadata_offset);
        out.i64(resolved.resolved_ms);
        out.no_tagged_fields();
    })
}

/// Encodes a value. Copies it into an exactly sized buffer, because values stay in memory.
pub(crate) fn encode_value(put_fields: impl FnOnce(&mut Writer)) -> Bytes {
    let mut out = Writer::new(BytesMut::with_capacity(256), true);
    out.i16(VERSION);
    put_fields(&mut out);
    Bytes::copy_from_slice(&out.bytes)
}

pub(super) fn put_names(out: &mut Writer, names: &[Arc<str>]) {
    out.array(names, |out, name| out.string(name));
}

pub(super) fn put_partitions(out: &mut Writer, partitions: &[TopicPartition]) {
    out.structures(group_by_topic(partitions.iter().copied()), |out, (topic, indexes)| {
        out.uuid(topic);
        out.array(indexes, Writer::i32);
    });
}

pub(crate) fn read_target_epoch(reader: &mut Reader<'_>) -> Result<TargetEpoch, DecodeError> {
    read_epoch(reader).map(|(number, computed_ms)| TargetEpoch { number, computed_ms })
}

fn read_epoch(reader: &mut Reader<'_>) -> Result<(i32, i64), DecodeError> {
    let epoch = reader.i32()?;
    let tagged = reader.tagged_field(0)?.map(|mut field| field.i64());
    Ok((epoch, tagged.transpose()?.unwrap_or(0)))
}

pub(super) fn read_name(reader: &mut Reader<'_>) -> Result<Option<Arc<str>>, DecodeError> {
    Ok(reader.nullable_string()?.map(Arc::from))
}

pub(super) fn read_names(reader: &mut Reader<'_>) -> Result<Vec<Arc<str>>, DecodeError> {
    let mut names = reader.array(|reader| Ok(read_name(reader)?.unwrap_or_default()))?;
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn read_member(reader: &mut Reader<'_>) -> Result<Profile, DecodeError> {
    Ok(Profile {
        instance_id: read_name(reader)?,
        rack_id: read_name(reader)?,
        client_id: read_name(reader)?.unwrap_or_default(),
        client_host: read_name(reader)?.unwrap_or_default(),
        subscription: Arc::new(Subscription {
            topics: read_names(reader)?,
            regex: read_name(reader)?.unwrap_or_default(),
        }),
        rebalance_timeout_ms: reader.i32()?,
        assignor: read_name(reader)?,
        classic: match reader.tagged_field(0)? {
            Some(mut field) => read_classic_profile(&mut field)?,
            None => None,
        },
    })
}

fn read_classic_profile(reader: &mut Reader<'_>) -> Result<Option<ClassicProfile>, DecodeError> {
    if reader.unsigned_varint()? == 0 {
        return Ok(None);
    }
    let session_timeout_ms = reader.i32()?;
    let protocols = reader.structures(|reader| {
        let name = read_name(reader)?.unwrap_or_default();
        let metadata = Bytes::copy_from_slice(reader.bytes()?);
        Ok(Protocol { name, metadata })
    })?;
    Ok(Some(ClassicProfile {
        session_timeout_ms,
        protocols,
    }))
}

fn read_current_assignment(reader: &mut Reader<'_>) -> Result<CurrentAssignment, DecodeError> {
    let epoch = reader.i32()?;
    let previous_epoch = reader.i32()?;
    let state = reader.i8()?;
    let assigned = read_partitions(reader, epoch.max(0))?;
    let revoking = read_partitions(reader, epoch.max(0))?;
    // For an unknown state of a newer Kafka version, derive the state from the member's partitions.
    let state = match state {
        MEMBER_REVOKING => MemberState::Revoking,
        _ if !revoking.is_empty() => MemberState::Revoking,
        MEMBER_STABLE => MemberState::Stable,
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
pub(super) fn read_partitions(reader: &mut Reader<'_>, epoch: i32) -> Result<OwnedPartitions, DecodeError> {
    let mut entries = Vec::new();
    reader.array(|reader| {
        let topic = reader.uuid()?;
        let partitions = reader.array(Reader::i32)?;
        let mut epochs = match reader.tagged_field(0)? {
            Some(mut field) => field.array(Reader::i32)?,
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
