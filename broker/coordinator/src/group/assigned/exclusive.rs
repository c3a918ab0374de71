//! Reconciliation steps of consumer and streams groups, in which a member must revoke a partition or task before
//! another member gets it.

use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;

use super::State;
use super::deadlines::DeadlineKind;
use super::epochs::{JOINING_EPOCH, MemberState};
use super::group::{AssignedGroup, GroupMember, GroupType};
use crate::group::runtime::Runtime;

/// A group type that assigns partitions or tasks exclusively.
pub(crate) trait ExclusiveGroupType:
    GroupType<Current = Ownership<<Self as ExclusiveGroupType>::Owned>>
{
    /// Partitions or tasks, each with the member epoch in which it was assigned.
    type Owned: Clone + PartialEq;

    /// The member epoch in which a partition, or the active task that reads it, was assigned, if `owned` has it.
    fn assigned_epoch(&self, owned: &Self::Owned, topic: &OffsetCommitRequestTopic, partition: i32) -> Option<i32>;

    /// The time that the member has to acknowledge a revocation; `None` if no acknowledgement is due.
    fn revoke_timeout_ms(member: &GroupMember<Self>) -> Option<i32>;

    /// Whether the member uses the classic protocol, in which its epoch is the generation id.
    fn is_classic(_: &GroupMember<Self>) -> bool {
        false
    }
}

/// A member's epoch, partitions or tasks, and reconciliation state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ownership<O> {
    pub(crate) epoch: i32,
    /// The member's previous epoch, which is still accepted in case the member missed a response.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: O,
    /// The partitions or tasks whose revocation the member has not acknowledged yet.
    pub(crate) revoking: O,
}

impl<O: Default> Ownership<O> {
    /// The state of a joining member.
    pub(crate) fn joining(previous_epoch: i32) -> Self {
        Self {
            epoch: JOINING_EPOCH,
            previous_epoch,
            state: MemberState::Stable,
            assigned: O::default(),
            revoking: O::default(),
        }
    }
}

impl<T: ExclusiveGroupType> AssignedGroup<T> {
    /// Derives the group's state from its epochs and members. Linear in the number of members.
    pub(crate) fn reconciliation_state(&self) -> State {
        if self.size() == 0 {
            State::Empty
        } else if self.epoch() != self.target_epoch() {
            State::Assigning
        } else if self.members().all(|member| member.is_reconciled(self.target_epoch())) {
            State::Stable
        } else {
            State::Reconciling
        }
    }

    /// Moves a member one step towards its target, to the assignment that `next` returns. Returns whether its assigned
    /// partitions or tasks changed.
    pub(crate) fn reconcile(
        &mut self,
        member_id: &str,
        runtime: &mut Runtime,
        next: impl FnOnce(&Self, &GroupMember<T>) -> Option<T::Current>,
    ) -> bool {
        let Some(member) = self.member(member_id) else {
            return false;
        };
        let Some(next) = next(self, member) else {
            return false;
        };
        let assignment_changed = next.assigned != member.current.assigned;
        self.set_current(member_id, next);
        if let Some(member) = self.member_mut(member_id) {
            member.deadlines.clear(DeadlineKind::Revoke);
            member.update_revoke_deadline(runtime);
        }
        assignment_changed
    }

    /// Gives a static member that has just joined the assignments of its predecessor, and removes the
    /// predecessor if it has another id.
    pub(crate) fn take_over(&mut self, member_id: &str, predecessor: &str, runtime: &mut Runtime) {
        if let Some(before) = self.member(predecessor) {
            let (target, mut current) = (before.target.clone(), before.current.clone());
            (current.epoch, current.previous_epoch) = (JOINING_EPOCH, JOINING_EPOCH);
            self.set_target(member_id, target);
            self.set_current(member_id, current);
        }
        if predecessor != member_id {
            self.remove(predecessor, runtime);
        }
    }
}

impl<T: ExclusiveGroupType> GroupMember<T> {
    /// Whether the member has reached the target assignment of this epoch.
    pub(crate) fn is_reconciled(&self, target_epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == target_epoch
    }

    pub(crate) fn is_classic(&self) -> bool {
        T::is_classic(self)
    }

    /// Starts the member's missing deadlines after its group was rebuilt from its records.
    pub(crate) fn resume_deadlines(&mut self, session_timeout_ms: i32, runtime: &mut Runtime) {
        self.deadlines
            .set_if_absent(DeadlineKind::Heartbeat, session_timeout_ms, runtime);
        self.update_revoke_deadline(runtime);
    }

    fn update_revoke_deadline(&mut self, runtime: &mut Runtime) {
        match T::revoke_timeout_ms(self) {
            Some(timeout_ms) => self.deadlines.set_if_absent(DeadlineKind::Revoke, timeout_ms, runtime),
            None => self.deadlines.clear(DeadlineKind::Revoke),
        }
    }
}
