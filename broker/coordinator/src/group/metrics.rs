//! Metrics of a group shard.

use super::assigned;
use super::classic::State;
use super::group_entry::Kind;
use super::shard::Shard;

/// Counters that are updated incrementally.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Committed offsets, in all groups.
    pub(crate) offsets: usize,
    pub(crate) share_epochs: u64,
    pub(crate) completed_rebalances: u64,
    pub(crate) consumer_epochs: u64,
    pub(crate) streams_epochs: u64,
    pub(crate) offset_commits: u64,
    pub(crate) offset_expirations: u64,
    pub(crate) offset_deletions: u64,
    pub(crate) failed_appends: u64,
}

/// Groups by state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StateCounts {
    /// Without members.
    pub empty: usize,
    /// Waiting for members to join.
    pub preparing_rebalance: usize,
    /// Waiting for the leader's assignment.
    pub completing_rebalance: usize,
    /// Waiting for the topics of their topologies.
    pub not_ready: usize,
    /// Waiting for the coordinator's assignment.
    pub assigning: usize,
    /// Some members have not reached their target assignment.
    pub reconciling: usize,
    /// All members have their assignment.
    pub stable: usize,
}

impl StateCounts {
    fn count_mut(&mut self, state: assigned::State) -> &mut usize {
        match state {
            assigned::State::Empty => &mut self.empty,
            assigned::State::NotReady => &mut self.not_ready,
            assigned::State::Assigning => &mut self.assigning,
            assigned::State::Reconciling => &mut self.reconciling,
            assigned::State::Stable => &mut self.stable,
        }
    }

    /// The total over all states.
    pub fn all(&self) -> usize {
        self.empty
            + self.preparing_rebalance
            + self.completing_rebalance
            + self.not_ready
            + self.assigning
            + self.reconciling
            + self.stable
    }
}

/// A snapshot of a shard's metrics. Fields ending in `_total` are monotonic counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GroupMetrics {
    /// Groups by state.
    pub groups: StateCounts,
    /// Groups that use the consumer protocol.
    pub consumer_groups: usize,
    /// Epoch bumps of consumer groups.
    pub consumer_epochs_total: u64,
    /// Share groups by state; also included in `groups`.
    pub share_groups: StateCounts,
    /// Epoch bumps of share groups.
    pub share_epochs_total: u64,
    /// Groups that use the streams protocol.
    pub streams_groups: usize,
    /// Epoch bumps of streams groups.
    pub streams_epochs_total: u64,
    /// Members of all groups.
    pub members: usize,
    /// Committed offsets of all groups.
    pub offsets: usize,
    pub pending_appends: usize,
    /// Rebalances that led to a Stable group.
    pub completed_rebalances_total: u64,
    /// Offsets that clients committed.
    pub offset_commits_total: u64,
    /// Offsets that expired.
    pub offset_expirations_total: u64,
    /// Offsets deleted by OffsetDelete or DeleteGroups.
    pub offset_deletions_total: u64,
    pub failed_appends_total: u64,
}

impl Shard {
    /// Returns the current metrics. Linear in groups and members, so do not call it per request.
    pub fn metrics(&self) -> GroupMetrics {
        let mut metrics = GroupMetrics::default();
        self.add_metrics_to(&mut metrics);
        metrics
    }

    pub(crate) fn add_metrics_to(&self, metrics: &mut GroupMetrics) {
        let counters = &self.runtime.counters;
        metrics.offsets += counters.offsets;
        metrics.pending_appends += self.runtime.appends.len();
        metrics.completed_rebalances_total += counters.completed_rebalances;
        metrics.consumer_epochs_total += counters.consumer_epochs;
        metrics.share_epochs_total += counters.share_epochs;
        metrics.streams_epochs_total += counters.streams_epochs;
        metrics.offset_commits_total += counters.offset_commits;
        metrics.offset_expirations_total += counters.offset_expirations;
        metrics.offset_deletions_total += counters.offset_deletions;
        metrics.failed_appends_total += counters.failed_appends;
        for group in self.groups.values() {
            let states = &mut metrics.groups;
            let (members, count) = match &group.kind {
                Kind::Classic(classic) => {
                    let count = match classic.state() {
                        State::Empty => &mut states.empty,
                        State::PreparingRebalance => &mut states.preparing_rebalance,
                        State::CompletingRebalance => &mut states.completing_rebalance,
                        State::Stable => &mut states.stable,
                    };
                    (classic.size(), count)
                }
                Kind::Share(share) => {
                    *metrics.share_groups.count_mut(share.state()) += 1;
                    (share.size(), states.count_mut(share.state()))
                }
                Kind::Streams(streams) => {
                    metrics.streams_groups += 1;
                    (streams.size(), states.count_mut(streams.state()))
                }
                Kind::Consumer(consumer) => {
                    metrics.consumer_groups += 1;
                    (consumer.size(), states.count_mut(consumer.state()))
                }
            };
            *count += 1;
            metrics.members += members;
        }
    }

    /// Returns every committed offset as (group, topic, partition, offset), for the lag metrics.
    pub fn committed_offsets(&self) -> impl Iterator<Item = (&str, &str, i32, i64)> {
        self.groups.values().flat_map(|group| {
            group
                .offsets
                .iter()
                .map(|(topic, partition, offset)| (&*group.id, &**topic, partition, offset.offset))
        })
    }
}
