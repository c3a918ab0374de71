//! A share group: its epochs, its members, and the partitions with share state.
//!
//! Invariants: every change is tracked in `changed` and becomes a record; `topics` counts each topic's subscribers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::member::{CurrentAssignment, Member, Profile};
use super::state_partitions::StatePartitions;
use crate::group::assigned::State;
use crate::group::assigned::deadlines::{self, Deadlines};
use crate::group::assigned::epochs::{FIRST_EPOCH, TargetEpoch, epoch_after};
use crate::group::config::GroupConfig;
use crate::group::member_memory::{Charge, MemberMemory};
use crate::group::persistence::StoredRecords;
use crate::group::records::share_group::{self as records, SharePart, ShareValue};
use crate::group::records::{Part, target_epoch_value, target_value};
use crate::group::runtime::Runtime;
use crate::group::timers::TimerKey;
use crate::group::topics::TopicPartition;

#[derive(Debug)]
pub(crate) struct ShareGroup {
    pub(super) id: Arc<str>,
    epoch: i32,
    /// Hash of the subscribed topics' metadata at the start of the epoch.
    metadata_hash: i64,
    targets: TargetEpoch,
    members: BTreeMap<Arc<str>, Member>,
    topics: BTreeMap<Arc<str>, usize>,
    states: StatePartitions,
    /// Memory of `states`. Charged to the offset budget, because it outlives the members, like offsets.
    states_charge: Charge,
    pub(super) cache: HeartbeatCache,
    /// While this timer is set, the group starts no share state requests on its own.
    pub(super) backoff: Option<TimerKey>,
    /// Number of consecutive failed share state requests.
    pub(super) failures: u32,
    changed: BTreeSet<SharePart>,
    memory: MemberMemory,
}

/// The results of earlier checks, so that a typical heartbeat examines no partition.
#[derive(Debug, Default)]
pub(super) struct HeartbeatCache {
    /// The metadata offset at which the subscribed topics were last hashed.
    pub(super) hashed_at: Option<i64>,
    /// The metadata offset at which all subscribed partitions were found initialized.
    pub(super) initialized_at: Option<i64>,
    /// The target assignment covers exactly the initialized partitions.
    pub(super) targets_current: bool,
    /// Share state was initialized after the target assignment was computed.
    pub(super) has_new_states: bool,
    /// Topics with share state that were missing from the metadata at the last expiry check.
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
            states: StatePartitions::default(),
            states_charge: config.offset_memory.charge(),
            cache: HeartbeatCache::default(),
            backoff: None,
            failures: 0,
            changed: BTreeSet::from([SharePart::Epoch]),
            memory: config.member_memory.clone(),
        }
    }

    /// Rebuilds a group from its records, ignoring assignments of unknown members. Returns `None` if it is not a share
    /// group.
    pub(crate) fn from_records(id: &Arc<str>, stored: &StoredRecords, config: &GroupConfig) -> Option<Self> {
        let own = stored.iter().filter_map(|(part, value)| match part {
            Part::Share(part) => Some((part, value)),
            _ => None,
        });
        own.clone().next()?;
        let mut group = Self::new(Arc::clone(id), config);
        // In reverse order, a member precedes its assignments. Values that cannot be decoded are skipped.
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

    /// Returns the records changed since the last call, in `Part` order.
    pub(crate) fn take_changes(&mut self) -> Vec<(Part, Option<Bytes>)> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|part| (Part::Share(part.clone()), self.record_value(&part)))
            .collect()
    }

    /// Returns the keys of all the group's records, including those whose tombstones are not written yet.
    pub(crate) fn record_keys(&self) -> impl Iterator<Item = Part> {
        let members = self.members.keys().flat_map(member_record_keys);
        let all = members.chain([SharePart::TargetEpoch, SharePart::States, SharePart::Epoch]);
        all.chain(self.changed.iter().cloned()).map(Part::Share)
    }

    /// Encodes the current value of a record; `None` for a tombstone.
    pub(crate) fn record_value(&self, part: &SharePart) -> Option<Bytes> {
        Some(match part {
            SharePart::Epoch => records::epoch_value(self.epoch, self.metadata_hash),
            SharePart::TargetEpoch => target_epoch_value(self.targets),
            SharePart::States => records::states_value(&self.states),
            SharePart::Member(id) => records::member_value(&self.members.get(id)?.profile),
            SharePart::Target(id) => target_value(&self.members.get(id)?.target),
            SharePart::Current(id) => records::current_value(&self.members.get(id)?.current),
        })
    }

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

    /// Whether `__share_group_state` may contain state of this group.
    pub(crate) fn has_states(&self) -> bool {
        self.states.topics().next().is_some()
    }

    /// After a rollback, keeps the failure count and the deadlines of the members that also exist in `previous`.
    pub(crate) fn carry_over_from(&mut self, previous: &mut Self) {
        self.failures = previous.failures;
        deadlines::carry_over(&mut self.members, &mut previous.members, |it| &mut it.deadlines);
    }

    /// Cancels the group's timers before it is dropped.
    pub(crate) fn shut_down(&mut self, runtime: &mut Runtime) {
        runtime.timers.cancel(self.backoff.take());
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

    pub(super) fn states(&self) -> &StatePartitions {
        &self.states
    }

    /// All subscribed topics, sorted.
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

    /// Increments the group epoch and records the subscribed topics' hash.
    pub(super) fn bump_epoch(&mut self, metadata_hash: i64, runtime: &mut Runtime) {
        self.set_epoch(epoch_after(self.epoch), metadata_hash);
        runtime.counters.share_epochs += 1;
    }

    pub(super) fn set_target_epoch(&mut self, targets: TargetEpoch) {
        self.targets = targets;
        self.changed.insert(SharePart::TargetEpoch);
    }

    /// Updates the lists of partitions with share state. The record is written even if nothing changed.
    pub(super) fn change_states(&mut self, change: impl FnOnce(&mut StatePartitions)) {
        change(&mut self.states);
        self.states_charge.set(self.states.bytes());
        (self.cache.initialized_at, self.cache.targets_current) = (None, false);
        self.changed.insert(SharePart::States);
    }

    /// Sets a member's profile, adding the member if it is new.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, profile: Profile) {
        for topic in &profile.topics {
            *self.topics.entry(Arc::clone(topic)).or_default() += 1;
        }
        self.cache.initialized_at = None;
        let member = self.members.entry(Arc::clone(member_id)).or_insert_with(|| {
            self.changed.extend(member_record_keys(member_id));
            Member {
                id: Arc::clone(member_id),
                profile: Profile::default(),
                target: Vec::new(),
                current: CurrentAssignment::default(),
                deadlines: Deadlines::new(&self.id, member_id),
                charge: self.memory.charge(),
            }
        });
        let before = std::mem::replace(&mut member.profile, profile);
        member.update_charge(&self.id);
        self.unsubscribe(&before);
        self.changed.insert(SharePart::Member(Arc::clone(member_id)));
    }

    pub(super) fn set_target(&mut self, member_id: &str, target: Vec<TopicPartition>) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.target = target;
            member.update_charge(&self.id);
            self.changed.insert(SharePart::Target(Arc::clone(&member.id)));
        }
    }

    pub(super) fn set_current(&mut self, member_id: &str, current: CurrentAssignment) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.current = current;
            member.update_charge(&self.id);
            self.changed.insert(SharePart::Current(Arc::clone(&member.id)));
        }
    }

    /// Removes a member. The caller bumps the group epoch.
    pub(super) fn remove(&mut self, member_id: &str, runtime: &mut Runtime) {
        if let Some(mut member) = self.members.remove(member_id) {
            member.deadlines.cancel(runtime);
            self.unsubscribe(&member.profile);
            self.changed.extend(member_record_keys(&member.id));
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

fn member_record_keys(member_id: &Arc<str>) -> [SharePart; 3] {
    [SharePart::Current, SharePart::Target, SharePart::Member].map(|part| part(Arc::clone(member_id)))
}
