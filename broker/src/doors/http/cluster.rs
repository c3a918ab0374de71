//! How the cluster stands, `/cluster`, as the node that is asked knows it.

use axum::response::Response;
use node::peers::{NodeStanding, PartitionName, PartitionStanding, Standing, Stranded};
use serde_json::{Value, json};

use super::answer::json as answer;
use axum::http::StatusCode;

pub(super) fn get(standing: &Standing) -> Response {
    answer(StatusCode::OK, &standing_as_json(standing))
}

/// As tools read it.
pub(crate) fn standing_as_json(standing: &Standing) -> Value {
    json!({
        "controller": standing.controller,
        "nodes": standing.nodes.iter().map(node).collect::<Vec<_>>(),
        "lacking": standing.lacking.iter().map(partition).collect::<Vec<_>>(),
    })
}

fn node(node: &NodeStanding) -> Value {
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
    })
}

fn partition(partition: &PartitionStanding) -> Value {
    json!({
        "topic": &*partition.name.0,
        "partition": partition.name.1,
        "leader": partition.leader,
        "replicas": partition.replicas,
        "in_sync": partition.in_sync,
        "moving": partition.is_moving,
        "stranded": partition.stranded.iter().map(stranded).collect::<Vec<_>>(),
    })
}

fn stranded(replica: &Stranded) -> Value {
    json!({
        "node": consensus::node_of(replica.member),
        "end": replica.end,
        "damaged": replica.is_damaged,
    })
}
