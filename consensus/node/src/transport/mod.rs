//! Messages between nodes, without sockets: their frames, the outbox for each peer, and the leaders that peers have reported.
//!
//! A standalone node has no peers and pays nothing for this.

mod backlog;
pub(crate) mod clock_report;
mod dispatch;
mod frame;
pub(crate) mod heartbeats;
mod leaders;
mod outbox;
pub(crate) mod remote_states;
mod snapshot_manifest;
mod stopping;

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use consensus::{Outbound, node_of};
use parking_lot::Mutex;
use storage::journal::GroupId;

use crate::base::last_seen::LastSeen;
pub(crate) use frame::OutboundFrame;
pub use frame::{Frame, LENGTH, LeaderReport, MAX_FRAME, OfflineReplica};
pub use leaders::{KnownLeader, Leaders};
pub use outbox::{InlineSender, Outbox};
pub use snapshot_manifest::Manifest;
pub(crate) use stopping::STOPPING_SENTINEL;

/// How long a peer's disk-full report stays valid.
const FULL_DISK_TTL_MS: u64 = 3_000;

/// This node's connections to its peers, and the state that they have reported.
#[derive(Debug, Default)]
pub struct Peers {
    /// The outbox of each connected peer.
    outboxes: ArcSwap<BTreeMap<i32, Arc<Outbox>>>,
    /// For each node that is not reached directly, the node that relays.
    relays: Mutex<BTreeMap<i32, i32>>,
    leaders: Leaders,
    pub(crate) backlog: backlog::Backlog,
    /// The nodes that recently reported a full disk, and so should get no leaderships.
    pub(crate) full_disks: LastSeen<FULL_DISK_TTL_MS>,
    pub(crate) stopping: stopping::StoppingNodes,
}

impl Peers {
    /// Creates an outbox for a peer, closing any previous one.
    pub(crate) fn connect(&self, node_id: i32) -> Arc<Outbox> {
        let outbox = Arc::<Outbox>::default();
        let before = self.outboxes.rcu(|known| {
            let mut known = BTreeMap::clone(known);
            known.insert(node_id, outbox.clone());
            known
        });
        if let Some(before) = before.get(&node_id) {
            before.close();
        }
        outbox
    }

    /// Closes an outbox, and removes it unless a newer one has replaced it.
    pub(crate) fn disconnect(&self, node_id: i32, outbox: &Arc<Outbox>) {
        outbox.close();
        self.outboxes.rcu(|known| {
            let mut known = BTreeMap::clone(known);
            if known.get(&node_id).is_some_and(|it| Arc::ptr_eq(it, outbox)) {
                known.remove(&node_id);
            }
            known
        });
    }

    /// Queues a replica's outbound messages until [`Peers::dispatch`]. Call under the replica lock, to keep order.
    pub(crate) fn enqueue(&self, group: GroupId, messages: Vec<Outbound>) {
        let outboxes = self.outboxes.load();
        for message in messages {
            let outbox = node_of(message.to()).and_then(|node_id| outboxes.get(&node_id));
            if let Some(outbox) = outbox {
                outbox.push_raft(group, message);
            }
        }
    }

    /// Visits the outbox of each connected peer.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(&Outbox)) {
        self.outboxes.load().values().for_each(|outbox| visit(outbox));
    }

    /// Calls `act` with the node's outbox, if the node is connected.
    pub(crate) fn with_outbox(&self, node_id: i32, act: impl FnOnce(&Outbox)) {
        if let Some(outbox) = self.outboxes.load().get(&node_id) {
            act(outbox);
        }
    }

    /// Queues a frame for a node, if it is connected.
    pub(crate) fn send(&self, node_id: i32, frame: OutboundFrame) {
        self.with_outbox(node_id, |outbox| outbox.push(frame));
    }

    /// The nodes that are connected.
    pub fn connected(&self) -> Vec<i32> {
        self.outboxes.load().keys().copied().collect()
    }

    /// The node through which connections to `node_id` go, if they are not direct.
    pub fn relay_to(&self, node_id: i32) -> Option<i32> {
        self.relays.lock().get(&node_id).copied()
    }

    /// Sets or clears the relay for connections to `node_id`.
    pub fn set_relay(&self, node_id: i32, relay: Option<i32>) {
        match relay {
            Some(relay) => self.relays.lock().insert(node_id, relay),
            None => self.relays.lock().remove(&node_id),
        };
    }

    /// The partition leaders, as reported by the leaders themselves.
    pub fn leaders(&self) -> &Leaders {
        &self.leaders
    }
}
