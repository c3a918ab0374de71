//! A consumer group: its epochs and its members.
//!
//! Invariants: every change is tracked in `changed` and becomes a record; `owners` counts each partition's owners;
//! `static_members` maps each instance id to its member; `classic_protocols` counts the classic members that support
//! each protocol.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use super::member::{CurrentAssignment, Member, Profile};
use super::regex::Lookups;
use super::subscriptions::{ResolvedRegex, Subscriptions, decrement, increment};
use crate::group::assigned::State;
use crate::group::assigned::deadlines::{self, Deadlines};
use crate::group::assigned::epochs::{FIRST_EPOCH, TargetEpoch, epoch_after};
use crate::group::classic::member::Protocol;
use crate::group::group_error::GroupError;
use crate::group::member_memory::MemberMemory;
use crate::group::persistence::StoredRecords;
use crate::group::records::{self, ConsumerValue, Part};
use crate::group::runtime::Runtime;
use crate::group::topics::TopicPartition;

#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) id: Arc<str>,
    epoch: i32,
    /// Hash of the subscribed topics' metadata at the start of the epoch.
    metadata_hash: i64,
    targets: TargetEpoch,
    members: BTreeMap<Arc<str>, Member>,
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Owner count per partition. Exceeds one only if a classic group's leader assigned a partition twice.
    owners: HashMap<TopicPartition, u32>,
    classic_members: usize,
    classic_protocols: BTreeMap<Arc<str>, usize>,
    pub(super) subscriptions: Subscriptions,
    /// The metadata offset at which the subscribed topics were last hashed, and that hash.
    pub(super) cached_hash: Option<(i64, i64)>,
    pub(super) lookups: Lookups,
    changed: BTreeSet<Part>,
    memory: MemberMemory,
}

impl ConsumerGroup {
    /// Creates an empty group with no pending changes.
    pub(crate) fn new(id: Arc<str>, memory: &MemberMemory) -> Self {
        Self {
            id,
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            targets: TargetEpoch::FIRST,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            owners: HashMap::new(),
            classic_members: 0,
            classic_protocols: BTreeMap::new(),
            subscriptions: Subscriptions::default(),
            cached_hash: None,
            lookups: Lookups::default(),
            changed: BTreeSet::new(),
            memory: memory.clone(),
        }
    }

    /// Rebuilds a group from its records, ignoring assignments of unknown members.
    pub(crate) fn from_records(id: Arc<str>, stored: &StoredRecords, memory: &MemberMemory) -> Self {
        let mut group = Self::new(id, memory);
        let members = stored.iter().filter(|(part, _)| matches!(part, Part::Member(_)));
        let others = stored.iter().filter(|(part, _)| !matches!(part, Part::Member(_)));
        for (part, value) in members.chain(others) {
            // Skip values that cannot be decoded.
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

    /// Returns the records changed since the last call, in `Part` order.
    pub(crate) fn take_changes(&mut self) -> Vec<(Part, Option<Bytes>)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed.map(|part| (part.clone(), self.record_value(&part))).collect()
    }

    /// Returns the keys of all the group's records, including those whose tombstones are not written yet.
    pub(crate) fn record_keys(&self) -> impl Iterator<Item = Part> {
        let regexes = self.subscriptions.regexes().cloned().map(Part::Regex);
        let members = self.members.keys().flat_map(member_record_keys);
        let all = members.chain(regexes).chain([Part::TargetEpoch, Part::Epoch]);
        all.chain(self.changed.iter().cloned())
    }

    /// Encodes the current value of a record; `None` for a tombstone.
    pub(crate) fn record_value(&self, part: &Part) -> Option<Bytes> {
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

    /// Linear in the number of members.
    pub(crate) fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else if self.epoch != self.targets.number {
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
        self.subscriptions.has_topic(topic)
    }

    /// After a rollback, keeps the deadlines of the members that also exist in `previous`.
    pub(crate) fn carry_over_from(&mut self, previous: &mut Self) {
        deadlines::carry_over(&mut self.members, &mut previous.members, |it| &mut it.deadlines);
    }

    /// Cancels the group's timers before it is dropped.
    pub(crate) fn shut_down(&mut self, runtime: &mut Runtime) {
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

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&Member> {
        self.members.get(self.static_members.get(instance_id)?)
    }

    /// Finds the member that a request names.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has taken over the instance id.
    pub(super) fn find_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<&Member, GroupError> {
        let Some(instance_id) = instance_id else {
            return self
                .member(member_id)
                .ok_or_else(|| GroupError::unknown_member(&self.id, member_id));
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

    /// Whether any member has the partition assigned or pending revocation.
    pub(super) fn is_owned(&self, partition: TopicPartition) -> bool {
        self.owners.contains_key(&partition)
    }

    /// Number of members that use the classic protocol.
    pub(super) fn classic_members(&self) -> usize {
        self.classic_members
    }

    /// Whether one of these protocols is supported by all classic members.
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

    /// Increments the group epoch and records the subscribed topics' hash.
    pub(super) fn bump_epoch(&mut self, metadata_hash: i64) {
        self.set_epoch(epoch_after(self.epoch), metadata_hash);
    }

    pub(super) fn set_target_epoch(&mut self, targets: TargetEpoch) {
        self.targets = targets;
        self.changed.insert(Part::TargetEpoch);
    }

    /// Sets a member's profile, adding the member if it is new.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, mut profile: Profile) {
        self.index_profile(member_id, &mut profile);
        if let Some(member) = self.members.get_mut(member_id) {
            let keeps_instance = member.profile.instance_id == profile.instance_id;
            let mut before = std::mem::replace(&mut member.profile, profile);
            member.update_charge(&self.id);
            before.instance_id.take_if(|_| keeps_instance);
            self.unindex_profile(member_id, &before);
            self.changed.insert(Part::Member(Arc::clone(member_id)));
            return;
        }
        let mut member = Member {
            id: Arc::clone(member_id),
            profile,
            target: Vec::new(),
            current: CurrentAssignment::default(),
            deadlines: Deadlines::new(&self.id, member_id),
            new_until_ms: 0,
            charge: self.memory.charge(),
        };
        member.update_charge(&self.id);
        self.members.insert(Arc::clone(member_id), member);
        self.changed.extend(member_record_keys(member_id));
    }

    pub(super) fn set_target(&mut self, member_id: &str, target: Vec<TopicPartition>) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.target = target;
            member.update_charge(&self.id);
            self.changed.insert(Part::Target(Arc::clone(&member.id)));
        }
    }

    pub(super) fn set_current(&mut self, member_id: &str, current: CurrentAssignment) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        if (&current.assigned, &current.revoking) != (&member.current.assigned, &member.current.revoking) {
            release(&mut self.owners, &member.current);
            for partition in current.assigned.partitions().chain(current.revoking.partitions()) {
                *self.owners.entry(partition).or_default() += 1;
            }
        }
        member.current = current;
        member.update_charge(&self.id);
        self.changed.insert(Part::Current(Arc::clone(&member.id)));
    }

    /// Stores the topics that a regular expression matches, if a member still uses it.
    pub(super) fn set_resolved(&mut self, regex: &Arc<str>, resolved: ResolvedRegex) {
        if self.subscriptions.uses(regex) {
            self.subscriptions.resolve(regex, resolved, &self.memory);
            self.changed.insert(Part::Regex(Arc::clone(regex)));
        }
    }

    /// Removes a member and releases its partitions. The caller bumps the group epoch.
    pub(super) fn remove(&mut self, member_id: &str, runtime: &mut Runtime) -> Option<Member> {
        let mut member = self.members.remove(member_id)?;
        member.deadlines.cancel(runtime);
        release(&mut self.owners, &member.current);
        self.unindex_profile(member_id, &member.profile);
        self.changed.extend(member_record_keys(&member.id));
        if self.members.is_empty() {
            self.owners = HashMap::new();
        }
        Some(member)
    }

    fn index_profile(&mut self, member_id: &Arc<str>, profile: &mut Profile) {
        profile.subscription = self.subscriptions.add(&profile.subscription);
        if let Some(instance_id) = &profile.instance_id {
            self.static_members
                .insert(Arc::clone(instance_id), Arc::clone(member_id));
        }
        if let Some(classic) = &profile.classic {
            self.classic_members += 1;
            for protocol in &classic.protocols {
                increment(&mut self.classic_protocols, &protocol.name);
            }
        }
    }

    fn unindex_profile(&mut self, member_id: &str, profile: &Profile) {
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
                decrement(&mut self.classic_protocols, &protocol.name);
            }
        }
    }
}

fn member_record_keys(member_id: &Arc<str>) -> [Part; 3] {
    [Part::Current, Part::Target, Part::Member].map(|part| part(Arc::clone(member_id)))
}

fn release(owners: &mut HashMap<TopicPartition, u32>, current: &CurrentAssignment) {
    for partition in current.assigned.partitions().chain(current.revoking.partitions()) {
        let count = owners.get_mut(&partition).expect("what a member holds is counted");
        *count -= 1;
        if *count == 0 {
            owners.remove(&partition);
        }
    }
}
