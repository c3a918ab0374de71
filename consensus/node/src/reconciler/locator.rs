//! Finds a partition: on this node, on another, or nowhere.

use std::sync::Arc;

use arc_swap::Guard;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::metadata::image::Topic;
use crate::reconciler::metadata_cache::Metadata;
use crate::store::partition::{LocalTopic, Partition, Topics};
use crate::transport::Leaders;

/// How a request identifies a topic.
#[derive(Debug, Clone, Copy)]
pub enum TopicKey<'a> {
    Name(&'a str),
    Id(Uuid),
}

/// Where a partition is.
#[derive(Debug, Clone, Copy)]
pub enum Located<'a> {
    /// This node has a replica, which may or may not be the leader.
    Here(&'a Arc<Partition>),
    /// Other nodes host the partition, or this cluster node has not opened its replica yet. Has the leader, if known.
    Elsewhere(Option<Leader>),
    /// The topic has no such partition. On a standalone node, the partition may also still be opening.
    NoPartition,
    /// The topic does not exist. On a standalone node, its creation or deletion may also be in progress.
    NoTopic,
}

/// A partition's leader and its leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The `node.id`; the image has the node's addresses.
    pub node_id: i32,
    pub epoch: i32,
}

/// Looks up partitions in a snapshot of the topic map.
pub struct Locator<'a> {
    pub(crate) topics: Guard<Arc<Topics>>,
    pub(crate) metadata: &'a Metadata,
    pub(crate) node_id: i32,
    /// The leader reports of all nodes; `None` on a standalone node.
    pub(crate) leaders: Option<&'a Leaders>,
}

impl Locator<'_> {
    /// The partitions of a topic that this node has, if any.
    pub fn local_topic(&self, topic: TopicKey<'_>) -> Option<&Arc<LocalTopic>> {
        match topic {
            TopicKey::Name(name) => self.topics.by_name(name),
            TopicKey::Id(id) => self.topics.by_id(id),
        }
    }

    pub fn find(&self, topic: TopicKey<'_>, index: i32) -> Located<'_> {
        let local = self.local_topic(topic);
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

    /// `Some` if the partition exists on other nodes. The inner value is its leader, if known.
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
        let group = GroupId::new(topic.id, index);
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

    /// The partition's leader, if known.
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

    /// The local replica, if any.
    pub fn here(self) -> Option<&'a Arc<Partition>> {
        match self {
            Located::Here(partition) => Some(partition),
            _ => None,
        }
    }
}
