//! Reconciles a member's current assignment with its target (Kafka: `CurrentAssignmentBuilder`).
//!
//! The member first revokes the tasks that are not in its target, and stays in its epoch until it acknowledges that. It
//! then moves to the target epoch and receives the free tasks of its target; the rest follow as other members release
//! them. Roles change in place, so that state stores stay open: an active task becomes a standby during revocation, and
//! a standby remains until it can become active.

use super::group::StreamsGroup;
use super::member::{CurrentAssignment, Member, OwnedTasks, Role, Task, Tasks};
use crate::group::assigned::epochs::MemberState;

/// Returns the member's assignment after this request; `None` if unchanged. `owned` has the tasks that the request
/// reports, if any.
pub(super) fn next_assignment(
    group: &StreamsGroup,
    member: &Member,
    owned: Option<&Tasks>,
) -> Option<CurrentAssignment> {
    let current = &member.current;
    let may_own = |tasks: &OwnedTasks| owned.is_none_or(|owned| tasks.keys().any(|task| owned.contains(task)));
    let epoch_while_revoking = match current.state {
        MemberState::Stable if current.epoch == group.target_epoch() => return None,
        MemberState::Revoking if may_own(&current.revoking) => return None,
        // If the member has to revoke again, it advances by one epoch. That stays below the target epoch, because a
        // second revocation means that the target has changed at least twice since the member's epoch.
        MemberState::Revoking => current.epoch.saturating_add(1),
        MemberState::Stable | MemberState::Waiting => current.epoch,
    };
    let tasks = current.assigned.iter().map(|(task, since)| (*task, *since));
    // A standby that will be promoted on this member is not revoked.
    let stays = |&(role, task): &(Role, Task)| {
        member.target.contains(&(role, task)) || member.target.contains(&(Role::Active, task))
    };
    let (mut assigned, revoking): (OwnedTasks, OwnedTasks) = tasks.partition(|(task, _)| stays(task));
    let missing = member.target.iter().filter(|it| !current.assigned.contains_key(it));
    if !revoking.is_empty() && may_own(&revoking) {
        let demoted = missing.filter(|&&(role, task)| {
            role == Role::Standby
                && revoking.contains_key(&(Role::Active, task))
                && can_take_task(group, member, role, task)
        });
        assigned.extend(demoted.map(|&standby| (standby, 0)));
        return Some(CurrentAssignment {
            epoch: epoch_while_revoking,
            previous_epoch: current.epoch,
            state: MemberState::Revoking,
            assigned,
            revoking,
        });
    }
    let epoch = group.target_epoch();
    let mut state = MemberState::Stable;
    for &(role, task) in missing {
        if can_take_task(group, member, role, task) {
            assigned.remove(&(Role::Standby, task));
            assigned.insert((role, task), if role == Role::Active { epoch } else { 0 });
        } else {
            state = MemberState::Waiting;
        }
    }
    let is_free = |task| group.owners(task).iter().all(|(role, _)| *role != Role::Active);
    debug_assert!(
        assigned
            .keys()
            .all(|it| it.0 == Role::Standby || current.owns(it) || is_free(it.1)),
        "a task would be active on two members"
    );
    let next = CurrentAssignment {
        epoch,
        previous_epoch: current.epoch,
        state,
        assigned,
        revoking: OwnedTasks::new(),
    };
    (next != *current).then_some(next)
}

/// Whether the member can take a task in this role. Owning the task in the other role does not prevent that.
fn can_take_task(group: &StreamsGroup, member: &Member, role: Role, task: Task) -> bool {
    let owners = group.owners(task);
    let is_active_twice = role == Role::Active && owners.iter().any(|(owned_as, _)| *owned_as == Role::Active);
    let in_process = owners
        .iter()
        .filter(|(_, process_id)| *process_id == member.profile.process_id);
    let own = [Role::Active, Role::Standby].into_iter();
    let own = own.filter(|role| member.current.assigned.contains_key(&(*role, task)));
    let is_twice_in_process = in_process.count() > own.count();
    !is_active_twice && !is_twice_in_process
}
