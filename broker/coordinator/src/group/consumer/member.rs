//! A member of a consumer group: who it is, what it is to hold, and what it holds.

use std::sync::Arc;

use super::subscriptions::{Subscription, names_bytes};
use crate::group::assigned::deadlines::Deadlines;
use crate::group::assigned::epochs::{JOINING_EPOCH, Progress};
use crate::group::classic::member::Protocol;
use crate::group::member_memory::Charge;
use crate::group::topics::TopicPartition;

/// What a member takes beside names and partitions: itself, its timer, and the entries of its records, about.
const MEMBER_BYTES: usize = size_of::<Member>() + 500;
/// What a partition takes, about: in a target, where it is held, in the records of both, and among the group's held partitions.
pub(super) const PARTITION_BYTES: usize = 100;

/// See the module.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    pub(crate) profile: Profile,
    /// In order.
    pub(crate) target: Vec<TopicPartition>,
    pub(crate) current: Current,
    pub(crate) deadlines: Deadlines,
    /// Until then others are likely to join beside it, on the monotonic clock.
    pub(crate) new_until_ms: u64,
    pub(super) charge: Charge,
}

/// What a member says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Profile {
    /// Set for static members.
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<Arc<str>>,
    /// Set for members that speak the classic protocol.
    pub(crate) classic: Option<ClassicProfile>,
}

/// What a classic member needs to be one of a classic group again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicProfile {
    pub(crate) session_timeout_ms: i32,
    pub(crate) protocols: Vec<Protocol>,
}

/// Where a member stands on the way to its target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    /// Still accepted of a member that has missed an answer.
    pub(crate) previous_epoch: i32,
    pub(crate) progress: Progress,
    pub(crate) assigned: Held,
    /// It was told to give these up, and has not said that it has.
    pub(crate) revoking: Held,
}

/// Partitions in order, each with the member's epoch in which it got it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Held(Vec<(TopicPartition, i32)>);

impl Member {
    /// Whether it holds the target of this epoch.
    pub(crate) fn has_reached(&self, target_epoch: i32) -> bool {
        self.current.progress == Progress::Stable && self.current.epoch == target_epoch
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.profile.classic.is_some()
    }

    /// Counts anew what the member holds, after it has changed.
    pub(super) fn recharge(&mut self, group_id: &str) {
        let held = self.current.assigned.0.len() + self.current.revoking.0.len();
        // A target counts as held from the start: no member is refused what it was promised.
        let partitions = self.target.len().max(held) * PARTITION_BYTES;
        // Each of its three records has the group's id in its key, in appends and checkpoints.
        let keys = 3 * group_id.len();
        self.charge.set(self.profile.bytes(&self.id) + partitions + keys);
    }
}

impl Profile {
    /// What a member of this id takes with it, without partitions. Its names stand in its records, too.
    pub(super) fn bytes(&self, member_id: &str) -> usize {
        let optional = [&self.instance_id, &self.rack_id, &self.assignor].into_iter().flatten();
        let names = optional.chain([&self.client_id, &self.client_host, &self.subscription.regex]);
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let protocols = protocols.map(|protocol| protocol.name.len() + protocol.metadata.len());
        let own: usize = names.map(|name| name.len()).chain(protocols).sum();
        MEMBER_BYTES + 2 * (member_id.len() + own) + names_bytes(&self.subscription.topics)
    }
}

impl Default for Current {
    /// Of a member that joins.
    fn default() -> Self {
        Self {
            epoch: JOINING_EPOCH,
            previous_epoch: -1,
            progress: Progress::Stable,
            assigned: Held::default(),
            revoking: Held::default(),
        }
    }
}

impl Current {
    /// All that it may be reading, in order.
    pub(crate) fn held(&self) -> Vec<TopicPartition> {
        let mut held: Vec<_> = self.assigned.partitions().chain(self.revoking.partitions()).collect();
        held.sort_unstable();
        held
    }
}

impl Held {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn entries(&self) -> &[(TopicPartition, i32)] {
        &self.0
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.0.iter().map(|(partition, _)| *partition)
    }

    /// The epoch in which the member got a partition.
    pub(crate) fn since(&self, partition: TopicPartition) -> Option<i32> {
        let place = self.0.binary_search_by_key(&partition, |(held, _)| *held).ok()?;
        Some(self.0[place].1)
    }

    pub(crate) fn contains(&self, partition: TopicPartition) -> bool {
        self.since(partition).is_some()
    }

    /// Those that pass, and the others.
    pub(super) fn split(&self, passes: impl Fn(TopicPartition) -> bool) -> (Self, Self) {
        let (passed, others) = self.0.iter().partition(|(partition, _)| passes(*partition));
        (Self(passed), Self(others))
    }
}

impl FromIterator<(TopicPartition, i32)> for Held {
    fn from_iter<I: IntoIterator<Item = (TopicPartition, i32)>>(entries: I) -> Self {
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by_key(|(partition, _)| *partition);
        entries.dedup_by_key(|(partition, _)| *partition);
        Self(entries)
    }
}
