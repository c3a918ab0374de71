//! Broken links between nodes. Each node knows only its own, so all are queried.

use std::time::Duration;

use client::cluster::Node;
use futures_util::future::join_all;
use tokio::time::timeout;
use weir_health::status::{RelayedLink, Status};

use super::status;
use crate::cluster_args::ClusterArgs;
use crate::error::ToolError;
use crate::http_client::HttpClient;

/// The time limit for one node's response, which bounds the delay that a hung node causes.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// Fetches the cluster status from each node. Skips nodes that do not respond or have HTTP disabled.
pub(super) async fn fetch_statuses<'n>(
    args: &ClusterArgs,
    nodes: impl Iterator<Item = &'n Node>,
) -> Result<Vec<(i32, Status)>, ToolError> {
    let mut requests = Vec::new();
    for node in nodes {
        let (id, http) = (node.id, HttpClient::new(args)?.for_broker(node.address.clone()));
        requests.push(async move { Some((id, timeout(NODE_TIMEOUT, status::fetch_at(&http)).await.ok()?.ok()?)) });
    }
    Ok(join_all(requests).await.into_iter().flatten().collect())
}

/// Returns the relayed links of all reachable nodes.
pub(super) async fn relayed_links(args: &ClusterArgs) -> Vec<RelayedLink> {
    let all = async {
        let nodes = args.connect().await?.describe().await?.nodes;
        fetch_statuses(args, nodes.iter()).await
    };
    let all = all.await.unwrap_or_default();
    all.into_iter().flat_map(|(_, status)| status.relayed).collect()
}

/// Returns the status from the controller, which reaches a majority, or else from the node that sees the most live
/// nodes. Adds the broken links of all nodes.
pub(super) fn merge_statuses(mut all: Vec<(i32, Status)>) -> Option<Status> {
    let relayed = all.iter_mut().flat_map(|(_, it)| std::mem::take(&mut it.relayed));
    let relayed = relayed.collect();
    let has_answered = |id| all.iter().any(|(answered, _)| *answered == id);
    let unheard = all.iter().flat_map(|(to, status)| {
        let silent = status.nodes.iter().filter(|node| !node.lives && has_answered(node.id));
        silent.map(|from| (from.id, *to))
    });
    let unheard = unheard.collect();
    let rank = |(id, it): &(i32, Status)| {
        let live = it.nodes.iter().filter(|node| node.lives).count();
        (it.controller == Some(*id), it.controller.is_some(), live)
    };
    let (_, best) = all.into_iter().max_by_key(rank)?;
    Some(Status {
        relayed,
        unheard,
        ..best
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(controller: Option<i32>, heard: &[i32]) -> Status {
        let node = |id| {
            json!({"id": id, "lives": heard.contains(&id), "to_be_replaced": false, "leads": 0, "replicas": 0, "needed_by": [],
                   "not_spread": [], "below_min_isr": [], "last_in_sync": [], "interrupted": []})
        };
        let nodes = [1, 2, 3, 4].map(node);
        let status = json!({"controller": controller, "nodes": nodes, "lacking": [], "relayed": [], "voters": [],
                            "reserved_voters": [], "roles": {}});
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn ignores_status_of_isolated_node_and_reports_its_links() {
        let whole = || status(Some(3), &[1, 2, 3]);
        let best = merge_statuses(vec![(1, whole()), (2, status(None, &[2])), (3, whole())]).unwrap();
        assert_eq!(best.controller, Some(3));
        // Node 4 is down.
        assert_eq!(best.unheard, [(1, 2), (3, 2)]);
    }
}
