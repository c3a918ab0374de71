//! A consumer group: its epochs and its members.
//!
//! Invariants: whatever changes here is noted, and becomes a record; `holders` counts who holds each partition; a static member's
//! instance id leads to it; `classic_protocols` counts how many of the classic members know each protocol.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::member::{Current, Member, Profile};
use super::regex::Lookups;
use super::subscriptions::{Resolved, Subscriptions, count, discount};
use crate::group::assigned::State;
use crate::group::assigned::deadlines::{self, Deadlines};
use crate::group::assigned::epochs::{FIRST_EPOCH, TargetEpoch, epoch_after};
use crate::group::classic::member::Protocol;
use crate::group::group_error::GroupError;
use crate::group::member_memory::MemberMemory;
use crate::group::persistence::Stored;
use crate::group::records::{self, ConsumerValue, Part};
use crate::group::runtime::Runtime;
use crate::group::topics::TopicPartition;

/// See the module.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) id: Arc<str>,
    epoch: i32,
    /// Of the subscribed topics, as they were when the epoch began.
    metadata_hash: i64,
    targets: TargetEpoch,
    members: BTreeMap<Arc<str>, Member>,
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// More than one only where the leader of a classic group has assigned so.
    holders: HashMap<TopicPartition, u32>,
    classic_members: usize,
    classic_protocols: BTreeMap<Arc<str>, usize>,
    pub(super) subscriptions: Subscriptions,
    /// The offset of the metadata in which the subscribed topics were last summed up, and their hash there.
    pub(super) summed: Option<(i64, i64)>,
    pub(super) lookups: Lookups,
    changed: BTreeSet<Part>,
    memory: MemberMemory,
}

impl ConsumerGroup {
    /// Without members, and with nothing to write.
    pub(crate) fn new(id: Arc<str>, memory: &MemberMemory) -> Self {
        Self {
            id,
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            targets: TargetEpoch::FIRST,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            holders: HashMap::new(),
            classic_members: 0,
            classic_protocols: BTreeMap::new(),
            subscriptions: Subscriptions::default(),
            summed: None,
            lookups: Lookups::default(),
            changed: BTreeSet::new(),
            memory: memory.clone(),
        }
    }

    /// A group as it was stored. What belongs to no member is left out.
    pub(crate) fn from_records(id: Arc<str>, stored: &Stored, memory: &MemberMemory) -> Self {
        let mut group = Self::new(id, memory);
        let members = stored.iter().filter(|(part, _)| matches!(part, Part::Member(_)));
        let others = stored.iter().filter(|(part, _)| !matches!(part, Part::Member(_)));
        for (part, value) in members.chain(others) {
            // Values that cannot be read are not taken in.
            let Ok(Some(value)) = ConsumerValue::decode(part, value) else {
                continue;
            };
            match (part, value) {
                (_, ConsumerValue::Epoch { epoch, metadata_hash }) => group.set_epoch(epoch, metadata_hash),
                (_, ConsumerValue::TargetEpoch(targets)) => group.set_target_epoch(targets),
                (Part::Member(id), ConsumerValue::Member(profile)) => group.set_profile(id, profile),
                (Part::Target(id), ConsumerValue::Target(target)) => group.set_target(id, target),
                (Part::Current(id), ConsumerValue::Current(current)) => group.set_current(id, current),
                (Part::Regex(regex), ConsumerValue::Regex(resolved)) => group.set_resolved(regex, resolved),
                (part, value) => unreachable!("{part:?} is not read as {value:?}"),
            }
        }
        group.changed.clear();
        group
    }

    /// The records of what has changed since the last call, in the order of their parts.
    pub(crate) fn take_changes(&mut self) -> Vec<(Part, Option<Bytes>)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed.map(|part| (part.clone(), self.value(&part))).collect()
    }

    /// The parts that it has, and those that it has lost and not yet written.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part> {
        let regexes = self.subscriptions.regexes().cloned().map(Part::Regex);
        let members = self.members.keys().flat_map(parts_of_member);
        let all = members.chain(regexes).chain([Part::TargetEpoch, Part::Epoch]);
        all.chain(self.changed.iter().cloned())
    }

    /// What the record of a part would say now; `None` for a tombstone.
    pub(crate) fn value(&self, part: &Part) -> Option<Bytes> {
        Some(match part {
            Part::Epoch => records::epoch_value(self.epoch, self.metadata_hash),
            Part::TargetEpoch => records::target_epoch_value(self.targets),
            Part::Member(id) => records::member_value(&self.members.get(id)?.profile),
            Part::Target(id) => records::target_value(&self.members.get(id)?.target),
            Part::Current(id) => records::current_value(&self.members.get(id)?.current),
            Part::Regex(regex) => records::regex_value(self.subscriptions.resolved(regex)?),
            Part::Topics | Part::Classic | Part::Share(_) | Part::Streams(_) => return None,
        })
    }

    /// Takes time in the number of members.
    pub(crate) fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else if self.epoch != self.targets.number {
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
        self.subscriptions.has_topic(topic)
    }

    /// Members that `before` has, too, go on with the time that they had there.
    pub(crate) fn take_deadlines(&mut self, before: &mut Self) {
        deadlines::take_over(&mut self.members, &mut before.members, |it| &mut it.deadlines);
    }

    /// The group is about to be dropped.
    pub(crate) fn dissolve(&mut self, runtime: &mut Runtime) {
        for member in self.members.values_mut() {
            member.deadlines.cancel(runtime);
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(super) fn metadata_hash(&self) -> i64 {
        self.metadata_hash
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

    /// For what is not stored: its deadlines, and how new it is.
    pub(super) fn member_mut(&mut self, member_id: &str) -> Option<&mut Member> {
        self.members.get_mut(member_id)
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&Member> {
        self.members.get(self.static_members.get(instance_id)?)
    }

    /// The member that a request is of.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID where another one has taken its instance id.
    pub(super) fn identify(&self, member_id: &str, instance_id: Option<&str>) -> Result<&Member, GroupError> {
        let Some(instance_id) = instance_id else {
            return self
                .member(member_id)
                .ok_or_else(|| GroupError::no_member(&self.id, member_id));
        };
        match self.static_member(instance_id) {
            None => Err(GroupError::new(
                ResponseError::UnknownMemberId,
                format!("Group {} has no member with instance id {instance_id}.", self.id),
            )),
            Some(member) if *member.id == *member_id => Ok(member),
            Some(member) => Err(GroupError::new(
                ResponseError::FencedInstanceId,
                format!("Instance id {instance_id} now belongs to member {}.", member.id),
            )),
        }
    }

    /// Whether some member has a partition, assigned or still to be revoked.
    pub(super) fn is_held(&self, partition: TopicPartition) -> bool {
        self.holders.contains_key(&partition)
    }

    /// How many members speak the classic protocol.
    pub(super) fn classic_members(&self) -> usize {
        self.classic_members
    }

    /// Whether all classic members know one of these protocols.
    pub(super) fn supports(&self, protocols: &[Protocol]) -> bool {
        let known_by = |protocol: &Protocol| self.classic_protocols.get(&protocol.name).copied().unwrap_or(0);
        protocols
            .iter()
            .any(|protocol| known_by(protocol) == self.classic_members)
    }

    pub(super) fn set_epoch(&mut self, epoch: i32, metadata_hash: i64) {
        (self.epoch, self.metadata_hash) = (epoch, metadata_hash);
        self.changed.insert(Part::Epoch);
    }

    /// Begins the next epoch, in which the subscribed topics have this hash.
    pub(super) fn next_epoch(&mut self, metadata_hash: i64) {
        self.set_epoch(epoch_after(self.epoch), metadata_hash);
    }

    pub(super) fn set_target_epoch(&mut self, targets: TargetEpoch) {
        self.targets = targets;
        self.changed.insert(Part::TargetEpoch);
    }

    /// Says who a member is; one that is not there joins by it.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, mut profile: Profile) {
        self.note(member_id, &mut profile);
        if let Some(member) = self.members.get_mut(member_id) {
            let keeps_instance = member.profile.instance_id == profile.instance_id;
            let mut before = std::mem::replace(&mut member.profile, profile);
            member.recharge(&self.id);
            before.instance_id.take_if(|_| keeps_instance);
            self.forget(member_id, &before);
            self.changed.insert(Part::Member(Arc::clone(member_id)));
            return;
        }
        let mut member = Member {
            id: Arc::clone(member_id),
            profile,
            target: Vec::new(),
            current: Current::default(),
            deadlines: Deadlines::new(&self.id, member_id),
            new_until_ms: 0,
            charge: self.memory.charge(),
        };
        member.recharge(&self.id);
        self.members.insert(Arc::clone(member_id), member);
        self.changed.extend(parts_of_member(member_id));
    }

    pub(super) fn set_target(&mut self, member_id: &str, target: Vec<TopicPartition>) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.target = target;
            member.recharge(&self.id);
            self.changed.insert(Part::Target(Arc::clone(&member.id)));
        }
    }

    pub(super) fn set_current(&mut self, member_id: &str, current: Current) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        if (&current.assigned, &current.revoking) != (&member.current.assigned, &member.current.revoking) {
            release(&mut self.holders, &member.current);
            for partition in current.assigned.partitions().chain(current.revoking.partitions()) {
                *self.holders.entry(partition).or_default() += 1;
            }
        }
        member.current = current;
        member.recharge(&self.id);
        self.changed.insert(Part::Current(Arc::clone(&member.id)));
    }

    /// Takes the topics of a regular expression, if a member uses it.
    pub(super) fn set_resolved(&mut self, regex: &Arc<str>, resolved: Resolved) {
        if self.subscriptions.uses(regex) {
            self.subscriptions.resolve(regex, resolved, &self.memory);
            self.changed.insert(Part::Regex(Arc::clone(regex)));
        }
    }

    /// Takes a member out; what it held is free. The caller begins the next epoch.
    pub(super) fn remove(&mut self, member_id: &str, runtime: &mut Runtime) -> Option<Member> {
        let mut member = self.members.remove(member_id)?;
        member.deadlines.cancel(runtime);
        release(&mut self.holders, &member.current);
        self.forget(member_id, &member.profile);
        self.changed.extend(parts_of_member(&member.id));
        if self.members.is_empty() {
            self.holders = HashMap::new();
        }
        Some(member)
    }

    fn note(&mut self, member_id: &Arc<str>, profile: &mut Profile) {
        profile.subscription = self.subscriptions.add(&profile.subscription);
        if let Some(instance_id) = &profile.instance_id {
            self.static_members
                .insert(Arc::clone(instance_id), Arc::clone(member_id));
        }
        if let Some(classic) = &profile.classic {
            self.classic_members += 1;
            for protocol in &classic.protocols {
                count(&mut self.classic_protocols, &protocol.name);
            }
        }
    }

    fn forget(&mut self, member_id: &str, profile: &Profile) {
        if self.subscriptions.remove(&profile.subscription) {
            self.changed
                .insert(Part::Regex(Arc::clone(&profile.subscription.regex)));
        }
        if let Some(instance_id) = &profile.instance_id
            && self
                .static_members
                .get(instance_id)
                .is_some_and(|id| **id == *member_id)
        {
            self.static_members.remove(instance_id);
        }
        if let Some(classic) = &profile.classic {
            self.classic_members -= 1;
            for protocol in &classic.protocols {
                discount(&mut self.classic_protocols, &protocol.name);
            }
        }
    }
}

fn parts_of_member(member_id: &Arc<str>) -> [Part; 3] {
    [Part::Current, Part::Target, Part::Member].map(|part| part(Arc::clone(member_id)))
}

fn release(holders: &mut HashMap<TopicPartition, u32>, current: &Current) {
    for partition in current.assigned.partitions().chain(current.revoking.partitions()) {
        let count = holders.get_mut(&partition).expect("what a member holds is counted");
        *count -= 1;
        if *count == 0 {
            holders.remove(&partition);
        }
    }
}
