//! Which node is to be asked for the rows of a topic, where there are several.
//!
//! A node with replicas of all partitions answers any question about the rows. Who writes one asks the node that leads its partition.

use std::collections::BTreeSet;

use model::Result;
use node::metadata::image::{Image, Topic};
use storage::journal::GroupId;

use super::Tables;
use crate::Layout;

/// Who is to be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServedAt {
    /// This node.
    Here,
    /// Another one.
    Node(i32),
    /// Nobody for now: a leader is about to be elected, or too few nodes run.
    Nowhere,
}

impl Tables {
    /// Whether there are other nodes.
    pub fn is_clustered(&self) -> bool {
        self.node.meta().place.is_some()
    }

    /// Who can be asked for any rows of a topic. One that does not exist is nowhere else.
    pub fn read_at(&self, topic: &str) -> ServedAt {
        if !self.is_clustered() {
            return ServedAt::Here;
        }
        let image = self.node.image();
        let Some(known) = image.topic(topic) else {
            return ServedAt::Here;
        };
        let own = self.node.meta().node_id;
        let connected = self.node.peers().connected();
        let leader = self.leader_of(known, 0);
        let is_there = |node: &i32| *node == own || connected.contains(node);
        choose(known, own, leader, is_there)
    }

    /// Who can write the row of this key.
    pub fn written_at(&self, topic: &str, key: &[u8]) -> Result<ServedAt> {
        if !self.is_clustered() {
            return Ok(ServedAt::Here);
        }
        let image = self.node.image();
        let Some(known) = image.topic(topic) else {
            return Ok(ServedAt::Here);
        };
        Ok(self.led_at(known, partition_of(&image, known, key)?))
    }

    /// Who can read and write these rows together. A search of a topic has no key. `None`: they [lie apart](Tables::lie_apart).
    pub fn written_together_at<'r>(
        &self,
        rows: impl Iterator<Item = (&'r str, Option<&'r [u8]>)>,
    ) -> Result<Option<ServedAt>> {
        if !self.is_clustered() {
            return Ok(Some(ServedAt::Here));
        }
        let image = self.node.image();
        let mut places = BTreeSet::new();
        for (name, key) in rows {
            let known = image.topic(name);
            match (known, key) {
                (Some(known), Some(key)) => _ = places.insert((name, partition_of(&image, known, key)?)),
                (Some(known), None) => places.extend((0..known.partitions.len() as i32).map(|it| (name, it))),
                (None, _) => _ = places.insert((name, 0)),
            }
        }
        Ok(match places.first() {
            _ if places.len() > 1 => None,
            Some((name, partition)) => Some(
                image
                    .topic(name)
                    .map_or(ServedAt::Here, |known| self.led_at(known, *partition)),
            ),
            None => Some(ServedAt::Here),
        })
    }

    /// Whether these rows lie in several partitions of a cluster. Any node can have their leaders read and write them together.
    pub fn lie_apart<'r>(&self, rows: impl Iterator<Item = (&'r str, Option<&'r [u8]>)>) -> bool {
        self.written_together_at(rows) == Ok(None)
    }

    /// The node that leads a partition, as far as is known here.
    pub(crate) fn leader(&self, id: GroupId) -> Option<i32> {
        self.leader_of(self.node.image().topic_by_id(id.topic_id)?, id.partition)
    }

    /// Who leads the first partition: he also knows how far its unique indexes are.
    pub fn led_at_first(&self, topic: &str) -> ServedAt {
        match self.node.image().topic(topic) {
            Some(known) if self.is_clustered() => self.led_at(known, 0),
            _ => ServedAt::Here,
        }
    }

    fn led_at(&self, topic: &Topic, partition: i32) -> ServedAt {
        match self.leader_of(topic, partition) {
            Some(leader) if leader == self.node.meta().node_id => ServedAt::Here,
            Some(leader) => ServedAt::Node(leader),
            None => ServedAt::Nowhere,
        }
    }

    /// The node that leads a partition, if one does.
    fn leader_of(&self, topic: &Topic, partition: i32) -> Option<i32> {
        if let Some(here) = self.node.topics().partition_by_id(topic.id, partition) {
            let alone = (!here.has_company()).then(|| self.node.meta().node_id);
            let known = || here.known_leader().map(|(leader, _)| leader);
            let told = || here.led_elsewhere().map(|known| known.node_id);
            return alone.or_else(known).or_else(told);
        }
        let group = GroupId {
            topic_id: topic.id,
            partition,
        };
        let told = self.node.peers().leaders().of(group).map(|known| known.node_id);
        // Before anybody has told it: the one that is to lead.
        told.or_else(|| topic.partition(partition)?.replicas.first().copied())
    }
}

impl ServedAt {
    /// The other node, if it is one.
    pub fn node(self) -> Option<i32> {
        match self {
            ServedAt::Node(node) => Some(node),
            ServedAt::Here | ServedAt::Nowhere => None,
        }
    }
}

/// The partition that has the row of a key.
fn partition_of(image: &Image, topic: &Topic, key: &[u8]) -> Result<i32> {
    if topic.partitions.len() == 1 {
        return Ok(0);
    }
    let layout = Layout::of(image, &topic.name);
    Ok(layout.partition(&layout.keys.stored(key)?))
}

/// A node that has all partitions: this one, the leader of the first, or any that is there.
fn choose(topic: &Topic, own: i32, leader: Option<i32>, is_there: impl Fn(&i32) -> bool) -> ServedAt {
    let has_all = |node: &i32| {
        let mut partitions = topic.partitions.iter();
        // One that is only being added may lack nearly everything.
        partitions.all(|it| it.replicas.contains(node) && !it.adding_replicas.contains(node))
    };
    if has_all(&own) {
        return ServedAt::Here;
    }
    let any = topic.partitions.first().map_or(&[][..], |first| &first.replicas);
    let mut known = leader.iter().chain(any).filter(|node| is_there(node));
    match known.find(|node| has_all(node)) {
        Some(node) => ServedAt::Node(*node),
        None => ServedAt::Nowhere,
    }
}

#[cfg(test)]
mod tests {
    use node::metadata::image::Partition;
    use uuid::Uuid;

    use super::*;

    fn topic(replicas: &[&[i32]]) -> Topic {
        let partitions = replicas.iter().map(|nodes| Partition::created(nodes, nodes));
        Topic {
            name: "users".into(),
            id: Uuid::from_u128(7),
            partitions: partitions.collect(),
        }
    }

    #[test]
    fn who_has_all_partitions_is_asked() {
        let spread = topic(&[&[1, 2], &[2, 3]]);
        let all = |_: &i32| true;
        assert_eq!(choose(&spread, 2, Some(1), all), ServedAt::Here);
        assert_eq!(choose(&spread, 3, Some(1), all), ServedAt::Node(2));
        assert_eq!(choose(&spread, 3, Some(2), all), ServedAt::Node(2));
        assert_eq!(choose(&spread, 1, None, |node| *node != 2), ServedAt::Nowhere);
        assert_eq!(choose(&topic(&[&[1], &[2]]), 3, Some(1), all), ServedAt::Nowhere);
    }
}
