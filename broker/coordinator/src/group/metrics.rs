//! Metrics of a group shard.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::assigned;
use super::classic::State;
use super::group_entry::Kind;
use super::shard::Shard;

/// Counters that are updated incrementally.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Committed offsets, in all groups.
    pub(crate) offsets: usize,
    pub(crate) events: Arc<Events>,
}

/// Event counts. The shards of a node share them, so that they do not decrease when a shard is unloaded.
#[derive(Debug, Default)]
pub(crate) struct Events {
    pub(crate) share_epochs: Count,
    pub(crate) completed_rebalances: Count,
    pub(crate) consumer_epochs: Count,
    pub(crate) streams_epochs: Count,
    pub(crate) offset_commits: Count,
    pub(crate) offset_expirations: Count,
    pub(crate) offset_deletions: Count,
    pub(crate) failed_appends: Count,
}

impl Events {
    /// Metrics in which only the `_total` fields are set.
    pub(crate) fn totals(&self) -> GroupMetrics {
        GroupMetrics {
            share_epochs_total: self.share_epochs.get(),
            completed_rebalances_total: self.completed_rebalances.get(),
            consumer_epochs_total: self.consumer_epochs.get(),
            streams_epochs_total: self.streams_epochs.get(),
            offset_commits_total: self.offset_commits.get(),
            offset_expirations_total: self.offset_expirations.get(),
            offset_deletions_total: self.offset_deletions.get(),
            failed_appends_total: self.failed_appends.get(),
            ..GroupMetrics::default()
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, events: usize) {
        self.0.fetch_add(events as u64, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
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
        let mut metrics = self.runtime.counters.events.totals();
        self.add_gauges_to(&mut metrics);
        metrics
    }

    pub(crate) fn with_events(mut self, events: Arc<Events>) -> Self {
        self.runtime.counters.events = events;
        self
    }

    pub(crate) fn offset_count(&self) -> usize {
        self.runtime.counters.offsets
    }

    pub(crate) fn add_gauges_to(&self, metrics: &mut GroupMetrics) {
        metrics.offsets += self.offset_count();
        metrics.pending_appends += self.runtime.appends.len();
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
