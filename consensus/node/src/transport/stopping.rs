//! Which nodes have announced an orderly stop: see [`two_voters`](crate::node::cluster::two_voters).

use std::sync::atomic::{AtomicBool, Ordering};

use crate::base::last_seen::LastSeen;

/// In place of a node id in [`Frame::TransferLeadership`](super::Frame::TransferLeadership): the sender is stopping. Sent at every tick.
pub(crate) const STOPPING_SENTINEL: i32 = -1;
/// A node counts as stopping for this long after its last announcement.
const ANNOUNCEMENT_TTL_MS: u64 = 1_000;
/// Covers the election timeout for which a leader may consider a follower responsive after its last response.
const LAST_RESPONSE_GRACE_MS: u64 = 1_500;

/// Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct StoppingNodes {
    this_node: AtomicBool,
    pub(crate) others: LastSeen<ANNOUNCEMENT_TTL_MS>,
}

impl StoppingNodes {
    pub(crate) fn add_this_node(&self) {
        self.this_node.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_this_node(&self) -> bool {
        self.this_node.load(Ordering::Relaxed)
    }

    /// Whether this node or another one is stopping.
    pub(crate) fn has_any(&self, now_ms: u64) -> bool {
        self.has_this_node() || self.others.contains_any(now_ms)
    }

    /// Whether a leader's observation of a node at `seen_ms` may be of a process that was stopping.
    pub(crate) fn was_stopping(&self, node_id: i32, seen_ms: u64) -> bool {
        let announced_ms = self.others.last_ms(node_id);
        announced_ms.is_some_and(|at| seen_ms < at + LAST_RESPONSE_GRACE_MS)
    }
}
