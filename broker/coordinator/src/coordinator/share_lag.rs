//! How far share groups are, by the states that are coordinated here.

use node::Node;

use super::Shards;
use crate::share::state::Shard;
use crate::share::{Key, Summary};
use weir_metrics::{Kind, TextWriter};

/// The states of one moment in which delivery has begun.
#[derive(Debug, Default)]
pub(super) struct Stats {
    states: Vec<(Key, Summary)>,
    left_out: usize,
}

impl Stats {
    /// With at most so many states one by one.
    pub(super) fn of(shards: &Shards<Shard>, most: usize) -> Self {
        let mut figures = Stats::default();
        shards.each(|coordinator| {
            coordinator.with_shard(|shard| {
                for (key, summary) in shard.summaries().filter(|(_, it)| it.start_offset >= 0) {
                    match figures.states.len() < most {
                        true => figures.states.push((key.clone(), summary)),
                        false => figures.left_out += 1,
                    }
                }
            });
        });
        figures
    }

    /// The lag is that of now, and known where this node has a replica of the partition.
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
        out.single("weir_share_group_series_left_out", Kind::Gauge, help, self.left_out);
    }
}
