//! All partitions hosted on this node.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::{Partition, TopicMap};

/// The partitions on this node, including the metadata partition.
pub(crate) struct HostedPartitions {
    pub(crate) topics: TopicMap,
    metadata: ArcSwap<Partition>,
}

impl HostedPartitions {
    /// No other partition yet.
    pub(crate) fn new(metadata: Partition) -> Self {
        HostedPartitions {
            topics: TopicMap::default(),
            metadata: ArcSwap::from_pointee(metadata),
        }
    }

    /// The metadata's own, as of now.
    pub(crate) fn metadata(&self) -> Arc<Partition> {
        self.metadata.load_full()
    }

    /// The metadata's own was opened anew.
    pub(crate) fn set_metadata(&self, metadata: Arc<Partition>) {
        let before = self.metadata.swap(metadata);
        assert!(before.is_closed(), "two replicas would write the metadata's log");
    }

    /// Does something with each of them as of now, the metadata's own at the end.
    pub(crate) fn each(&self, act: impl FnMut(&Arc<Partition>)) {
        let topics = self.topics.load_full();
        topics.partitions().chain([&self.metadata()]).for_each(act);
    }

    /// Each of them as of now, the metadata's own at the end.
    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        let mut all = Vec::new();
        self.each(|partition| all.push(partition.clone()));
        all
    }
}
