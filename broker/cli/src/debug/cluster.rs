//! The bundle's cluster information. A failed request does not prevent the others.

use serde_json::{Map, Value, json};

use super::{Bundle, redact};
use crate::cluster::status;
use crate::cluster_args::ClusterArgs;
use crate::doctor::facts::Facts;
use crate::error::ToolError;
use client::admin::{Feature, Resource, ResourceKind, Topic};
use client::{ClientError, Cluster};

/// Limits the topics whose settings are fetched, because each takes one request.
const MAX_DESCRIBED_TOPICS: usize = 1000;

pub(super) async fn add_to_bundle(cluster: &Cluster, args: &ClusterArgs, facts: &Facts, bundle: &mut Bundle) {
    let mut add = |name: &str, value: Result<Value, ClientError>| match value {
        Ok(value) => bundle.add_json(name, &value),
        Err(problem) => bundle.missing.push(format!("{name}: {problem}")),
    };
    add("cluster.json", cluster_json(cluster).await);
    add("topics.json", topics_json(cluster).await);
    add("groups.json", groups_json(cluster).await);
    // Skip brokers whose settings the doctor could not fetch.
    for broker in facts.brokers.iter().filter(|it| !it.settings.is_empty()) {
        let settings = settings_json(cluster, ResourceKind::Broker, broker.id.to_string()).await;
        add(&format!("broker-{}/settings.json", broker.id), settings);
    }
    match crate::remote::report::fetch(cluster, args).await {
        Ok(Some(report)) if !report.topics.is_empty() || !report.faults.is_empty() => {
            bundle.add_json("remote.json", &report)
        }
        Ok(_) => {}
        Err(error) => {
            let why = error.reason().lines().next().unwrap_or_default();
            bundle.missing.push(format!("remote.json: {why}"));
        }
    }
    match status::fetch(args).await {
        Ok(status) => bundle.add_json("status.json", &status),
        Err(ToolError::Failed(why)) => {
            let why = why.lines().next().unwrap_or_default();
            bundle.missing.push(format!("status.json: {why}"));
        }
        Err(_) => bundle.missing.push("status.json".to_owned()),
    }
}

async fn cluster_json(cluster: &Cluster) -> Result<Value, ClientError> {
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

async fn topics_json(cluster: &Cluster) -> Result<Value, ClientError> {
    let mut all = Vec::new();
    for topic in cluster.topics().await? {
        let settings = match all.len() < MAX_DESCRIBED_TOPICS {
            true => settings_json(cluster, ResourceKind::Topic, topic.name.clone())
                .await
                .ok(),
            false => None,
        };
        all.push(
            json!({"name": topic.name, "id": topic.id, "settings": settings, "partitions": partitions_json(&topic)}),
        );
    }
    Ok(all.into())
}

fn partitions_json(topic: &Topic) -> Value {
    let described = topic.partitions.iter().map(|it| {
        json!({"partition": it.index, "leader": it.leader, "leader_epoch": it.leader_epoch, "replicas": it.replicas, "isr": it.isr})
    });
    described.collect()
}

/// Omits member and commit metadata, which is client data.
async fn groups_json(cluster: &Cluster) -> Result<Value, ClientError> {
    let groups = cluster.groups().await?.into_iter();
    let listed =
        groups.map(|it| json!({"name": it.name, "state": it.state, "kind": it.kind, "coordinator": it.coordinator}));
    Ok(listed.collect())
}

/// Returns the overridden settings, redacted.
async fn settings_json(cluster: &Cluster, kind: ResourceKind, name: String) -> Result<Value, ClientError> {
    let entries = cluster.configs(&Resource { kind, name }, false).await?;
    let set = entries.into_iter().filter(|entry| entry.source.is_set(kind));
    let shown = set.map(|entry| (entry.name.clone(), json!(redact::setting_value(&entry))));
    Ok(shown.collect::<Map<_, _>>().into())
}
