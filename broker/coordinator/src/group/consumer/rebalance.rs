//! Rebalances a consumer group, whichever protocol its members use: membership changes, epochs and target assignments.

use std::sync::Arc;

use node::metadata::image::Image;

use super::group::ConsumerGroup;
use super::member::{Member, PARTITION_BYTES, Profile};
use super::{assignors, migration};
use crate::group::Family;
use crate::group::group_entry::{Group, Kind};
use crate::group::group_error::GroupError;
use crate::group::runtime::Runtime;
use crate::group::topics::metadata_hash;

/// The effects of a change to a member's profile.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ProfileChange {
    pub(super) has_resubscribed: bool,
    /// The group needs a new assignment. A regex change counts only after the regex is resolved.
    pub(super) needs_bump: bool,
}

/// Enforces `group.consumer.max.size`. Existing members, including returning static members, are always accepted.
pub(super) fn check_group_size(
    group: &ConsumerGroup,
    member_id: &str,
    instance_id: Option<&str>,
    runtime: &Runtime,
) -> Result<(), GroupError> {
    let max_size = runtime.config.consumer.max_size;
    let is_member =
        || group.member(member_id).is_some() || instance_id.is_some_and(|id| group.static_member(id).is_some());
    if group.size() >= max_size && !is_member() {
        return Err(GroupError::group_full(Family::Consumer, max_size));
    }
    Ok(())
}

/// Checks the memory limits for a member with this profile. The profile of `before`, the member that is updated or
/// replaced, counts as freed.
pub(super) fn check_memory(
    member_id: &str,
    profile: &Profile,
    before: Option<&Member>,
    runtime: &Runtime,
) -> Result<(), GroupError> {
    let before = before.map_or(0, |before| before.profile.memory_bytes(&before.id));
    runtime
        .config
        .member_memory
        .check_growth(profile.memory_bytes(member_id), before)
}

/// Adds or updates a member. If `replaced` is set, the member takes over from that static member.
pub(super) fn upsert_member(
    group: &mut ConsumerGroup,
    member_id: &Arc<str>,
    profile: Profile,
    replaced: Option<&str>,
    runtime: &mut Runtime,
) -> ProfileChange {
    let before = group.member(replaced.unwrap_or(member_id));
    // Counting the assignor votes is linear in the number of members, so skip it if this vote is unchanged.
    let vote_changed = before.and_then(|before| before.profile.assignor.as_deref()) != profile.assignor.as_deref();
    let preferred = vote_changed.then(|| assignors::preferred_assignor(group, &runtime.config.consumer));
    let before = before.map(|before| Arc::clone(&before.profile.subscription));
    let (before, after) = (before.unwrap_or_default(), &profile.subscription);
    let (topics_changed, regex_changed) = (before.topics != after.topics, before.regex != after.regex);
    let is_resolved = after.regex.is_empty() || group.data.subscriptions.resolved_regex(&after.regex).is_some();
    let mut change = ProfileChange {
        has_resubscribed: topics_changed || regex_changed,
        needs_bump: topics_changed || (regex_changed && is_resolved),
    };
    // If a static member rejoins with another member's id, it replaces both that member and its own predecessor, so the
    // group shrinks.
    change.needs_bump |= replaced.is_some_and(|id| *id != **member_id) && group.member(member_id).is_some();
    // Add the new member before removing the old one, so that its resolved regex is not dropped in between.
    group.set_profile(member_id, profile);
    if let Some(replaced) = replaced {
        group.take_over(member_id, replaced, runtime);
    }
    change.needs_bump |=
        preferred.is_some_and(|before| before != assignors::preferred_assignor(group, &runtime.config.consumer));
    change
}

/// Bumps the group epoch if `needs_bump` is set or the subscribed topics' metadata has changed.
pub(super) fn maybe_bump_epoch(group: &mut ConsumerGroup, needs_bump: bool, image: &Image, runtime: &mut Runtime) {
    let cached = group.data.cached_hash.filter(|(offset, _)| *offset == image.offset());
    if cached.is_some() && !needs_bump {
        return;
    }
    let topics_changed = std::mem::take(&mut group.data.subscriptions.topics_changed);
    let hash = match cached {
        Some((_, hash)) if !topics_changed => hash,
        _ => metadata_hash(group.data.subscriptions.topics(), image),
    };
    group.data.cached_hash = Some((image.offset(), hash));
    if needs_bump || hash != group.metadata_hash() {
        group.bump_epoch(hash);
        runtime.counters.events.consumer_epochs.add(1);
    }
}

/// Computes the target assignment for the group epoch, unless it is current, the assignment interval has not elapsed,
/// or it would exceed the memory limit.
pub(super) fn update_targets(group: &mut ConsumerGroup, image: &Image, runtime: &Runtime) {
    let config = &runtime.config.consumer;
    if group.target_epoch() == group.epoch() || group.is_assignment_delayed(&config.timing, image, runtime.now.wall_ms)
    {
        return;
    }
    let topics = group.data.subscriptions.topics().filter_map(|name| image.topic(name));
    let partitions: usize = topics.map(|topic| topic.partitions.len()).sum();
    let added = partitions.saturating_sub(group.members().map(|member| member.target.len()).sum());
    if added > 0 && !runtime.config.member_memory.fits(added * PARTITION_BYTES) {
        return;
    }
    let assignor = assignors::preferred_assignor(group, config);
    group.set_targets(assignors::changed_targets(group, assignor, image), runtime.now.wall_ms);
    tracing::debug!(
        group = &*group.id,
        epoch = group.epoch(),
        members = group.size(),
        assignor = assignor.name(),
        "new assignment"
    );
}

/// Removes members and bumps the group epoch, or downgrades the group if only classic members remain.
pub(crate) fn remove_members(group: &mut Group, member_ids: &[Arc<str>], runtime: &mut Runtime) {
    let Kind::Consumer(consumer) = &mut group.kind else {
        return;
    };
    for member_id in member_ids {
        consumer.remove(member_id, runtime);
    }
    let image = runtime.image();
    if !migration::downgrade(group, true, &image, runtime) {
        if let Kind::Consumer(consumer) = &mut group.kind {
            maybe_bump_epoch(consumer, true, &image, runtime);
            consumer.skip_assignment_if_empty();
        }
        group.append_changes(Vec::new(), runtime);
    }
}

/// Starts the members' missing deadlines after the group was rebuilt from its records.
pub(crate) fn resume_deadlines(group: &mut ConsumerGroup, runtime: &mut Runtime) {
    let timing = &runtime.config.consumer.timing;
    let group_timeout_ms = timing.session_timeout_ms(&group.id, &runtime.image());
    for member in group.members_mut() {
        let classic = member.profile.classic.as_ref();
        let timeout_ms = classic.map_or(group_timeout_ms, |classic| classic.session_timeout_ms);
        member.resume_deadlines(timeout_ms, runtime);
    }
}
