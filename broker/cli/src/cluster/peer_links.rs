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

/// How long a frozen node delays the result.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The status as each of these nodes gives it. Those that do not answer, or have HTTP switched off, are left out.
pub(super) async fn ask_each<'n>(
    place: &ClusterArgs,
    nodes: impl Iterator<Item = &'n Node>,
) -> Result<Vec<(i32, Status)>, ToolError> {
    let mut asking = Vec::new();
    for node in nodes {
        let (id, http) = (node.id, HttpClient::new(place)?.at(node.address.clone()));
        asking.push(async move { Some((id, timeout(ANSWER_TIMEOUT, status::ask_at(&http)).await.ok()?.ok()?)) });
    }
    Ok(join_all(asking).await.into_iter().flatten().collect())
}

/// The relayed links of all nodes that can be asked.
pub(super) async fn relayed(place: &ClusterArgs) -> Vec<RelayedLink> {
    let all = async {
        let nodes = place.connect().await?.describe().await?.nodes;
        ask_each(place, nodes.iter()).await
    };
    let all = all.await.unwrap_or_default();
    all.into_iter().flat_map(|(_, status)| status.relayed).collect()
}

/// The status that the controller gives, which hears a majority, or else the node that hears most; with the broken links of all.
pub(super) fn best_informed(mut all: Vec<(i32, Status)>) -> Option<Status> {
    let relayed = all.iter_mut().flat_map(|(_, it)| std::mem::take(&mut it.relayed));
    let relayed = relayed.collect();
    let has_answered = |id| all.iter().any(|(answered, _)| *answered == id);
    let unheard = all.iter().flat_map(|(to, status)| {
        let silent = status.nodes.iter().filter(|node| !node.lives && has_answered(node.id));
        silent.map(|from| (from.id, *to))
    });
    let unheard = unheard.collect();
    let rank = |(id, it): &(i32, Status)| {
        let heard = it.nodes.iter().filter(|node| node.lives).count();
        (it.controller == Some(*id), it.controller.is_some(), heard)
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
                   "not_spread": []})
        };
        let nodes = [1, 2, 3, 4].map(node);
        serde_json::from_value(json!({"controller": controller, "nodes": nodes, "lacking": []})).unwrap()
    }

    #[test]
    fn a_node_that_hears_nobody_is_not_believed_and_its_links_are_named() {
        let whole = || status(Some(3), &[1, 2, 3]);
        let best = best_informed(vec![(1, whole()), (2, status(None, &[2])), (3, whole())]).unwrap();
        assert_eq!(best.controller, Some(3));
        // Node 4 does not run.
        assert_eq!(best.unheard, [(1, 2), (3, 2)]);
    }
}
