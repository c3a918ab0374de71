//! The epochs and members of a consumer, share or streams group.
//!
//! Invariant: every change to persisted state is tracked in `changed` and becomes a record.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use node::metadata::image::Image;

use super::deadlines::Deadlines;
use super::epochs::{FIRST_EPOCH, TargetEpoch, epoch_after};
use crate::group::Timing;
use crate::group::group_error::GroupError;
use crate::group::member_memory::{MemberMemory, MemoryCharge};
use crate::group::records::{GroupRecordKey, RecordKind};
use crate::group::runtime::Runtime;

/// What differs between the group types. The implementing type holds the state that only its groups have.
pub(crate) trait GroupType: Sized {
    /// The metadata and subscription that a member reports.
    type Profile: Debug;
    /// A member's target assignment.
    type Target: Debug + Default + Clone;
    /// A member's epoch and current assignment. The default is the state of a joining member.
    type Current: Debug + Default;
    /// Member state that is not persisted.
    type Transient: Debug + Default;

    /// Qualifies a kind of record with this group type.
    const KEY: fn(RecordKind) -> GroupRecordKey;

    /// Approximate memory of a member, excluding its record keys.
    fn member_bytes(member: &GroupMember<Self>) -> usize;

    /// Called before a member's profile and current assignment are replaced by the given ones.
    fn update_owners(&mut self, _: &GroupMember<Self>, _: &Self::Profile, _: &Self::Current) {}

    /// Drops a removed member from the group's indexes.
    fn on_removed(group: &mut AssignedGroup<Self>, member: &GroupMember<Self>);
}

/// A group with server-side assignment. Each type's `group.rs` adds its own methods.
#[derive(Debug)]
pub(crate) struct AssignedGroup<T: GroupType> {
    pub(crate) id: Arc<str>,
    pub(crate) data: T,
    pub(crate) memory: MemberMemory,
    epoch: i32,
    /// Hash of the subscribed topics' metadata at the start of the epoch.
    metadata_hash: i64,
    targets: TargetEpoch,
    members: BTreeMap<Arc<str>, GroupMember<T>>,
    changed: BTreeSet<RecordKind>,
}

#[derive(Debug)]
pub(crate) struct GroupMember<T: GroupType> {
    pub(crate) id: Arc<str>,
    pub(crate) profile: T::Profile,
    pub(crate) target: T::Target,
    pub(crate) current: T::Current,
    pub(crate) transient: T::Transient,
    pub(crate) deadlines: Deadlines,
    charge: MemoryCharge,
}

impl<T: GroupType> AssignedGroup<T> {
    /// Creates an empty group with no pending changes.
    pub(crate) fn with_data(id: Arc<str>, data: T, memory: &MemberMemory) -> Self {
        Self {
            id,
            data,
            memory: memory.clone(),
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            targets: TargetEpoch::new(FIRST_EPOCH, 0),
            members: BTreeMap::new(),
            changed: BTreeSet::new(),
        }
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(crate) fn metadata_hash(&self) -> i64 {
        self.metadata_hash
    }

    pub(crate) fn target_epoch(&self) -> i32 {
        self.targets.number
    }

    pub(crate) fn target_epoch_with_time(&self) -> TargetEpoch {
        self.targets
    }

    /// Whether the assignment interval forbids a new target assignment yet. A timestamp in the future means that the
    /// clock was set back, and causes no delay.
    pub(crate) fn is_assignment_delayed(&self, timing: &Timing, image: &Image, wall_ms: i64) -> bool {
        let (computed_ms, interval_ms) = (self.targets.computed_ms, timing.assignment_interval_ms(&self.id, image));
        computed_ms != 0 && (0..interval_ms.into()).contains(&wall_ms.saturating_sub(computed_ms))
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &GroupMember<T>> {
        self.members.values()
    }

    /// Do not change persisted fields through these references: no record would be written.
    pub(crate) fn members_mut(&mut self) -> impl Iterator<Item = &mut GroupMember<T>> {
        self.members.values_mut()
    }

    pub(crate) fn member(&self, member_id: &str) -> Option<&GroupMember<T>> {
        self.members.get(member_id)
    }

    /// Do not change persisted fields through this reference: no record would be written.
    pub(crate) fn member_mut(&mut self, member_id: &str) -> Option<&mut GroupMember<T>> {
        self.members.get_mut(member_id)
    }

    /// Returns the member, or UNKNOWN_MEMBER_ID.
    pub(crate) fn require_member(&self, member_id: &str) -> Result<&GroupMember<T>, GroupError> {
        self.member(member_id)
            .ok_or_else(|| GroupError::unknown_member(&self.id, member_id))
    }

    pub(crate) fn set_epoch(&mut self, epoch: i32, metadata_hash: i64) {
        (self.epoch, self.metadata_hash) = (epoch, metadata_hash);
        self.changed.insert(RecordKind::Epoch);
    }

    /// Increments the group epoch and records the subscribed topics' hash.
    pub(crate) fn bump_epoch(&mut self, metadata_hash: i64) {
        self.set_epoch(epoch_after(self.epoch), metadata_hash);
    }

    pub(crate) fn set_target_epoch(&mut self, targets: TargetEpoch) {
        self.targets = targets;
        self.changed.insert(RecordKind::TargetEpoch);
    }

    /// Marks the target assignment of an empty group as current. It gets no timestamp, so that the next member does not
    /// wait for the assignment interval.
    pub(crate) fn skip_assignment_if_empty(&mut self) {
        if self.members.is_empty() {
            self.set_target_epoch(TargetEpoch::new(self.epoch, 0));
        }
    }

    /// Sets a member's profile and returns the previous one, or adds the member. Consumer and share groups index
    /// profiles, so call their `set_profile` instead.
    pub(crate) fn store_profile(&mut self, member_id: &Arc<str>, profile: T::Profile) -> Option<T::Profile> {
        if let Some(member) = self.members.get_mut(member_id) {
            self.data.update_owners(member, &profile, &member.current);
            let before = mem::replace(&mut member.profile, profile);
            member.update_memory_charge(&self.id);
            self.changed.insert(RecordKind::Member(Arc::clone(&member.id)));
            return Some(before);
        }
        let mut member = GroupMember {
            id: Arc::clone(member_id),
            profile,
            target: T::Target::default(),
            current: T::Current::default(),
            transient: T::Transient::default(),
            deadlines: Deadlines::new(&self.id, member_id),
            charge: self.memory.new_charge(),
        };
        member.update_memory_charge(&self.id);
        self.changed.extend(member.record_keys());
        self.members.insert(Arc::clone(member_id), member);
        None
    }

    pub(crate) fn set_target(&mut self, member_id: &str, target: T::Target) {
        if let Some(member) = self.members.get_mut(member_id) {
            member.target = target;
            member.update_memory_charge(&self.id);
            self.changed.insert(RecordKind::Target(Arc::clone(&member.id)));
        }
    }

    /// Stores the target assignment of the group epoch, given the targets that have changed.
    pub(crate) fn set_targets(&mut self, changed: Vec<(Arc<str>, T::Target)>, wall_ms: i64) {
        for (member_id, target) in changed {
            self.set_target(&member_id, target);
        }
        self.set_target_epoch(TargetEpoch::new(self.epoch, wall_ms));
    }

    pub(crate) fn set_current(&mut self, member_id: &str, current: T::Current) {
        if let Some(member) = self.members.get_mut(member_id) {
            self.data.update_owners(member, &member.profile, &current);
            member.current = current;
            member.update_memory_charge(&self.id);
            self.changed.insert(RecordKind::Current(Arc::clone(&member.id)));
        }
    }

    /// Removes a member and releases its assignment. The caller bumps the group epoch.
    pub(crate) fn remove(&mut self, member_id: &str, runtime: &mut Runtime) -> Option<GroupMember<T>> {
        let mut member = self.members.remove(member_id)?;
        member.deadlines.cancel(runtime);
        T::on_removed(self, &member);
        self.changed.extend(member.record_keys());
        Some(member)
    }

    /// Called when a member's timer fires. Returns whether the member has missed a deadline.
    pub(crate) fn check_expired(&mut self, member_id: &str, runtime: &mut Runtime) -> bool {
        self.member_mut(member_id)
            .is_some_and(|member| member.deadlines.check_expired(runtime))
    }

    /// After a rollback, keeps the deadlines of the members that also exist in `previous`.
    pub(crate) fn carry_over_deadlines(&mut self, previous: &mut Self) {
        for member in self.members_mut() {
            if let Some(previous) = previous.member_mut(&member.id) {
                mem::swap(&mut member.deadlines, &mut previous.deadlines);
            }
        }
    }

    /// Cancels the members' timers before the group is dropped.
    pub(crate) fn cancel_deadlines(&mut self, runtime: &mut Runtime) {
        for member in self.members_mut() {
            member.deadlines.cancel(runtime);
        }
    }

    pub(crate) fn mark_changed(&mut self, key: RecordKind) {
        self.changed.insert(key);
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Marks all records as written, after the group was rebuilt from them.
    pub(crate) fn clear_changes(&mut self) {
        self.changed.clear();
    }

    /// Returns the records changed since the last call, in key order. `encode` returns `None` for a tombstone.
    pub(crate) fn take_changes(
        &mut self,
        encode: fn(&Self, &RecordKind) -> Option<Bytes>,
    ) -> Vec<(GroupRecordKey, Option<Bytes>)> {
        let changed = mem::take(&mut self.changed).into_iter();
        changed.map(|key| (T::KEY(key.clone()), encode(self, &key))).collect()
    }

    /// Returns the keys of the group's epoch and member records, of the `extra` records, and of the records whose
    /// tombstones are not written yet.
    pub(crate) fn record_keys_with(
        &self,
        extra: impl IntoIterator<Item = RecordKind>,
    ) -> impl Iterator<Item = GroupRecordKey> {
        let members = self.members().flat_map(GroupMember::record_keys);
        let all = members.chain(extra).chain([RecordKind::TargetEpoch, RecordKind::Epoch]);
        all.chain(self.changed.iter().cloned()).map(T::KEY)
    }
}

impl<T: GroupType> GroupMember<T> {
    /// Recomputes the member's memory usage. Call after changing the member.
    pub(crate) fn update_memory_charge(&mut self, group_id: &str) {
        // The key of each of the member's three records contains the group id, in appends and checkpoints.
        self.charge.set(T::member_bytes(self) + 3 * group_id.len());
    }

    fn record_keys(&self) -> [RecordKind; 3] {
        [RecordKind::Current, RecordKind::Target, RecordKind::Member].map(|key| key(Arc::clone(&self.id)))
    }
}
