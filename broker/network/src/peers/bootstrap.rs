//! Decides whether a node without a cluster bootstraps one, joins one or waits. Pure: its input is one round of responses.

use std::collections::{BTreeMap, BTreeSet};

/// The state reported by a node in the bootstrap list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodeState {
    pub(super) node_id: i32,
    /// The cluster that it belongs to, if it does.
    pub(super) cluster_id: Option<String>,
    /// The list that it was given, in one text.
    pub(super) list: String,
}

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Decision {
    /// It founds a cluster.
    Found,
    /// It joins this one.
    Join(String),
    /// It asks again, for this reason.
    Wait(String),
}

/// Decides by one round. `own`: what this node says of itself. `answers`: by the address that was asked, the own one left out;
/// `None` where nobody answered.
pub(super) fn decide(own: &NodeState, is_listed: bool, answers: &BTreeMap<String, Option<NodeState>>) -> Decision {
    let told = || answers.values().flatten();
    let clusters: BTreeSet<_> = told().filter_map(|told| told.cluster_id.clone()).collect();
    let mut named = clusters.iter();
    match (named.next(), named.next()) {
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
    let missing: Vec<_> = answers.iter().filter(|(_, told)| told.is_none()).collect();
    if !missing.is_empty() {
        let addresses: Vec<_> = missing.into_iter().map(|(address, _)| address.as_str()).collect();
        return Decision::Wait(format!("no response yet from {}", addresses.join(", ")));
    }
    if let Some(other) = told().find(|told| told.list != own.list) {
        return Decision::Wait(format!(
            "node {} has a different node list: use the same --cluster on all nodes ({} here, {} there)",
            other.node_id, own.list, other.list
        ));
    }
    if let Some(same) = told().find(|told| told.node_id == own.node_id) {
        return Decision::Wait(format!(
            "two nodes have the id {}: give each a unique --node-id",
            same.node_id
        ));
    }
    match told().map(|told| told.node_id).min() {
        Some(lowest) if lowest < own.node_id => Decision::Wait(format!("node {lowest} bootstraps the cluster")),
        _ => Decision::Found,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(node_id: i32, cluster_id: Option<&str>) -> NodeState {
        NodeState {
            node_id,
            cluster_id: cluster_id.map(str::to_owned),
            list: "abc".to_owned(),
        }
    }

    fn answers(all: &[Option<NodeState>]) -> BTreeMap<String, Option<NodeState>> {
        let named = all.iter().enumerate();
        named.map(|(place, told)| (place.to_string(), told.clone())).collect()
    }

    #[test]
    fn the_lowest_founds_once_all_are_there_and_know_the_same_list() {
        let (own, other) = (told(1, None), told(2, None));
        let all = answers(&[Some(other.clone()), Some(told(3, None))]);
        assert_eq!(decide(&own, true, &all), Decision::Found);
        assert!(matches!(
            decide(&other, true, &answers(&[Some(own.clone()), Some(told(3, None))])),
            Decision::Wait(_)
        ));
        assert!(matches!(
            decide(&own, true, &answers(&[Some(other.clone()), None])),
            Decision::Wait(_)
        ));
        assert!(matches!(decide(&own, false, &all), Decision::Wait(_)));
        let stranger = NodeState {
            list: "abd".to_owned(),
            ..other.clone()
        };
        assert!(matches!(decide(&own, true, &answers(&[Some(stranger)])), Decision::Wait(why) if why.contains("abd")));
        assert!(
            matches!(decide(&own, true, &answers(&[Some(own.clone())])), Decision::Wait(why) if why.contains("--node-id"))
        );
    }

    #[test]
    fn who_hears_of_one_cluster_joins_it_and_of_two_waits() {
        let own = told(1, None);
        let one = answers(&[Some(told(2, Some("x"))), None]);
        assert_eq!(decide(&own, true, &one), Decision::Join("x".to_owned()));
        assert_eq!(decide(&own, false, &one), Decision::Join("x".to_owned()));
        let two = answers(&[Some(told(2, Some("x"))), Some(told(3, Some("y")))]);
        assert!(matches!(decide(&own, true, &two), Decision::Wait(_)));
    }
}
