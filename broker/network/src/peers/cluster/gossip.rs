//! Asks reachable nodes which partitions the unreachable ones lead, so that clients can still be sent to those leaders.

use std::time::Duration;

use node::peers::LeaderReport;
use storage::journal::GroupId;

use super::Cluster;
use crate::peers::call::{LedPartition, PeerRequest, PeerResponse};

/// Also the timeout of each gossip request.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    /// Runs until shutdown.
    pub(super) fn run_gossip(&self) {
        while let Some(node) = self.node().filter(|_| !self.is_stopping()) {
            let (reachable, unreachable) = node.split_by_liveness();
            for node_id in unreachable {
                if let Some(led) = reachable
                    .iter()
                    .find_map(|via| self.fetch_leader_reports(*via, node_id))
                {
                    node.record_gossip(node_id, led);
                }
            }
            self.sleep_unless_stopping(GOSSIP_INTERVAL);
        }
    }

    fn fetch_leader_reports(&self, via: i32, node_id: i32) -> Option<Vec<LeaderReport>> {
        if self.is_stopping() {
            return None;
        }
        match self.call(via, &PeerRequest::LedBy { node_id }, GOSSIP_INTERVAL)? {
            (PeerResponse::Leads(leads), _) => Some(leads.into_iter().map(LeaderReport::from).collect()),
            _ => None,
        }
    }

    /// Handles [`PeerRequest::LedBy`].
    pub(super) fn handle_leader_query(&self, node_id: i32) -> PeerResponse {
        match self.node().and_then(|node| node.led_by(node_id)) {
            Some(led) => PeerResponse::Leads(led.into_iter().map(LedPartition::from).collect()),
            None => PeerResponse::Later("the node is not reachable from here".to_owned()),
        }
    }
}

impl From<LeaderReport> for LedPartition {
    fn from(led: LeaderReport) -> Self {
        LedPartition {
            partition: (led.group.topic_id, led.group.partition),
            epoch: led.epoch,
            in_sync: led.in_sync,
            indispensable: led.indispensable,
        }
    }
}

impl From<LedPartition> for LeaderReport {
    fn from(lead: LedPartition) -> Self {
        let (topic_id, partition) = lead.partition;
        LeaderReport {
            group: GroupId { topic_id, partition },
            epoch: lead.epoch,
            in_sync: lead.in_sync,
            indispensable: lead.indispensable,
        }
    }
}
