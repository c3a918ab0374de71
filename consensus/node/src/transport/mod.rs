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

pub(crate) use frame::OutboundFrame;
pub use frame::{Frame, LENGTH, LeaderReport, MAX_FRAME, OfflineReplica};
pub use leaders::{KnownLeader, Leaders};
pub use outbox::{Courier, Outbox};
pub use snapshot_manifest::Manifest;
pub(crate) use stopping::STOPPING;

/// So long it counts that a node has said so.
const TOLD_MS: u64 = 3_000;

/// What a node knows of the others.
#[derive(Debug, Default)]
pub struct Peers {
    /// The ways to those that are connected.
    outboxes: ArcSwap<BTreeMap<i32, Arc<Outbox>>>,
    /// For each node that is not reached directly, the node that relays.
    relays: Mutex<BTreeMap<i32, i32>>,
    leaders: Leaders,
    pub(crate) backlog: backlog::Backlog,
    pub(crate) full_disks: FullDisks,
    pub(crate) stopping: stopping::StoppingNodes,
}

impl Peers {
    /// A way to this node, in place of the one that there was.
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

    /// This way is gone.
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

    /// Takes what a member of a group has to say to others. Under the replica's lock, so that its messages keep their order;
    /// they leave with [`Peers::dispatch`].
    pub(crate) fn post(&self, group: GroupId, messages: Vec<Outbound>) {
        let outboxes = self.outboxes.load();
        for message in messages {
            let outbox = node_of(message.to()).and_then(|node_id| outboxes.get(&node_id));
            if let Some(outbox) = outbox {
                outbox.push_raft(group, message);
            }
        }
    }

    /// Does something for each node that is connected.
    pub(crate) fn each(&self, mut act: impl FnMut(i32, &Outbox)) {
        let outboxes = self.outboxes.load();
        outboxes.iter().for_each(|(node_id, outbox)| act(*node_id, outbox));
    }

    /// Calls `act` with the node's outbox, if the node is connected.
    pub(crate) fn with_outbox(&self, node_id: i32, act: impl FnOnce(&Outbox)) {
        if let Some(outbox) = self.outboxes.load().get(&node_id) {
            act(outbox);
        }
    }

    /// The nodes that are connected.
    pub fn connected(&self) -> Vec<i32> {
        self.outboxes.load().keys().copied().collect()
    }

    /// The node through which connections to `node_id` go, if they are not direct.
    pub fn relay_to(&self, node_id: i32) -> Option<i32> {
        self.relays.lock().get(&node_id).copied()
    }

    /// Records that route.
    pub fn set_relay(&self, node_id: i32, relay: Option<i32>) {
        match relay {
            Some(relay) => self.relays.lock().insert(node_id, relay),
            None => self.relays.lock().remove(&node_id),
        };
    }

    /// Who leads the partitions, as the leaders say.
    pub fn leaders(&self) -> &Leaders {
        &self.leaders
    }
}

/// When each node has last said that it takes no records, on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct FullDisks(Mutex<BTreeMap<i32, u64>>);

impl FullDisks {
    pub(crate) fn told(&self, node_id: i32, now_ms: u64) {
        self.0.lock().insert(node_id, now_ms);
    }

    /// Whether this node is to be given nothing to lead.
    pub(crate) fn has(&self, node_id: i32, now_ms: u64) -> bool {
        self.0
            .lock()
            .get(&node_id)
            .is_some_and(|told_ms| now_ms < told_ms + TOLD_MS)
    }
}
