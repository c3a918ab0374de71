//! What a share group adds to [`AssignedGroup`]: its topics, the partitions with share state, and its records.
//!
//! Invariant: `topics` counts each topic's subscribers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::member::{CurrentAssignment, Member, PARTITION_BYTES, Profile};
use super::state_partitions::StatePartitions;
use crate::group::assigned::State;
use crate::group::assigned::group::{AssignedGroup, GroupType};
use crate::group::config::GroupConfig;
use crate::group::member_memory::MemoryCharge;
use crate::group::persistence::StoredRecords;
use crate::group::records::share_group::{self as records, ShareValue};
use crate::group::records::{GroupRecordKey, RecordKind, encode_target_assignment, encode_target_epoch};
use crate::group::ref_counts::{decrement, increment};
use crate::group::runtime::Runtime;
use crate::group::timers::TimerKey;
use crate::group::topics::TopicPartition;

pub(crate) type ShareGroup = AssignedGroup<ShareData>;

#[derive(Debug)]
pub(crate) struct ShareData {
    topics: BTreeMap<Arc<str>, usize>,
    states: StatePartitions,
    /// Memory of `states`. Charged to the offset budget, because it outlives the members, like offsets.
    states_charge: MemoryCharge,
    pub(super) cache: HeartbeatCache,
    /// While this timer is set, the group starts no share state requests on its own.
    pub(super) backoff: Option<TimerKey>,
    /// Number of consecutive failed share state requests.
    pub(super) failures: u32,
}

/// The results of earlier checks, so that a typical heartbeat examines no partition.
#[derive(Debug, Default)]
pub(super) struct HeartbeatCache {
    /// The metadata offset at which the subscribed topics were last hashed.
    pub(super) hashed_at_offset: Option<i64>,
    /// The metadata offset at which all subscribed partitions were found initialized.
    pub(super) initialized_at_offset: Option<i64>,
    /// The target assignment covers exactly the initialized partitions.
    pub(super) targets_current: bool,
    /// Share state was initialized after the target assignment was computed.
    pub(super) has_new_states: bool,
    /// Topics with share state that were missing from the metadata at the last expiry check.
    pub(super) missing: BTreeSet<Uuid>,
}

impl GroupType for ShareData {
    type Profile = Profile;
    /// Sorted.
    type Target = Vec<TopicPartition>;
    type Current = CurrentAssignment;
    type Transient = ();

    const KEY: fn(RecordKind) -> GroupRecordKey = GroupRecordKey::Share;

    fn member_bytes(member: &Member) -> usize {
        member.profile.memory_bytes(&member.id)
            + member.target.len().max(member.current.assigned.len()) * PARTITION_BYTES
    }

    fn on_removed(group: &mut ShareGroup, member: &Member) {
        group.unsubscribe(&member.profile);
    }
}

impl ShareGroup {
    /// A group that is not stored yet.
    pub(super) fn new(id: Arc<str>, config: &GroupConfig) -> Self {
        let data = ShareData {
            topics: BTreeMap::new(),
            states: StatePartitions::default(),
            states_charge: config.offset_memory.new_charge(),
            cache: HeartbeatCache::default(),
            backoff: None,
            failures: 0,
        };
        let mut group = Self::with_data(id, data, &config.member_memory);
        group.mark_changed(RecordKind::Epoch);
        group
    }

    /// Rebuilds a group from its records, ignoring assignments of unknown members. Returns `None` if it is not a share
    /// group.
    pub(crate) fn from_records(id: &Arc<str>, stored: &StoredRecords, config: &GroupConfig) -> Option<Self> {
        let own = stored.iter().filter_map(|(part, value)| match part {
            GroupRecordKey::Share(part) => Some((part, value)),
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
                (_, ShareValue::States(states)) => group.update_state_partitions(|own| *own = states),
                (RecordKind::Member(id), ShareValue::Member(profile)) => group.set_profile(id, profile),
                (RecordKind::Target(id), ShareValue::Target(target)) => group.set_target(id, target),
                (RecordKind::Current(id), ShareValue::Current(current)) => group.set_current(id, current),
                (part, value) => unreachable!("{part:?} is not read as {value:?}"),
            }
        }
        group.clear_changes();
        Some(group)
    }

    /// Returns the keys of all the group's records, including those whose tombstones are not written yet.
    pub(crate) fn record_keys(&self) -> impl Iterator<Item = GroupRecordKey> {
        self.record_keys_with([RecordKind::States])
    }

    /// Encodes the current value of a record; `None` for a tombstone.
    pub(crate) fn record_value(&self, part: &RecordKind) -> Option<Bytes> {
        Some(match part {
            RecordKind::Epoch => records::encode_epoch(self.epoch(), self.metadata_hash()),
            RecordKind::TargetEpoch => encode_target_epoch(self.target_epoch_with_time()),
            RecordKind::States => records::encode_state_partitions(&self.data.states),
            RecordKind::Member(id) => records::encode_member(&self.member(id)?.profile),
            RecordKind::Target(id) => encode_target_assignment(&self.member(id)?.target),
            RecordKind::Current(id) => records::encode_current_assignment(&self.member(id)?.current),
            _ => return None,
        })
    }

    pub(crate) fn state(&self) -> State {
        if self.size() == 0 { State::Empty } else { State::Stable }
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.data.topics.contains_key(topic)
    }

    /// Whether `__share_group_state` may contain state of this group.
    pub(crate) fn has_share_state(&self) -> bool {
        self.data.states.topics().next().is_some()
    }

    /// After a rollback, keeps the failure count and the deadlines of the members that also exist in `previous`.
    pub(crate) fn carry_over_from(&mut self, previous: &mut Self) {
        self.data.failures = previous.data.failures;
        self.carry_over_deadlines(previous);
    }

    /// Cancels the group's timers before it is dropped.
    pub(crate) fn shut_down(&mut self, runtime: &mut Runtime) {
        runtime.timers.cancel(self.data.backoff.take());
        self.cancel_deadlines(runtime);
    }

    pub(super) fn state_partitions(&self) -> &StatePartitions {
        &self.data.states
    }

    /// All subscribed topics, sorted.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.data.topics.keys()
    }

    /// Whether all members subscribe to all topics.
    pub(super) fn is_homogeneous(&self) -> bool {
        self.data.topics.values().all(|count| *count == self.size())
    }

    /// Updates the lists of partitions with share state. The record is written even if nothing changed.
    pub(super) fn update_state_partitions(&mut self, change: impl FnOnce(&mut StatePartitions)) {
        change(&mut self.data.states);
        self.data.states_charge.set(self.data.states.memory_bytes());
        (self.data.cache.initialized_at_offset, self.data.cache.targets_current) = (None, false);
        self.mark_changed(RecordKind::States);
    }

    /// Sets a member's profile, adding the member if it is new.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, profile: Profile) {
        for topic in &profile.topics {
            increment(&mut self.data.topics, topic);
        }
        self.data.cache.initialized_at_offset = None;
        if let Some(before) = self.store_profile(member_id, profile) {
            self.unsubscribe(&before);
        }
    }

    fn unsubscribe(&mut self, profile: &Profile) {
        for topic in &profile.topics {
            decrement(&mut self.data.topics, topic);
        }
    }
}
