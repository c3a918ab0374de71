//! The cluster page: health findings, nodes, and which nodes are safe to stop.

use node::METADATA_TOPIC;
use serde_json::{Value, json};
use weir_health::remote::Tiers;
use weir_health::{NodeStatus, Severity, group_by_cause};
use weir_network::authorization::{CLUSTER, Operation, ResourceType};

use super::error::ConsoleError;
use super::request::ConsoleRequest;
use super::snapshot::{self, Snapshot};

const MAX_FINDINGS: usize = 100;
/// Maximum names in each list of the partitions that stopping a node would affect.
const MAX_LISTED_PARTITIONS: usize = 4;

pub(super) async fn get(request: &ConsoleRequest) -> Result<Value, ConsoleError> {
    request.authorize(Operation::Describe, ResourceType::Cluster, CLUSTER)?;
    let snapshot = snapshot::get(&request.console, &request.client).await?;
    let visible =
        (snapshot.findings.iter()).filter(|it| it.topic.as_ref().is_none_or(|topic| request.can_see_topic(topic)));
    let visible: Vec<_> = visible.cloned().collect();
    let grouped = group_by_cause(&visible);
    let findings = grouped.iter().take(MAX_FINDINGS).map(|(subject, it)| {
        json!({ "severity": it.severity, "subject": subject, "topic": it.topic, "detail": it.detail, "step": it.step })
    });
    let count = |severity| snapshot.findings.iter().filter(|it| it.severity == severity).count();
    let nodes = snapshot.status.iter().flat_map(|status| &status.nodes);
    let topics = snapshot
        .topics
        .iter()
        .filter(|it| !it.is_internal && request.can_see_topic(&it.name));
    let topics: Vec<_> = topics.collect();
    let tiered: Vec<_> = snapshot
        .remote
        .topics
        .iter()
        .filter(|(name, _)| request.can_see_topic(name))
        .collect();
    let sum = |of: fn(&Tiers) -> u64| tiered.iter().map(|(_, it)| it.sum(of)).sum::<Option<u64>>();
    let remote = (!tiered.is_empty())
        .then(|| json!({ "bytes": sum(|it| it.remote_bytes), "lag_bytes": sum(|it| it.upload_lag_bytes) }));
    // A new topic has no rate yet and is left out. A topic whose offsets are unavailable makes the total unknown.
    let per_second = topics.iter().filter_map(|it| it.per_second).reduce(|sum, it| sum + it);
    Ok(json!({
        "id": request.console.context.node().image().cluster_id(),
        "version": env!("CARGO_PKG_VERSION"),
        "problems": count(Severity::Problem),
        "warnings": count(Severity::Warning),
        "findings": findings.collect::<Vec<_>>(),
        "untold": snapshot.findings.len() - visible.len() + grouped.len().saturating_sub(MAX_FINDINGS),
        "nodes": nodes.map(|it| node_json(request, &snapshot, it)).collect::<Vec<_>>(),
        "topics": topics.len(),
        "partitions": topics.iter().map(|it| it.partitions).sum::<usize>(),
        "bytes": topics.iter().map(|it| it.bytes).sum::<Option<u64>>(),
        "remote": remote,
        "per_second": per_second.filter(|_| topics.iter().all(|it| it.records.is_some())),
    }))
}

fn node_json(request: &ConsoleRequest, snapshot: &Snapshot, node: &NodeStatus) -> Value {
    let facts = &snapshot.facts;
    let image = request.console.context.node().image();
    let broker = image.broker(node.id);
    let endpoint = broker.and_then(|it| it.endpoints.first());
    let space = facts
        .disks
        .dirs
        .iter()
        .filter(|it| it.broker == node.id)
        .filter_map(|it| it.space)
        // Shows the log directory with the least free space.
        .min_by_key(|(_, free)| *free);
    let named = |partitions: &[String]| {
        let is_visible = |partition: &&String| {
            let topic = partition.rsplit_once('-').map_or("", |(topic, _)| topic);
            topic == METADATA_TOPIC || request.can_see_topic(topic)
        };
        let names: Vec<_> = partitions
            .iter()
            .filter(is_visible)
            .take(MAX_LISTED_PARTITIONS)
            .collect();
        json!({ "names": names, "count": partitions.len() })
    };
    json!({
        "id": node.id,
        "address": endpoint.map(|it| format!("{}:{}", it.host, it.port)),
        "rack": broker.and_then(|it| it.rack.as_ref()),
        "is_controller": facts.controller == Some(node.id),
        "lives": node.lives,
        // A node that has just stopped still counts as alive for a few seconds.
        "is_silent": node.lives && facts.disks.silent.iter().any(|(id, _)| *id == node.id),
        "to_be_replaced": node.to_be_replaced,
        "leads": node.leads,
        "replicas": node.replicas,
        "disk": space.map(|(total, free)| json!({ "total": total, "free": free })),
        "needed_by": named(&node.stop_blockers()),
        "not_spread": named(&node.interrupted),
    })
}
