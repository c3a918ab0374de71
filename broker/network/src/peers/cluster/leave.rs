//! Node shutdown, and when peers drop the node from Metadata responses.
//!
//! After a graceful shutdown a node disappears from Metadata immediately. A crashed leader stays until it is fenced, as
//! in Kafka: librdkafka's `send_offsets_to_transaction` can hang if its coordinator disappears while it looks for the
//! next one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread::sleep;
use std::time::{Duration, Instant};

use node::Node;
use storage::journal::GroupId;
use uuid::Uuid;

use super::{Cluster, spawn};
use crate::peers::call::{PeerRequest, PeerResponse};

/// How long shutdown waits for new leaders, and for peers to close their streams.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);
const LEAVE_POLL: Duration = Duration::from_millis(5);
/// How long to wait for peers to acknowledge the shutdown.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for peers to redial and find the port closed.
const REDIAL_TIME: Duration = Duration::from_millis(100);

/// Tracks which peers stopped gracefully and which crashed.
#[derive(Debug, Default)]
pub(super) struct Departures {
    /// Each node's latest incarnation that announced a shutdown.
    announced: BTreeMap<i32, Uuid>,
    /// Nodes that crashed while leading a partition that can fail over.
    crashed_leaders: BTreeSet<i32>,
}

impl Cluster {
    /// Whether a broker has stopped and can be dropped from Metadata before it is fenced.
    pub fn has_left(&self, node_id: i32) -> bool {
        self.node().is_some_and(|node| node.has_stopped(node_id))
            && !self.departures.lock().crashed_leaders.contains(&node_id)
    }

    /// Whether this incarnation of a peer announced a graceful shutdown.
    pub(in crate::peers) fn has_announced_stop(&self, peer: i32, incarnation: Uuid) -> bool {
        self.departures.lock().announced.get(&peer) == Some(&incarnation)
    }

    /// Records that a peer's process has exited.
    pub(in crate::peers) fn record_exit(&self, node: &Node, peer: i32, incarnation: Uuid) {
        let crashed_as_leader = leads_replicated_partition(node, peer) && !self.has_announced_stop(peer, incarnation);
        let mut departures = self.departures.lock();
        match crashed_as_leader {
            true => departures.crashed_leaders.insert(peer),
            false => departures.crashed_leaders.remove(&peer),
        };
    }

    /// Handles [`PeerRequest::Stopping`].
    pub(super) fn handle_stopping(&self, node_id: i32, incarnation: Uuid) -> PeerResponse {
        if self.address_of(node_id).is_some() {
            self.departures.lock().announced.insert(node_id, incarnation);
        }
        PeerResponse::Done { applied: 0 }
    }

    /// Announces a graceful shutdown to the peers, then calls [`Self::end`].
    pub fn leave(self: &Arc<Self>) {
        if let Some(node) = self.node() {
            // New leaders announce themselves at their next tick. Until then clients would find no leader.
            wait_until(|| !leads_replicated_partition(&node, self.node_id));
            self.announce_stop(&node);
        }
        self.end();
    }

    /// Closes outgoing peer connections and refuses new ones, so that peers consider this node stopped and drop it from
    /// Metadata. Gives them time to do so before the process exits.
    pub fn end(&self) {
        self.stopping.store(true, Ordering::Release);
        self.stop_signal.1.notify_all();
        self.peer_port.interrupt();
        let Some(node) = self.node() else { return };
        let peers = node.peers().connected();
        peers.iter().for_each(|peer| node.suspect_peer(*peer));
        // Each peer closes its own stream and redials.
        wait_until(|| !peers.iter().any(|peer| self.streams.is_alive(*peer)));
        sleep(REDIAL_TIME);
    }

    /// Best effort: a peer that misses this treats the shutdown as a crash.
    fn announce_stop(self: &Arc<Self>, node: &Node) {
        let (pending, all_done) = mpsc::channel::<()>();
        for peer in node.peers().connected() {
            let (cluster, pending) = (self.clone(), pending.clone());
            _ = spawn("weir-leave", move || {
                let (node_id, life) = (cluster.node_id, cluster.incarnation);
                _ = cluster.call(peer, &PeerRequest::Stopping { node_id, life }, ANNOUNCE_TIMEOUT);
                drop(pending);
            });
        }
        drop(pending);
        _ = all_done.recv_timeout(ANNOUNCE_TIMEOUT);
    }
}

/// Whether a node is the known leader of a partition that keeps a quorum without it.
fn leads_replicated_partition(node: &Node, node_id: i32) -> bool {
    let leads = |topic_id, partition| {
        let known = node.peers().leaders().of(GroupId { topic_id, partition });
        known.is_some_and(|it| it.node_id == node_id)
    };
    node.image().topics().any(|topic| {
        let mut partitions = topic.partitions.iter().zip(0..);
        partitions.any(|(it, index)| it.replicas.len() > 2 && leads(topic.id, index))
    })
}

fn wait_until(is_done: impl Fn() -> bool) {
    let started = Instant::now();
    while !is_done() && started.elapsed() < LEAVE_TIMEOUT {
        sleep(LEAVE_POLL);
    }
}
