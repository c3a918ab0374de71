//! A member of a consumer group: its profile, target assignment and current assignment.

use std::sync::Arc;

use super::group::ConsumerData;
use super::subscriptions::{Subscription, names_memory_bytes};
use crate::group::assigned::exclusive::Ownership;
use crate::group::assigned::group::GroupMember;
use crate::group::classic::member::Protocol;
use crate::group::topics::TopicPartition;

/// Approximate memory per member, excluding names and partitions: the struct, its timer and its record entries.
const MEMBER_BYTES: usize = size_of::<Member>() + 500;
/// Approximate memory per partition: in the target and current assignments, their records, and the group's owner map.
pub(super) const PARTITION_BYTES: usize = 100;

pub(crate) type Member = GroupMember<ConsumerData>;

/// Member state that is not persisted.
#[derive(Debug, Default)]
pub(crate) struct TransientMemberState {
    /// Monotonic time until which the member counts as new. A new member gets a shorter heartbeat interval, because
    /// more members are likely to join and change its assignment.
    pub(crate) new_until_ms: u64,
}

/// The metadata and subscription that a member reports.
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

/// The fields of a classic member that are needed to downgrade the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicProfile {
    pub(crate) session_timeout_ms: i32,
    pub(crate) protocols: Vec<Protocol>,
}

pub(crate) type CurrentAssignment = Ownership<OwnedPartitions>;

/// Sorted partitions, each with the member epoch in which it was assigned.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct OwnedPartitions(Vec<(TopicPartition, i32)>);

impl Profile {
    /// Approximate memory of a member with this profile, excluding partitions. Names count twice, because the records
    /// contain them too.
    pub(super) fn memory_bytes(&self, member_id: &str) -> usize {
        let optional = [&self.instance_id, &self.rack_id, &self.assignor].into_iter().flatten();
        let names = optional.chain([&self.client_id, &self.client_host, &self.subscription.regex]);
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let protocols = protocols.map(|protocol| protocol.name.len() + protocol.metadata.len());
        let own: usize = names.map(|name| name.len()).chain(protocols).sum();
        MEMBER_BYTES + 2 * (member_id.len() + own) + names_memory_bytes(&self.subscription.topics)
    }
}

impl Default for CurrentAssignment {
    fn default() -> Self {
        Self::joining(-1)
    }
}

impl CurrentAssignment {
    /// Whether the partition is assigned or pending revocation.
    pub(super) fn owns(&self, partition: TopicPartition) -> bool {
        self.assigned.contains(partition) || self.revoking.contains(partition)
    }

    /// Returns the partitions that are assigned or pending revocation, sorted.
    pub(crate) fn owned(&self) -> Vec<TopicPartition> {
        let mut owned: Vec<_> = self.assigned.partitions().chain(self.revoking.partitions()).collect();
        owned.sort_unstable();
        owned
    }
}

impl OwnedPartitions {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn entries(&self) -> &[(TopicPartition, i32)] {
        &self.0
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.0.iter().map(|(partition, _)| *partition)
    }

    /// Returns the member epoch in which the partition was assigned.
    pub(crate) fn assigned_epoch(&self, partition: TopicPartition) -> Option<i32> {
        let index = self.0.binary_search_by_key(&partition, |(owned, _)| *owned).ok()?;
        Some(self.0[index].1)
    }

    pub(crate) fn contains(&self, partition: TopicPartition) -> bool {
        self.assigned_epoch(partition).is_some()
    }

    /// Splits into the partitions that match `predicate` and the rest.
    pub(super) fn split(&self, predicate: impl Fn(TopicPartition) -> bool) -> (Self, Self) {
        let (passed, others) = self.0.iter().partition(|(partition, _)| predicate(*partition));
        (Self(passed), Self(others))
    }
}

impl FromIterator<(TopicPartition, i32)> for OwnedPartitions {
    fn from_iter<I: IntoIterator<Item = (TopicPartition, i32)>>(entries: I) -> Self {
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by_key(|(partition, _)| *partition);
        entries.dedup_by_key(|(partition, _)| *partition);
        Self(entries)
    }
}
