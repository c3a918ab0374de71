//! The bundle's cluster information. A failed request does not prevent the others.

use serde_json::{Map, Value, json};

use super::{Bundle, redact};
use crate::cluster::status;
use crate::cluster_args::ClusterArgs;
use crate::doctor::facts::Facts;
use crate::error::ToolError;
use client::admin::{Feature, Resource, ResourceKind, Topic};
use client::{ClientError, Cluster};

/// Topics whose settings are asked for, with a request each.
const MAX_DESCRIBED: usize = 1000;

pub(super) async fn gather(cluster: &Cluster, place: &ClusterArgs, facts: &Facts, bundle: &mut Bundle) {
    let mut add = |name: &str, value: Result<Value, ClientError>| match value {
        Ok(value) => bundle.add_json(name, &value),
        Err(problem) => bundle.missing.push(format!("{name}: {problem}")),
    };
    add("cluster.json", described(cluster).await);
    add("topics.json", topics(cluster).await);
    add("groups.json", groups(cluster).await);
    // The others have not told them to the doctor either.
    for broker in facts.brokers.iter().filter(|it| !it.settings.is_empty()) {
        let settings = settings(cluster, ResourceKind::Broker, broker.id.to_string()).await;
        add(&format!("broker-{}/settings.json", broker.id), settings);
    }
    match crate::remote::report::ask(cluster, place).await {
        Ok(Some(report)) if !report.topics.is_empty() || !report.faults.is_empty() => {
            bundle.add_json("remote.json", &report)
        }
        Ok(_) => {}
        Err(error) => {
            let why = error.reason().lines().next().unwrap_or_default();
            bundle.missing.push(format!("remote.json: {why}"));
        }
    }
    match status::ask(place).await {
        Ok(status) => bundle.add_json("status.json", &status),
        Err(ToolError::Failed(why)) => {
            let why = why.lines().next().unwrap_or_default();
            bundle.missing.push(format!("status.json: {why}"));
        }
        Err(_) => bundle.missing.push("status.json".to_owned()),
    }
}

async fn described(cluster: &Cluster) -> Result<Value, ClientError> {
    let info = cluster.describe().await?;
    let levels = |features: &[Feature]| -> Value { features.iter().map(|it| (it.name.clone(), it.level)).collect() };
    let brokers = info.nodes.iter();
    let brokers: Value = brokers
        .map(|it| json!({"id": it.id, "address": it.address.to_string(), "rack": it.rack}))
        .collect();
    Ok(json!({
        "cluster_id": info.id,
        "controller": info.controller,
        "brokers": brokers,
        "features": levels(&info.features),
        "supported_features": levels(&info.supported),
    }))
}

async fn topics(cluster: &Cluster) -> Result<Value, ClientError> {
    let mut all = Vec::new();
    for topic in cluster.topics().await? {
        let settings = match all.len() < MAX_DESCRIBED {
            true => settings(cluster, ResourceKind::Topic, topic.name.clone()).await.ok(),
            false => None,
        };
        all.push(json!({"name": topic.name, "id": topic.id, "settings": settings, "partitions": partitions(&topic)}));
    }
    Ok(all.into())
}

fn partitions(topic: &Topic) -> Value {
    let described = topic.partitions.iter().map(|it| {
        json!({"partition": it.index, "leader": it.leader, "leader_epoch": it.leader_epoch, "replicas": it.replicas, "isr": it.isr})
    });
    described.collect()
}

/// Without what members and commits carry, which is the clients' own.
async fn groups(cluster: &Cluster) -> Result<Value, ClientError> {
    let groups = cluster.groups().await?.into_iter();
    let listed =
        groups.map(|it| json!({"name": it.name, "state": it.state, "kind": it.kind, "coordinator": it.coordinator}));
    Ok(listed.collect())
}

/// Those that somebody has set.
async fn settings(cluster: &Cluster, kind: ResourceKind, name: String) -> Result<Value, ClientError> {
    let entries = cluster.configs(&Resource { kind, name }, false).await?;
    let set = entries.into_iter().filter(|entry| entry.source.is_set(kind));
    let shown = set.map(|entry| (entry.name.clone(), json!(redact::value_of(&entry))));
    Ok(shown.collect::<Map<_, _>>().into())
}
