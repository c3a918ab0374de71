//! Learns from reachable nodes what the others lead, so that clients can be sent to a leader that this node cannot reach.

use std::time::Duration;

use node::peers::Led;
use storage::journal::GroupId;

use super::Cluster;
use crate::peers::call::{Lead, PeerRequest, PeerResponse, ask};
use crate::peers::handshake::Purpose;

/// Between two rounds of questions; an answer may take as long.
const ROUND: Duration = Duration::from_secs(1);

impl Cluster {
    /// Asks, until this node ends.
    pub(super) fn ask_about_unheard(&self) {
        while let Some(node) = self.node().filter(|_| !self.is_ending()) {
            let (heard, unheard) = node.heard_and_unheard();
            for node_id in unheard {
                if let Some(led) = heard.iter().find_map(|witness| self.ask_witness(*witness, node_id)) {
                    node.hear_of(node_id, led);
                }
            }
            self.pause(ROUND);
        }
    }

    fn ask_witness(&self, witness: i32, node_id: i32) -> Option<Vec<Led>> {
        if self.is_ending() {
            return None;
        }
        let question = PeerRequest::LedBy { node_id };
        match ask(self.dial(witness, Purpose::Call), (&question, &[]), ROUND) {
            Ok((PeerResponse::Leads(leads), _)) => Some(leads.into_iter().map(Led::from).collect()),
            _ => None,
        }
    }

    /// The answer to [`PeerRequest::LedBy`].
    pub(super) fn led_by(&self, node_id: i32) -> PeerResponse {
        match self.node().and_then(|node| node.led_by(node_id)) {
            Some(led) => PeerResponse::Leads(led.into_iter().map(Lead::from).collect()),
            None => PeerResponse::Later("the node is not reachable from here".to_owned()),
        }
    }
}

impl From<Led> for Lead {
    fn from(led: Led) -> Self {
        Lead {
            partition: (led.group.topic_id, led.group.partition),
            epoch: led.epoch,
            in_sync: led.in_sync,
            indispensable: led.indispensable,
        }
    }
}

impl From<Lead> for Led {
    fn from(lead: Lead) -> Self {
        let (topic_id, partition) = lead.partition;
        Led {
            group: GroupId { topic_id, partition },
            epoch: lead.epoch,
            in_sync: lead.in_sync,
            indispensable: lead.indispensable,
        }
    }
}
