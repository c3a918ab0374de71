//! Static members of a streams group (`group.instance.id`). A member that leaves with epoch −2 keeps its tasks until
//! its session expires, and the next member with its instance id takes them over.
//!
//! Invariants: no two members have the same instance id; tasks pass to another member id only after their owner has left.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::StreamsGroupHeartbeatRequest;

use super::group::StreamsGroup;
use super::member::{CurrentAssignment, Member, OwnedTasks, Profile};
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{JOINING_EPOCH, MemberState, STATIC_LEAVE_EPOCH};
use crate::group::group_error::GroupError;

/// Finds the member that a request names. Scans all members only if the member id and instance id do not match.
pub(super) fn find_member<'a>(
    group: &'a StreamsGroup,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<&'a Member, GroupError> {
    let Some(instance_id) = request.instance_id.as_deref() else {
        return group.require_member(&request.member_id);
    };
    let member = group.member(&request.member_id);
    let member = member.filter(|member| member.profile.instance_id.as_deref() == Some(instance_id));
    member.ok_or_else(|| match find_by_instance_id(group, instance_id) {
        Some(holder) => {
            let message = format!("The instance id belongs to member {}.", holder.id);
            GroupError::new(ResponseError::FencedInstanceId, message)
        }
        None => GroupError::new(ResponseError::UnknownMemberId, "The instance id is unknown."),
    })
}

/// Returns the member that a joining member with this instance id replaces. One that joins again with its own id has lost a response
/// or was fenced, and replaces nobody.
///
/// # Errors
/// UNRELEASED_INSTANCE_ID: another member has the instance id, and has not left.
pub(super) fn predecessor<'a>(
    group: &'a StreamsGroup,
    member_id: &str,
    instance_id: &str,
) -> Result<Option<&'a Member>, GroupError> {
    match find_by_instance_id(group, instance_id) {
        Some(holder) if holder.current.epoch != STATIC_LEAVE_EPOCH && *holder.id == *member_id => Ok(None),
        Some(holder) if holder.current.epoch != STATIC_LEAVE_EPOCH => {
            let message = format!("The instance id is still in use by member {}.", holder.id);
            Err(GroupError::new(ResponseError::UnreleasedInstanceId, message))
        }
        holder => Ok(holder),
    }
}

/// Whether a static member's new profile can change the assignment. A restart alone must not.
pub(super) fn affects_assignment(before: &Profile, after: &Profile) -> bool {
    (before.topology_epoch, &before.rack_id, &before.process_id, &before.tags)
        != (after.topology_epoch, &after.rack_id, &after.process_id, &after.tags)
}

/// Marks a static member as temporarily absent. It keeps its assigned tasks.
pub(super) fn leave(group: &mut StreamsGroup, member_id: &str) {
    let Some(member) = group.member_mut(member_id) else {
        return;
    };
    member.deadlines.clear(DeadlineKind::Revoke);
    let current = &member.current;
    let away = CurrentAssignment {
        epoch: STATIC_LEAVE_EPOCH,
        previous_epoch: current.previous_epoch,
        state: match current.state {
            MemberState::Revoking => MemberState::Waiting,
            progress => progress,
        },
        // The replacement member starts at epoch 0, and must be able to commit for these tasks.
        assigned: current.assigned.keys().map(|task| (*task, JOINING_EPOCH)).collect(),
        revoking: OwnedTasks::new(),
    };
    group.set_current(member_id, away);
}

fn find_by_instance_id<'a>(group: &'a StreamsGroup, instance_id: &str) -> Option<&'a Member> {
    group
        .members()
        .find(|member| member.profile.instance_id.as_deref() == Some(instance_id))
}
