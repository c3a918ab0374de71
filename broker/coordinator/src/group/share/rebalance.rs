//! Rebalances a share group: membership changes, epochs and target assignments.

use node::metadata::image::Image;

use super::group::ShareGroup;
use super::member::{CurrentAssignment, PARTITION_BYTES};
use super::{assignor, state_requests};
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::runtime::Runtime;
use crate::group::topics::{TopicPartition, metadata_hash};

/// Bumps the group epoch if `needs_bump` is set or the subscribed topics' metadata has changed. Returns whether it did.
pub(super) fn maybe_bump_epoch(group: &mut ShareGroup, needs_bump: bool, image: &Image, runtime: &mut Runtime) -> bool {
    if group.data.cache.hashed_at_offset == Some(image.offset()) && !needs_bump {
        return false;
    }
    group.data.cache.hashed_at_offset = Some(image.offset());
    let hash = metadata_hash(group.topics(), image);
    let bump = needs_bump || hash != group.metadata_hash();
    if bump {
        group.bump_epoch(hash);
        runtime.counters.events.share_epochs.add(1);
    }
    bump
}

/// Whether the target assignment has the current epoch but no longer matches the initialized partitions.
pub(super) fn targets_are_outdated(group: &mut ShareGroup, image: &Image) -> bool {
    if group.data.cache.targets_current || group.target_epoch() != group.epoch() {
        return false;
    }
    let mut targets: Vec<TopicPartition> = group.members().flat_map(|member| &member.target).copied().collect();
    targets.sort_unstable();
    targets.dedup();
    group.data.cache.targets_current = targets == assignor::all_assignable_partitions(group, image);
    !group.data.cache.targets_current
}

/// Computes the target assignment for the group epoch, unless it is current, the assignment interval has not elapsed,
/// or it would exceed the memory limit.
pub(super) fn update_targets(group: &mut ShareGroup, image: &Image, runtime: &Runtime) {
    if group.target_epoch() == group.epoch() {
        return;
    }
    let assigned: usize = group.members().map(|member| member.target.len()).sum();
    let is_early = group.is_assignment_delayed(&runtime.config.share.timing, image, runtime.now.wall_ms);
    // The first assignment moves no partitions, so it need not wait for the interval.
    let are_first = assigned == 0 && group.data.cache.has_new_states;
    if is_early && !are_first {
        return;
    }
    let assignable = group
        .topics()
        .flat_map(|topic| assignor::assignable_partitions(group, topic, image));
    let added = assignable.count().saturating_sub(assigned);
    if added > 0 && !runtime.config.member_memory.fits(added * PARTITION_BYTES) {
        return;
    }
    group.set_targets(assignor::changed_targets(group, image), runtime.now.wall_ms);
    let is_initialized = |it: &TopicPartition| group.state_partitions().is_initialized(*it);
    debug_assert!(
        group.members().flat_map(|member| &member.target).all(is_initialized),
        "a partition would be assigned before its share state is initialized"
    );
    (group.data.cache.targets_current, group.data.cache.has_new_states) = (true, false);
    tracing::debug!(
        group = &*group.id,
        epoch = group.epoch(),
        members = group.size(),
        "new assignment"
    );
}

/// Assigns a member the part of its target that it still subscribes to. Returns whether its assigned partitions
/// changed.
pub(super) fn reconcile_member(group: &mut ShareGroup, member_id: &str, has_new_epoch: bool, image: &Image) -> bool {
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
    let next = CurrentAssignment {
        epoch,
        previous_epoch: match before.epoch == epoch {
            true => before.previous_epoch,
            false => before.epoch,
        },
        assigned: wanted.flatten().copied().collect(),
    };
    let assignment_changed = next.assigned != before.assigned;
    if next != *before {
        group.set_current(member_id, next);
    }
    assignment_changed
}

/// Removes a member and bumps the group epoch.
pub(crate) fn remove_member(group: &mut ShareGroup, member_id: &str, runtime: &mut Runtime) {
    group.remove(member_id, runtime);
    maybe_bump_epoch(group, true, &runtime.image(), runtime);
    group.skip_assignment_if_empty();
}

/// Starts the members' missing deadlines after the group was rebuilt from its records, and schedules a retry of
/// unfinished share state changes.
pub(crate) fn resume_timers(group: &mut ShareGroup, runtime: &mut Runtime) {
    let timing = &runtime.config.share.timing;
    let timeout_ms = timing.session_timeout_ms(&group.id, &runtime.image());
    for member in group.members_mut() {
        member
            .deadlines
            .set_if_absent(DeadlineKind::Heartbeat, timeout_ms, runtime);
    }
    let states = group.state_partitions();
    if !states.deleting.is_empty() || !states.initializing.is_empty() {
        state_requests::back_off(group, runtime);
    }
}
