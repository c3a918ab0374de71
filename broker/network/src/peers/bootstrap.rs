//! Decides whether a node without a cluster bootstraps one, joins one or waits. Pure: its input is one round of responses.

use std::collections::{BTreeMap, BTreeSet};

/// The state reported by a node in the bootstrap list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeState {
    pub(super) node_id: i32,
    /// `None` until the node belongs to a cluster.
    pub(super) cluster_id: Option<String>,
    /// The node's bootstrap addresses, comma-separated.
    pub(super) list: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decision {
    /// Create a new cluster.
    Bootstrap,
    /// Join the cluster with this id.
    Join(String),
    /// Retry later; contains the reason.
    Wait(String),
}

/// `responses` has the other nodes' states by address, with `None` for those that did not respond.
pub(super) fn decide(own: &NodeState, is_listed: bool, responses: &BTreeMap<String, Option<NodeState>>) -> Decision {
    let reported = || responses.values().flatten();
    let clusters: BTreeSet<_> = reported().filter_map(|reported| reported.cluster_id.clone()).collect();
    let mut ids = clusters.iter();
    match (ids.next(), ids.next()) {
        (Some(one), None) => return Decision::Join(one.clone()),
        (Some(one), Some(other)) => {
            return Decision::Wait(format!(
                "the nodes in --cluster belong to different clusters, {one} and {other}: correct the list, or empty the data \
                 directories of one cluster"
            ));
        }
        (None, _) => {}
    }
    if !is_listed {
        return Decision::Wait(
            "the cluster does not exist yet, and this node is not in its bootstrap list (--cluster)".to_owned(),
        );
    }
    let missing: Vec<_> = responses.iter().filter(|(_, reported)| reported.is_none()).collect();
    if !missing.is_empty() {
        let addresses: Vec<_> = missing.into_iter().map(|(address, _)| address.as_str()).collect();
        return Decision::Wait(format!("no response yet from {}", addresses.join(", ")));
    }
    if let Some(other) = reported().find(|reported| reported.list != own.list) {
        return Decision::Wait(format!(
            "node {} has a different node list: use the same --cluster on all nodes ({} here, {} there)",
            other.node_id, own.list, other.list
        ));
    }
    if let Some(same) = reported().find(|reported| reported.node_id == own.node_id) {
        return Decision::Wait(format!(
            "two nodes have the id {}: give each a unique --node-id",
            same.node_id
        ));
    }
    match reported().map(|reported| reported.node_id).min() {
        Some(lowest) if lowest < own.node_id => Decision::Wait(format!("node {lowest} bootstraps the cluster")),
        _ => Decision::Bootstrap,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(node_id: i32, cluster_id: Option<&str>) -> NodeState {
        NodeState {
            node_id,
            cluster_id: cluster_id.map(str::to_owned),
            list: "abc".to_owned(),
        }
    }

    fn responses(all: &[Option<NodeState>]) -> BTreeMap<String, Option<NodeState>> {
        let named = all.iter().enumerate();
        named.map(|(index, state)| (index.to_string(), state.clone())).collect()
    }

    #[test]
    fn lowest_id_bootstraps_once_all_nodes_agree_on_the_list() {
        let (own, other) = (state(1, None), state(2, None));
        let all = responses(&[Some(other.clone()), Some(state(3, None))]);
        assert_eq!(decide(&own, true, &all), Decision::Bootstrap);
        assert!(matches!(
            decide(&other, true, &responses(&[Some(own.clone()), Some(state(3, None))])),
            Decision::Wait(_)
        ));
        assert!(matches!(
            decide(&own, true, &responses(&[Some(other.clone()), None])),
            Decision::Wait(_)
        ));
        assert!(matches!(decide(&own, false, &all), Decision::Wait(_)));
        let mismatch = NodeState {
            list: "abd".to_owned(),
            ..other.clone()
        };
        assert!(
            matches!(decide(&own, true, &responses(&[Some(mismatch)])), Decision::Wait(why) if why.contains("abd"))
        );
        assert!(
            matches!(decide(&own, true, &responses(&[Some(own.clone())])), Decision::Wait(why) if why.contains("--node-id"))
        );
    }

    #[test]
    fn joins_existing_cluster_but_waits_if_there_are_two() {
        let own = state(1, None);
        let one = responses(&[Some(state(2, Some("x"))), None]);
        assert_eq!(decide(&own, true, &one), Decision::Join("x".to_owned()));
        assert_eq!(decide(&own, false, &one), Decision::Join("x".to_owned()));
        let two = responses(&[Some(state(2, Some("x"))), Some(state(3, Some("y")))]);
        assert!(matches!(decide(&own, true, &two), Decision::Wait(_)));
    }
}
