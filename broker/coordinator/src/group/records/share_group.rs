//! The records of a share group. All values are of version 0, and flexible.
//!
//! ```text
//! Member       10  rack? · client id · client host · topics [string]
//! Epoch        11  epoch i32 · hash of the topics i64
//! TargetEpoch  12  epoch i32 · tag 0: assignment timestamp i64
//! Target       13  [topic id · partitions [i32]]
//! Current      14  epoch i32 · previous epoch i32 · state i8 · [topic id · partitions [i32]]
//! States       15  initializing, then initialized: [topic id · name · partitions [i32]] · deleting [topic id · name]
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;
use weir_wire::{DecodeError, Reader, Writer};

use super::RecordKind;
use super::consumer_group::{
    encode_value, format_partitions, put_names, put_partitions, read_name, read_names, read_partitions,
    read_target_epoch,
};
use crate::group::assigned::epochs::TargetEpoch;
use crate::group::share::{CurrentAssignment, Profile, StatePartitions, TopicEntry};
use crate::group::topics::TopicPartition;

const VERSION: i16 = 0;
/// Share group members are always stable.
const MEMBER_STABLE: i8 = 0;

/// A decoded value of a share group record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ShareValue {
    Epoch { epoch: i32, metadata_hash: i64 },
    TargetEpoch(TargetEpoch),
    States(StatePartitions),
    Member(Profile),
    Target(Vec<TopicPartition>),
    Current(CurrentAssignment),
}

impl ShareValue {
    /// Decodes a record's value.
    ///
    /// # Errors
    /// The value is malformed or has an unknown version.
    pub(crate) fn decode(part: &RecordKind, bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes, false);
        reader.version("a share group's value", VERSION)?;
        Ok(match part {
            RecordKind::Epoch => Self::Epoch {
                epoch: reader.i32()?,
                metadata_hash: reader.i64()?,
            },
            RecordKind::TargetEpoch => Self::TargetEpoch(read_target_epoch(reader)?),
            RecordKind::States => Self::States(StatePartitions {
                initializing: read_topic_partitions(reader)?,
                initialized: read_topic_partitions(reader)?,
                deleting: reader.structures(read_topic)?.into_iter().collect(),
            }),
            RecordKind::Member(_) => Self::Member(Profile {
                rack_id: read_name(reader)?,
                client_id: read_name(reader)?.unwrap_or_default(),
                client_host: read_name(reader)?.unwrap_or_default(),
                topics: read_names(reader)?,
            }),
            RecordKind::Target(_) => Self::Target(read_partitions(reader, 0)?.partitions().collect()),
            RecordKind::Current(_) => {
                let (epoch, previous_epoch) = (reader.i32()?, reader.i32()?);
                reader.take(1)?;
                Self::Current(CurrentAssignment {
                    epoch,
                    previous_epoch,
                    assigned: read_partitions(reader, 0)?.partitions().collect(),
                })
            }
            _ => unreachable!("a share group has no record {part:?}"),
        })
    }
}

impl fmt::Display for ShareValue {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Epoch { epoch, metadata_hash } => write!(out, "epoch {epoch}, hash of the topics {metadata_hash}"),
            Self::TargetEpoch(it) => write!(out, "{it}"),
            Self::States(it) => {
                let [initializing, initialized] = [&it.initializing, &it.initialized].map(|list| {
                    let topics = list.values().map(|listed| (&listed.name, &listed.partitions));
                    topics.collect::<BTreeMap<_, _>>()
                });
                let deleting: Vec<_> = it.deleting.values().collect();
                write!(
                    out,
                    "initializing {initializing:?}, initialized {initialized:?}, deleting {deleting:?}"
                )
            }
            Self::Member(it) => {
                let (id, host) = (&it.client_id, &it.client_host);
                write!(out, "client {id:?} at {host:?}, topics {:?}", it.topics)?;
                it.rack_id.iter().try_for_each(|rack| write!(out, ", rack {rack:?}"))
            }
            Self::Target(target) => out.write_str(&format_partitions(target.iter().copied())),
            Self::Current(it) => {
                let assigned = format_partitions(it.assigned.iter().copied());
                write!(
                    out,
                    "epoch {} after {}, assigned {assigned}",
                    it.epoch, it.previous_epoch
                )
            }
        }
    }
}

/// Encodes the value of [`RecordKind::Epoch`]. Target assignments use the consumer group's encoders.
pub(crate) fn encode_epoch(epoch: i32, metadata_hash: i64) -> Bytes {
    encode_value(|out| {
        out.i32(epoch);
        out.i64(metadata_hash);
        out.no_tagged_fields();
    })
}

/// The value of [`RecordKind::Member`].
pub(crate) fn encode_member(profile: &Profile) -> Bytes {
    encode_value(|out| {
        out.nullable_string(profile.rack_id.as_deref());
        out.string(&profile.client_id);
        out.string(&profile.client_host);
        put_names(out, &profile.topics);
        out.no_tagged_fields();
    })
}

/// The value of [`RecordKind::Current`].
pub(crate) fn encode_current_assignment(current: &CurrentAssignment) -> Bytes {
    encode_value(|out| {
        out.i32(current.epoch);
        out.i32(current.previous_epoch);
        out.i8(MEMBER_STABLE);
        put_partitions(out, &current.assigned);
        out.no_tagged_fields();
    })
}

/// The value of [`RecordKind::States`].
pub(crate) fn encode_state_partitions(states: &StatePartitions) -> Bytes {
    encode_value(|out| {
        for list in [&states.initializing, &states.initialized] {
            out.structures(list, |out, (id, topic)| {
                out.uuid(*id);
                out.string(&topic.name);
                out.array(topic.partitions.iter().copied(), Writer::i32);
            });
        }
        out.structures(&states.deleting, |out, (id, name)| {
            out.uuid(*id);
            out.string(name);
        });
        out.no_tagged_fields();
    })
}

fn read_topic_partitions(reader: &mut Reader<'_>) -> Result<BTreeMap<Uuid, TopicEntry>, DecodeError> {
    let topics = reader.structures(|reader| {
        let (id, name) = read_topic(reader)?;
        let partitions = reader.array(Reader::i32)?;
        let partitions = partitions.into_iter().collect();
        Ok((id, TopicEntry { name, partitions }))
    })?;
    Ok(topics.into_iter().collect())
}

fn read_topic(reader: &mut Reader<'_>) -> Result<(Uuid, Arc<str>), DecodeError> {
    Ok((reader.uuid()?, read_name(reader)?.unwrap_or_default()))
}
