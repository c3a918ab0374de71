//! `/cluster`: the cluster status as seen by this node.

use std::collections::BTreeMap;

use node::Node;
use node::metadata::quorum::Quorum;
use node::peers::{NodeStatus, OfflineReplica, PartitionName, PartitionStatus, StopImpact};
use serde_json::{Value, json};

/// The cluster status in the JSON format that the CLI reads.
pub(crate) fn status_json(local: &Node) -> Value {
    let status = local.standing();
    let impacts = local.stop_impacts(&status);
    let relayed = status.nodes.iter().filter_map(|to| {
        let through = local.peers().relay_to(to.id)?;
        Some(json!({"from": local.meta().node_id, "to": to.id, "through": through}))
    });
    let image = local.image();
    let ids = || status.nodes.iter().map(|node| node.id);
    let roles: BTreeMap<i32, &str> = ids().map(|id| (id, image.roles(id).name())).collect();
    let quorum = Quorum::of(&image);
    let reserved = ids().filter(|id| quorum.as_ref().is_some_and(|quorum| quorum.reserves(*id)));
    json!({
        "controller": status.controller,
        "voters": local.usable_metadata_voters(),
        "listed_voters": quorum.as_ref().map(Quorum::listed),
        "reserved_voters": reserved.collect::<Vec<_>>(),
        "roles": roles,
        "relayed": relayed.collect::<Vec<_>>(),
        "nodes": status.nodes.iter().map(|it| node_json(it, &impacts[&it.id])).collect::<Vec<_>>(),
        "lacking": status.lacking.iter().map(partition_json).collect::<Vec<_>>(),
    })
}

fn node_json(node: &NodeStatus, impact: &StopImpact) -> Value {
    let names = |names: &[PartitionName]| {
        names
            .iter()
            .map(|(topic, index)| format!("{topic}-{index}"))
            .collect::<Vec<_>>()
    };
    json!({
        "id": node.id,
        "lives": node.lives,
        "to_be_replaced": node.is_to_be_replaced,
        "leads": node.leads,
        "replicas": node.replicas,
        "needed_by": names(&node.needed_by),
        "not_spread": names(&node.not_spread),
        "below_min_isr": names(&impact.below_min_isr),
        "last_in_sync": names(&impact.last_in_sync),
        "interrupted": names(&impact.interrupted),
    })
}

fn partition_json(partition: &PartitionStatus) -> Value {
    json!({
        "topic": &*partition.name.0,
        "partition": partition.name.1,
        "leader": partition.leader,
        "replicas": partition.replicas,
        "in_sync": partition.in_sync,
        "moving": partition.is_moving,
        "stranded": partition.stranded.iter().map(offline_replica_json).collect::<Vec<_>>(),
    })
}

fn offline_replica_json(replica: &OfflineReplica) -> Value {
    json!({
        "node": consensus::node_of(replica.member),
        "end": replica.end,
        "damaged": replica.is_damaged,
    })
}
