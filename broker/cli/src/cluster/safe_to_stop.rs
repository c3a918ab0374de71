//! `weir cluster status --spare`: checks that a node is safe to stop, for scripts and Kubernetes.

use std::time::{Duration, Instant};

use clap::Args;
use weir_health::status::{NodeStatus, RelayedLink, Status};

use super::peer_links;
use super::status::{self, named};
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;

/// Between two questions.
const PAUSE: Duration = Duration::from_millis(250);
/// So long a node has to be spared: one that has stopped counts for three more seconds.
const HOLDS_FOR: Duration = Duration::from_secs(4);
/// Where a container has its id: a hook there has no shell that would put it on the command line.
const OWN_ID: &str = "KAFKA_NODE_ID";

#[derive(Debug, Args)]
pub(super) struct SpareArgs {
    /// Exit with status 1 unless this node is safe to stop; ID defaults to KAFKA_NODE_ID
    #[arg(long, value_name = "ID", num_args = 0..=1)]
    spare: Option<Option<i32>>,
    /// Wait up to this long for the node to become safe to stop
    #[arg(long, value_name = "SECONDS", requires = "spare", value_parser = clap::value_parser!(u64).range(1..=86400))]
    wait: Option<u64>,
}

impl SpareArgs {
    /// How the cluster stands when the node can be spared or the time is over, and how the command is to end.
    pub(super) async fn awaited(&self, cluster: &ClusterArgs) -> Result<(Status, Result<(), ToolError>), ToolError> {
        let own = || std::env::var(OWN_ID).ok()?.trim().parse().ok();
        let unnamed = || ToolError::Usage(format!("{OWN_ID} is not set to a node id: pass one, as in --spare 2"));
        let id = self.spare.map(|id| id.or_else(own).ok_or_else(unnamed)).transpose()?;
        let end = Instant::now() + Duration::from_secs(self.wait.unwrap_or(0));
        let mut spared_since = None;
        loop {
            let status = match status::ask(cluster).await {
                // Who gives up is taken to have said that nothing can be done.
                Err(ToolError::Failed(_)) if Instant::now() < end => {
                    spared_since = None;
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                status => status?,
            };
            let Some(id) = id else { return Ok((status, Ok(()))) };
            // Partitions with one or two replicas that can never spare one are only shown.
            let refusal = match status.nodes.iter().find(|node| node.id == id) {
                None => format!("the cluster has no node {id}"),
                Some(node) if node.stop_blockers().is_empty() => {
                    if status.nodes.len() == 1 {
                        return Ok((status, Ok(())));
                    }
                    if spared_since.get_or_insert_with(Instant::now).elapsed() < HOLDS_FOR {
                        tokio::time::sleep(PAUSE).await;
                        continue;
                    }
                    let relayed = peer_links::relayed(cluster).await;
                    match status.relayed.iter().chain(&relayed).find(|link| link.through == id) {
                        None => return Ok((status, Ok(()))),
                        Some(_) if Instant::now() < end => {
                            spared_since = None;
                            continue;
                        }
                        Some(RelayedLink { from, to, .. }) => {
                            format!(
                                "node {id} is not safe to stop: it relays traffic between nodes {from} and {to}\n  repair their link first"
                            )
                        }
                    }
                }
                Some(_) if Instant::now() < end => {
                    spared_since = None;
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                Some(node) => why_needed(node),
            };
            return Ok((status, Err(ToolError::Failed(refusal))));
        }
    }
}

/// Names the partitions that hold a node back, by reason, and the remedy.
fn why_needed(node: &NodeStatus) -> String {
    let reasons = [
        ("is needed by", &node.needed_by),
        ("is needed for min.insync.replicas of", &node.below_min_isr),
        ("has the only replica that can lead", &node.last_in_sync),
    ];
    let reasons = reasons.iter().filter(|(_, partitions)| !partitions.is_empty());
    let mut lines: Vec<String> = reasons
        .map(|(reason, partitions)| format!("node {} {reason} {}", node.id, named(partitions)))
        .collect();
    lines.push("restart the other nodes, or wait until they have caught up (--wait SECONDS)".to_owned());
    if !node.below_min_isr.is_empty() {
        lines.push("if min.insync.replicas equals a topic's replication factor, lower it or add replicas".to_owned());
    }
    lines.join("\n  ")
}
