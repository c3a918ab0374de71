//! Group, target assignment and member epochs, and a member's reconciliation state.
//!
//! Invariant: a bumped epoch is always positive, because zero and negative epochs mean joining and leaving.

use std::fmt;

use kafka_protocol::ResponseError;

use crate::group::group_error::GroupError;

/// The epoch of a new group.
pub(crate) const FIRST_EPOCH: i32 = 1;
/// The epoch with which a member joins.
pub(crate) const JOINING_EPOCH: i32 = 0;
/// The epoch with which a member leaves.
pub(crate) const LEAVING_EPOCH: i32 = -1;
/// The epoch of a static member that has left temporarily.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// The group epoch for which the target assignment was computed, and when.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TargetEpoch {
    pub(crate) number: i32,
    /// Wall clock; 0 if unknown.
    pub(crate) computed_ms: i64,
}

/// A member's reconciliation state, in group types that assign partitions or tasks exclusively.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum MemberState {
    /// The member owns the target assignment of its epoch.
    #[default]
    Stable,
    /// The member stays in its epoch until it acknowledges the revocation.
    Revoking,
    /// Other members still own part of this member's target assignment.
    Waiting,
}

/// Returns the next group epoch, wrapping around to `FIRST_EPOCH`.
pub(crate) fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).filter(|next| *next > 0).unwrap_or(FIRST_EPOCH)
}

/// Checks the epoch in a request. Accepts the member's current epoch. If `owns_only_assigned` returns true, also
/// accepts the previous epoch, because a response may have been lost.
///
/// # Errors
/// FENCED_MEMBER_EPOCH, with a message that tells the member to do `remedy`.
pub(crate) fn check_member_epoch(
    received: i32,
    (own, previous): (i32, i32),
    owns_only_assigned: impl FnOnce() -> bool,
    remedy: &str,
) -> Result<(), GroupError> {
    if received == own || (received < own && received == previous && owns_only_assigned()) {
        return Ok(());
    }
    let message = format!("The member epoch is {own}, but the request has {received}. The member must {remedy}.");
    Err(GroupError::new(ResponseError::FencedMemberEpoch, message))
}

impl TargetEpoch {
    pub(crate) fn new(number: i32, wall_ms: i64) -> Self {
        let computed_ms = wall_ms.max(0);
        Self { number, computed_ms }
    }
}

impl fmt::Display for TargetEpoch {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "epoch {}, made {}", self.number, self.computed_ms)
    }
}

impl MemberState {
    /// Whether the next heartbeat response is likely to carry a new assignment. `expects_target` says whether a new
    /// target assignment is likely, which matters only for a stable member.
    pub(crate) fn expects_assignment(self, expects_target: bool) -> bool {
        match self {
            MemberState::Stable => expects_target,
            // The member sends a heartbeat on its own after revoking.
            MemberState::Revoking => false,
            MemberState::Waiting => true,
        }
    }
}
