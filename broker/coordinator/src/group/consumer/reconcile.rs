//! Reconciles a member's current assignment with its target (Kafka: `CurrentAssignmentBuilder`).
//!
//! The member first revokes the partitions that are not in its target, and stays in its epoch until it acknowledges
//! that. It then moves to the target epoch and receives the unowned partitions of its target; the rest follow as other
//! members release them.

use std::sync::Arc;

use node::metadata::image::Image;
use uuid::Uuid;

use super::group::ConsumerGroup;
use super::member::{CurrentAssignment, Member, OwnedPartitions};
use crate::group::assigned::epochs::MemberState;
use crate::group::topics::TopicPartition;

/// The partitions that a member reports as owned; `None` if the request omits them.
pub(super) type ReportedPartitions<'a> = Option<&'a [TopicPartition]>;

/// Returns the member's assignment after this request; `None` if unchanged.
pub(super) fn next_assignment(
    group: &ConsumerGroup,
    member: &Member,
    owned: ReportedPartitions<'_>,
    has_resubscribed: bool,
    image: &Image,
) -> Option<CurrentAssignment> {
    let current = &member.current;
    let can_move = match current.state {
        MemberState::Stable => current.epoch != group.target_epoch(),
        MemberState::Revoking => !may_still_own_any(owned, &current.revoking),
        MemberState::Waiting => true,
    };
    if !can_move && !has_resubscribed {
        return None;
    }
    let topics = subscribed_topic_ids(group, member, image);
    let is_subscribed = |(topic, _): TopicPartition| topics.binary_search(&topic).is_ok();
    let next = if can_move {
        step_towards_target(group, member, owned, is_subscribed)
    } else {
        revoke_unsubscribed(current, owned, is_subscribed)?
    };
    debug_assert!(
        next.assigned
            .partitions()
            .all(|it| current.owns(it) || !group.is_owned(it)),
        "a member would get a partition that another member owns"
    );
    (next != *current).then_some(next)
}

/// Whether another member still owns a partition of this member's target.
pub(super) fn has_unreleased_partitions(group: &ConsumerGroup, member: &Member) -> bool {
    let mut target = member.target.iter();
    target.any(|&partition| !member.current.assigned.contains(partition) && group.is_owned(partition))
}

fn step_towards_target(
    group: &ConsumerGroup,
    member: &Member,
    owned: ReportedPartitions<'_>,
    is_subscribed: impl Fn(TopicPartition) -> bool,
) -> CurrentAssignment {
    let current = &member.current;
    let is_wanted = |partition| is_subscribed(partition) && member.target.binary_search(&partition).is_ok();
    let (kept, revoking) = current.assigned.split(is_wanted);
    if !revoking.is_empty() && may_still_own_any(owned, &revoking) {
        return revoke(current, kept, revoking);
    }
    let epoch = group.target_epoch();
    let mut state = MemberState::Stable;
    let mut assigned = kept.entries().to_vec();
    for &partition in &member.target {
        if !is_subscribed(partition) || kept.contains(partition) {
            continue;
        }
        if group.is_owned_by_other(partition, member) {
            state = MemberState::Waiting;
        } else {
            assigned.push((partition, epoch));
        }
    }
    CurrentAssignment {
        epoch,
        previous_epoch: current.epoch,
        state,
        assigned: assigned.into_iter().collect(),
        revoking: OwnedPartitions::default(),
    }
}

/// Revokes unsubscribed topics immediately, without waiting for a new target assignment.
fn revoke_unsubscribed(
    current: &CurrentAssignment,
    owned: ReportedPartitions<'_>,
    is_subscribed: impl Fn(TopicPartition) -> bool,
) -> Option<CurrentAssignment> {
    let (kept, dropped) = current.assigned.split(is_subscribed);
    if dropped.is_empty() {
        return None;
    }
    let revoking = dropped.entries().iter().chain(current.revoking.entries());
    let revoking: OwnedPartitions = revoking.copied().collect();
    Some(if may_still_own_any(owned, &revoking) {
        revoke(current, kept, revoking)
    } else {
        CurrentAssignment {
            previous_epoch: current.epoch,
            assigned: kept,
            ..current.clone()
        }
    })
}

fn revoke(current: &CurrentAssignment, assigned: OwnedPartitions, revoking: OwnedPartitions) -> CurrentAssignment {
    CurrentAssignment {
        epoch: current.epoch,
        previous_epoch: current.epoch,
        state: MemberState::Revoking,
        assigned,
        revoking,
    }
}

fn may_still_own_any(owned: ReportedPartitions<'_>, partitions: &OwnedPartitions) -> bool {
    owned.is_none_or(|owned| owned.iter().any(|&partition| partitions.contains(partition)))
}

/// Returns the sorted ids of the topics in the member's current or target assignment that still exist and are
/// subscribed.
fn subscribed_topic_ids(group: &ConsumerGroup, member: &Member, image: &Image) -> Vec<Uuid> {
    let own = member
        .current
        .assigned
        .partitions()
        .chain(member.target.iter().copied());
    let mut topics: Vec<Uuid> = own.map(|(topic, _)| topic).collect();
    topics.dedup();
    topics.sort_unstable();
    topics.dedup();
    let lists = group.data.subscriptions.topics_of(&member.profile.subscription);
    let is_listed = |name: &Arc<str>| lists.iter().any(|list| list.binary_search(name).is_ok());
    topics.retain(|&id| image.topic_by_id(id).is_some_and(|topic| is_listed(&topic.name)));
    topics
}
