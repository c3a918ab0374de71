//! A streams group's records in `__consumer_offsets`. All values are of version 0, and flexible.
//!
//! ```text
//! key          i16 kind · group string · [member id string]
//! Epoch        epoch i32 · hash of the topics i64 · tag 0: the topology's epoch, if it is ready i32 · tag 1: settings [key · value]
//! TargetEpoch  epoch i32 · tag 0: when the targets were made i64
//! Topology     as in a heartbeat
//! Member       instance id? · rack? · client id · client host · rebalance timeout i32 · epoch of its topology i32 · process id
//!              · endpoint? · tags [key · value]
//! Target       active, standby, warm-up: [subtopology · partitions [i32]]
//! Current      epoch i32 · previous epoch i32 · state i8 · active, standby, warm-up; first assigned, then to be revoked:
//!              [subtopology · partitions [i32] · tag 0: the epochs in which active ones were assigned [i32]]
//! ```

use std::fmt;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use client::DecodeError;
use client::reader::Reader;
use client::streams::{self as wire, Assignment, Field, KeyValue, TaskIds};

use super::member::{Current, Held, Profile, Role, Task, Tasks};
use super::topology::Topology;
use crate::group::assigned::epochs::{Progress, TargetEpoch};
use crate::group::records::{put_unsigned_varint, value};
use crate::machine::RecordError;

const VERSION: i16 = 0;
/// The one setting that an assignment rests on.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
/// Kafka 4.4 assigns no warm-up tasks; they are not read.
const LISTS: [Option<Role>; 3] = [Some(Role::Active), Some(Role::Standby), None];

// The states of a member.
const STABLE: i8 = 1;
const REVOKING: i8 = 2;
const WAITING: i8 = 3;

/// Which of a streams group's records one is. Kafka wants tombstones in this order, and takes values in the opposite one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StreamsPart {
    /// StreamsGroupCurrentMemberAssignment: a member's epoch, and what it holds.
    Current(Arc<str>),
    /// StreamsGroupTargetAssignmentMember: what a member is to hold.
    Target(Arc<str>),
    /// StreamsGroupTargetAssignmentMetadata: for which epoch the targets were made, and when.
    TargetEpoch,
    /// StreamsGroupMemberMetadata: who a member is.
    Member(Arc<str>),
    /// StreamsGroupMetadata: the group's epoch.
    Epoch,
    /// StreamsGroupTopology.
    Topology,
}

/// A group's epoch, and what held when it began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Epoch {
    pub(super) number: i32,
    /// Of the topology's topics.
    pub(super) metadata_hash: i64,
    /// The topology's epoch, if its topics were as they have to be.
    pub(super) ready_topology: Option<i32>,
    pub(super) standby_replicas: Option<i32>,
}

/// What a record says.
#[derive(Debug)]
pub(super) enum Value {
    Epoch(Epoch),
    TargetEpoch(TargetEpoch),
    Topology(wire::Topology),
    Member(Profile),
    Target(Assignment),
    Current(StoredCurrent),
}

/// A [`Current`] that names its subtopologies.
#[derive(Debug)]
pub(super) struct StoredCurrent {
    epoch: i32,
    previous_epoch: i32,
    state: i8,
    /// Assigned, then to be revoked: each list with the epochs of its tasks.
    held: [Vec<(Role, TaskIds, Vec<i32>)>; 2],
}

impl StreamsPart {
    /// The kind in its key, and the member.
    pub(crate) fn kind(&self) -> (i16, Option<&Arc<str>>) {
        match self {
            Self::Epoch => (17, None),
            Self::Member(member) => (19, Some(member)),
            Self::TargetEpoch => (20, None),
            Self::Target(member) => (21, Some(member)),
            Self::Current(member) => (22, Some(member)),
            Self::Topology => (23, None),
        }
    }

    /// Whether keys of this kind are of streams groups.
    pub(crate) fn has_kind(kind: i16) -> bool {
        matches!(kind, 17 | 19..=23)
    }

    /// That of one of these kinds.
    pub(crate) fn of_kind<E>(kind: i16, member: impl FnOnce() -> Result<Arc<str>, E>) -> Result<Self, E> {
        Ok(match kind {
            17 => Self::Epoch,
            19 => Self::Member(member()?),
            20 => Self::TargetEpoch,
            21 => Self::Target(member()?),
            22 => Self::Current(member()?),
            _ => Self::Topology,
        })
    }

    /// What a value of it says, for people.
    ///
    /// # Errors
    /// The bytes are not a value of a known version.
    pub(crate) fn read(&self, bytes: &[u8]) -> Result<impl fmt::Display + use<>, RecordError> {
        Value::decode(self, &Bytes::copy_from_slice(bytes))
    }
}

impl fmt::Display for StreamsPart {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Epoch => out.write_str("epoch"),
            Self::Topology => out.write_str("topology"),
            Self::TargetEpoch => out.write_str("targets"),
            Self::Member(id) => write!(out, "member {id:?}"),
            Self::Target(id) => write!(out, "target of {id:?}"),
            Self::Current(id) => write!(out, "assignment of {id:?}"),
        }
    }
}

impl Value {
    pub(super) fn decode(part: &StreamsPart, bytes: &Bytes) -> Result<Self, RecordError> {
        let record = "a streams group's value";
        let damaged = |error| match error {
            DecodeError::Truncated { needed, left } => RecordError::Truncated {
                field: record,
                needed,
                left,
            },
            DecodeError::NotUtf8 => RecordError::Utf8 { field: record },
            DecodeError::TooManyElements { count, .. } => RecordError::Length {
                field: record,
                length: count as i64,
            },
            _ => RecordError::Length {
                field: record,
                length: -1,
            },
        };
        let bytes = &mut bytes.clone();
        match i16::read(bytes).map_err(damaged)? {
            VERSION => Self::read(part, bytes).map_err(damaged),
            version => Err(RecordError::Version { record, version }),
        }
    }

    fn read(part: &StreamsPart, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match part {
            StreamsPart::Epoch => Self::Epoch(read_epoch(bytes)?),
            StreamsPart::TargetEpoch => Self::TargetEpoch(TargetEpoch {
                number: Field::read(bytes)?,
                made_ms: tagged(read_tags(bytes)?[0].take())?.unwrap_or(0),
            }),
            StreamsPart::Topology => Self::Topology(Field::read(bytes)?),
            StreamsPart::Member(_) => Self::Member(Profile {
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
            StreamsPart::Target(_) => Self::Target(Field::read(bytes)?),
            StreamsPart::Current(_) => Self::Current(StoredCurrent {
                epoch: Field::read(bytes)?,
                previous_epoch: Field::read(bytes)?,
                state: Field::read(bytes)?,
                held: [read_held(bytes)?, read_held(bytes)?],
            }),
        })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = |role: Role, it: &TaskIds| format!("{role:?} {:?} {:?}", it.subtopology_id, it.partitions);
        match self {
            Self::Epoch(it) => {
                let ready = if it.ready_topology.is_some() { "" } else { "not " };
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
                    let read: Vec<_> = super::topology::inputs(it).collect();
                    write!(out, ", {:?} reads {read:?}", it.subtopology_id)
                })
            }
            Self::Member(it) => write!(
                out,
                "client {:?} at {:?}, process {:?}, rebalance timeout {}",
                it.client_id, it.client_host, it.process_id, it.rebalance_timeout_ms
            ),
            Self::Target(it) => {
                let active = it.active_tasks.iter().map(|it| listed(Role::Active, it));
                let standby = it.standby_tasks.iter().map(|it| listed(Role::Standby, it));
                write!(out, "{{{}}}", active.chain(standby).collect::<Vec<_>>().join(", "))
            }
            Self::Current(it) => {
                let [assigned, revoking] = it.held.each_ref().map(|held| {
                    let lists = held.iter().map(|(role, list, _)| listed(*role, list));
                    lists.collect::<Vec<_>>().join(", ")
                });
                write!(out, "epoch {} after {}, ", it.epoch, it.previous_epoch)?;
                write!(out, "assigned {{{assigned}}}, to revoke {{{revoking}}}")
            }
        }
    }
}

impl StoredCurrent {
    /// Without the tasks of subtopologies that this topology lacks.
    pub(super) fn within(&self, topology: &Topology) -> Current {
        let [assigned, revoking] = self.held.each_ref().map(|lists| {
            let mut held = Held::new();
            for (role, list, epochs) in lists {
                // Before Kafka 4.2 tasks had no epochs of their own.
                let unsaid = if *role == Role::Active { self.epoch } else { 0 };
                let epochs = epochs.iter().copied().chain(std::iter::repeat(unsaid));
                let tasks = topology.tasks(std::slice::from_ref(list)).zip(epochs);
                let tasks = tasks.filter(|(task, _)| topology.knows(*task));
                held.extend(tasks.map(|(task, epoch)| ((*role, task), epoch)));
            }
            held
        });
        // From a state of a later Kafka the member goes on by what it holds.
        let progress = match self.state {
            _ if !revoking.is_empty() => Progress::Revoking,
            STABLE => Progress::Stable,
            _ => Progress::Waiting,
        };
        Current {
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            progress,
            assigned,
            revoking,
        }
    }
}

/// A stored target, without the tasks of subtopologies that this topology lacks.
pub(super) fn target_of(stored: &Assignment, topology: &Topology) -> Tasks {
    let active = topology.tasks(&stored.active_tasks).map(|task| (Role::Active, task));
    let standby = topology.tasks(&stored.standby_tasks).map(|task| (Role::Standby, task));
    active.chain(standby).filter(|it| topology.knows(it.1)).collect()
}

/// Tasks as they are described, and as a target is stored.
pub(super) fn assignment<'a>(tasks: impl Iterator<Item = &'a (Role, Task)> + Clone, topology: &Topology) -> Assignment {
    Assignment {
        active_tasks: topology.lists(tasks.clone(), Role::Active),
        standby_tasks: topology.lists(tasks, Role::Standby),
        warmup_tasks: Vec::new(),
    }
}

pub(super) fn topology_value(topology: &Topology) -> Bytes {
    value(|out| topology.said().write(out))
}

pub(super) fn epoch_value(epoch: &Epoch) -> Bytes {
    let settings = epoch.standby_replicas.map(|replicas| {
        let (key, value) = (STANDBY_REPLICAS.into(), replicas.to_string().into());
        vec![KeyValue { key, value }]
    });
    value(|out| {
        epoch.number.write(out);
        epoch.metadata_hash.write(out);
        out.put_u8(u8::from(epoch.ready_topology.is_some()) + u8::from(settings.is_some()));
        epoch.ready_topology.inspect(|ready| put_tagged(out, 0, ready));
        settings.inspect(|settings| put_tagged(out, 1, settings));
    })
}

pub(super) fn member_value(profile: &Profile) -> Bytes {
    value(|out| {
        profile.instance_id.write(out);
        profile.rack_id.write(out);
        profile.client_id.write(out);
        profile.client_host.write(out);
        profile.rebalance_timeout_ms.write(out);
        profile.topology_epoch.write(out);
        profile.process_id.write(out);
        profile.endpoint.write(out);
        profile.tags.write(out);
        out.put_u8(0);
    })
}

pub(super) fn target_value(target: &Tasks, topology: &Topology) -> Bytes {
    value(|out| assignment(target.iter(), topology).write(out))
}

pub(super) fn current_value(current: &Current, topology: &Topology) -> Bytes {
    value(|out| {
        current.epoch.write(out);
        current.previous_epoch.write(out);
        out.put_i8(match current.progress {
            Progress::Stable => STABLE,
            Progress::Revoking => REVOKING,
            Progress::Waiting => WAITING,
        });
        for held in [&current.assigned, &current.revoking] {
            let active = topology.lists(held.keys(), Role::Active);
            // Active tasks come first.
            let mut epochs = held.values().copied();
            put_unsigned_varint(out, active.len() as u32 + 1);
            for list in &active {
                list.subtopology_id.write(out);
                list.partitions.write(out);
                out.put_u8(1);
                put_tagged(out, 0, &epochs.by_ref().take(list.partitions.len()).collect::<Vec<_>>());
            }
            topology.lists(held.keys(), Role::Standby).write(out);
            Vec::<TaskIds>::new().write(out);
        }
        out.put_u8(0);
    })
}

fn put_tagged(out: &mut BytesMut, tag: u8, field: &impl Field) {
    out.put_u8(tag);
    put_unsigned_varint(out, field.size() as u32);
    field.write(out);
}

/// Takes the tagged fields at the end of a structure; returns those of the tags 0 and 1.
fn read_tags(bytes: &mut Bytes) -> Result<[Option<Bytes>; 2], DecodeError> {
    let varint = |bytes: &mut Bytes| Reader::new(bytes, true).unsigned_varint().map(|it| it as usize);
    let mut known = [None, None];
    for _ in 0..varint(bytes)? {
        let (tag, needed, left) = (varint(bytes)?, varint(bytes)?, bytes.len());
        if needed > left {
            return Err(DecodeError::Truncated { needed, left });
        }
        let field = bytes.split_to(needed);
        if let Some(known) = known.get_mut(tag) {
            *known = Some(field);
        }
    }
    Ok(known)
}

fn tagged<T: Field>(field: Option<Bytes>) -> Result<Option<T>, DecodeError> {
    field.map(|mut field| T::read(&mut field)).transpose()
}

fn read_epoch(bytes: &mut Bytes) -> Result<Epoch, DecodeError> {
    let (number, metadata_hash) = (Field::read(bytes)?, Field::read(bytes)?);
    let [ready, settings] = read_tags(bytes)?;
    let settings: Vec<KeyValue> = tagged::<Option<_>>(settings)?.flatten().unwrap_or_default();
    let replicas = settings.iter().find(|setting| *setting.key == *STANDBY_REPLICAS);
    Ok(Epoch {
        number,
        metadata_hash,
        ready_topology: tagged(ready)?.filter(|epoch: &i32| *epoch >= 0),
        standby_replicas: replicas.and_then(|setting| setting.value.parse().ok()),
    })
}

fn read_held(bytes: &mut Bytes) -> Result<Vec<(Role, TaskIds, Vec<i32>)>, DecodeError> {
    let mut lists = Vec::new();
    for role in LISTS {
        for _ in 0..Reader::new(bytes, true).count(1)? {
            let list = TaskIds {
                subtopology_id: Field::read(bytes)?,
                partitions: Field::read(bytes)?,
            };
            let epochs = tagged::<Option<Vec<i32>>>(read_tags(bytes)?[0].take())?.flatten();
            lists.extend(role.map(|role| (role, list, epochs.unwrap_or_default())));
        }
    }
    Ok(lists)
}
