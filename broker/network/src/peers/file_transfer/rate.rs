//! Rate limits for file transfers. `weir.install.bytes.per.second` applies to all, the rebalance throttle to partitions
//! being moved, and Kafka's `*.replication.throttled.rate` to a topic's throttled replicas
//! (`kafka-reassign-partitions --throttle`). The metadata log is exempt.

use std::io;
use std::time::Instant;

use node::metadata::image::ResourceType;
use node::metadata::rebalance::{is_moving, throttle};
use node::{METADATA_TOPIC_ID, Node};
use parking_lot::Mutex;
use storage::journal::GroupId;

use super::STALL_TIMEOUT;
use crate::peers::Cluster;
use crate::rate_limit::RateLimiter;

/// A throttled transfer runs in full-speed bursts. Large bursts delay clients; small ones cost more round trips.
const BURSTS_PER_SECOND: f64 = 100.0;
const MIN_BURST_BYTES: u64 = 512 << 10;

/// Which end of a transfer this node is.
#[derive(Debug, Clone, Copy)]
pub(super) enum Side {
    Leader,
    Follower,
}

impl Side {
    /// Whether the topic's `*.replication.throttled.replicas` for this side includes the replica on `node_id`.
    pub(super) fn is_replica_throttled(self, node: &Node, group: GroupId, node_id: i32) -> bool {
        let list = match self {
            Side::Leader => "leader.replication.throttled.replicas",
            Side::Follower => "follower.replication.throttled.replicas",
        };
        let image = node.image();
        let topic = image.topic_by_id(group.topic_id);
        let replicas = topic.and_then(|topic| image.overrides(ResourceType::Topic, &topic.name).get(list));
        replicas.is_some_and(|replicas| contains_replica(replicas, group.partition, node_id))
    }
}

/// The rate limiters for all transfers in one direction.
#[derive(Debug)]
pub(super) struct TransferLimiter {
    side: Side,
    all: Mutex<RateLimiter>,
    throttled: Mutex<RateLimiter>,
    rebalancing: Mutex<RateLimiter>,
}

impl TransferLimiter {
    pub(super) fn new(side: Side) -> Self {
        let limiter = || Mutex::new(RateLimiter::new(Instant::now()));
        TransferLimiter {
            side,
            all: limiter(),
            throttled: limiter(),
            rebalancing: limiter(),
        }
    }

    /// Waits for the rate limits, and returns how many of the `wanted` bytes may be transferred. Fails at shutdown, or
    /// once the peer would have timed out.
    pub(super) fn acquire(&self, cluster: &Cluster, group: GroupId, wanted: u64) -> io::Result<u64> {
        let started = Instant::now();
        while !cluster.is_stopping() && started.elapsed() < STALL_TIMEOUT {
            let limits = self.limits(cluster, group);
            let waits = limits
                .iter()
                .filter_map(|(limiter, rate)| limiter.lock().wait(Instant::now(), *rate));
            match waits.max() {
                Some(wait) => cluster.sleep_unless_stopping(wait),
                None => {
                    return Ok(limits.iter().map(|(_, rate)| burst_bytes(*rate)).fold(wanted, u64::min));
                }
            }
        }
        Err(io::Error::other("the node is stopping, or its transfer rate is zero"))
    }

    /// Charges transferred bytes to the limiters.
    pub(super) fn record(&self, cluster: &Cluster, group: GroupId, bytes: u64) {
        for (limiter, _) in self.limits(cluster, group) {
            limiter.lock().add(bytes);
        }
    }

    /// Whether Kafka's replication throttle or a rebalance throttle applies.
    pub(super) fn has_throttle(&self, cluster: &Cluster, group: GroupId) -> bool {
        self.is_throttled(cluster, group) || cluster.node().is_some_and(|node| is_moving(&node.image(), group))
    }

    /// Whether Kafka's replication throttle applies.
    fn is_throttled(&self, cluster: &Cluster, group: GroupId) -> bool {
        cluster
            .node()
            .is_some_and(|node| self.side.is_replica_throttled(&node, group, cluster.node_id))
    }

    /// The limiters that apply to a partition, with their rates in bytes per second.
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
fn burst_bytes(rate: f64) -> u64 {
    RateLimiter::step(rate).min(MIN_BURST_BYTES.max((rate / BURSTS_PER_SECOND) as u64))
}

/// Whether a list of `PARTITION:BROKER` entries, or `*`, includes this replica.
fn contains_replica(list: &str, partition: i32, node_id: i32) -> bool {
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
        assert_eq!(rates.map(burst_bytes), [1, 100, 512 << 10, 2_000_000, 4 << 20]);
    }

    #[test]
    fn replica_list_matches_entries_and_wildcard() {
        assert!(contains_replica("0:1, 2:3", 2, 3) && contains_replica("*", 7, 7));
        assert!(!contains_replica("0:1,2:3", 0, 3) && !contains_replica("", 0, 0) && !contains_replica("12:3", 2, 3));
    }
}
