//! Rebalances a consumer group, whichever protocol its members use: membership changes, epochs and target assignments.

use std::sync::Arc;

use node::metadata::image::Image;
use storage::planted::{Bug, is_planted};

use super::group::ConsumerGroup;
use super::member::{Current, Member, PARTITION_BYTES, Profile};
use super::reconcile::{self, Owned};
use super::{assignors, migration};
use crate::group::assigned::Family;
use crate::group::assigned::deadlines::DeadlineKind;
use crate::group::assigned::epochs::{JOINING_EPOCH, Progress, TargetEpoch};
use crate::group::group_entry::{Group, Kind};
use crate::group::group_error::GroupError;
use crate::group::runtime::{Runtime, millis};
use crate::group::topics::metadata_hash;

const LOG_TARGET: &str = "broker::group::consumer::advance";

/// The effects of a change to a member's profile.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ProfileChange {
    /// It subscribes to something else.
    pub(super) has_resubscribed: bool,
    /// The group has to be assigned anew. A regular expression counts once its topics are known.
    pub(super) needs_epoch: bool,
}

/// Whether the group can take a member of this id (`group.consumer.max.size`). A static member that returns takes no more room.
pub(super) fn check_size(
    group: &ConsumerGroup,
    member_id: &str,
    instance_id: Option<&str>,
    runtime: &Runtime,
) -> Result<(), GroupError> {
    let max_size = runtime.config.consumer.max_size;
    let has_place =
        || group.member(member_id).is_some() || instance_id.is_some_and(|id| group.static_member(id).is_some());
    if group.size() >= max_size && !has_place() {
        return Err(GroupError::full(Family::Consumer, max_size));
    }
    Ok(())
}

/// Whether there is memory for a member with this profile, in the place of `before`.
pub(super) fn check_memory(
    member_id: &str,
    profile: &Profile,
    before: Option<&Member>,
    runtime: &Runtime,
) -> Result<(), GroupError> {
    let before = before.map_or(0, |before| before.profile.bytes(&before.id));
    let admitted = runtime.config.member_memory.admit(profile.bytes(member_id), before);
    admitted.map_err(GroupError::too_large)
}

/// Gives a member its profile. It joins if it is not there: in the place of `replaced`, a static member, if there is one.
pub(super) fn enter(
    group: &mut ConsumerGroup,
    member_id: &Arc<str>,
    profile: Profile,
    replaced: Option<&str>,
    runtime: &mut Runtime,
) -> ProfileChange {
    let before = group.member(replaced.unwrap_or(member_id));
    // Counting the votes takes time in the number of members.
    let votes_anew = before.and_then(|before| before.profile.assignor.as_deref()) != profile.assignor.as_deref();
    let preferred = votes_anew.then(|| assignors::preferred(group, &runtime.config.consumer));
    let mut news = replace(group, member_id, profile, replaced, runtime);
    news.needs_epoch |= preferred.is_some_and(|before| before != assignors::preferred(group, &runtime.config.consumer));
    news
}

fn replace(
    group: &mut ConsumerGroup,
    member_id: &Arc<str>,
    profile: Profile,
    replaced: Option<&str>,
    runtime: &mut Runtime,
) -> ProfileChange {
    let before = group.member(replaced.unwrap_or(member_id));
    let before = before.map(|before| Arc::clone(&before.profile.subscription));
    let (before, after) = (before.unwrap_or_default(), &profile.subscription);
    let (other_topics, other_regex) = (before.topics != after.topics, before.regex != after.regex);
    let knows_regex = after.regex.is_empty() || group.subscriptions.resolved(&after.regex).is_some();
    let mut news = ProfileChange {
        has_resubscribed: other_topics || other_regex,
        needs_epoch: other_topics || (other_regex && knows_regex),
    };
    let Some(replaced) = replaced else {
        group.set_profile(member_id, profile);
        return news;
    };
    // Another member may have had this id: then there is one less.
    news.needs_epoch |= *replaced != **member_id && group.member(member_id).is_some();
    // First the new one, so that the topics of a regular expression are not forgotten in between.
    group.set_profile(member_id, profile);
    let (target, current) = match group.member(replaced) {
        Some(before) => (before.target.clone(), before.current.clone()),
        None => return news,
    };
    if *replaced != **member_id {
        group.remove(replaced, runtime);
    }
    group.set_target(member_id, target);
    let current = Current {
        epoch: JOINING_EPOCH,
        previous_epoch: JOINING_EPOCH,
        ..current
    };
    group.set_current(member_id, current);
    news
}

/// Begins the next epoch if that is needed, or if the subscribed topics are not what they were.
pub(super) fn follow_topics(group: &mut ConsumerGroup, needs_epoch: bool, image: &Image, runtime: &mut Runtime) {
    let summed = group.summed.filter(|(offset, _)| *offset == image.offset());
    if summed.is_some() && !needs_epoch {
        return;
    }
    let has_other_topics = std::mem::take(&mut group.subscriptions.has_other_topics);
    let hash = match summed {
        Some((_, hash)) if !has_other_topics => hash,
        _ => metadata_hash(group.subscriptions.topics(), image),
    };
    group.summed = Some((image.offset(), hash));
    if needs_epoch || hash != group.metadata_hash() {
        group.next_epoch(hash);
        runtime.counters.consumer_epochs += 1;
    }
}

/// Makes the targets of the group's epoch, unless it has them, the last ones are too young, or there is no memory for more partitions.
pub(super) fn assign(group: &mut ConsumerGroup, image: &Image, runtime: &Runtime) {
    if group.target_epoch() == group.epoch() {
        return;
    }
    let config = &runtime.config.consumer;
    let interval_ms = config.timing.assignment_interval_ms(&group.id, image);
    if group.targets().is_younger_than(interval_ms, runtime.now.wall_ms) {
        return;
    }
    let topics = group.subscriptions.topics().filter_map(|name| image.topic(name));
    let partitions: usize = topics.map(|topic| topic.partitions.len()).sum();
    let more = partitions.saturating_sub(group.members().map(|member| member.target.len()).sum());
    if more > 0 && !runtime.config.member_memory.has_room(more * PARTITION_BYTES) {
        return;
    }
    let assignor = assignors::preferred(group, config);
    for (member_id, target) in assignors::changed_targets(group, assignor, image) {
        group.set_target(&member_id, target);
    }
    group.set_target_epoch(TargetEpoch::new(group.epoch(), runtime.now.wall_ms));
    tracing::debug!(
        target: LOG_TARGET,
        group = &*group.id,
        epoch = group.epoch(),
        members = group.size(),
        assignor = assignor.name(),
        "new assignment"
    );
}

/// Takes a member's next step; true where it is assigned other partitions by that.
pub(super) fn step(
    group: &mut ConsumerGroup,
    member_id: &str,
    owned: Owned<'_>,
    news: ProfileChange,
    image: &Image,
    runtime: &mut Runtime,
) -> bool {
    let Some(member) = group.member(member_id) else {
        return false;
    };
    let Some(next) = reconcile::next(group, member, owned, news.has_resubscribed, image) else {
        return false;
    };
    let has_other_partitions = next.assigned != member.current.assigned;
    group.set_current(member_id, next);
    if let Some(member) = group.member_mut(member_id) {
        member.deadlines.clear(DeadlineKind::Revoke);
        await_revocation(member, runtime);
    }
    has_other_partitions
}

/// Takes members out, and begins the next epoch; or the group turns into a classic one, if only such members are left.
pub(super) fn remove_members(group: &mut Group, member_ids: &[Arc<str>], runtime: &mut Runtime) {
    let Kind::Consumer(consumer) = &mut group.kind else {
        return;
    };
    for member_id in member_ids {
        consumer.remove(member_id, runtime);
    }
    let image = runtime.image();
    if !migration::downgrade(group, true, &image, runtime) {
        if let Kind::Consumer(consumer) = &mut group.kind {
            follow_topics(consumer, true, &image, runtime);
            if consumer.size() == 0 {
                consumer.set_target_epoch(TargetEpoch::of_empty_group(consumer.epoch()));
            }
        }
        group.write(Vec::new(), runtime);
    }
}

/// A member's timer has fired.
pub(crate) fn deadline_passed(group: &mut Group, member_id: Arc<str>, runtime: &mut Runtime) {
    let Kind::Consumer(consumer) = &mut group.kind else {
        return;
    };
    let member = consumer.member_mut(&member_id);
    if member.is_some_and(|member| member.deadlines.has_missed_one(runtime)) {
        remove_members(group, &[member_id], runtime);
    }
}

/// The group was made of its records: members that have no deadlines get them.
pub(crate) fn resume(group: &mut ConsumerGroup, runtime: &mut Runtime) {
    let timing = &runtime.config.consumer.timing;
    let of_group_ms = timing.session_timeout_ms(&group.id, &runtime.image());
    for member in group
        .members_mut()
        .filter(|_| !is_planted(Bug::LoadedMemberNeverExpires))
    {
        let classic = member.profile.classic.as_ref();
        let timeout_ms = classic.map_or(of_group_ms, |classic| classic.session_timeout_ms);
        member
            .deadlines
            .set_once(DeadlineKind::Heartbeat, millis(timeout_ms), runtime);
        await_revocation(member, runtime);
    }
}

/// A classic member revokes by joining again, and has a deadline for that.
fn await_revocation(member: &mut Member, runtime: &mut Runtime) {
    let current = &member.current;
    if current.progress == Progress::Revoking && !current.revoking.is_empty() && !member.is_classic() {
        let timeout_ms = millis(member.profile.rebalance_timeout_ms);
        member.deadlines.set_once(DeadlineKind::Revoke, timeout_ms, runtime);
    } else {
        member.deadlines.clear(DeadlineKind::Revoke);
    }
}
