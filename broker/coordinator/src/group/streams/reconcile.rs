//! A member's next step towards its target (Kafka: `CurrentAssignmentBuilder`).
//!
//! First it gives up what is not its any more, and stays in its epoch until it says that it has. Then it gets the targets' epoch,
//! and of its target what is free; the rest follows as others let go. A task changes its role in place, so that the
//! member keeps its state open: an active task becomes a standby while it is revoked, and a standby stays until it can become active.

use storage::planted::{Bug, is_planted};

use super::group::StreamsGroup;
use super::member::{Current, Held, Member, Role, Task, Tasks};
use crate::group::assigned::epochs::Progress;

/// Where the member stands after this request; `None` where that is where it stood. `owned` is what it says that it has, if it does.
pub(super) fn next(group: &StreamsGroup, member: &Member, owned: Option<&Tasks>) -> Option<Current> {
    let current = &member.current;
    let may_own = |tasks: &Held| {
        let if_unsaid = !is_planted(Bug::SilenceTakenForRevocation);
        owned.map_or(if_unsaid, |owned| tasks.keys().any(|task| owned.contains(task)))
    };
    let epoch_while_revoking = match current.progress {
        Progress::Stable if current.epoch == group.target_epoch() => return None,
        Progress::Revoking if may_own(&current.revoking) => return None,
        // There is more to give up only where there have been two targets since its epoch.
        Progress::Revoking => current.epoch.saturating_add(1),
        Progress::Stable | Progress::Waiting => current.epoch,
    };
    let held = current.assigned.iter().map(|(task, since)| (*task, *since));
    // A standby that is to become active here is not revoked.
    let stays = |&(role, task): &(Role, Task)| {
        member.target.contains(&(role, task)) || member.target.contains(&(Role::Active, task))
    };
    let (mut assigned, revoking): (Held, Held) = held.partition(|(task, _)| stays(task));
    let lacking = member.target.iter().filter(|it| !current.assigned.contains_key(it));
    if !revoking.is_empty() && may_own(&revoking) {
        let demoted = lacking.filter(|&&(role, task)| {
            role == Role::Standby && revoking.contains_key(&(Role::Active, task)) && is_free(group, member, role, task)
        });
        assigned.extend(demoted.map(|&standby| (standby, 0)));
        return Some(Current {
            epoch: epoch_while_revoking,
            previous_epoch: current.epoch,
            progress: Progress::Revoking,
            assigned,
            revoking,
        });
    }
    let epoch = group.target_epoch();
    let mut progress = Progress::Stable;
    for &(role, task) in lacking {
        if is_free(group, member, role, task) {
            assigned.remove(&(Role::Standby, task));
            assigned.insert((role, task), if role == Role::Active { epoch } else { 0 });
        } else {
            progress = Progress::Waiting;
        }
    }
    let next = Current {
        epoch,
        previous_epoch: current.epoch,
        progress,
        assigned,
        revoking: Held::new(),
    };
    (next != *current).then_some(next)
}

/// Whether the member can take a task in this role. Its own assignment of the task in the other role is no obstacle.
fn is_free(group: &StreamsGroup, member: &Member, role: Role, task: Task) -> bool {
    let holders = group.holders(task);
    let is_active_twice = role == Role::Active && holders.iter().any(|(held_as, _)| *held_as == Role::Active);
    let in_process = holders
        .iter()
        .filter(|(_, process_id)| *process_id == member.profile.process_id);
    let own = [Role::Active, Role::Standby].into_iter();
    let own = own.filter(|role| member.current.assigned.contains_key(&(*role, task)));
    let is_twice_in_process = in_process.count() > own.count();
    (!is_active_twice || is_planted(Bug::HeldTaskGiven))
        && (!is_twice_in_process || is_planted(Bug::TaskTwiceInProcess))
}
