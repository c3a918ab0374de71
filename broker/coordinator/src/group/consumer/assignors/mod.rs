//! Server-side partition assignors. As in Kafka 4.4, none is rack-aware.
//!
//! Invariant: every partition of a subscribed topic is in the target assignment of exactly one subscriber.

mod range;
mod uniform;

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

use node::metadata::image::Image;
use uuid::Uuid;
use weir_settings::coordinators::{Assignor, ConsumerConfig};

use super::group::ConsumerGroup;
use crate::group::topics::TopicPartition;

/// The input of an assignor.
#[derive(Debug, Default)]
struct GroupSpec<'a> {
    /// Id and partition count of each subscribed topic, sorted by id.
    topics: Vec<(Uuid, usize)>,
    /// The distinct subscriptions, each as sorted indexes into `topics`.
    subscriptions: Vec<Vec<usize>>,
    /// Sorted by member id.
    members: Vec<MemberSpec<'a>>,
}

#[derive(Debug)]
struct MemberSpec<'a> {
    instance_id: Option<&'a str>,
    /// An index into [`GroupSpec::subscriptions`].
    subscription: usize,
    /// The previous target assignment.
    target: &'a [TopicPartition],
}

/// An index into [`GroupSpec::topics`], and a partition index.
type IndexedPartition = (usize, usize);

/// Returns each member's target assignment, sorted.
fn run_assignor(assignor: Assignor, spec: &GroupSpec<'_>) -> Vec<Vec<TopicPartition>> {
    let assignments = match assignor {
        Assignor::Uniform => uniform::assign(spec),
        Assignor::Range => range::assign(spec),
    };
    let target = |mut share: Vec<IndexedPartition>| {
        share.sort_unstable();
        let slots = share.into_iter();
        slots
            .map(|(topic, partition)| (spec.topics[topic].0, partition as i32))
            .collect()
    };
    assignments.into_iter().map(target).collect()
}

/// Returns the assignor that most members request. Ties go to the first in `group.consumer.assignors`.
pub(super) fn preferred_assignor(group: &ConsumerGroup, config: &ConsumerConfig) -> Assignor {
    let votes = |assignor: &Assignor| {
        let requested = group.members().filter_map(|member| member.profile.assignor.as_deref());
        requested.filter(|name| *name == assignor.name()).count()
    };
    let assignors = config.assignors.iter().copied();
    assignors.rev().max_by_key(votes).unwrap_or(Assignor::Uniform)
}

/// Runs the assignor and returns the target assignments that changed, by member id.
pub(super) fn changed_targets(
    group: &ConsumerGroup,
    assignor: Assignor,
    image: &Image,
) -> Vec<(Arc<str>, Vec<TopicPartition>)> {
    let existing = group.data.subscriptions.topics().filter_map(|name| image.topic(name));
    let mut spec = GroupSpec {
        topics: existing.map(|topic| (topic.id, topic.partitions.len())).collect(),
        ..GroupSpec::default()
    };
    spec.topics.sort_unstable();
    let mut indexes = HashMap::new();
    for member in group.members() {
        let shared = &member.profile.subscription;
        let subscription = *indexes.entry(Arc::as_ptr(shared)).or_insert_with(|| {
            let names = group.data.subscriptions.topics_of(shared).into_iter().flatten();
            let mut topics: Vec<usize> = names
                .filter_map(|name| spec.topic_index(image.topic(name)?.id))
                .collect();
            topics.sort_unstable();
            topics.dedup();
            spec.subscriptions.push(topics);
            spec.subscriptions.len() - 1
        });
        spec.members.push(MemberSpec {
            instance_id: member.profile.instance_id.as_deref(),
            subscription,
            target: &member.target,
        });
    }
    let targets = group.members().zip(run_assignor(assignor, &spec));
    let changed = targets.filter(|(member, target)| member.target != *target);
    changed
        .map(|(member, target)| (Arc::clone(&member.id), target))
        .collect()
}

impl GroupSpec<'_> {
    fn topic_index(&self, topic: Uuid) -> Option<usize> {
        self.topics.binary_search_by_key(&topic, |(id, _)| *id).ok()
    }

    /// Whether all members subscribe to all topics.
    fn is_homogeneous(&self) -> bool {
        self.subscriptions
            .iter()
            .all(|topics| topics.len() == self.topics.len())
    }

    /// Returns each topic's subscribers, in the order of `members`.
    fn subscribers(&self, members: impl Iterator<Item = usize>) -> Vec<Vec<usize>> {
        let mut subscribers = vec![Vec::new(); self.topics.len()];
        for member in members {
            for &topic in &self.subscriptions[self.members[member].subscription] {
                subscribers[topic].push(member);
            }
        }
        subscribers
    }
}
