//! The partition counts that topics had before they were recently created or grown.

use std::collections::HashMap;

use uuid::Uuid;

use crate::metadata::image::Image;

/// How long a partition counts as new.
const RECENT_WINDOW_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct RecentPartitions {
    /// For each change of a topic, oldest first: the count before it, and when it was applied.
    changes: HashMap<Uuid, Vec<(usize, u64)>>,
}

impl RecentPartitions {
    pub(crate) fn record(&mut self, before: &Image, after: &Image, now_ms: u64) {
        self.changes.retain(|_, changes| {
            changes.retain(|(_, at_ms)| now_ms < at_ms + RECENT_WINDOW_MS);
            !changes.is_empty()
        });
        for topic in after.topics() {
            let count = before.topic_by_id(topic.id).map_or(0, |it| it.partitions.len());
            if count < topic.partitions.len() {
                self.changes.entry(topic.id).or_default().push((count, now_ms));
            }
        }
    }

    /// The count before the change that added this partition, if that was recent.
    pub(crate) fn prior_partition_count(&self, topic_id: Uuid, partition: usize, now_ms: u64) -> Option<usize> {
        let (count, at_ms) = self
            .changes
            .get(&topic_id)?
            .iter()
            .rfind(|(count, _)| *count <= partition)?;
        (now_ms < at_ms + RECENT_WINDOW_MS).then_some(*count)
    }
}
