//! Finds a partition: on this node, on another, or nowhere.

use std::sync::Arc;

use arc_swap::Guard;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::metadata::image::Topic;
use crate::reconciler::metadata_cache::Metadata;
use crate::store::partition::{Partition, Topics};
use crate::transport::Leaders;

/// A topic, as a client names it.
#[derive(Debug, Clone, Copy)]
pub enum TopicKey<'a> {
    /// By name.
    Name(&'a str),
    /// By id.
    Id(Uuid),
}

/// Where a partition is.
#[derive(Debug, Clone, Copy)]
pub enum Located<'a> {
    /// This node has a replica. Whether that leads, the partition says.
    Here(&'a Arc<Partition>),
    /// Other nodes have it, one of which leads if that is known; or this one of several is only about to open its replica.
    Elsewhere(Option<Leader>),
    /// The topic has no such partition, or, where this node is alone, it is only being opened.
    NoPartition,
    /// There is no such topic; where this node is alone, it may also be only being made, or deleted.
    NoTopic,
}

/// Who is to be asked for a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The `node.id`; the image has the node's addresses.
    pub node_id: i32,
    /// Its epoch.
    pub epoch: i32,
}

/// Finds partitions as of one moment.
pub struct Locator<'a> {
    pub(crate) topics: Guard<Arc<Topics>>,
    pub(crate) metadata: &'a Metadata,
    pub(crate) node_id: i32,
    /// What the leaders of partitions have told, where there are several nodes.
    pub(crate) leaders: Option<&'a Leaders>,
}

impl Locator<'_> {
    /// Where the partition is.
    pub fn find(&self, topic: TopicKey<'_>, index: i32) -> Located<'_> {
        let local = match topic {
            TopicKey::Name(name) => self.topics.by_name(name),
            TopicKey::Id(id) => self.topics.by_id(id),
        };
        if let Some(partition) = local.and_then(|topic| topic.partitions.get(&index)) {
            return Located::Here(partition);
        }
        let image = self.metadata.image();
        let known = match topic {
            TopicKey::Name(name) => image.topic(name),
            TopicKey::Id(id) => image.topic_by_id(id),
        };
        match known.and_then(|known| self.leader_elsewhere(known, index)) {
            Some(leader) => Located::Elsewhere(leader),
            None if local.is_some() || (self.leaders.is_some() && known.is_some()) => Located::NoPartition,
            None => Located::NoTopic,
        }
    }

    /// Who leads a partition that the metadata has and this node does not, if that is known.
    fn leader_elsewhere(&self, topic: &Topic, index: i32) -> Option<Option<Leader>> {
        let partition = topic.partition(index)?;
        let Some(leaders) = self.leaders else {
            let recorded = Leader {
                node_id: partition.leader,
                epoch: partition.leader_epoch,
            };
            let is_elsewhere = !partition.replicas.contains(&self.node_id);
            return is_elsewhere.then_some(Some(recorded).filter(|leader| leader.node_id >= 0));
        };
        let group = GroupId {
            topic_id: topic.id,
            partition: index,
        };
        let known = leaders.of(group).filter(|known| known.node_id != self.node_id);
        Some(known.map(|known| Leader {
            node_id: known.node_id,
            epoch: known.epoch,
        }))
    }
}

impl<'a> Located<'a> {
    /// Whether there is such a partition, here or elsewhere.
    pub fn exists(self) -> bool {
        matches!(self, Located::Here(_) | Located::Elsewhere(_))
    }

    /// Who leads it, if that is known: this node or another.
    pub fn leader(self) -> Option<Leader> {
        match self {
            Located::Here(partition) => {
                let (node_id, epoch) = partition.known_leader()?;
                Some(Leader { node_id, epoch })
            }
            Located::Elsewhere(leader) => leader,
            Located::NoPartition | Located::NoTopic => None,
        }
    }

    /// The partition, if it is here.
    pub fn here(self) -> Option<&'a Arc<Partition>> {
        match self {
            Located::Here(partition) => Some(partition),
            _ => None,
        }
    }
}
