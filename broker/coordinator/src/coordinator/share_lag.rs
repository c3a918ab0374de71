//! Start offset and lag metrics for the share-partitions that this node coordinates.

use node::Node;

use super::Shards;
use crate::share::state::Shard;
use crate::share::{Key, Summary};
use weir_metrics::{Kind, TextWriter};

/// A snapshot of the share-partitions that have a start offset.
#[derive(Debug, Default)]
pub(super) struct Stats {
    states: Vec<(Key, Summary)>,
    omitted: usize,
}

impl Stats {
    /// Collects up to `max_series` share-partitions and counts the rest.
    pub(super) fn collect(shards: &Shards<Shard>, max_series: usize) -> Self {
        let mut stats = Stats::default();
        shards.for_each(|coordinator| {
            coordinator.with_shard(|shard| {
                for (key, summary) in shard.summaries().filter(|(_, it)| it.start_offset >= 0) {
                    match stats.states.len() < max_series {
                        true => stats.states.push((key.clone(), summary)),
                        false => stats.omitted += 1,
                    }
                }
            });
        });
        stats
    }

    /// The lag uses the current high watermark, so it is reported only for partitions with a replica on this node.
    pub(super) fn write(&self, node: &Node, out: &mut TextWriter) {
        let (image, topics) = (node.image(), node.topics());
        let mut family = |name, help, value: &dyn Fn(&str, i32, &Summary) -> Option<i64>| {
            out.family(name, Kind::Gauge, help);
            for (key, summary) in &self.states {
                if let Some(topic) = image.topic_by_id(key.topic_id)
                    && let Some(value) = value(&topic.name, key.partition, summary)
                {
                    let partition = key.partition.to_string();
                    out.sample(
                        &[("group", &key.group), ("topic", &topic.name), ("partition", &partition)],
                        value,
                    );
                }
            }
        };
        let help = "A share-partition's start offset: delivery of all earlier records is complete.";
        family("weir_share_group_start_offset", help, &|_, _, summary| {
            Some(summary.start_offset)
        });
        let help = "Records of a share-partition whose delivery is not complete.";
        family("weir_share_group_lag", help, &|topic, partition, summary| {
            let end = topics.partition(topic, partition)?.reader().high_watermark().offset;
            let done = summary
                .start_offset
                .saturating_add(summary.delivery_complete_count.max(0).into());
            Some(end.saturating_sub(done).max(0))
        });
        let help = "Share-partitions without their own series, because of the series limit.";
        out.single("weir_share_group_series_left_out", Kind::Gauge, help, self.omitted);
    }
}
