//! The response of `GET /cluster`: nodes, degraded partitions and broken links.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The cluster's status, as one node sees it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Status {
    /// The controller's node id.
    pub controller: Option<i32>,
    /// The metadata quorum.
    #[serde(flatten)]
    pub quorum: QuorumStatus,
    /// All nodes, reachable or not.
    pub nodes: Vec<NodeStatus>,
    /// Partitions that are not fully healthy.
    pub lacking: Vec<DegradedPartition>,
    /// Broken links whose traffic a third node relays.
    pub relayed: Vec<RelayedLink>,
    /// Pairs `(from, to)` of running nodes where `to` receives no heartbeats from `from`. Known only if several nodes
    /// were queried.
    #[serde(skip)]
    pub unheard: Vec<(i32, i32)>,
}

/// The metadata quorum.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// The current voters.
    pub voters: Vec<i32>,
    /// The designated voters, which vote whenever they are alive. `None` until a node has declared its list.
    pub listed_voters: Option<Vec<i32>>,
    /// The nodes that `weir cluster replace` keeps in the cluster even if they have no replicas.
    pub reserved_voters: Vec<i32>,
    /// `process.roles` by node id.
    pub roles: BTreeMap<String, String>,
}

/// A broken link between two nodes.
#[derive(Debug, Serialize, Deserialize)]
pub struct RelayedLink {
    /// The node that cannot connect.
    pub from: i32,
    /// The node that it cannot reach.
    pub to: i32,
    /// The node that relays their traffic.
    pub through: i32,
}

/// One node of a [`Status`].
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    pub id: i32,
    /// Whether the reporting node receives this node's heartbeats.
    pub lives: bool,
    /// Whether `weir cluster replace` has discarded its data.
    pub to_be_replaced: bool,
    /// The number of partitions that it leads.
    pub leads: usize,
    /// The number of replicas that it holds.
    pub replicas: usize,
    /// Partitions that would lose their majority if it stopped now.
    pub needed_by: Vec<String>,
    /// Partitions with too few replicas to ever tolerate the loss of this node.
    pub not_spread: Vec<String>,
    /// Partitions that would fall below `min.insync.replicas` if it stopped now.
    pub below_min_isr: Vec<String>,
    /// Partitions with two replicas whose other replica cannot take over yet.
    pub last_in_sync: Vec<String>,
    /// Partitions that even a clean shutdown makes unavailable.
    pub interrupted: Vec<String>,
}

impl NodeStatus {
    /// The partitions that currently make this node unsafe to stop.
    pub fn stop_blockers(&self) -> Vec<String> {
        let mut seen = std::collections::BTreeSet::new();
        let all = [&self.needed_by, &self.below_min_isr, &self.last_in_sync]
            .into_iter()
            .flatten();
        all.filter(|name| seen.insert(*name)).cloned().collect()
    }
}

/// A partition that has no leader, has replicas out of sync, or is being reassigned.
#[derive(Debug, Serialize, Deserialize)]
pub struct DegradedPartition {
    pub topic: String,
    pub partition: i32,
    /// The leader's node id.
    pub leader: Option<i32>,
    /// The nodes with a replica.
    pub replicas: Vec<i32>,
    /// The nodes with an in-sync replica.
    pub in_sync: Vec<i32>,
    /// Whether a reassignment is in progress.
    pub moving: bool,
    /// The offline replicas, longest log first.
    pub stranded: Vec<OfflineReplica>,
}

/// A replica that is corrupt or has no leader.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct OfflineReplica {
    /// The node that holds it.
    pub node: i32,
    /// The log end offset.
    pub end: i64,
    /// Whether it is corrupt.
    pub damaged: bool,
}

impl DegradedPartition {
    /// `topic-partition`.
    pub fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}
