//! How fast files go between nodes: all of them by `weir.install.bytes.per.second`, those that a rebalance moves by its throttle,
//! and those of the replicas that a topic names by Kafka's `*.replication.throttled.rate`, as `kafka-reassign-partitions --throttle`
//! sets them. The metadata log is exempt.

use std::io;
use std::time::Instant;

use node::metadata::image::ResourceType;
use node::metadata::rebalance::{is_moving, throttle};
use node::{METADATA_TOPIC_ID, Node};
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::PATIENCE;
use crate::peers::Cluster;
use crate::rate_limit::RateLimiter;

/// A burst goes at full speed and delays clients, so it is a hundredth of a second's bytes. But each one costs a round trip.
const BURSTS_PER_SECOND: f64 = 100.0;
const MIN_BURST_BYTES: u64 = 512 << 10;

/// Which end of a transfer this node is.
#[derive(Debug, Clone, Copy)]
pub(super) enum Side {
    Leader,
    Follower,
}

impl Side {
    /// Whether the partition's topic names the replica of this node among those that are throttled on this side.
    pub(super) fn throttles(self, node: &Node, group: GroupId, node_id: i32) -> bool {
        let list = match self {
            Side::Leader => "leader.replication.throttled.replicas",
            Side::Follower => "follower.replication.throttled.replicas",
        };
        let image = node.image();
        let topic = image.topic_by_id(group.topic_id);
        let replicas = topic.and_then(|topic| image.overrides(ResourceType::Topic, &topic.name).get(list));
        replicas.is_some_and(|replicas| names(replicas, group.partition, node_id))
    }
}

/// Of all transfers in one direction.
#[derive(Debug)]
pub(super) struct Rate {
    side: Side,
    all: Mutex<RateLimiter>,
    throttled: Mutex<RateLimiter>,
    rebalancing: Mutex<RateLimiter>,
}

impl Rate {
    pub(super) fn new(side: Side) -> Self {
        let pace = || Mutex::new(RateLimiter::new(Instant::now()));
        Rate {
            side,
            all: pace(),
            throttled: pace(),
            rebalancing: pace(),
        }
    }

    /// Waits until bytes of a partition may go; how many of those that are wanted. An error when the cluster is left, or the
    /// other side has given up.
    pub(super) fn allow(&self, cluster: &Cluster, group: GroupId, wanted: u64) -> io::Result<u64> {
        let begun = Instant::now();
        while !cluster.is_ending() && begun.elapsed() < PATIENCE {
            let limits = self.limits(cluster, group);
            let waits = limits
                .iter()
                .filter_map(|(pace, rate)| pace.lock().wait(Instant::now(), *rate));
            match waits.max() {
                Some(wait) => cluster.pause(wait),
                None => {
                    return Ok(limits.iter().map(|(_, rate)| burst(*rate)).fold(wanted, u64::min));
                }
            }
        }
        Err(io::Error::other("the node is stopping, or its transfer rate is zero"))
    }

    /// So many go.
    pub(super) fn count(&self, cluster: &Cluster, group: GroupId, bytes: u64) {
        for (pace, _) in self.limits(cluster, group) {
            pace.lock().add(bytes);
        }
    }

    /// Whether Kafka's rate, or that of a rebalance, holds for a partition.
    pub(super) fn has_throttle(&self, cluster: &Cluster, group: GroupId) -> bool {
        self.is_throttled(cluster, group) || cluster.node().is_some_and(|node| is_moving(&node.image(), group))
    }

    /// Whether Kafka's rate holds for a partition.
    fn is_throttled(&self, cluster: &Cluster, group: GroupId) -> bool {
        cluster
            .node()
            .is_some_and(|node| self.side.throttles(&node, group, cluster.node_id))
    }

    /// Those that hold for a partition now, with their bytes a second.
    fn limits(&self, cluster: &Cluster, group: GroupId) -> Vec<(&Mutex<RateLimiter>, f64)> {
        if group.topic_id == METADATA_TOPIC_ID {
            return Vec::new();
        }
        let rates = cluster.transfer_rates();
        let rate = match self.side {
            Side::Leader => rates.throttled_leader,
            Side::Follower => rates.throttled_follower,
        };
        let throttled = self
            .is_throttled(cluster, group)
            .then_some((&self.throttled, rate as f64));
        let default = || cluster.rebalance_settings().bytes_per_second;
        let rebalancing = cluster.node().and_then(|node| throttle(&node.image(), group, default));
        let rebalancing = rebalancing.map(|rate| (&self.rebalancing, rate as f64));
        let all = (&self.all, rates.all as f64);
        [Some(all), throttled, rebalancing].into_iter().flatten().collect()
    }
}

/// The bytes of one request at `rate` bytes a second.
fn burst(rate: f64) -> u64 {
    RateLimiter::step(rate).min(MIN_BURST_BYTES.max((rate / BURSTS_PER_SECOND) as u64))
}

/// Whether a list of `PARTITION:BROKER`, or `*`, has this replica.
fn names(list: &str, partition: i32, node_id: i32) -> bool {
    list.split(',').map(str::trim).any(|entry| match entry.split_once(':') {
        Some((index, node)) => (index.parse(), node.parse()) == (Ok(partition), Ok(node_id)),
        None => entry == "*",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttled_transfers_go_in_small_bursts() {
        let rates = [0.0, 1_000.0, (50 << 20) as f64, 2e8, f64::INFINITY];
        assert_eq!(rates.map(burst), [1, 100, 512 << 10, 2_000_000, 4 << 20]);
    }

    #[test]
    fn a_list_names_replicas_or_all() {
        assert!(names("0:1, 2:3", 2, 3) && names("*", 7, 7));
        assert!(!names("0:1,2:3", 0, 3) && !names("", 0, 0) && !names("12:3", 2, 3));
    }
}
