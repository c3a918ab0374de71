//! All partitions hosted on this node.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::traffic::NodeTraffic;
use super::{Partition, TopicMap};

/// The partitions on this node, including the metadata partition.
pub(crate) struct HostedPartitions {
    pub(crate) topics: TopicMap,
    pub(crate) traffic: NodeTraffic,
    metadata: ArcSwap<Partition>,
}

impl HostedPartitions {
    pub(crate) fn new(metadata: Partition) -> Self {
        HostedPartitions {
            topics: TopicMap::default(),
            traffic: NodeTraffic::default(),
            metadata: ArcSwap::from_pointee(metadata),
        }
    }

    /// The current metadata partition.
    pub(crate) fn metadata(&self) -> Arc<Partition> {
        self.metadata.load_full()
    }

    /// Replaces the metadata partition after it was reopened.
    pub(crate) fn set_metadata(&self, metadata: Arc<Partition>) {
        let before = self.metadata.swap(metadata);
        assert!(before.is_closed(), "two replicas would write the metadata's log");
    }

    /// Visits each partition, the metadata partition last.
    pub(crate) fn for_each(&self, visit: impl FnMut(&Arc<Partition>)) {
        let topics = self.topics.load_full();
        topics.partitions().chain([&self.metadata()]).for_each(visit);
    }

    /// All partitions, the metadata partition last.
    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        let mut all = Vec::new();
        self.for_each(|partition| all.push(partition.clone()));
        all
    }
}
