//! Routes a request to a node of the cluster.
//!
//! A read goes to a node with working replicas of the partitions that it touches; if a query finds none, it is gathered from several
//! ([`cover`](super::cover)). A write goes to the leader of its partition.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::Result;
use node::metadata::image::{Image, Topic};
use storage::journal::GroupId;

use super::partitions::{format_partition_names, outage_reason};
use super::{Tables, partitions_of};
use crate::store::Layout;
use crate::table::leader_of;

/// The node that should serve a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    Here,
    /// Another node, by its id.
    Node(i32),
    /// No node is available: an election is in progress, or too few nodes are running.
    Nowhere,
}

impl Tables {
    /// Whether this node is part of a cluster.
    pub fn is_clustered(&self) -> bool {
        self.node.meta().place.is_some()
    }

    /// The node that can read all rows of a topic. For an unknown topic that is this node.
    pub fn read_at(&self, topic: &str) -> Route {
        self.route_read(topic, None)
    }

    /// The node that can read all of these keys.
    pub fn keys_read_at(&self, topic: &str, keys: &[Bytes]) -> Route {
        self.route_read(topic, Some(keys))
    }

    /// The node for a table's statistics: one with all partitions, and if possible [the leader of the first](Tables::led_at_first).
    pub fn stats_at(&self, topic: &str) -> Route {
        let (at, image) = (self.led_at_first(topic), self.node.image());
        let Some(known) = image
            .topic(topic)
            .filter(|_| self.is_clustered() && at != Route::Nowhere)
        else {
            return at;
        };
        let leader = at.node().unwrap_or(self.node.meta().node_id);
        let can_read = self.readable_replica_filter(known);
        match (0..known.partitions.len() as i32).all(|partition| can_read(leader, partition)) {
            true => at,
            false => self.read_at(topic),
        }
    }

    /// Why no node can read these keys, or the whole table if there are none: names the partitions that are missing.
    pub fn unreadable_reason(&self, topic: &str, keys: Option<&[Bytes]>) -> String {
        let image = self.node.image();
        let Some(known) = image.topic(topic) else {
            return format!("table {topic} was just deleted");
        };
        let (own, can_read) = (self.node.meta().node_id, self.readable_replica_filter(known));
        let mut lacking = touched_partitions(&image, known, keys);
        lacking.retain(|partition| !can_read(own, *partition));
        let mut lost = lacking.clone();
        lost.retain(|partition| {
            !replicas(known, *partition)
                .iter()
                .any(|node| can_read(*node, *partition))
        });
        match (&lost[..], &lacking[..]) {
            ([], []) => format!("a partition of {topic} has no leader, or no node responded: retry"),
            ([], _) => format!(
                "the request needs one node with in-sync replicas of all partitions that it reads, and none is available (node {own} \
                 lacks {}): restore the failed node or disk (`weir cluster health`), or read by key",
                format_partition_names(topic, &lacking)
            ),
            _ => no_replica_message(topic, &lost),
        }
    }

    fn route_read(&self, topic: &str, keys: Option<&[Bytes]>) -> Route {
        if !self.is_clustered() {
            return Route::Here;
        }
        let image = self.node.image();
        let Some(known) = image.topic(topic) else {
            return Route::Here;
        };
        let partitions = touched_partitions(&image, known, keys);
        let first = keys.and_then(|keys| partition_of(&image, known, keys.first()?).ok());
        let leader = leader_of(&self.node, known, first.unwrap_or(0));
        let own = self.node.meta().node_id;
        let (can_read, is_working) = (self.readable_replica_filter(known), self.working_replica_filter(known));
        let is_new_and_in_sync = |node, partition| {
            let led = self.node.peers().leaders().of(GroupId::new(known.id, partition));
            led.is_some_and(|led| led.in_sync.contains(&node)) && is_working(node, partition)
        };
        choose_reader_during_reassignment(known, &partitions, own, leader, can_read, is_new_and_in_sync)
    }

    /// Returns a predicate: whether a node has an assigned, working replica of a partition, as far as this node knows.
    pub(super) fn readable_replica_filter(&self, topic: &Topic) -> impl Fn(i32, i32) -> bool {
        let is_working = self.working_replica_filter(topic);
        move |node, partition| is_assigned(topic, node, partition) && is_working(node, partition)
    }

    pub(super) fn working_replica_filter(&self, topic: &Topic) -> impl Fn(i32, i32) -> bool {
        let (own, connected) = (self.node.meta().node_id, self.node.peers().connected());
        move |node, partition| {
            if node == own {
                let replica = self.node.topics().partition_by_id(topic.id, partition);
                return replica.is_some_and(|replica| outage_reason(&replica).is_none());
            }
            let led = self.node.peers().leaders().of(GroupId::new(topic.id, partition));
            let is_in_sync = led.is_none_or(|led| led.in_sync.contains(&node));
            is_in_sync && connected.contains(&node) && self.node.is_known_alive(node)
        }
    }

    /// The node that can write this key: the leader of its partition.
    pub fn written_at(&self, topic: &str, key: &[u8]) -> Result<Route> {
        if !self.is_clustered() {
            return Ok(Route::Here);
        }
        let image = self.node.image();
        let Some(known) = image.topic(topic) else {
            return Ok(Route::Here);
        };
        Ok(self.route_to_leader(known, partition_of(&image, known, key)?))
    }

    /// The node that can read and write these rows atomically. A query is given without a key. `None` if they [span
    /// several partitions](Tables::lie_apart).
    pub fn written_together_at<'r>(
        &self,
        rows: impl Iterator<Item = (&'r str, Option<&'r [u8]>)>,
    ) -> Result<Option<Route>> {
        if !self.is_clustered() {
            return Ok(Some(Route::Here));
        }
        let image = self.node.image();
        let mut partitions = BTreeSet::new();
        for (name, key) in rows {
            let known = image.topic(name);
            match (known, key) {
                (Some(known), Some(key)) => _ = partitions.insert((name, partition_of(&image, known, key)?)),
                (Some(known), None) => partitions.extend((0..known.partitions.len() as i32).map(|it| (name, it))),
                (None, _) => _ = partitions.insert((name, 0)),
            }
        }
        Ok(match partitions.first() {
            _ if partitions.len() > 1 => None,
            Some((name, partition)) => Some(
                image
                    .topic(name)
                    .map_or(Route::Here, |known| self.route_to_leader(known, *partition)),
            ),
            None => Some(Route::Here),
        })
    }

    /// Whether these rows span several partitions of a cluster. Any node can then start the transaction.
    pub fn spans_partitions<'r>(&self, rows: impl Iterator<Item = (&'r str, Option<&'r [u8]>)>) -> bool {
        self.written_together_at(rows) == Ok(None)
    }

    /// The leader of partition 0, which also knows the state of the table's unique indexes.
    pub fn led_at_first(&self, topic: &str) -> Route {
        match self.node.image().topic(topic) {
            Some(known) if self.is_clustered() => self.route_to_leader(known, 0),
            _ => Route::Here,
        }
    }

    fn route_to_leader(&self, topic: &Topic, partition: i32) -> Route {
        match leader_of(&self.node, topic, partition) {
            Some(leader) if leader == self.node.meta().node_id => Route::Here,
            Some(leader) => Route::Node(leader),
            None => Route::Nowhere,
        }
    }
}

impl Route {
    /// The id of the remote node, if any.
    pub fn node(self) -> Option<i32> {
        match self {
            Route::Node(node) => Some(node),
            Route::Here | Route::Nowhere => None,
        }
    }
}

pub(super) fn no_replica_message(topic: &str, partitions: &[i32]) -> String {
    format!(
        "no in-sync replica of {} is available: restore the failed node or disk (`weir cluster health`)",
        format_partition_names(topic, partitions)
    )
}

pub(super) fn partition_of(image: &Image, topic: &Topic, key: &[u8]) -> Result<i32> {
    if topic.partitions.len() == 1 {
        return Ok(0);
    }
    let layout = Layout::of(image, &topic.name);
    Ok(layout.partition(&layout.keys.stored(key)?))
}

/// The partitions of these keys, or all partitions if `keys` is `None`.
fn touched_partitions(image: &Image, topic: &Topic, keys: Option<&[Bytes]>) -> Vec<i32> {
    match keys {
        Some(keys) if topic.partitions.len() > 1 => partitions_of(&Layout::of(image, &topic.name), keys),
        _ => (0..topic.partitions.len() as i32).collect(),
    }
}

pub(super) fn replicas(topic: &Topic, partition: i32) -> &[i32] {
    topic.partition(partition).map_or(&[], |it| &it.replicas)
}

/// A replica that is still being added does not count: it may lack nearly everything.
pub(super) fn is_assigned(topic: &Topic, node: i32, partition: i32) -> bool {
    let known = topic.partition(partition);
    known.is_some_and(|it| it.replicas.contains(&node) && !it.adding_replicas.contains(&node))
}

/// Like [`choose_reader_node`], but falls back to in-sync replicas that are still being added: midway through a
/// reassignment, there may be no node that is assigned all partitions. These replicas are the last resort because their
/// table may not be loaded yet.
fn choose_reader_during_reassignment(
    topic: &Topic,
    partitions: &[i32],
    own: i32,
    leader: Option<i32>,
    can_read: impl Fn(i32, i32) -> bool,
    is_in_sync: impl Fn(i32, i32) -> bool,
) -> Route {
    let is_adding = |node, partition| {
        topic
            .partition(partition)
            .is_some_and(|it| it.adding_replicas.contains(&node))
    };
    match choose_reader_node(topic, partitions, own, leader, &can_read) {
        Route::Nowhere => choose_reader_node(topic, partitions, own, leader, |node, partition| {
            can_read(node, partition) || (is_adding(node, partition) && is_in_sync(node, partition))
        }),
        route => route,
    }
}

/// A node that can read these partitions: this one, or else the leader or another replica.
fn choose_reader_node(
    topic: &Topic,
    partitions: &[i32],
    own: i32,
    leader: Option<i32>,
    can_read: impl Fn(i32, i32) -> bool,
) -> Route {
    let reads = |node: &i32| partitions.iter().all(|partition| can_read(*node, *partition));
    if reads(&own) {
        return Route::Here;
    }
    match leader
        .iter()
        .chain(replicas(topic, partitions[0]))
        .find(|node| reads(node))
    {
        Some(node) => Route::Node(*node),
        // The local replicas are about to open, or can report why they failed.
        None if partitions.iter().all(|it| is_assigned(topic, own, *it)) => Route::Here,
        None => Route::Nowhere,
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

    /// The choice of node `own` if these replicas, by node and partition, have failed.
    fn chosen(topic: &Topic, partitions: &[i32], own: i32, failed: &[(i32, i32)]) -> Route {
        let can_read = |node, partition| is_assigned(topic, node, partition) && !failed.contains(&(node, partition));
        choose_reader_node(topic, partitions, own, Some(1), can_read)
    }

    #[test]
    fn a_query_goes_to_a_node_with_all_partitions() {
        let cluster = topic(&[&[1, 2], &[2, 3]]);
        assert_eq!(chosen(&cluster, &[0, 1], 2, &[]), Route::Here);
        assert_eq!(chosen(&cluster, &[0, 1], 3, &[]), Route::Node(2));
        assert_eq!(chosen(&cluster, &[0, 1], 1, &[(2, 1)]), Route::Nowhere);
        assert_eq!(chosen(&topic(&[&[1], &[2]]), &[0, 1], 3, &[]), Route::Nowhere);
        let together = topic(&[&[1, 2], &[1, 2]]);
        assert_eq!(chosen(&together, &[0, 1], 1, &[(1, 1)]), Route::Node(2));
    }

    #[test]
    fn new_replicas_serve_a_query_only_if_no_node_has_all_partitions_assigned() {
        let route = |second: &[i32], own, in_sync: &[i32]| {
            let mut table = topic(&[&[7, 8, 1], second]);
            table.partitions[0].adding_replicas = [7, 8].into();
            table.partitions[0].removing_replicas = [1].into();
            let can_read = |node, partition| is_assigned(&table, node, partition);
            choose_reader_during_reassignment(&table, &[0, 1], own, Some(1), can_read, |node, _| {
                in_sync.contains(&node)
            })
        };
        assert_eq!(route(&[7, 8], 1, &[8]), Route::Node(8));
        assert_eq!(route(&[7, 8], 8, &[8]), Route::Here);
        assert_eq!(route(&[7, 8], 8, &[]), Route::Nowhere);
        assert_eq!(route(&[1, 8], 8, &[8]), Route::Node(1));
    }

    #[test]
    fn a_read_by_key_needs_only_its_partition() {
        let cluster = topic(&[&[1, 2], &[2, 3]]);
        assert_eq!(chosen(&cluster, &[0], 1, &[]), Route::Here);
        assert_eq!(chosen(&cluster, &[0], 2, &[(2, 1)]), Route::Here);
        assert_eq!(chosen(&cluster, &[0], 3, &[]), Route::Node(1));
        assert_eq!(chosen(&cluster, &[0], 3, &[(1, 0)]), Route::Node(2));
        assert_eq!(chosen(&cluster, &[0], 3, &[(1, 0), (2, 0)]), Route::Nowhere);
    }
}
