//! A member's next step towards its target (Kafka: `CurrentAssignmentBuilder`).
//!
//! First it gives up what is not its any more, and stays in its epoch until it says that it has. Then it gets the targets' epoch,
//! and of its target what nobody holds; the rest follows as others let go.

use std::sync::Arc;

use node::metadata::image::Image;
use storage::planted::{Bug, is_planted};
use uuid::Uuid;

use super::group::ConsumerGroup;
use super::member::{Current, Held, Member};
use crate::group::assigned::epochs::Progress;
use crate::group::topics::TopicPartition;

/// What a member says that it reads; `None` where it does not say.
pub(super) type Owned<'a> = Option<&'a [TopicPartition]>;

/// Where the member stands after this request; `None` where that is where it stood.
pub(super) fn next(
    group: &ConsumerGroup,
    member: &Member,
    owned: Owned<'_>,
    has_resubscribed: bool,
    image: &Image,
) -> Option<Current> {
    let current = &member.current;
    let can_move = match current.progress {
        Progress::Stable => current.epoch != group.target_epoch(),
        Progress::Revoking => !may_own(owned, &current.revoking) || is_planted(Bug::RevocationTakenForDone),
        Progress::Waiting => true,
    };
    if !can_move && !has_resubscribed {
        return None;
    }
    let topics = subscribed_among_own(group, member, image);
    let is_subscribed = |(topic, _): TopicPartition| topics.binary_search(&topic).is_ok();
    let next = if can_move {
        towards_target(group, member, owned, is_subscribed)
    } else {
        without_unsubscribed(current, owned, is_subscribed)?
    };
    (next != *current).then_some(next)
}

/// Whether a partition of the member's target is still with another.
pub(super) fn waits_for_others(group: &ConsumerGroup, member: &Member) -> bool {
    let mut target = member.target.iter();
    target.any(|&partition| !member.current.assigned.contains(partition) && group.is_held(partition))
}

fn towards_target(
    group: &ConsumerGroup,
    member: &Member,
    owned: Owned<'_>,
    is_subscribed: impl Fn(TopicPartition) -> bool,
) -> Current {
    let current = &member.current;
    let is_wanted = |partition| is_subscribed(partition) && member.target.binary_search(&partition).is_ok();
    let (kept, revoking) = current.assigned.split(is_wanted);
    if !revoking.is_empty() && may_own(owned, &revoking) {
        return revoke(current, kept, revoking);
    }
    let epoch = group.target_epoch();
    let mut progress = Progress::Stable;
    let mut assigned = kept.entries().to_vec();
    for &partition in &member.target {
        if !is_subscribed(partition) || kept.contains(partition) {
            continue;
        }
        // What the member itself has just given up is free.
        if group.is_held(partition) && !current.revoking.contains(partition) && !is_planted(Bug::HeldPartitionGiven) {
            progress = Progress::Waiting;
        } else {
            assigned.push((partition, epoch));
        }
    }
    Current {
        epoch,
        previous_epoch: current.epoch,
        progress,
        assigned: assigned.into_iter().collect(),
        revoking: Held::default(),
    }
}

/// A member gives up the topics that it no longer subscribes to at once, without a new target.
fn without_unsubscribed(
    current: &Current,
    owned: Owned<'_>,
    is_subscribed: impl Fn(TopicPartition) -> bool,
) -> Option<Current> {
    let (kept, dropped) = current.assigned.split(is_subscribed);
    if dropped.is_empty() {
        return None;
    }
    let revoking = dropped.entries().iter().chain(current.revoking.entries());
    let revoking: Held = revoking.copied().collect();
    Some(if may_own(owned, &revoking) {
        revoke(current, kept, revoking)
    } else {
        Current {
            previous_epoch: current.epoch,
            assigned: kept,
            ..current.clone()
        }
    })
}

fn revoke(current: &Current, assigned: Held, revoking: Held) -> Current {
    Current {
        epoch: current.epoch,
        previous_epoch: current.epoch,
        progress: Progress::Revoking,
        assigned,
        revoking,
    }
}

fn may_own(owned: Owned<'_>, partitions: &Held) -> bool {
    owned.is_none_or(|owned| owned.iter().any(|&partition| partitions.contains(partition)))
}

/// Of the topics that the member holds or is to hold, those that exist and that it subscribes to, in order.
fn subscribed_among_own(group: &ConsumerGroup, member: &Member, image: &Image) -> Vec<Uuid> {
    let own = member
        .current
        .assigned
        .partitions()
        .chain(member.target.iter().copied());
    let mut topics: Vec<Uuid> = own.map(|(topic, _)| topic).collect();
    topics.dedup();
    topics.sort_unstable();
    topics.dedup();
    let lists = group.subscriptions.topics_of(&member.profile.subscription);
    let is_listed = |name: &Arc<str>| lists.iter().any(|list| list.binary_search(name).is_ok());
    topics.retain(|&id| image.topic_by_id(id).is_some_and(|topic| is_listed(&topic.name)));
    topics
}
