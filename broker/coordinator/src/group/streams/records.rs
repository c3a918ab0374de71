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
use client::DecodeError;
use client::reader::Reader;
use client::streams::{self as wire, Assignment, Field, KeyValue, TaskIds};
use weir_wire::Writer;

use super::member::{CurrentAssignment, OwnedTasks, Profile, Role, Task, Tasks};
use super::topology::Topology;
use crate::group::assigned::epochs::{MemberState, TargetEpoch};
use crate::group::records::{RecordKind, encode_value};
use crate::machine::RecordError;

const VERSION: i16 = 0;
/// The only setting that affects the assignment.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
/// The role of each stored task list. The warm-up list is ignored, because Kafka 4.4 assigns no warm-up tasks.
const TASK_LIST_ROLES: [Option<Role>; 3] = [Some(Role::Active), Some(Role::Standby), None];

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

pub(crate) fn decode_for_display(kind: &RecordKind, bytes: &[u8]) -> Result<impl fmt::Display + use<>, RecordError> {
    Value::decode(kind, &Bytes::copy_from_slice(bytes))
}

impl Value {
    pub(super) fn decode(part: &RecordKind, bytes: &Bytes) -> Result<Self, RecordError> {
        let record = "a streams group's value";
        let field = record;
        let invalid_length = |length| RecordError::Length { field, length };
        let to_error = |error| match error {
            DecodeError::Truncated { needed, left } => RecordError::Truncated { field, needed, left },
            DecodeError::NotUtf8 => RecordError::Utf8 { field },
            DecodeError::TooManyElements { count, .. } => invalid_length(count as i64),
            _ => invalid_length(-1),
        };
        let bytes = &mut bytes.clone();
        match i16::read(bytes).map_err(to_error)? {
            VERSION => Self::read(part, bytes).map_err(to_error),
            version => Err(RecordError::Version { record, version }),
        }
    }

    fn read(part: &RecordKind, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match part {
            RecordKind::Epoch => Self::Epoch(read_epoch(bytes)?),
            RecordKind::TargetEpoch => Self::TargetEpoch(TargetEpoch {
                number: Field::read(bytes)?,
                computed_ms: decode_tagged(Reader::new(bytes, true).tagged_field(0)?)?.unwrap_or(0),
            }),
            RecordKind::Topology => Self::Topology(Field::read(bytes)?),
            RecordKind::Member(_) => Self::Member(Profile {
                instance_id: Field::read(bytes)?,
                rack_id: Field::read(bytes)?,
                client_id: Field::read(bytes)?,
                client_host: Field::read(bytes)?,
                rebalance_timeout_ms: Field::read(bytes)?,
                topology_epoch: Field::read(bytes)?,
                process_id: Field::read(bytes)?,
                endpoint: Field::read(bytes)?,
                tags: Field::read(bytes)?,
            }),
            RecordKind::Target(_) => Self::Target(Field::read(bytes)?),
            RecordKind::Current(_) => Self::Current(StoredAssignment {
                epoch: Field::read(bytes)?,
                previous_epoch: Field::read(bytes)?,
                state: Field::read(bytes)?,
                owned: [read_task_lists(bytes)?, read_task_lists(bytes)?],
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
                let tasks = topology.resolve_tasks(std::slice::from_ref(list)).zip(epochs);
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
    let active = topology
        .resolve_tasks(&stored.active_tasks)
        .map(|task| (Role::Active, task));
    let standby = topology
        .resolve_tasks(&stored.standby_tasks)
        .map(|task| (Role::Standby, task));
    active.chain(standby).filter(|it| topology.contains(it.1)).collect()
}

/// Converts tasks to the form used in describe responses and target assignment records.
pub(super) fn to_wire_assignment<'a>(
    tasks: impl Iterator<Item = &'a (Role, Task)> + Clone,
    topology: &Topology,
) -> Assignment {
    Assignment {
        active_tasks: topology.task_ids(tasks.clone(), Role::Active),
        standby_tasks: topology.task_ids(tasks, Role::Standby),
        warmup_tasks: Vec::new(),
    }
}

pub(super) fn encode_topology(topology: &Topology) -> Bytes {
    encode_value(|out| topology.spec().write(&mut out.bytes))
}

pub(super) fn encode_epoch(epoch: &Epoch) -> Bytes {
    let settings = epoch.standby_replicas.map(|replicas| {
        let (key, value) = (STANDBY_REPLICAS.into(), replicas.to_string().into());
        vec![KeyValue { key, value }]
    });
    encode_value(|out| {
        out.i32(epoch.number);
        out.i64(epoch.metadata_hash);
        out.unsigned_varint(u32::from(epoch.ready_topology_epoch.is_some()) + u32::from(settings.is_some()));
        if let Some(ready) = epoch.ready_topology_epoch {
            out.tagged_field(0, |field| field.i32(ready));
        }
        if let Some(settings) = settings {
            out.tagged_field(1, |field| settings.write(&mut field.bytes));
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
        profile.endpoint.write(&mut out.bytes);
        profile.tags.write(&mut out.bytes);
        out.no_tagged_fields();
    })
}

pub(super) fn encode_target_assignment(target: &Tasks, topology: &Topology) -> Bytes {
    encode_value(|out| to_wire_assignment(target.iter(), topology).write(&mut out.bytes))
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
            let active = topology.task_ids(owned.keys(), Role::Active);
            // Active tasks come first.
            let mut epochs = owned.values().copied();
            out.array(active, |out, list| {
                let epochs = epochs.by_ref().take(list.partitions.len());
                out.string(&list.subtopology_id);
                out.array(list.partitions, Writer::i32);
                out.single_tagged_field(0, |field| field.array(epochs, Writer::i32));
            });
            topology.task_ids(owned.keys(), Role::Standby).write(&mut out.bytes);
            Vec::<TaskIds>::new().write(&mut out.bytes);
        }
        out.no_tagged_fields();
    })
}

fn decode_tagged<T: Field>(field: Option<Bytes>) -> Result<Option<T>, DecodeError> {
    field.map(|mut field| T::read(&mut field)).transpose()
}

fn read_epoch(bytes: &mut Bytes) -> Result<Epoch, DecodeError> {
    let (number, metadata_hash) = (Field::read(bytes)?, Field::read(bytes)?);
    let [ready, settings] = Reader::new(bytes, true).tagged_fields([0, 1])?;
    let settings: Vec<KeyValue> = decode_tagged::<Option<_>>(settings)?.flatten().unwrap_or_default();
    let replicas = settings.iter().find(|setting| *setting.key == *STANDBY_REPLICAS);
    Ok(Epoch {
        number,
        metadata_hash,
        ready_topology_epoch: decode_tagged(ready)?.filter(|epoch: &i32| *epoch >= 0),
        standby_replicas: replicas.and_then(|setting| setting.value.parse().ok()),
    })
}

fn read_task_lists(bytes: &mut Bytes) -> Result<Vec<(Role, TaskIds, Vec<i32>)>, DecodeError> {
    let mut lists = Vec::new();
    for role in TASK_LIST_ROLES {
        for _ in 0..Reader::new(bytes, true).count(1)? {
            let list = TaskIds {
                subtopology_id: Field::read(bytes)?,
                partitions: Field::read(bytes)?,
            };
            let epochs = decode_tagged::<Option<Vec<i32>>>(Reader::new(bytes, true).tagged_field(0)?)?.flatten();
            lists.extend(role.map(|role| (role, list, epochs.unwrap_or_default())));
        }
    }
    Ok(lists)
}
