//! A member's next step towards its target (Kafka: `CurrentAssignmentBuilder`).
//!
//! First it gives up what is not its any more, and stays in its epoch until it says that it has. Then it gets the targets' epoch,
//! and of its target what is free; the rest follows as others let go. A task changes its role in the same way: it is given up in
//! one, and then assigned in the other.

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
    let (mut assigned, revoking): (Held, Held) = held.partition(|(task, _)| member.target.contains(task));
    if !revoking.is_empty() && may_own(&revoking) {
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
    for &(role, task) in member.target.iter().filter(|it| !current.assigned.contains_key(it)) {
        if is_free(group, member, role, task) {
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

fn is_free(group: &StreamsGroup, member: &Member, role: Role, task: Task) -> bool {
    !group.holders(task).iter().any(|(held_as, process_id)| {
        let is_active_twice = (role, *held_as) == (Role::Active, Role::Active) && !is_planted(Bug::HeldTaskGiven);
        let is_in_process = *process_id == member.profile.process_id && !is_planted(Bug::TaskTwiceInProcess);
        is_active_twice || is_in_process
    })
}
