//! A streams group: its topology, its epochs and its members.
//!
//! Invariants: every change, except to [`TransientState`], is tracked in `changed` and becomes a record; `owners` lists
//! every owned task with its owner's process; a group with members has a topology.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use super::internal_topics::TopicCreation;
use super::layout::Layout;
use super::member::{CurrentAssignment, Member, Profile, Role, Task, Tasks};
use super::records::{self, Epoch, StreamsPart, Value};
use super::topology::{self, Topology};
use super::topology_description::Description;
use crate::group::assigned::State;
use crate::group::assigned::deadlines::{self, Deadlines};
use crate::group::assigned::epochs::{FIRST_EPOCH, TargetEpoch};
use crate::group::config::GroupConfig;
use crate::group::member_memory::{Charge, MemberMemory};
use crate::group::persistence::StoredRecords;
use crate::group::records::{Part, target_epoch_value};
use crate::group::runtime::Runtime;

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

#[derive(Debug)]
pub(crate) struct StreamsGroup {
    pub(super) id: Arc<str>,
    topology: Option<Arc<Topology>>,
    epoch: Epoch,
    targets: TargetEpoch,
    members: BTreeMap<Arc<str>, Member>,
    owners: HashMap<Task, Vec<(Role, Arc<str>)>>,
    /// Computed at the first heartbeat.
    pub(super) cached_layout: Option<CachedLayout>,
    pub(super) transient: TransientState,
    changed: BTreeSet<StreamsPart>,
    memory: MemberMemory,
    /// Charged to the offset budget, because the topology lives as long as the group's offsets.
    topology_charge: Charge,
}

impl StreamsGroup {
    /// Creates an empty group with no pending changes.
    pub(super) fn new(id: Arc<str>, config: &GroupConfig) -> Self {
        Self {
            id,
            topology: None,
            epoch: Epoch {
                number: FIRST_EPOCH,
                metadata_hash: 0,
                ready_topology: None,
                standby_replicas: None,
            },
            targets: TargetEpoch::FIRST,
            members: BTreeMap::new(),
            owners: HashMap::new(),
            cached_layout: None,
            transient: TransientState::default(),
            changed: BTreeSet::new(),
            memory: config.member_memory.clone(),
            topology_charge: config.offset_memory.charge(),
        }
    }

    /// Rebuilds a group from its records, ignoring assignments of unknown members. Returns `None` if it is not a
    /// streams group.
    pub(crate) fn from_records(id: &Arc<str>, stored: &StoredRecords, config: &GroupConfig) -> Option<Self> {
        stored.keys().find(|part| matches!(part, Part::Streams(_)))?;
        let mut group = Self::new(Arc::clone(id), config);
        // Reverse order yields the topology, then the members, then their assignments.
        for (part, value) in stored.iter().rev() {
            let Part::Streams(part) = part else { continue };
            // Skip values that cannot be decoded.
            let Ok(value) = Value::decode(part, value) else {
                continue;
            };
            match (part, value, group.topology.clone()) {
                (_, Value::Topology(wire), _) => group.set_topology(Arc::new(Topology::new(wire))),
                (_, Value::Epoch(epoch), _) => group.set_epoch(epoch),
                (_, Value::TargetEpoch(targets), _) => group.set_target_epoch(targets),
                (StreamsPart::Member(id), Value::Member(profile), Some(_)) => group.set_profile(id, profile),
                (StreamsPart::Target(id), Value::Target(target), Some(topology)) => {
                    group.set_target(id, records::resolve_target(&target, &topology));
                }
                (StreamsPart::Current(id), Value::Current(current), Some(topology)) => {
                    group.set_current(id, current.resolve(&topology));
                }
                _ => {}
            }
        }
        group.changed.clear();
        Some(group)
    }

    /// Returns the records changed since the last call, in `Part` order.
    pub(crate) fn take_changes(&mut self) -> Vec<(Part, Option<Bytes>)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|part| (Part::Streams(part.clone()), self.record_value(&part)))
            .collect()
    }

    /// Returns the keys of all the group's records, including those whose tombstones are not written yet.
    pub(crate) fn record_keys(&self) -> impl Iterator<Item = Part> {
        let own = [StreamsPart::TargetEpoch, StreamsPart::Epoch, StreamsPart::Topology];
        let all = self.members.keys().flat_map(member_record_keys).chain(own);
        all.chain(self.changed.iter().cloned()).map(Part::Streams)
    }

    /// Encodes the current value of a record; `None` for a tombstone.
    pub(crate) fn record_value(&self, part: &StreamsPart) -> Option<Bytes> {
        let topology = self.topology.as_deref();
        Some(match part {
            StreamsPart::Topology => records::topology_value(topology?),
            StreamsPart::Epoch => records::epoch_value(&self.epoch),
            StreamsPart::TargetEpoch => target_epoch_value(self.targets),
            StreamsPart::Member(id) => records::member_value(&self.members.get(id)?.profile),
            StreamsPart::Target(id) => records::target_value(&self.members.get(id)?.target, topology?),
            StreamsPart::Current(id) => records::current_value(&self.members.get(id)?.current, topology?),
        })
    }

    /// Linear in the number of members.
    pub(crate) fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else if self.epoch.ready_topology != self.topology().map(|topology| topology.epoch()) {
            State::NotReady
        } else if self.epoch.number != self.targets.number {
            State::Assigning
        } else if self.members().all(|member| member.is_reconciled(self.targets.number)) {
            State::Stable
        } else {
            State::Reconciling
        }
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.size() > 0 && self.topology().is_some_and(|it| it.reader_of(topic).is_some())
    }

    /// After a rollback, keeps the transient state and the deadlines of the members that also exist in `previous`.
    pub(crate) fn carry_over_from(&mut self, previous: &mut Self) {
        if self.size() > 0 {
            self.transient = std::mem::take(&mut previous.transient);
        }
        deadlines::carry_over(&mut self.members, &mut previous.members, |it| &mut it.deadlines);
    }

    /// Cancels the group's timers before it is dropped.
    pub(crate) fn shut_down(&mut self, runtime: &mut Runtime) {
        for member in self.members.values_mut() {
            member.deadlines.cancel(runtime);
        }
    }

    pub(super) fn topology(&self) -> Option<&Arc<Topology>> {
        self.topology.as_ref()
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(super) fn target_epoch(&self) -> i32 {
        self.targets.number
    }

    pub(super) fn targets(&self) -> TargetEpoch {
        self.targets
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// Only for changing fields that are not persisted.
    pub(super) fn members_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.members.values_mut()
    }

    pub(super) fn member(&self, member_id: &str) -> Option<&Member> {
        self.members.get(member_id)
    }

    /// Only for changing fields that are not persisted.
    pub(super) fn member_mut(&mut self, member_id: &str) -> Option<&mut Member> {
        self.members.get_mut(member_id)
    }

    /// Returns the processes that have the task assigned or pending revocation.
    pub(super) fn owners(&self, task: Task) -> &[(Role, Arc<str>)] {
        self.owners.get(&task).map_or(&[], Vec::as_slice)
    }

    /// Panics if the group already has a topology.
    pub(super) fn set_topology(&mut self, topology: Arc<Topology>) {
        assert!(self.topology.is_none(), "tasks name subtopologies by their places");
        self.topology_charge.set(topology::bytes(topology.spec()));
        self.topology = Some(topology);
        self.changed.insert(StreamsPart::Topology);
    }

    pub(super) fn set_epoch(&mut self, epoch: Epoch) {
        self.epoch = epoch;
        self.changed.insert(StreamsPart::Epoch);
    }

    pub(super) fn set_target_epoch(&mut self, targets: TargetEpoch) {
        self.targets = targets;
        self.changed.insert(StreamsPart::TargetEpoch);
    }

    /// Sets a member's profile, adding the member if it is new.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, profile: Profile) {
        if !self.members.contains_key(member_id) {
            let member = Member {
                id: Arc::clone(member_id),
                profile: Profile::default(),
                target: Tasks::new(),
                current: CurrentAssignment::default(),
                deadlines: Deadlines::new(&self.id, member_id),
                new_until_ms: 0,
                has_confirmed: false,
                task_offsets: Vec::new(),
                task_end_offsets: Vec::new(),
                charge: self.memory.charge(),
            };
            self.members.insert(Arc::clone(member_id), member);
            self.changed.extend(member_record_keys(member_id));
        }
        self.update_member(member_id, StreamsPart::Member, |member| member.profile = profile);
    }

    pub(super) fn set_target(&mut self, member_id: &str, target: Tasks) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.target = target;
            member.update_charge(&self.id);
            self.changed.insert(StreamsPart::Target(Arc::clone(&member.id)));
        }
    }

    pub(super) fn set_current(&mut self, member_id: &str, current: CurrentAssignment) {
        self.update_member(member_id, StreamsPart::Current, |member| member.current = current);
    }

    /// Removes a member and releases its tasks. The caller bumps the group epoch.
    pub(super) fn remove(&mut self, member_id: &str, runtime: &mut Runtime) -> Option<Member> {
        let mut member = self.members.remove(member_id)?;
        member.deadlines.cancel(runtime);
        release(&mut self.owners, &member);
        self.changed.extend(member_record_keys(&member.id));
        if self.members.is_empty() {
            self.owners = HashMap::new();
            self.transient.shutdown_by = None;
        }
        Some(member)
    }

    /// Changes a member's tasks or process id, and keeps `owners` in sync.
    fn update_member(&mut self, member_id: &str, part: fn(Arc<str>) -> StreamsPart, change: impl FnOnce(&mut Member)) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        release(&mut self.owners, member);
        change(member);
        for (role, task) in member.current.owned() {
            let owners = self.owners.entry(task).or_default();
            owners.reserve_exact(1);
            owners.push((role, Arc::clone(&member.profile.process_id)));
        }
        member.update_charge(&self.id);
        self.changed.insert(part(Arc::clone(&member.id)));
    }
}

fn member_record_keys(member_id: &Arc<str>) -> [StreamsPart; 3] {
    [StreamsPart::Current, StreamsPart::Target, StreamsPart::Member].map(|part| part(Arc::clone(member_id)))
}

fn release(all: &mut HashMap<Task, Vec<(Role, Arc<str>)>>, member: &Member) {
    for (role, task) in member.current.owned() {
        let owners = all.get_mut(&task).expect("what a member holds is noted");
        let is_own = |owner: &(Role, Arc<str>)| owner.0 == role && owner.1 == member.profile.process_id;
        let index = owners.iter().position(is_own);
        owners.swap_remove(index.expect("what a member holds is noted with its process"));
        if owners.is_empty() {
            all.remove(&task);
        }
    }
}
