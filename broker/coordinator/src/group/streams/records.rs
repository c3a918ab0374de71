//! A streams group's records in `__consumer_offsets`. All values are of version 0, and flexible.
//!
//! ```text
//! key          i16 kind · group string · [member id string]
//! Epoch        epoch i32 · hash of the topics i64 · tag 0: the topology's epoch, if it is ready i32 · tag 1: settings [key · value]
//! TargetEpoch  epoch i32 · tag 0: assignment timestamp i64
//! Topology     as in a heartbeat
//! Member       instance id? · rack? · client id · client host · rebalance timeout i32 · epoch of its topology i32 · process id
//!              · endpoint? · tags [key · value]
//! Target       active, standby, warm-up: [subtopology · partitions [i32]]
//! Current      epoch i32 · previous epoch i32 · state i8 · active, standby, warm-up; first assigned, then to be revoked:
//!              [subtopology · partitions [i32] · tag 0: the epochs in which active ones were assigned [i32]]
//! ```

use std::fmt;

use bytes::Bytes;
use kafka_protocol::messages::streams_group_describe_response::{Assignment, KeyValue, TaskIds};
use kafka_protocol::messages::streams_group_heartbeat_request as wire;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use weir_wire::{DecodeError, Reader, Writer};

use super::member::{CurrentAssignment, OwnedTasks, Profile, Role, Task, Tasks};
use super::topology::Topology;
use crate::group::assigned::epochs::{MemberState, TargetEpoch};
use crate::group::records::{RecordKind, encode_value, read_target_epoch};
use crate::group::runtime::str_bytes;

const VERSION: i16 = 0;
/// The only setting that affects the assignment.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
/// The role of each stored task list. The warm-up list is ignored, because Kafka 4.4 assigns no warm-up tasks.
const TASK_LIST_ROLES: [Option<Role>; 3] = [Some(Role::Active), Some(Role::Standby), None];

// The byte before a nullable structure.
const ABSENT: i8 = -1;
const PRESENT: i8 = 1;

// The states of a member.
const MEMBER_STABLE: i8 = 1;
const MEMBER_REVOKING: i8 = 2;
const MEMBER_WAITING: i8 = 3;

/// A group epoch, with the assignment inputs at its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Epoch {
    pub(super) number: i32,
    /// Hash of the metadata of the topology's topics.
    pub(super) metadata_hash: i64,
    /// The topology epoch, if all its topics existed with valid partition counts.
    pub(super) ready_topology_epoch: Option<i32>,
    pub(super) standby_replicas: Option<i32>,
}

/// A decoded value of a streams group record.
#[derive(Debug)]
pub(super) enum Value {
    Epoch(Epoch),
    TargetEpoch(TargetEpoch),
    Topology(wire::Topology),
    Member(Profile),
    Target(Assignment),
    Current(StoredAssignment),
}

/// The stored form of a [`CurrentAssignment`], with subtopology ids instead of indexes.
#[derive(Debug)]
pub(super) struct StoredAssignment {
    epoch: i32,
    previous_epoch: i32,
    state: i8,
    /// The assigned tasks, then those pending revocation, each with their assignment epochs.
    owned: [Vec<(Role, TaskIds, Vec<i32>)>; 2],
}

pub(crate) fn decode_for_display(kind: &RecordKind, bytes: &[u8]) -> Result<impl fmt::Display + use<>, DecodeError> {
    Value::decode(kind, bytes)
}

impl Value {
    pub(super) fn decode(part: &RecordKind, bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes, false);
        reader.version("a streams group's value", VERSION)?;
        Ok(match part {
            RecordKind::Epoch => Self::Epoch(read_epoch(reader)?),
            RecordKind::TargetEpoch => Self::TargetEpoch(read_target_epoch(reader)?),
            RecordKind::Topology => Self::Topology(read_struct(reader)?),
            RecordKind::Member(_) => Self::Member(Profile {
                instance_id: reader.nullable_string()?.map(Into::into),
                rack_id: reader.nullable_string()?.map(Into::into),
                client_id: reader.string()?.into(),
                client_host: reader.string()?.into(),
                rebalance_timeout_ms: reader.i32()?,
                topology_epoch: reader.i32()?,
                process_id: reader.string()?.into(),
                endpoint: match reader.i8()? {
                    ABSENT => None,
                    _ => Some(read_struct(reader)?),
                },
                tags: reader.array(read_struct)?,
            }),
            RecordKind::Target(_) => Self::Target(read_struct(reader)?),
            RecordKind::Current(_) => Self::Current(StoredAssignment {
                epoch: reader.i32()?,
                previous_epoch: reader.i32()?,
                state: reader.i8()?,
                owned: [read_task_lists(reader)?, read_task_lists(reader)?],
            }),
            _ => unreachable!("a streams group has no record {part:?}"),
        })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format_tasks = |role: Role, it: &TaskIds| format!("{role:?} {:?} {:?}", it.subtopology_id, it.partitions);
        match self {
            Self::Epoch(it) => {
                let ready = if it.ready_topology_epoch.is_some() { "" } else { "not " };
                write!(
                    out,
                    "{}, hash of the topics {}, {ready}ready",
                    it.number, it.metadata_hash
                )
            }
            Self::TargetEpoch(it) => write!(out, "{it}"),
            Self::Topology(it) => {
                write!(out, "epoch {}", it.epoch)?;
                it.subtopologies.iter().try_for_each(|it| {
                    let read: Vec<_> = super::topology::input_topics(it).collect();
                    write!(out, ", {:?} reads {read:?}", it.subtopology_id)
                })
            }
            Self::Member(it) => write!(
                out,
                "client {:?} at {:?}, process {:?}, rebalance timeout {}",
                it.client_id, it.client_host, it.process_id, it.rebalance_timeout_ms
            ),
            Self::Target(it) => {
                let active = it.active_tasks.iter().map(|it| format_tasks(Role::Active, it));
                let standby = it.standby_tasks.iter().map(|it| format_tasks(Role::Standby, it));
                write!(out, "{{{}}}", active.chain(standby).collect::<Vec<_>>().join(", "))
            }
            Self::Current(it) => {
                let [assigned, revoking] = it.owned.each_ref().map(|owned| {
                    let lists = owned.iter().map(|(role, list, _)| format_tasks(*role, list));
                    lists.collect::<Vec<_>>().join(", ")
                });
                write!(out, "epoch {} after {}, ", it.epoch, it.previous_epoch)?;
                write!(out, "assigned {{{assigned}}}, to revoke {{{revoking}}}")
            }
        }
    }
}

impl StoredAssignment {
    /// Resolves the subtopology ids, dropping tasks that are not in `topology`.
    pub(super) fn resolve(&self, topology: &Topology) -> CurrentAssignment {
        let [assigned, revoking] = self.owned.each_ref().map(|lists| {
            let mut owned = OwnedTasks::new();
            for (role, list, epochs) in lists {
                // Before Kafka 4.2 tasks had no epochs of their own.
                let default_epoch = if *role == Role::Active { self.epoch } else { 0 };
                let epochs = epochs.iter().copied().chain(std::iter::repeat(default_epoch));
                let tasks = topology
                    .resolve_list(&list.subtopology_id, &list.partitions)
                    .zip(epochs);
                let tasks = tasks.filter(|(task, _)| topology.contains(*task));
                owned.extend(tasks.map(|(task, epoch)| ((*role, task), epoch)));
            }
            owned
        });
        // For an unknown state of a newer Kafka version, derive the state from the member's tasks.
        let state = match self.state {
            _ if !revoking.is_empty() => MemberState::Revoking,
            MEMBER_STABLE => MemberState::Stable,
            _ => MemberState::Waiting,
        };
        CurrentAssignment {
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            state,
            assigned,
            revoking,
        }
    }
}

/// Resolves a stored target assignment, dropping tasks that are not in `topology`.
pub(super) fn resolve_target(stored: &Assignment, topology: &Topology) -> Tasks {
    let mut tasks = Tasks::new();
    for (role, lists) in [
        (Role::Active, &stored.active_tasks),
        (Role::Standby, &stored.standby_tasks),
    ] {
        let resolved = lists
            .iter()
            .flat_map(|it| topology.resolve_list(&it.subtopology_id, &it.partitions));
        tasks.extend(
            resolved
                .filter(|task| topology.contains(*task))
                .map(|task| (role, task)),
        );
    }
    tasks
}

/// Converts tasks to the form used in describe responses and target assignment records.
pub(super) fn to_wire_assignment<'a>(
    tasks: impl Iterator<Item = &'a (Role, Task)> + Clone,
    topology: &Topology,
) -> Assignment {
    Assignment::default()
        .with_active_tasks(topology.task_lists(tasks.clone(), Role::Active, task_ids))
        .with_standby_tasks(topology.task_lists(tasks, Role::Standby, task_ids))
}

fn task_ids(subtopology_id: StrBytes, partitions: Vec<i32>) -> TaskIds {
    TaskIds::default()
        .with_subtopology_id(subtopology_id)
        .with_partitions(partitions)
}

pub(super) fn encode_topology(topology: &Topology) -> Bytes {
    encode_value(|out| write_struct(out, topology.spec()))
}

pub(super) fn encode_epoch(epoch: &Epoch) -> Bytes {
    let settings = epoch.standby_replicas.map(|replicas| {
        [KeyValue::default()
            .with_key(STANDBY_REPLICAS.into())
            .with_value(replicas.to_string().into())]
    });
    encode_value(|out| {
        out.i32(epoch.number);
        out.i64(epoch.metadata_hash);
        out.unsigned_varint(u32::from(epoch.ready_topology_epoch.is_some()) + u32::from(settings.is_some()));
        if let Some(ready) = epoch.ready_topology_epoch {
            out.tagged_field(0, |field| field.i32(ready));
        }
        if let Some(settings) = settings {
            out.tagged_field(1, |field| field.array(&settings, write_struct));
        }
    })
}

pub(super) fn encode_member(profile: &Profile) -> Bytes {
    encode_value(|out| {
        out.nullable_string(profile.instance_id.as_deref());
        out.nullable_string(profile.rack_id.as_deref());
        out.string(&profile.client_id);
        out.string(&profile.client_host);
        out.i32(profile.rebalance_timeout_ms);
        out.i32(profile.topology_epoch);
        out.string(&profile.process_id);
        out.i8(if profile.endpoint.is_some() { PRESENT } else { ABSENT });
        profile.endpoint.iter().for_each(|endpoint| write_struct(out, endpoint));
        out.array(&profile.tags, write_struct);
        out.no_tagged_fields();
    })
}

pub(super) fn encode_target_assignment(target: &Tasks, topology: &Topology) -> Bytes {
    encode_value(|out| write_struct(out, &to_wire_assignment(target.iter(), topology)))
}

pub(super) fn encode_current_assignment(current: &CurrentAssignment, topology: &Topology) -> Bytes {
    encode_value(|out| {
        out.i32(current.epoch);
        out.i32(current.previous_epoch);
        out.i8(match current.state {
            MemberState::Stable => MEMBER_STABLE,
            MemberState::Revoking => MEMBER_REVOKING,
            MemberState::Waiting => MEMBER_WAITING,
        });
        for owned in [&current.assigned, &current.revoking] {
            let active = topology.task_lists(owned.keys(), Role::Active, task_ids);
            // Active tasks come first.
            let mut epochs = owned.values().copied();
            out.array(active, |out, list| {
                let epochs = epochs.by_ref().take(list.partitions.len());
                out.string(&list.subtopology_id);
                out.array(list.partitions, Writer::i32);
                out.single_tagged_field(0, |field| field.array(epochs, Writer::i32));
            });
            out.array(
                &topology.task_lists(owned.keys(), Role::Standby, task_ids),
                write_struct,
            );
            // No warm-up tasks.
            out.length(0);
        }
        out.no_tagged_fields();
    })
}

/// Writes a structure that a record shares with version 0 of an API.
fn write_struct<T: Encodable>(out: &mut Writer, value: &T) {
    value.encode(&mut out.bytes, 0).expect("version 0 has all fields");
}

fn read_struct<T: Decodable>(reader: &mut Reader<'_>) -> Result<T, DecodeError> {
    let mut rest = reader.rest();
    let value = T::decode(&mut rest, 0).map_err(|error| DecodeError::Codec(error.to_string()))?;
    *reader = Reader::new(rest, true);
    Ok(value)
}

fn read_epoch(reader: &mut Reader<'_>) -> Result<Epoch, DecodeError> {
    let mut epoch = Epoch {
        number: reader.i32()?,
        metadata_hash: reader.i64()?,
        ready_topology_epoch: None,
        standby_replicas: None,
    };
    reader.tagged_fields(|tag, field| {
        match tag {
            0 => epoch.ready_topology_epoch = Some(field.i32()?).filter(|ready| *ready >= 0),
            1 => {
                let settings: Vec<KeyValue> = field.array(read_struct)?;
                let replicas = settings.iter().find(|it| it.key.as_str() == STANDBY_REPLICAS);
                epoch.standby_replicas = replicas.and_then(|it| it.value.parse().ok());
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok(epoch)
}

fn read_task_lists(reader: &mut Reader<'_>) -> Result<Vec<(Role, TaskIds, Vec<i32>)>, DecodeError> {
    let mut lists = Vec::new();
    for role in TASK_LIST_ROLES {
        for _ in 0..reader.count(1)? {
            let list = task_ids(str_bytes(reader.string()?), reader.array(Reader::i32)?);
            let epochs = reader
                .tagged_field(0)?
                .map(|mut field| field.array(Reader::i32))
                .transpose()?;
            lists.extend(role.map(|role| (role, list, epochs.unwrap_or_default())));
        }
    }
    Ok(lists)
}
