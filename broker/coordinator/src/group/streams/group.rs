//! What a streams group adds to [`AssignedGroup`]: its topology, the owners of its tasks, and its records.
//!
//! Invariants: `owners` lists every owned task with its owner's process; a group with members has a topology.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;

use super::internal_topics::TopicCreation;
use super::layout::Layout;
use super::member::{
    CurrentAssignment, Member, OwnedTasks, Profile, Role, TASK_BYTES, Task, Tasks, TransientMemberState,
};
use super::records::{self, Epoch, Value};
use super::topology::{self, Topology};
use super::topology_description::Description;
use crate::group::assigned::State;
use crate::group::assigned::epochs::MemberState;
use crate::group::assigned::exclusive::ExclusiveGroupType;
use crate::group::assigned::group::{AssignedGroup, GroupType};
use crate::group::config::GroupConfig;
use crate::group::member_memory::MemoryCharge;
use crate::group::persistence::StoredRecords;
use crate::group::records::{GroupRecordKey, RecordKind, encode_target_epoch};

/// Group state that is not persisted.
#[derive(Debug, Default)]
pub(super) struct TransientState {
    /// The end of the initial rebalance delay, on the monotonic clock.
    pub(super) delayed_until_ms: u64,
    /// The member that requested an application shutdown. Cleared when the group becomes empty.
    pub(super) shutdown_by: Option<Arc<str>>,
    /// Incremented when the endpoints or their tasks change.
    pub(super) endpoints_epoch: i32,
    pub(super) creation: TopicCreation,
    pub(super) description: Description,
}

/// A layout, and the inputs that it was computed from.
#[derive(Debug, Clone)]
pub(super) struct CachedLayout {
    /// The latest metadata offset at which the topics had `metadata_hash`.
    pub(super) metadata_offset: i64,
    pub(super) metadata_hash: i64,
    pub(super) layout: Arc<Layout>,
}

pub(crate) type StreamsGroup = AssignedGroup<StreamsData>;

#[derive(Debug)]
pub(crate) struct StreamsData {
    topology: Option<Arc<Topology>>,
    /// See [`Epoch`], which stores this field and `standby_replicas` with the group epoch.
    ready_topology_epoch: Option<i32>,
    standby_replicas: Option<i32>,
    owners: HashMap<Task, Vec<(Role, Arc<str>)>>,
    /// Computed at the first heartbeat.
    pub(super) cached_layout: Option<CachedLayout>,
    pub(super) transient: TransientState,
    /// Charged to the offset budget, because the topology lives as long as the group's offsets.
    topology_charge: MemoryCharge,
}

impl GroupType for StreamsData {
    type Profile = Profile;
    type Target = Tasks;
    type Current = CurrentAssignment;
    type Transient = TransientMemberState;

    const KEY: fn(RecordKind) -> GroupRecordKey = GroupRecordKey::Streams;

    fn member_bytes(member: &Member) -> usize {
        let owned = member.current.assigned.len() + member.current.revoking.len();
        // Charge for the whole target up front, so that reconciliation never hits the memory limit.
        member.profile.memory_bytes(&member.id) + member.target.len().max(owned) * TASK_BYTES + member.offsets_bytes()
    }

    fn update_owners(&mut self, member: &Member, profile: &Profile, current: &CurrentAssignment) {
        release_tasks(&mut self.owners, member);
        for (role, task) in current.owned() {
            let owners = self.owners.entry(task).or_default();
            owners.reserve_exact(1);
            owners.push((role, Arc::clone(&profile.process_id)));
        }
    }

    fn on_removed(group: &mut StreamsGroup, member: &Member) {
        release_tasks(&mut group.data.owners, member);
        if group.size() == 0 {
            group.data.owners = HashMap::new();
            group.data.transient.shutdown_by = None;
        }
    }
}

impl ExclusiveGroupType for StreamsData {
    type Owned = OwnedTasks;

    fn assigned_epoch(&self, owned: &OwnedTasks, topic: &OffsetCommitRequestTopic, partition: i32) -> Option<i32> {
        let subtopology = self.topology.as_ref()?.subtopology_for_topic(&topic.name)?;
        owned.get(&(Role::Active, Task { subtopology, partition })).copied()
    }

    fn revoke_timeout_ms(member: &Member) -> Option<i32> {
        (member.current.state == MemberState::Revoking).then_some(member.profile.rebalance_timeout_ms)
    }
}

impl StreamsGroup {
    /// Creates an empty group with no pending changes.
    pub(super) fn new(id: Arc<str>, config: &GroupConfig) -> Self {
        let data = StreamsData {
            topology: None,
            ready_topology_epoch: None,
            standby_replicas: None,
            owners: HashMap::new(),
            cached_layout: None,
            transient: TransientState::default(),
            topology_charge: config.offset_memory.new_charge(),
        };
        Self::with_data(id, data, &config.member_memory)
    }

    /// Rebuilds a group from its records, ignoring assignments of unknown members. Returns `None` if it is not a
    /// streams group.
    pub(crate) fn from_records(id: &Arc<str>, stored: &StoredRecords, config: &GroupConfig) -> Option<Self> {
        stored.keys().find(|part| matches!(part, GroupRecordKey::Streams(_)))?;
        let mut group = Self::new(Arc::clone(id), config);
        // Reverse order yields the topology, then the members, then their assignments.
        for (part, value) in stored.iter().rev() {
            let GroupRecordKey::Streams(part) = part else { continue };
            // Skip values that cannot be decoded.
            let Ok(value) = Value::decode(part, value) else {
                continue;
            };
            match (part, value, group.data.topology.clone()) {
                (_, Value::Topology(wire), _) => group.set_topology(Arc::new(Topology::new(wire))),
                (_, Value::Epoch(epoch), _) => group.set_epoch_record(epoch),
                (_, Value::TargetEpoch(targets), _) => group.set_target_epoch(targets),
                (RecordKind::Member(id), Value::Member(profile), Some(_)) => drop(group.store_profile(id, profile)),
                (RecordKind::Target(id), Value::Target(target), Some(topology)) => {
                    group.set_target(id, records::resolve_target(&target, &topology));
                }
                (RecordKind::Current(id), Value::Current(current), Some(topology)) => {
                    group.set_current(id, current.resolve(&topology));
                }
                _ => {}
            }
        }
        group.clear_changes();
        Some(group)
    }

    /// Returns the keys of all the group's records, including those whose tombstones are not written yet.
    pub(crate) fn record_keys(&self) -> impl Iterator<Item = GroupRecordKey> {
        self.record_keys_with([RecordKind::Topology])
    }

    /// Encodes the current value of a record; `None` for a tombstone.
    pub(crate) fn record_value(&self, part: &RecordKind) -> Option<Bytes> {
        let topology = self.data.topology.as_deref();
        Some(match part {
            RecordKind::Topology => records::encode_topology(topology?),
            RecordKind::Epoch => records::encode_epoch(&self.epoch_record()),
            RecordKind::TargetEpoch => encode_target_epoch(self.target_epoch_with_time()),
            RecordKind::Member(id) => records::encode_member(&self.member(id)?.profile),
            RecordKind::Target(id) => records::encode_target_assignment(&self.member(id)?.target, topology?),
            RecordKind::Current(id) => records::encode_current_assignment(&self.member(id)?.current, topology?),
            _ => return None,
        })
    }

    /// Computes the group's state. Linear in the number of members.
    pub(crate) fn state(&self) -> State {
        if self.size() > 0 && self.data.ready_topology_epoch != self.topology().map(|topology| topology.epoch()) {
            return State::NotReady;
        }
        self.reconciliation_state()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.size() > 0
            && self
                .topology()
                .is_some_and(|it| it.subtopology_for_topic(topic).is_some())
    }

    /// After a rollback, keeps the transient state, and the deadlines and reported task offsets of the members that
    /// also exist in `previous`.
    pub(crate) fn carry_over_from(&mut self, previous: &mut Self) {
        if self.size() > 0 {
            self.data.transient = std::mem::take(&mut previous.data.transient);
        }
        self.carry_over_deadlines(previous);
        for member in self.members_mut() {
            if let Some(before) = previous.member_mut(&member.id) {
                member.transient.task_offsets = std::mem::take(&mut before.transient.task_offsets);
                member.transient.task_end_offsets = std::mem::take(&mut before.transient.task_end_offsets);
                member.update_memory_charge(&previous.id);
            }
        }
    }

    pub(super) fn topology(&self) -> Option<&Arc<Topology>> {
        self.data.topology.as_ref()
    }

    /// Returns the processes that have the task assigned or pending revocation.
    pub(super) fn owners(&self, task: Task) -> &[(Role, Arc<str>)] {
        self.data.owners.get(&task).map_or(&[], Vec::as_slice)
    }

    /// Panics if the group already has a topology.
    pub(super) fn set_topology(&mut self, topology: Arc<Topology>) {
        assert!(self.data.topology.is_none(), "a group's topology would change");
        self.data.topology_charge.set(topology::memory_bytes(topology.spec()));
        self.data.topology = Some(topology);
        self.mark_changed(RecordKind::Topology);
    }

    pub(super) fn epoch_record(&self) -> Epoch {
        Epoch {
            number: self.epoch(),
            metadata_hash: self.metadata_hash(),
            ready_topology_epoch: self.data.ready_topology_epoch,
            standby_replicas: self.data.standby_replicas,
        }
    }

    pub(super) fn set_epoch_record(&mut self, epoch: Epoch) {
        self.set_epoch(epoch.number, epoch.metadata_hash);
        (self.data.ready_topology_epoch, self.data.standby_replicas) =
            (epoch.ready_topology_epoch, epoch.standby_replicas);
    }
}

fn release_tasks(all: &mut HashMap<Task, Vec<(Role, Arc<str>)>>, member: &Member) {
    for (role, task) in member.current.owned() {
        let owners = all.get_mut(&task).expect("owned tasks are indexed");
        let is_own = |owner: &(Role, Arc<str>)| owner.0 == role && owner.1 == member.profile.process_id;
        let index = owners.iter().position(is_own);
        owners.swap_remove(index.expect("the owner's process is indexed"));
        if owners.is_empty() {
            all.remove(&task);
        }
    }
}
