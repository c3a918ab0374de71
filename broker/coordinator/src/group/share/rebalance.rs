//! Rebalances a share group: membership changes, epochs and target assignments.

use node::metadata::image::Image;
use storage::planted::{Bug, is_planted};

use super::group::ShareGroup;
use super::member::{Current, PARTITION_BYTES};
use super::{assignor, state_requests};
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::TargetEpoch;
use crate::group::group_entry::{Group, Kind};
use crate::group::runtime::{Runtime, millis};
use crate::group::topics::{TopicPartition, metadata_hash};

const LOG_TARGET: &str = "broker::group::share::advance";

/// Begins the next epoch if that is needed, or if the subscribed topics are not what they were. True where it does.
pub(super) fn follow_topics(group: &mut ShareGroup, needs_epoch: bool, image: &Image, runtime: &mut Runtime) -> bool {
    if group.seen.summed_at == Some(image.offset()) && !needs_epoch {
        return false;
    }
    group.seen.summed_at = Some(image.offset());
    let hash = metadata_hash(group.topics(), image);
    let begins = needs_epoch || hash != group.metadata_hash();
    if begins {
        group.next_epoch(hash, runtime);
    }
    begins
}

/// Whether the targets are those of the group's epoch, and yet not of the partitions that have a state now.
pub(super) fn targets_are_outdated(group: &mut ShareGroup, image: &Image) -> bool {
    if group.seen.targets_fit || group.target_epoch() != group.epoch() || is_planted(Bug::ShareNewStatesUnassigned) {
        return false;
    }
    let mut targets: Vec<TopicPartition> = group.members().flat_map(|member| &member.target).copied().collect();
    targets.sort_unstable();
    targets.dedup();
    group.seen.targets_fit = targets == assignor::all_assignable(group, image);
    !group.seen.targets_fit
}

/// Makes the targets of the group's epoch, unless it has them, the last ones are too young, or there is no memory for more partitions.
pub(super) fn assign(group: &mut ShareGroup, image: &Image, runtime: &Runtime) {
    if group.target_epoch() == group.epoch() {
        return;
    }
    let assigned: usize = group.members().map(|member| member.target.len()).sum();
    let interval_ms = runtime.config.share.timing.assignment_interval_ms(&group.id, image);
    let is_early = group.targets().is_younger_than(interval_ms, runtime.now.wall_ms);
    // A group's first partitions disturb nobody.
    let are_first = assigned == 0 && group.seen.has_new_states;
    if is_early && !are_first {
        return;
    }
    let assignable = group
        .topics()
        .flat_map(|topic| assignor::assignable(group, topic, image));
    let more = assignable.count().saturating_sub(assigned);
    if more > 0 && !runtime.config.member_memory.has_room(more * PARTITION_BYTES) {
        return;
    }
    for (member_id, target) in assignor::changed_targets(group, image) {
        group.set_target(&member_id, target);
    }
    group.set_target_epoch(TargetEpoch::new(group.epoch(), runtime.now.wall_ms));
    (group.seen.targets_fit, group.seen.has_new_states) = (true, false);
    tracing::debug!(
        target: LOG_TARGET,
        group = &*group.id,
        epoch = group.epoch(),
        members = group.size(),
        "new assignment"
    );
}

/// Gives a member what it still subscribes to of its target; true where it has other partitions by that.
pub(super) fn step(group: &mut ShareGroup, member_id: &str, has_new_epoch: bool, image: &Image) -> bool {
    let epoch = group.target_epoch();
    let Some(member) = group.member(member_id) else {
        return false;
    };
    let before = &member.current;
    if before.epoch == epoch && !has_new_epoch {
        return false;
    }
    let topics = member.target.chunk_by(|one, next| one.0 == next.0);
    let wanted = topics.filter(|partitions| {
        let topic = image.topic_by_id(partitions[0].0);
        topic.is_some_and(|topic| member.profile.subscribes_to(&topic.name))
    });
    let next = Current {
        epoch,
        previous_epoch: match before.epoch == epoch {
            true => before.previous_epoch,
            false => before.epoch,
        },
        assigned: wanted.flatten().copied().collect(),
    };
    let has_other_partitions = next.assigned != before.assigned;
    if next != *before {
        group.set_current(member_id, next);
    }
    has_other_partitions
}

/// Takes a member out, and begins the next epoch.
pub(super) fn remove_member(group: &mut ShareGroup, member_id: &str, runtime: &mut Runtime) {
    group.remove(member_id, runtime);
    follow_topics(group, true, &runtime.image(), runtime);
    if group.size() == 0 {
        group.set_target_epoch(TargetEpoch::of_empty_group(group.epoch()));
    }
}

/// A member's timer has fired.
pub(crate) fn deadline_passed(group: &mut Group, member_id: &str, runtime: &mut Runtime) {
    let Kind::Share(share) = &mut group.kind else {
        return;
    };
    let deadlines = share.deadlines(member_id);
    if deadlines.is_some_and(|deadlines| deadlines.has_missed_one(runtime)) {
        remove_member(share, member_id, runtime);
        group.write(Vec::new(), runtime);
    }
}

/// The group was made of its records: members that have no deadlines get them, and what was left half done is taken up.
pub(crate) fn resume(group: &mut ShareGroup, runtime: &mut Runtime) {
    let timing = &runtime.config.share.timing;
    let timeout_ms = millis(timing.session_timeout_ms(&group.id, &runtime.image()));
    for deadlines in group.all_deadlines() {
        deadlines.set_once(DeadlineKind::Heartbeat, timeout_ms, runtime);
    }
    let is_deleting = !group.states().deleting.is_empty() && !is_planted(Bug::ShareDeletionNotResumed);
    if is_deleting || !group.states().initializing.is_empty() {
        state_requests::pause(group, runtime);
    }
}
