//! Who is to hold what. As in Kafka 4.4, no assignor looks at racks.
//!
//! Invariant: every partition of a topic that has subscribers is in the target of one of them, and of nobody else.

mod range;
mod uniform;

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

use node::metadata::image::Image;
use uuid::Uuid;

use super::config::ConsumerConfig;
use super::group::ConsumerGroup;
use crate::group::topics::TopicPartition;

/// The ways to share partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// Members get about as many partitions each, and keep what they have as far as that allows.
    Uniform,
    /// Each topic is cut into ranges, so that a member gets the same partitions of topics that are alike.
    Range,
}

/// What an assignor works on.
#[derive(Debug, Default)]
struct Task<'a> {
    /// Ids and numbers of partitions, in order; each has a subscriber.
    topics: Vec<(Uuid, usize)>,
    /// Places in `topics`, in order.
    subscriptions: Vec<Vec<usize>>,
    /// In the order of their ids.
    members: Vec<Candidate<'a>>,
}

#[derive(Debug)]
struct Candidate<'a> {
    instance_id: Option<&'a str>,
    /// A place in [`Task::subscriptions`].
    subscription: usize,
    /// Until now.
    target: &'a [TopicPartition],
}

/// A place in [`Task::topics`], and the index of a partition.
type Slot = (usize, usize);

impl Assignor {
    /// The one of this name, or of this class of Kafka's.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some(Self::Uniform),
            "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some(Self::Range),
            _ => None,
        }
    }

    /// As members ask for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The members' targets, each in order.
    fn assign(self, task: &Task<'_>) -> Vec<Vec<TopicPartition>> {
        let shares = match self {
            Self::Uniform => uniform::assign(task),
            Self::Range => range::assign(task),
        };
        let target = |mut share: Vec<Slot>| {
            share.sort_unstable();
            let slots = share.into_iter();
            slots
                .map(|(topic, partition)| (task.topics[topic].0, partition as i32))
                .collect()
        };
        shares.into_iter().map(target).collect()
    }
}

/// The assignor that most members ask for; of equals the first that the broker names.
pub(super) fn preferred(group: &ConsumerGroup, config: &ConsumerConfig) -> Assignor {
    let votes = |assignor: &Assignor| {
        let asked = group.members().filter_map(|member| member.profile.assignor.as_deref());
        asked.filter(|name| *name == assignor.name()).count()
    };
    let assignors = config.assignors.iter().copied();
    assignors.rev().max_by_key(votes).unwrap_or(Assignor::Uniform)
}

/// Assigns the group: the members whose targets change, and their new ones.
pub(super) fn changed_targets(
    group: &ConsumerGroup,
    assignor: Assignor,
    image: &Image,
) -> Vec<(Arc<str>, Vec<TopicPartition>)> {
    let existing = group.subscriptions.topics().filter_map(|name| image.topic(name));
    let mut task = Task {
        topics: existing.map(|topic| (topic.id, topic.partitions.len())).collect(),
        ..Task::default()
    };
    task.topics.sort_unstable();
    let mut places = HashMap::new();
    for member in group.members() {
        let shared = &member.profile.subscription;
        let subscription = *places.entry(Arc::as_ptr(shared)).or_insert_with(|| {
            let names = group.subscriptions.topics_of(shared).into_iter().flatten();
            let mut topics: Vec<usize> = names.filter_map(|name| task.place(image.topic(name)?.id)).collect();
            topics.sort_unstable();
            topics.dedup();
            task.subscriptions.push(topics);
            task.subscriptions.len() - 1
        });
        task.members.push(Candidate {
            instance_id: member.profile.instance_id.as_deref(),
            subscription,
            target: &member.target,
        });
    }
    let targets = group.members().zip(assignor.assign(&task));
    let changed = targets.filter(|(member, target)| member.target != *target);
    changed
        .map(|(member, target)| (Arc::clone(&member.id), target))
        .collect()
}

impl Task<'_> {
    fn place(&self, topic: Uuid) -> Option<usize> {
        self.topics.binary_search_by_key(&topic, |(id, _)| *id).ok()
    }

    /// Whether all members subscribe to all topics.
    fn is_homogeneous(&self) -> bool {
        self.subscriptions
            .iter()
            .all(|topics| topics.len() == self.topics.len())
    }

    /// For each topic, those of these members that subscribe to it, in the order given.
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
