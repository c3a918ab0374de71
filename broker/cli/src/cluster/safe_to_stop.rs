//! `weir cluster status --spare`: checks that a node is safe to stop, for scripts and Kubernetes.

use std::time::{Duration, Instant};

use clap::Args;
use weir_health::status::{NodeStatus, RelayedLink, Status};

use super::peer_links;
use super::status;
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::output::short_list;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a node must remain safe to stop, because another node that just stopped still counts as alive for three
/// seconds.
const STABLE_PERIOD: Duration = Duration::from_secs(4);
/// Supplies the node id in a container, whose lifecycle hooks have no shell to expand it on the command line.
const NODE_ID_VAR: &str = "KAFKA_NODE_ID";

#[derive(Debug, Args)]
pub(super) struct SafeToStopArgs {
    /// Exit with status 1 unless this node is safe to stop; ID defaults to KAFKA_NODE_ID
    #[arg(long, value_name = "ID", num_args = 0..=1)]
    spare: Option<Option<i32>>,
    /// Wait up to this long for the node to become safe to stop
    #[arg(long, value_name = "SECONDS", requires = "spare", value_parser = clap::value_parser!(u64).range(1..=86400))]
    wait: Option<u64>,
}

impl SafeToStopArgs {
    /// Waits until the node is safe to stop or `--wait` expires. Returns the last status and the command's result.
    pub(super) async fn wait(&self, cluster: &ClusterArgs) -> Result<(Status, Result<(), ToolError>), ToolError> {
        let from_env = || std::env::var(NODE_ID_VAR).ok()?.trim().parse().ok();
        let no_id = || {
            ToolError::Usage(format!(
                "{NODE_ID_VAR} is not set to a node id: pass one, as in --spare 2"
            ))
        };
        let id = self
            .spare
            .map(|id| id.or_else(from_env).ok_or_else(no_id))
            .transpose()?;
        let deadline = Instant::now() + Duration::from_secs(self.wait.unwrap_or(0));
        let mut safe_since = None;
        loop {
            let status = match status::fetch(cluster).await {
                // Retry until the deadline: Kubernetes stops the node as soon as its preStop hook fails.
                Err(ToolError::Failed(_)) if Instant::now() < deadline => {
                    safe_since = None;
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                status => status?,
            };
            let Some(id) = id else { return Ok((status, Ok(()))) };
            // Partitions with too few replicas to ever tolerate a stop are shown, but do not block it.
            let reason = match status.nodes.iter().find(|node| node.id == id) {
                None => format!("the cluster has no node {id}"),
                Some(node) if node.stop_blockers().is_empty() => {
                    if status.nodes.len() == 1 {
                        return Ok((status, Ok(())));
                    }
                    if safe_since.get_or_insert_with(Instant::now).elapsed() < STABLE_PERIOD {
                        tokio::time::sleep(POLL_INTERVAL).await;
                        continue;
                    }
                    let relayed = peer_links::relayed_links(cluster).await;
                    match status.relayed.iter().chain(&relayed).find(|link| link.through == id) {
                        None => return Ok((status, Ok(()))),
                        Some(_) if Instant::now() < deadline => {
                            safe_since = None;
                            continue;
                        }
                        Some(RelayedLink { from, to, .. }) => {
                            format!(
                                "node {id} is not safe to stop: it relays traffic between nodes {from} and {to}\n  repair their link first"
                            )
                        }
                    }
                }
                Some(_) if Instant::now() < deadline => {
                    safe_since = None;
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                Some(node) => describe_blockers(node),
            };
            return Ok((status, Err(ToolError::Failed(reason))));
        }
    }
}

/// Lists the partitions that make a node unsafe to stop, grouped by reason, and the remedy.
fn describe_blockers(node: &NodeStatus) -> String {
    let reasons = [
        ("is needed by", &node.needed_by),
        ("is needed for min.insync.replicas of", &node.below_min_isr),
        ("has the only replica that can lead", &node.last_in_sync),
    ];
    let reasons = reasons.iter().filter(|(_, partitions)| !partitions.is_empty());
    let mut lines: Vec<String> = reasons
        .map(|(reason, partitions)| format!("node {} {reason} {}", node.id, short_list(partitions)))
        .collect();
    lines.push("restart the other nodes, or wait until they have caught up (--wait SECONDS)".to_owned());
    if !node.below_min_isr.is_empty() {
        lines.push("if min.insync.replicas equals a topic's replication factor, lower it or add replicas".to_owned());
    }
    lines.join("\n  ")
}
