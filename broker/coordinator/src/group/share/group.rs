//! A share group: its epochs, its members, and the partitions that it has a state of.
//!
//! Invariants: whatever changes here is noted, and becomes a record; `topics` counts the members that subscribe to each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::member::{Current, Member, Profile};
use super::state_partitions::States;
use crate::group::assigned::State;
use crate::group::assigned::deadlines::{self, Deadlines};
use crate::group::assigned::epochs::{FIRST_EPOCH, TargetEpoch, epoch_after};
use crate::group::config::GroupConfig;
use crate::group::member_memory::{Charge, MemberMemory};
use crate::group::persistence::Stored;
use crate::group::records::share_group::{self as records, SharePart, ShareValue};
use crate::group::records::{Part, target_epoch_value, target_value};
use crate::group::runtime::Runtime;
use crate::group::timers::TimerKey;
use crate::group::topics::TopicPartition;

/// See the module.
#[derive(Debug)]
pub(crate) struct ShareGroup {
    pub(super) id: Arc<str>,
    epoch: i32,
    /// Of the subscribed topics, as they were when the epoch began.
    metadata_hash: i64,
    targets: TargetEpoch,
    members: BTreeMap<Arc<str>, Member>,
    topics: BTreeMap<Arc<str>, usize>,
    states: States,
    /// What `states` hold. They stay without members, as offsets do, and count with those.
    states_charge: Charge,
    pub(super) seen: HeartbeatCache,
    /// While it runs the group orders nothing by itself.
    pub(super) pause: Option<TimerKey>,
    /// How many of its orders in a row have failed.
    pub(super) failures: u32,
    changed: BTreeSet<SharePart>,
    memory: MemberMemory,
}

/// The results of earlier checks, so that a typical heartbeat examines no partition.
#[derive(Debug, Default)]
pub(super) struct HeartbeatCache {
    /// The offset of the metadata in which the subscribed topics were last summed up.
    pub(super) summed_at: Option<i64>,
    /// The offset of the metadata in which all subscribed partitions had a state.
    pub(super) complete_at: Option<i64>,
    /// The targets were made of the states as they are.
    pub(super) targets_fit: bool,
    /// States were made since the targets were.
    pub(super) has_new_states: bool,
    /// Topics with states that the metadata lacked at the last look for what is unused.
    pub(super) missing: BTreeSet<Uuid>,
}

impl ShareGroup {
    /// A group that is not stored yet.
    pub(super) fn new(id: Arc<str>, config: &GroupConfig) -> Self {
        Self {
            id,
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            targets: TargetEpoch::FIRST,
            members: BTreeMap::new(),
            topics: BTreeMap::new(),
            states: States::default(),
            states_charge: config.offset_memory.charge(),
            seen: HeartbeatCache::default(),
            pause: None,
            failures: 0,
            changed: BTreeSet::from([SharePart::Epoch]),
            memory: config.member_memory.clone(),
        }
    }

    /// A group as it was stored; `None` where the records are not a share group's. What belongs to no member is left out.
    pub(crate) fn from_records(id: &Arc<str>, stored: &Stored, config: &GroupConfig) -> Option<Self> {
        let own = stored.iter().filter_map(|(part, value)| match part {
            Part::Share(part) => Some((part, value)),
            _ => None,
        });
        own.clone().next()?;
        let mut group = Self::new(Arc::clone(id), config);
        // Backwards, a member comes before its partitions. Values that cannot be read are not taken in.
        for (part, value) in own.rev() {
            let Ok(value) = ShareValue::decode(part, value) else {
                continue;
            };
            match (part, value) {
                (_, ShareValue::Epoch { epoch, metadata_hash }) => group.set_epoch(epoch, metadata_hash),
                (_, ShareValue::TargetEpoch(targets)) => group.set_target_epoch(targets),
                (_, ShareValue::States(states)) => group.change_states(|own| *own = states),
                (SharePart::Member(id), ShareValue::Member(profile)) => group.set_profile(id, profile),
                (SharePart::Target(id), ShareValue::Target(target)) => group.set_target(id, target),
                (SharePart::Current(id), ShareValue::Current(current)) => group.set_current(id, current),
                (part, value) => unreachable!("{part:?} is not read as {value:?}"),
            }
        }
        group.changed.clear();
        Some(group)
    }

    /// The records of what has changed since the last call, in the order of their parts.
    pub(crate) fn take_changes(&mut self) -> Vec<(Part, Option<Bytes>)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|part| (Part::Share(part.clone()), self.value(&part)))
            .collect()
    }

    /// The parts that it has, and those that it has lost and not yet written.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part> {
        let members = self.members.keys().flat_map(parts_of_member);
        let all = members.chain([SharePart::TargetEpoch, SharePart::States, SharePart::Epoch]);
        all.chain(self.changed.iter().cloned()).map(Part::Share)
    }

    /// What the record of a part would say now; `None` for a tombstone.
    pub(crate) fn value(&self, part: &SharePart) -> Option<Bytes> {
        Some(match part {
            SharePart::Epoch => records::epoch_value(self.epoch, self.metadata_hash),
            SharePart::TargetEpoch => target_epoch_value(self.targets),
            SharePart::States => records::states_value(&self.states),
            SharePart::Member(id) => records::member_value(&self.members.get(id)?.profile),
            SharePart::Target(id) => target_value(&self.members.get(id)?.target),
            SharePart::Current(id) => records::current_value(&self.members.get(id)?.current),
        })
    }

    /// As ListGroups and ShareGroupDescribe say it.
    pub(crate) fn state(&self) -> State {
        if self.members.is_empty() {
            State::Empty
        } else {
            State::Stable
        }
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// Whether `__share_group_state` may have something of the group.
    pub(crate) fn has_states(&self) -> bool {
        self.states.topics().next().is_some()
    }

    /// Members that `before` has, too, go on with the time that they had there.
    pub(crate) fn take_deadlines(&mut self, before: &mut Self) {
        self.failures = before.failures;
        deadlines::take_over(&mut self.members, &mut before.members, |it| &mut it.deadlines);
    }

    /// The group is about to be dropped.
    pub(crate) fn dissolve(&mut self, runtime: &mut Runtime) {
        runtime.timers.cancel(self.pause.take());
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

    pub(super) fn states(&self) -> &States {
        &self.states
    }

    /// The topics of all members, in order.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }

    /// Whether all members subscribe to all topics.
    pub(super) fn is_homogeneous(&self) -> bool {
        self.topics.values().all(|count| *count == self.members.len())
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub(super) fn member(&self, member_id: &str) -> Option<&Member> {
        self.members.get(member_id)
    }

    pub(super) fn deadlines(&mut self, member_id: &str) -> Option<&mut Deadlines> {
        self.members.get_mut(member_id).map(|member| &mut member.deadlines)
    }

    pub(super) fn all_deadlines(&mut self) -> impl Iterator<Item = &mut Deadlines> {
        self.members.values_mut().map(|member| &mut member.deadlines)
    }

    /// Begins the next epoch, in which the subscribed topics have this hash.
    pub(super) fn next_epoch(&mut self, metadata_hash: i64, runtime: &mut Runtime) {
        self.set_epoch(epoch_after(self.epoch), metadata_hash);
        runtime.counters.share_epochs += 1;
    }

    pub(super) fn set_target_epoch(&mut self, targets: TargetEpoch) {
        self.targets = targets;
        self.changed.insert(SharePart::TargetEpoch);
    }

    /// The record is written even if the lists are as they were.
    pub(super) fn change_states(&mut self, change: impl FnOnce(&mut States)) {
        change(&mut self.states);
        self.states_charge.set(self.states.bytes());
        (self.seen.complete_at, self.seen.targets_fit) = (None, false);
        self.changed.insert(SharePart::States);
    }

    /// Says who a member is; one that is not there joins by it.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, profile: Profile) {
        for topic in &profile.topics {
            *self.topics.entry(Arc::clone(topic)).or_default() += 1;
        }
        self.seen.complete_at = None;
        let member = self.members.entry(Arc::clone(member_id)).or_insert_with(|| {
            self.changed.extend(parts_of_member(member_id));
            Member {
                id: Arc::clone(member_id),
                profile: Profile::default(),
                target: Vec::new(),
                current: Current::default(),
                deadlines: Deadlines::new(&self.id, member_id),
                charge: self.memory.charge(),
            }
        });
        let before = std::mem::replace(&mut member.profile, profile);
        member.recharge(&self.id);
        self.unsubscribe(&before);
        self.changed.insert(SharePart::Member(Arc::clone(member_id)));
    }

    pub(super) fn set_target(&mut self, member_id: &str, target: Vec<TopicPartition>) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.target = target;
            member.recharge(&self.id);
            self.changed.insert(SharePart::Target(Arc::clone(&member.id)));
        }
    }

    pub(super) fn set_current(&mut self, member_id: &str, current: Current) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.current = current;
            member.recharge(&self.id);
            self.changed.insert(SharePart::Current(Arc::clone(&member.id)));
        }
    }

    /// Takes a member out. The caller begins the next epoch.
    pub(super) fn remove(&mut self, member_id: &str, runtime: &mut Runtime) {
        if let Some(mut member) = self.members.remove(member_id) {
            member.deadlines.cancel(runtime);
            self.unsubscribe(&member.profile);
            self.changed.extend(parts_of_member(&member.id));
        }
    }

    fn set_epoch(&mut self, epoch: i32, metadata_hash: i64) {
        (self.epoch, self.metadata_hash) = (epoch, metadata_hash);
        self.changed.insert(SharePart::Epoch);
    }

    fn unsubscribe(&mut self, profile: &Profile) {
        for topic in &profile.topics {
            let count = self.topics.get_mut(topic).expect("a member's topics are counted");
            *count -= 1;
            if *count == 0 {
                self.topics.remove(topic);
            }
        }
    }
}

fn parts_of_member(member_id: &Arc<str>) -> [SharePart; 3] {
    [SharePart::Current, SharePart::Target, SharePart::Member].map(|part| part(Arc::clone(member_id)))
}
