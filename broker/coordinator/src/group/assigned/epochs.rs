//! The epochs of a group, of its targets and of its members, and how far a member has come in one.
//!
//! Invariant: the epoch that follows another is positive, for members join and leave with the others.

use std::fmt;

use kafka_protocol::ResponseError;

use crate::group::group_error::GroupError;

/// The epoch of a group in which nothing has happened yet.
pub(crate) const FIRST_EPOCH: i32 = 1;
/// The epoch with which a member joins.
pub(crate) const JOINING_EPOCH: i32 = 0;
/// The epoch with which a member leaves.
pub(crate) const LEAVING_EPOCH: i32 = -1;
/// The epoch of a static member that has left, and will come back.
pub(crate) const AWAY_EPOCH: i32 = -2;

/// For which of a group's epochs its targets were made, and when.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TargetEpoch {
    pub(crate) number: i32,
    /// Wall clock; 0 where nobody knows.
    pub(crate) made_ms: i64,
}

/// Where a member stands on the way to its target, in a group whose members hold things alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Progress {
    /// It holds the target of its epoch.
    #[default]
    Stable,
    /// It stays in its epoch until it has given up what is not its any more.
    Revoking,
    /// Others still hold some of its target.
    Waiting,
}

/// The group's epoch that follows this one.
pub(crate) fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).filter(|next| *next > 0).unwrap_or(FIRST_EPOCH)
}

/// Lets a member through that says its epoch. So is one that says the previous one, for it may have missed an answer, if it
/// `claims_only_its_own`.
///
/// # Errors
/// FENCED_MEMBER_EPOCH, which says that the member has to do `remedy`.
pub(crate) fn check_member_epoch(
    said: i32,
    (own, previous): (i32, i32),
    claims_only_its_own: impl FnOnce() -> bool,
    remedy: &str,
) -> Result<(), GroupError> {
    if said == own || (said < own && said == previous && claims_only_its_own()) {
        return Ok(());
    }
    let message = format!("The member epoch is {own}, but the request has {said}. The member must {remedy}.");
    Err(GroupError::new(ResponseError::FencedMemberEpoch, message))
}

impl TargetEpoch {
    /// Of a group in which nothing has happened yet.
    pub(crate) const FIRST: Self = Self {
        number: FIRST_EPOCH,
        made_ms: 0,
    };

    /// Of targets that are made at this time.
    pub(crate) fn new(number: i32, wall_ms: i64) -> Self {
        let made_ms = wall_ms.max(0);
        Self { number, made_ms }
    }

    /// Of a group that has become empty: there is nothing to assign, and its next member does not wait for the assignment interval.
    pub(crate) fn of_empty_group(number: i32) -> Self {
        Self { number, made_ms: 0 }
    }

    /// Whether it is too early for the next targets. Targets from the future tell of a clock that was set back, and hold nothing up.
    pub(crate) fn is_younger_than(self, interval_ms: i32, wall_ms: i64) -> bool {
        self.made_ms != 0 && (0..interval_ms.into()).contains(&wall_ms.saturating_sub(self.made_ms))
    }
}

impl fmt::Display for TargetEpoch {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "epoch {}, made {}", self.number, self.made_ms)
    }
}

impl Progress {
    /// Whether the member's next answer is likely to tell it something; for one that holds its target, whether it `expects_another`.
    pub(crate) fn is_settling(self, expects_another: bool) -> bool {
        match self {
            Progress::Stable => expects_another,
            // It comes back by itself when it is done.
            Progress::Revoking => false,
            Progress::Waiting => true,
        }
    }
}
