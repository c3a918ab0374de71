//! A streams group: its topology, its epochs and its members.
//!
//! Invariants: whatever changes here is noted, and becomes a record, but for what is [`TransientState`]; `holders` has every task that a member
//! holds, with that member's process; there are no members without a topology.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use super::internal_topics::Creation;
use super::layout::Layout;
use super::member::{Current, Member, Profile, Role, Task, Tasks};
use super::records::{self, Epoch, StreamsPart, Value};
use super::topology::{self, Topology};
use super::topology_description::Description;
use crate::group::assigned::State;
use crate::group::assigned::deadlines::{self, Deadlines};
use crate::group::assigned::epochs::{FIRST_EPOCH, TargetEpoch};
use crate::group::config::GroupConfig;
use crate::group::member_memory::{Charge, MemberMemory};
use crate::group::persistence::Stored;
use crate::group::records::{Part, target_epoch_value};
use crate::group::runtime::Runtime;

/// Group state that is not persisted.
#[derive(Debug, Default)]
pub(super) struct TransientState {
    /// Nothing is assigned before then, on the monotonic clock.
    pub(super) delayed_until_ms: u64,
    /// The member that has asked all to stop. It holds until the group is empty.
    pub(super) stopped_by: Option<Arc<str>>,
    /// Changes with what members that have an endpoint hold.
    pub(super) endpoints_epoch: i32,
    pub(super) creation: Creation,
    pub(super) description: Description,
}

/// A layout, and the inputs that it was computed from.
#[derive(Debug, Clone)]
pub(super) struct CachedLayout {
    /// Of the last metadata in which the topics had this hash.
    pub(super) metadata_offset: i64,
    pub(super) metadata_hash: i64,
    pub(super) layout: Arc<Layout>,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct StreamsGroup {
    pub(super) id: Arc<str>,
    topology: Option<Arc<Topology>>,
    epoch: Epoch,
    targets: TargetEpoch,
    members: BTreeMap<Arc<str>, Member>,
    holders: HashMap<Task, Vec<(Role, Arc<str>)>>,
    /// Made at the first heartbeat.
    pub(super) laid: Option<CachedLayout>,
    pub(super) passing: TransientState,
    changed: BTreeSet<StreamsPart>,
    memory: MemberMemory,
    /// The topology stays as long as the group's offsets, and counts with them.
    topology_charge: Charge,
}

impl StreamsGroup {
    /// Without members, and with nothing to write.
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
            holders: HashMap::new(),
            laid: None,
            passing: TransientState::default(),
            changed: BTreeSet::new(),
            memory: config.member_memory.clone(),
            topology_charge: config.offset_memory.charge(),
        }
    }

    /// A group as it was stored. What belongs to no member is left out. `None` where these are not the records of a streams group.
    pub(crate) fn from_records(id: &Arc<str>, stored: &Stored, config: &GroupConfig) -> Option<Self> {
        stored.keys().find(|part| matches!(part, Part::Streams(_)))?;
        let mut group = Self::new(Arc::clone(id), config);
        // From the last: the topology, then the members, then what they hold.
        for (part, value) in stored.iter().rev() {
            let Part::Streams(part) = part else { continue };
            // Values that cannot be read are not taken in.
            let Ok(value) = Value::decode(part, value) else {
                continue;
            };
            match (part, value, group.topology.clone()) {
                (_, Value::Topology(said), _) => group.set_topology(Arc::new(Topology::new(said))),
                (_, Value::Epoch(epoch), _) => group.set_epoch(epoch),
                (_, Value::TargetEpoch(targets), _) => group.set_target_epoch(targets),
                (StreamsPart::Member(id), Value::Member(profile), Some(_)) => group.set_profile(id, profile),
                (StreamsPart::Target(id), Value::Target(target), Some(topology)) => {
                    group.set_target(id, records::target_of(&target, &topology));
                }
                (StreamsPart::Current(id), Value::Current(current), Some(topology)) => {
                    group.set_current(id, current.within(&topology));
                }
                _ => {}
            }
        }
        group.changed.clear();
        Some(group)
    }

    /// The records of what has changed since the last call, in the order of their parts.
    pub(crate) fn take_changes(&mut self) -> Vec<(Part, Option<Bytes>)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|part| (Part::Streams(part.clone()), self.value(&part)))
            .collect()
    }

    /// The parts that it has, and those that it has lost and not yet written.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part> {
        let own = [StreamsPart::TargetEpoch, StreamsPart::Epoch, StreamsPart::Topology];
        let all = self.members.keys().flat_map(parts_of_member).chain(own);
        all.chain(self.changed.iter().cloned()).map(Part::Streams)
    }

    /// What the record of a part would say now; `None` for a tombstone.
    pub(crate) fn value(&self, part: &StreamsPart) -> Option<Bytes> {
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

    /// Takes time in the number of members.
    pub(crate) fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else if self.epoch.ready_topology != self.topology().map(|topology| topology.epoch()) {
            State::NotReady
        } else if self.epoch.number != self.targets.number {
            State::Assigning
        } else if self.members().all(|member| member.has_reached(self.targets.number)) {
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

    /// Goes on with what `before` knew and had not stored. Members that it has, too, keep the time that they had there.
    pub(crate) fn go_on_from(&mut self, before: &mut Self) {
        if self.size() > 0 {
            self.passing = std::mem::take(&mut before.passing);
        }
        deadlines::take_over(&mut self.members, &mut before.members, |it| &mut it.deadlines);
    }

    /// The group is about to be dropped.
    pub(crate) fn dissolve(&mut self, runtime: &mut Runtime) {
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

    /// For their deadlines.
    pub(super) fn members_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.members.values_mut()
    }

    pub(super) fn member(&self, member_id: &str) -> Option<&Member> {
        self.members.get(member_id)
    }

    /// For what is not stored.
    pub(super) fn member_mut(&mut self, member_id: &str) -> Option<&mut Member> {
        self.members.get_mut(member_id)
    }

    /// The processes that have a task, assigned or still to be revoked.
    pub(super) fn holders(&self, task: Task) -> &[(Role, Arc<str>)] {
        self.holders.get(&task).map_or(&[], Vec::as_slice)
    }

    /// Of a group that has none.
    pub(super) fn set_topology(&mut self, topology: Arc<Topology>) {
        assert!(self.topology.is_none(), "tasks name subtopologies by their places");
        self.topology_charge.set(topology::bytes(topology.said()));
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

    /// Says who a member is; one that is not there joins by it.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, profile: Profile) {
        if !self.members.contains_key(member_id) {
            let member = Member {
                id: Arc::clone(member_id),
                profile: Profile::default(),
                target: Tasks::new(),
                current: Current::default(),
                deadlines: Deadlines::new(&self.id, member_id),
                new_until_ms: 0,
                has_confirmed: false,
                task_offsets: Vec::new(),
                task_end_offsets: Vec::new(),
                charge: self.memory.charge(),
            };
            self.members.insert(Arc::clone(member_id), member);
            self.changed.extend(parts_of_member(member_id));
        }
        self.change_holder(member_id, StreamsPart::Member, |member| member.profile = profile);
    }

    pub(super) fn set_target(&mut self, member_id: &str, target: Tasks) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.target = target;
            member.recharge(&self.id);
            self.changed.insert(StreamsPart::Target(Arc::clone(&member.id)));
        }
    }

    pub(super) fn set_current(&mut self, member_id: &str, current: Current) {
        self.change_holder(member_id, StreamsPart::Current, |member| member.current = current);
    }

    /// Takes a member out; what it held is free. The caller begins the next epoch.
    pub(super) fn remove(&mut self, member_id: &str, runtime: &mut Runtime) -> Option<Member> {
        let mut member = self.members.remove(member_id)?;
        member.deadlines.cancel(runtime);
        release(&mut self.holders, &member);
        self.changed.extend(parts_of_member(&member.id));
        if self.members.is_empty() {
            self.holders = HashMap::new();
            self.passing.stopped_by = None;
        }
        Some(member)
    }

    /// Changes a member's tasks, or its process.
    fn change_holder(&mut self, member_id: &str, part: fn(Arc<str>) -> StreamsPart, change: impl FnOnce(&mut Member)) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        release(&mut self.holders, member);
        change(member);
        for (role, task) in member.current.held() {
            let holders = self.holders.entry(task).or_default();
            holders.reserve_exact(1);
            holders.push((role, Arc::clone(&member.profile.process_id)));
        }
        member.recharge(&self.id);
        self.changed.insert(part(Arc::clone(&member.id)));
    }
}

fn parts_of_member(member_id: &Arc<str>) -> [StreamsPart; 3] {
    [StreamsPart::Current, StreamsPart::Target, StreamsPart::Member].map(|part| part(Arc::clone(member_id)))
}

fn release(all: &mut HashMap<Task, Vec<(Role, Arc<str>)>>, member: &Member) {
    for (role, task) in member.current.held() {
        let holders = all.get_mut(&task).expect("what a member holds is noted");
        let is_own = |holder: &(Role, Arc<str>)| holder.0 == role && holder.1 == member.profile.process_id;
        let place = holders.iter().position(is_own);
        holders.swap_remove(place.expect("what a member holds is noted with its process"));
        if holders.is_empty() {
            all.remove(&task);
        }
    }
}
