//! Node liveness, based on the heartbeat that each node sends once a second.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::voters::QuorumHealth;
use crate::base::last_seen::LastSeen;

/// How long an indirect heartbeat, relayed by a third node, stays valid.
const GOSSIP_TTL_MS: u64 = 3_000;

/// Each node's last heartbeat and applied metadata offset.
#[derive(Debug)]
pub struct Sessions {
    by_node: Mutex<BTreeMap<i32, Session>>,
    /// When a third node last reported each node as alive.
    pub(super) gossip: LastSeen<GOSSIP_TTL_MS>,
    timeout_ms: AtomicU64,
    /// On the controller: how well each node has followed the metadata log.
    pub(super) quorum: QuorumHealth,
}

impl Default for Sessions {
    fn default() -> Self {
        Sessions {
            by_node: Mutex::default(),
            gossip: LastSeen::default(),
            timeout_ms: AtomicU64::new(9_000),
            quorum: QuorumHealth::default(),
        }
    }
}

/// A node's latest heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Session {
    /// The arrival time, on the monotonic clock.
    pub last_contact_ms: u64,
    /// The end offset of the metadata that the node has applied.
    pub applied: i64,
    /// The node's process is known to have exited since then.
    pub has_exited: bool,
}

impl Sessions {
    /// Sets `broker.session.timeout.ms`: the controller fences a broker after this long without a heartbeat.
    pub fn set_timeout(&self, ms: u64) {
        self.timeout_ms.store(ms, Ordering::Relaxed);
    }

    pub(super) fn timeout_ms(&self) -> u64 {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn record_heartbeat(&self, node_id: i32, applied: i64, now_ms: u64) {
        let session = Session {
            last_contact_ms: now_ms,
            applied,
            has_exited: false,
        };
        self.by_node.lock().insert(node_id, session);
    }

    /// Records that a node's process has exited.
    pub(crate) fn mark_dead(&self, node_id: i32) {
        self.by_node.lock().entry(node_id).or_default().has_exited = true;
        self.gossip.remove(node_id);
    }

    pub(crate) fn has_exited(&self, node_id: i32) -> bool {
        self.of(node_id).is_some_and(|session| session.has_exited)
    }

    /// Returns a node's latest heartbeat.
    pub fn of(&self, node_id: i32) -> Option<Session> {
        self.by_node.lock().get(&node_id).copied()
    }

    /// The nodes that have reported a later applied metadata offset.
    pub(super) fn nodes_ahead_of(&self, applied: i64) -> Vec<i32> {
        let sessions = self.by_node.lock();
        let ahead = sessions.iter().filter(|(_, it)| it.applied > applied && !it.has_exited);
        ahead.map(|(node_id, _)| *node_id).collect()
    }

    /// Restarts the nodes' session timers, to give them a grace period under a new controller.
    pub(crate) fn reset(&self, nodes: impl Iterator<Item = i32>, now_ms: u64) {
        let mut sessions = self.by_node.lock();
        for node_id in nodes {
            sessions.entry(node_id).or_default().last_contact_ms = now_ms;
        }
    }

    pub(crate) fn seen_within(&self, node_id: i32, within_ms: u64, now_ms: u64) -> bool {
        self.of(node_id)
            .is_some_and(|session| now_ms < session.last_contact_ms + within_ms)
    }

    /// Whether a node has sent no heartbeat for `timeout_ms`. For an unknown node, the timer starts now.
    pub(crate) fn is_expired(&self, node_id: i32, timeout_ms: u64, now_ms: u64) -> bool {
        let mut sessions = self.by_node.lock();
        let session = sessions.entry(node_id).or_insert(Session {
            last_contact_ms: now_ms,
            ..Session::default()
        });
        now_ms.saturating_sub(session.last_contact_ms) >= timeout_ms
    }
}
