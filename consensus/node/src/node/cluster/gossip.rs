//! Gossip about nodes that this node cannot reach. It is used only to direct clients: whether a node may be stopped, replaced or
//! removed depends on direct heartbeats alone.

use crate::node::Node;
use crate::transport::LeaderReport;

impl Node {
    /// Splits the other brokers into those with and without a recent heartbeat.
    pub fn split_by_liveness(&self) -> (Vec<i32>, Vec<i32>) {
        let image = self.image();
        let others = image
            .brokers()
            .filter(|it| it.id != self.meta.node_id && it.has_registered());
        others.map(|it| it.id).partition(|id| self.is_reachable(*id))
    }

    /// The partitions that another node leads; `None` if it is unreachable.
    pub fn led_by(&self, node_id: i32) -> Option<Vec<LeaderReport>> {
        self.is_reachable(node_id).then(|| self.peers.leaders().led_by(node_id))
    }

    /// Records a third node's report that `node_id` is alive and leads these partitions.
    pub fn record_gossip(&self, node_id: i32, mut reports: Vec<LeaderReport>) {
        // Direct reports are newer than gossip.
        if self.is_reachable(node_id) {
            return;
        }
        let image = self.image();
        reports.retain(|it| image.partition(it.group).is_some());
        self.peers.leaders().record(node_id, reports);
        self.sessions.gossip.record(node_id, self.context.clock.monotonic_ms());
    }

    /// Whether a node is alive according to heartbeats or gossip. If so, clients may need it even if it is fenced.
    pub fn is_known_alive(&self, node_id: i32) -> bool {
        self.is_reachable(node_id) || self.is_alive_by_gossip(node_id)
    }

    /// Whether a node's process has exited and not restarted. This is detected long before the controller fences it.
    pub fn has_stopped(&self, node_id: i32) -> bool {
        self.sessions.has_exited(node_id)
            && !self.peers.connected().contains(&node_id)
            && !self.is_alive_by_gossip(node_id)
    }

    pub(super) fn is_alive_by_gossip(&self, node_id: i32) -> bool {
        let now_ms = self.context.clock.monotonic_ms();
        self.sessions.gossip.contains(node_id, now_ms)
    }

    pub(super) fn is_reachable(&self, node_id: i32) -> bool {
        self.is_alive(node_id) && !self.sessions.has_exited(node_id)
    }
}
