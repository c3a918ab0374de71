//! What a consumer group adds to [`AssignedGroup`]: subscriptions, indexes of its members, and its records.
//!
//! Invariants: `owners` counts each partition's owners; `static_members` maps each instance id to its member;
//! `classic_protocols` counts the classic members that support each protocol.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;

use super::member::{CurrentAssignment, Member, OwnedPartitions, PARTITION_BYTES, Profile, TransientMemberState};
use super::regex::RegexLookupState;
use super::subscriptions::{ResolvedRegex, Subscriptions};
use crate::group::assigned::State;
use crate::group::assigned::epochs::MemberState;
use crate::group::assigned::exclusive::ExclusiveGroupType;
use crate::group::assigned::group::{AssignedGroup, GroupType};
use crate::group::classic::member::Protocol;
use crate::group::group_error::GroupError;
use crate::group::member_memory::MemberMemory;
use crate::group::persistence::StoredRecords;
use crate::group::records::{self, ConsumerValue, GroupRecordKey, RecordKind};
use crate::group::ref_counts::{decrement, increment};
use crate::group::topics::TopicPartition;

pub(crate) type ConsumerGroup = AssignedGroup<ConsumerData>;

#[derive(Debug, Default)]
pub(crate) struct ConsumerData {
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Owner count per partition. Exceeds one only after an upgrade, if several classic members had the partition.
    owners: HashMap<TopicPartition, u32>,
    classic_members: usize,
    classic_protocols: BTreeMap<Arc<str>, usize>,
    pub(super) subscriptions: Subscriptions,
    /// The metadata offset at which the subscribed topics were last hashed, and that hash.
    pub(super) cached_hash: Option<(i64, i64)>,
    pub(super) lookups: RegexLookupState,
}

impl GroupType for ConsumerData {
    type Profile = Profile;
    /// Sorted.
    type Target = Vec<TopicPartition>;
    type Current = CurrentAssignment;
    type Transient = TransientMemberState;

    const KEY: fn(RecordKind) -> GroupRecordKey = GroupRecordKey::Consumer;

    fn member_bytes(member: &Member) -> usize {
        let owned = member.current.assigned.entries().len() + member.current.revoking.entries().len();
        // Charge for the whole target up front, so that reconciliation never hits the memory limit.
        member.profile.memory_bytes(&member.id) + member.target.len().max(owned) * PARTITION_BYTES
    }

    fn update_owners(&mut self, member: &Member, _: &Profile, current: &CurrentAssignment) {
        if (&current.assigned, &current.revoking) != (&member.current.assigned, &member.current.revoking) {
            release_partitions(&mut self.owners, &member.current);
            for partition in current.assigned.partitions().chain(current.revoking.partitions()) {
                *self.owners.entry(partition).or_default() += 1;
            }
        }
    }

    fn on_removed(group: &mut ConsumerGroup, member: &Member) {
        release_partitions(&mut group.data.owners, &member.current);
        group.unindex_profile(&member.id, &member.profile);
        if group.size() == 0 {
            group.data.owners = HashMap::new();
        }
    }
}

impl ExclusiveGroupType for ConsumerData {
    type Owned = OwnedPartitions;

    /// The request must include topic ids.
    fn assigned_epoch(&self, owned: &OwnedPartitions, topic: &OffsetCommitRequestTopic, partition: i32) -> Option<i32> {
        owned.assigned_epoch((topic.topic_id, partition))
    }

    /// A classic member revokes by rejoining, which has its own deadline.
    fn revoke_timeout_ms(member: &Member) -> Option<i32> {
        let is_revoking = member.current.state == MemberState::Revoking && !member.current.revoking.is_empty();
        (is_revoking && !member.is_classic()).then_some(member.profile.rebalance_timeout_ms)
    }

    fn is_classic(member: &Member) -> bool {
        member.profile.classic.is_some()
    }
}

impl ConsumerGroup {
    /// Creates an empty group with no pending changes.
    pub(crate) fn new(id: Arc<str>, memory: &MemberMemory) -> Self {
        Self::with_data(id, ConsumerData::default(), memory)
    }

    /// Rebuilds a group from its records, ignoring assignments of unknown members.
    pub(crate) fn from_records(id: Arc<str>, stored: &StoredRecords, memory: &MemberMemory) -> Self {
        let mut group = Self::new(id, memory);
        let own = stored.iter().filter_map(|(part, value)| match part {
            GroupRecordKey::Consumer(part) if *part != RecordKind::Topics => Some((part, value)),
            _ => None,
        });
        let (members, others): (Vec<_>, Vec<_>) = own.partition(|(part, _)| matches!(part, RecordKind::Member(_)));
        for (part, value) in members.into_iter().chain(others) {
            // Skip values that cannot be decoded.
            let Ok(value) = ConsumerValue::decode(part, value) else {
                continue;
            };
            match (part, value) {
                (_, ConsumerValue::Epoch { epoch, metadata_hash }) => group.set_epoch(epoch, metadata_hash),
                (_, ConsumerValue::TargetEpoch(targets)) => group.set_target_epoch(targets),
                (RecordKind::Member(id), ConsumerValue::Member(profile)) => group.set_profile(id, profile),
                (RecordKind::Target(id), ConsumerValue::Target(target)) => group.set_target(id, target),
                (RecordKind::Current(id), ConsumerValue::Current(current)) => group.set_current(id, current),
                (RecordKind::Regex(regex), ConsumerValue::Regex(resolved)) => group.set_resolved_regex(regex, resolved),
                (part, value) => unreachable!("{part:?} is not read as {value:?}"),
            }
        }
        group.clear_changes();
        group
    }

    /// Returns the keys of all the group's records, including those whose tombstones are not written yet.
    pub(crate) fn record_keys(&self) -> impl Iterator<Item = GroupRecordKey> {
        self.record_keys_with(self.data.subscriptions.regexes().cloned().map(RecordKind::Regex))
    }

    /// Encodes the current value of a record; `None` for a tombstone.
    pub(crate) fn record_value(&self, part: &RecordKind) -> Option<Bytes> {
        Some(match part {
            RecordKind::Epoch => records::encode_epoch(self.epoch(), self.metadata_hash()),
            RecordKind::TargetEpoch => records::encode_target_epoch(self.target_epoch_with_time()),
            RecordKind::Member(id) => records::encode_member(&self.member(id)?.profile),
            RecordKind::Target(id) => records::encode_target_assignment(&self.member(id)?.target),
            RecordKind::Current(id) => records::encode_current_assignment(&self.member(id)?.current),
            RecordKind::Regex(regex) => records::encode_resolved_regex(self.data.subscriptions.resolved_regex(regex)?),
            _ => return None,
        })
    }

    /// Computes the group's state. Linear in the number of members.
    pub(crate) fn state(&self) -> State {
        self.reconciliation_state()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.data.subscriptions.has_topic(topic)
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&Member> {
        self.member(self.data.static_members.get(instance_id)?)
    }

    /// Finds the member that a request names.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has taken over the instance id.
    pub(super) fn find_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<&Member, GroupError> {
        let Some(instance_id) = instance_id else {
            return self.require_member(member_id);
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
        self.data.owners.contains_key(&partition)
    }

    /// Whether a member other than this one has the partition assigned or pending revocation.
    pub(super) fn is_owned_by_other(&self, partition: TopicPartition, member: &Member) -> bool {
        let owners = self.data.owners.get(&partition).copied().unwrap_or(0);
        owners > u32::from(member.current.owns(partition))
    }

    /// Number of members that use the classic protocol.
    pub(super) fn classic_member_count(&self) -> usize {
        self.data.classic_members
    }

    /// Whether one of these protocols is supported by all classic members.
    pub(super) fn supports_protocols(&self, protocols: &[Protocol]) -> bool {
        let known_by = |protocol: &Protocol| self.data.classic_protocols.get(&protocol.name).copied().unwrap_or(0);
        protocols
            .iter()
            .any(|protocol| known_by(protocol) == self.data.classic_members)
    }

    /// Sets a member's profile, adding the member if it is new.
    pub(super) fn set_profile(&mut self, member_id: &Arc<str>, mut profile: Profile) {
        self.index_profile(member_id, &mut profile);
        let instance_id = profile.instance_id.clone();
        if let Some(mut before) = self.store_profile(member_id, profile) {
            // An unchanged instance id stays indexed.
            before.instance_id.take_if(|id| instance_id.as_ref() == Some(id));
            self.unindex_profile(member_id, &before);
        }
    }

    /// Stores the topics that a regular expression matches, if a member still uses it.
    pub(super) fn set_resolved_regex(&mut self, regex: &Arc<str>, resolved: ResolvedRegex) {
        if self.data.subscriptions.uses_regex(regex) {
            self.data
                .subscriptions
                .set_resolved_regex(regex, resolved, &self.memory);
            self.mark_changed(RecordKind::Regex(Arc::clone(regex)));
        }
    }

    fn index_profile(&mut self, member_id: &Arc<str>, profile: &mut Profile) {
        profile.subscription = self.data.subscriptions.add(&profile.subscription);
        if let Some(instance_id) = &profile.instance_id {
            self.data
                .static_members
                .insert(Arc::clone(instance_id), Arc::clone(member_id));
        }
        if let Some(classic) = &profile.classic {
            self.data.classic_members += 1;
            for protocol in &classic.protocols {
                increment(&mut self.data.classic_protocols, &protocol.name);
            }
        }
    }

    fn unindex_profile(&mut self, member_id: &str, profile: &Profile) {
        if self.data.subscriptions.remove(&profile.subscription) {
            self.mark_changed(RecordKind::Regex(Arc::clone(&profile.subscription.regex)));
        }
        if let Some(instance_id) = &profile.instance_id
            && self
                .data
                .static_members
                .get(instance_id)
                .is_some_and(|id| **id == *member_id)
        {
            self.data.static_members.remove(instance_id);
        }
        if let Some(classic) = &profile.classic {
            self.data.classic_members -= 1;
            for protocol in &classic.protocols {
                decrement(&mut self.data.classic_protocols, &protocol.name);
            }
        }
    }
}

fn release_partitions(owners: &mut HashMap<TopicPartition, u32>, current: &CurrentAssignment) {
    for partition in current.assigned.partitions().chain(current.revoking.partitions()) {
        let count = owners.get_mut(&partition).expect("owned partitions are indexed");
        *count -= 1;
        if *count == 0 {
            owners.remove(&partition);
        }
    }
}
