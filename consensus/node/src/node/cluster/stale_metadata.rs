//! A node that is cut off from the controller while the rest of the cluster goes on.
//!
//! Its metadata is *stale* if its [lease](crate::base::metadata_lease) has expired and a reachable node has applied
//! more. It then transfers its leaderships to such nodes, and rejects writes to compacted topics, which may have gained
//! a unique index. If the controller quorum itself is down, no node gets ahead, and partitions keep serving.

use std::sync::atomic::Ordering;

use tokio::sync::oneshot;

use crate::base::metadata_lease::MetadataSource;
use crate::metadata::topic_name::is_internal_topic;
use crate::node::Node;
use crate::store::partition::Partition;

impl Node {
    /// Whether this node had every acknowledged metadata change within the last [`METADATA_LEASE_MS`](crate::METADATA_LEASE_MS).
    pub fn is_metadata_confirmed(&self) -> bool {
        self.meta.place.is_none() || self.context.lease.is_valid(self.context.clock.monotonic_ms())
    }

    /// Whether this node is known to lack committed metadata, and cannot get it.
    #[inline]
    pub fn is_metadata_stale(&self) -> bool {
        self.is_stale.load(Ordering::Relaxed)
    }

    /// Whether an append must wait for current metadata, or for another leader.
    pub(crate) fn is_too_stale_for(&self, partition: &Partition) -> bool {
        self.is_metadata_stale() && partition.settings().log.compact && !is_internal_topic(&partition.topic)
    }

    /// Runs on the tick thread, which never blocks on disk I/O.
    pub(super) fn check_staleness(&self) {
        let is_stale = !self.is_metadata_confirmed() && !self.nodes_ahead().is_empty();
        match (self.is_stale.swap(is_stale, Ordering::Relaxed), is_stale) {
            (false, true) => {
                tracing::info!("this node's metadata is stale; transferring its leaderships until it has caught up")
            }
            (true, false) => tracing::info!("this node's metadata is no longer stale"),
            _ => {}
        }
    }

    pub(super) fn transfer_leaderships_if_stale(&self) {
        if !self.is_metadata_stale() {
            return;
        }
        let (mut ahead, now_ms) = (self.nodes_ahead(), self.context.clock.monotonic_ms());
        if ahead.is_empty() {
            return;
        }
        let topics = self.hosted.topics.load_full();
        for partition in topics.partitions().filter(|it| it.leader_epoch().is_some()) {
            // Spread the leaderships across the nodes.
            ahead.rotate_left(1);
            _ = ahead.iter().any(|node| partition.transfer_leader(Some(*node), now_ms));
        }
    }

    /// Whether another node has less metadata than this one, while there is no controller to get the rest from.
    pub(super) fn cannot_catch_up(&self, node_id: i32) -> bool {
        let session = self.sessions.of(node_id);
        !self.is_metadata_confirmed() && session.is_some_and(|it| it.applied < self.applied_end())
    }

    /// Whether the controller is gone for longer than an election takes, as far as this node can tell.
    pub fn lacks_controller(&self) -> bool {
        let leader = self.hosted.metadata().known_leader();
        !self.is_metadata_confirmed() && leader.is_none_or(|(leader, _)| !self.is_alive(leader))
    }

    fn nodes_ahead(&self) -> Vec<i32> {
        let mut ahead = self.sessions.nodes_ahead_of(self.applied_end());
        ahead.retain(|node| self.is_alive(*node));
        ahead
    }
}

impl MetadataSource for Node {
    fn read_index(&self) -> Option<oneshot::Receiver<()>> {
        self.hosted.metadata().readable()
    }

    fn committed_end(&self) -> i64 {
        self.hosted.metadata().reader().high_watermark().offset
    }

    fn applied_end(&self) -> i64 {
        *self.metadata.watch_applied_offset().borrow()
    }
}
