//! Offset and lag metrics of the consumer groups and share-partitions that this node coordinates.
//!
//! Invariants:
//! - A high watermark is current only if the partition's leader reported it after the groups' offsets were read.
//! - Without a current one, the lag is a lower bound or has no series, and a gauge counts it as stale.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::Node;
use storage::journal::GroupId as PartitionId;
use weir_metrics::{Kind, TextWriter};

use super::Coordinators;

/// Maximum number of (group, partition) pairs with their own series, for consumer groups and for share groups.
const MAX_SERIES: usize = 10_000;

/// The offsets of all groups at one point in time, and the high watermarks of their partitions.
#[derive(Debug, Clone, Default)]
pub(crate) struct LagSample {
    consumers: Positions,
    shares: Positions,
    ends: BTreeMap<PartitionId, End>,
}

#[derive(Debug, Clone, Default)]
struct Positions {
    listed: Vec<Position>,
    left_out: usize,
}

/// A group's position in one partition.
#[derive(Debug, Clone)]
struct Position {
    group: Arc<str>,
    topic: Arc<str>,
    id: PartitionId,
    /// The committed offset, or a share-partition's start offset.
    offset: i64,
    /// Records after `offset` whose delivery is complete.
    completed: i64,
}

/// A partition's high watermark.
#[derive(Debug, Clone, Copy, Default)]
struct End {
    offset: Option<i64>,
    is_current: bool,
}

impl LagSample {
    /// Reads the groups' offsets, and then the high watermarks of this node's replicas.
    pub(super) fn take(coordinators: &Coordinators, node: &Node) -> Self {
        let (mut sample, image) = (LagSample::default(), node.image());
        coordinators.groups.for_each(|coordinator| {
            coordinator.with_shard(|shard| {
                let room = MAX_SERIES - sample.consumers.listed.len();
                sample.consumers.left_out += shard.offset_count().saturating_sub(room);
                for (group, topic, index, offset) in shard.committed_offsets().take(room) {
                    let topic = image.topic(topic).filter(|it| it.partition(index).is_some());
                    sample.consumers.listed.extend(topic.map(|topic| Position {
                        group: group.into(),
                        topic: topic.name.clone(),
                        id: PartitionId::new(topic.id, index),
                        offset,
                        completed: 0,
                    }));
                }
            });
        });
        coordinators.shares.for_each(|coordinator| {
            coordinator.with_shard(|shard| {
                let mut started = shard.summaries().filter(|(_, it)| it.start_offset >= 0);
                for (key, summary) in started.by_ref().take(MAX_SERIES - sample.shares.listed.len()) {
                    let topic = image.topic_by_id(key.topic_id);
                    sample.shares.listed.extend(topic.map(|topic| Position {
                        group: key.group.clone(),
                        topic: topic.name.clone(),
                        id: PartitionId::new(topic.id, key.partition),
                        offset: summary.start_offset,
                        completed: summary.delivery_complete_count.max(0).into(),
                    }));
                }
                sample.shares.left_out += started.count();
            });
        });
        for Position { id, .. } in sample.consumers.listed.iter().chain(&sample.shares.listed) {
            let local = node.topics().partition_by_id(id.topic_id, id.partition);
            let end = local.map(|it| End {
                is_current: !it.may_be_replicated() || it.established_epoch().is_some(),
                offset: Some(it.reader().high_watermark().offset),
            });
            sample.ends.insert(*id, end.unwrap_or_default());
        }
        sample
    }

    /// The partitions whose high watermark must come from another node, in order.
    pub(crate) fn led_elsewhere(&self) -> Vec<PartitionId> {
        let stale = self.ends.iter().filter(|(_, end)| !end.is_current);
        stale.map(|(id, _)| *id).collect()
    }

    /// Adds the high watermarks that leaders reported. Where one is missing, the highest known value remains.
    pub(crate) fn complete(&mut self, reported: &BTreeMap<PartitionId, i64>, previous: &LagSample) {
        for (id, end) in self.ends.iter_mut().filter(|(_, end)| !end.is_current) {
            let last_known = end.offset.max(previous.ends.get(id).and_then(|it| it.offset));
            end.is_current = reported.contains_key(id);
            end.offset = reported.get(id).copied().or(last_known);
        }
    }

    pub(super) fn write(&self, out: &mut TextWriter) {
        let help = "Offset that a group has committed for a partition.";
        out.family("weir_group_committed_offset", Kind::Gauge, help);
        self.consumers.write(out, |it| Some(it.offset));
        let help = "Records between a group's committed offset and the high watermark.";
        out.family("weir_group_lag", Kind::Gauge, help);
        self.consumers.write(out, |it| self.lag(it));
        let help = "Committed offsets without their own series, because of the series limit.";
        out.gauge("weir_group_series_left_out", help, self.consumers.left_out);

        let help = "A share-partition's start offset: delivery of all earlier records is complete.";
        out.family("weir_share_group_start_offset", Kind::Gauge, help);
        self.shares.write(out, |it| Some(it.offset));
        let help = "Records of a share-partition whose delivery is not complete.";
        out.family("weir_share_group_lag", Kind::Gauge, help);
        self.shares.write(out, |it| self.lag(it));
        let help = "Share-partitions without their own series, because of the series limit.";
        out.gauge("weir_share_group_series_left_out", help, self.shares.left_out);

        let help = "Lag series of consumer and share groups that are missing or may be too low, because the partition's leader did not respond.";
        out.gauge("weir_group_stale_lags", help, self.stale_lags());
    }

    fn lag(&self, position: &Position) -> Option<i64> {
        let done = position.offset.saturating_add(position.completed);
        Some(self.ends[&position.id].offset?.saturating_sub(done).max(0))
    }

    fn stale_lags(&self) -> usize {
        let all = self.consumers.listed.iter().chain(&self.shares.listed);
        all.filter(|it| !self.ends[&it.id].is_current).count()
    }
}

impl Positions {
    fn write(&self, out: &mut TextWriter, value: impl Fn(&Position) -> Option<i64>) {
        for (it, value) in self.listed.iter().filter_map(|it| Some((it, value(it)?))) {
            let index = it.id.partition.to_string();
            out.sample(
                &[("group", &it.group), ("topic", &it.topic), ("partition", &index)],
                value,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::{collection, option};

    use super::*;

    proptest! {
        /// In each round the log grows, this node may have a follower that is behind, and the leader may respond.
        #[test]
        fn lag_is_exact_or_counted_as_stale(rounds in collection::vec((0..50i64, option::of(0..99i64), any::<bool>()), 1..20)) {
            let id = PartitionId::new(uuid::Uuid::nil(), 0);
            let position = Position { group: "g".into(), topic: "t".into(), id, offset: 90, completed: 3 };
            let (mut previous, mut previous_lag, mut end) = (LagSample::default(), None, 100);
            for (appended, behind, responds) in rounds {
                end += appended;
                let mut sample = LagSample::default();
                sample.shares.listed.push(position.clone());
                sample.ends.insert(id, End { offset: behind.map(|it| end - it), is_current: false });
                sample.complete(&responds.then_some((id, end)).into_iter().collect(), &previous);
                let (lag, exact) = (sample.lag(&position), Some(end - 93));
                prop_assert_eq!(sample.stale_lags(), usize::from(!responds));
                let lowest = if responds { exact } else { previous_lag };
                prop_assert!((lowest..=exact).contains(&lag));
                (previous, previous_lag) = (sample, lag);
            }
        }
    }
}
