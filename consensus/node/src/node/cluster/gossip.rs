//! Gossip about nodes that this node cannot reach. It is used only to direct clients: whether a node may be stopped, replaced or
//! removed depends on direct heartbeats alone.

use crate::node::Node;
use crate::transport::LeaderReport;

/// So long it counts that a third node hears one.
const VOUCHED_MS: u64 = 3_000;

impl Node {
    /// The other brokers: those that are heard here, and those that are not.
    pub fn heard_and_unheard(&self) -> (Vec<i32>, Vec<i32>) {
        let image = self.image();
        let others = image
            .brokers()
            .filter(|it| it.id != self.meta.node_id && it.has_registered());
        others.map(|it| it.id).partition(|id| self.hears(*id))
    }

    /// What another node leads, if it is heard here.
    pub fn led_by(&self, node_id: i32) -> Option<Vec<LeaderReport>> {
        self.hears(node_id).then(|| self.peers.leaders().led_by(node_id))
    }

    /// A third node hears this one, and has been told that it leads these.
    pub fn hear_of(&self, node_id: i32, mut led: Vec<LeaderReport>) {
        // What it has said itself meanwhile is newer.
        if self.hears(node_id) {
            return;
        }
        let image = self.image();
        led.retain(|it| image.partition(it.group).is_some());
        self.peers.leaders().told(node_id, led);
        self.sessions.vouch_for(node_id, self.context.clock.monotonic_ms());
    }

    /// Whether a node is heard, here or by a third one. Clients may need it then, though the controller has fenced it.
    pub fn is_known_to_run(&self, node_id: i32) -> bool {
        self.hears(node_id) || self.is_vouched_for(node_id)
    }

    /// Whether a node's process has ended, and no successor is known. That is seen long before the controller fences it.
    pub fn has_stopped(&self, node_id: i32) -> bool {
        self.sessions.has_died(node_id) && !self.peers.connected().contains(&node_id) && !self.is_vouched_for(node_id)
    }

    pub(super) fn is_vouched_for(&self, node_id: i32) -> bool {
        let now_ms = self.context.clock.monotonic_ms();
        self.sessions.is_vouched_for(node_id, VOUCHED_MS, now_ms)
    }

    fn hears(&self, node_id: i32) -> bool {
        self.lives(node_id) && !self.sessions.has_died(node_id)
    }
}
