//! The topic list, and one topic's partitions and settings.

use std::cmp::Reverse;

use client::admin::{ConfigEntry, OffsetSpec, Resource, ResourceKind};
use serde_json::{Value, json};
use weir_network::authorization::{Operation, ResourceType};

use super::error::ConsoleError;
use super::params::Params;
use super::request::ConsoleRequest;
use super::snapshot::{self, TopicSummary, offsets, partitions};

/// Lists topics. Sizes come from the log directories, so they require Describe on the cluster.
pub(super) async fn list(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let snapshot = snapshot::get(&request.console, &request.client).await?;
    let (sees_cluster, is_wanted) = (request.can_see_cluster(), params.filter());
    let bytes = |it: &TopicSummary| it.bytes.filter(|_| sees_cluster);
    let is_listed = |it: &&TopicSummary| {
        (params.has("internal") || !it.is_internal)
            && is_wanted(&it.name)
            && (!params.has("tables") || request.is_table(&it.name))
            && request.can_see_topic(&it.name)
    };
    let mut topics: Vec<_> = snapshot.topics.iter().filter(is_listed).collect();
    match params.text("sort") {
        Some("partitions") => topics.sort_by_key(|it| Reverse(it.partitions)),
        Some("records") => topics.sort_by_key(|it| Reverse(it.records)),
        Some("rate") => topics.sort_by_key(|it| Reverse((it.per_second.unwrap_or(0.0).ceil() as u64, it.records))),
        Some("size") => topics.sort_by_key(|it| Reverse(bytes(it))),
        Some("state") => topics.sort_by_key(|it| Reverse(it.impaired)),
        _ => {}
    }
    let mut page = params.paginate(&topics, |it| {
        json!({
            "name": it.name,
            "is_internal": it.is_internal,
            "is_table": request.is_table(&it.name),
            "partitions": it.partitions,
            "replicas": it.replicas,
            "impaired": it.impaired,
            "records": it.records,
            "per_second": it.per_second,
            "bytes": bytes(it),
            "is_tiered": sees_cluster && snapshot.remote.topics.contains_key(&it.name),
            "remote_bytes": snapshot.remote.remote_bytes(&it.name).filter(|_| sees_cluster),
        })
    })?;
    page["impaired"] = topics.iter().filter(|it| it.impaired > 0).count().into();
    Ok(page)
}

pub(super) async fn get(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let (name, client) = (params.required_name()?, &request.client);
    request.authorized_topic(Operation::Describe, name).await?;
    let topic = client.topic(name).await?;
    let begins = offsets(client, partitions(&topic), OffsetSpec::Earliest).await?;
    let ends = offsets(client, partitions(&topic), OffsetSpec::Latest).await?;
    let snapshot = match request.can_see_cluster() {
        true => snapshot::get(&request.console, client).await.ok(),
        false => None,
    };
    let disks = snapshot.as_ref().map(|it| &it.facts.disks);
    let remote = snapshot.as_ref().map(|it| &it.remote);
    let partitions = topic.partitions.iter().map(|it| {
        let key = (name.to_owned(), it.index);
        json!({
            "partition": it.index,
            "leader": it.leader,
            "replicas": it.replicas,
            "in_sync": it.isr,
            "begin": begins.get(&key),
            "end": ends.get(&key),
            "bytes": disks.and_then(|disks| disks.sizes.as_ref()?.get(&key)),
            "tiers": remote.and_then(|remote| remote.tiers(name, it.index)),
            "remote_error": remote.and_then(|remote| remote.fault_of(name, it.index)).map(|it| &it.message),
            "trouble": disks.and_then(|disks| disks.faults.get(&key)).map(|it| format!("{}: {}", it.kind, it.reason)),
        })
    });
    let settings = match params.has("settings") {
        true => Some(settings(request, name).await?),
        false => None,
    };
    Ok(json!({
        "is_table": request.is_table(name),
        "is_tiered": remote.is_some_and(|it| it.topics.contains_key(name)),
        "partitions": partitions.collect::<Vec<_>>(),
        "settings": settings,
    }))
}

async fn settings(request: &ConsoleRequest, name: &str) -> Result<Vec<Value>, ConsoleError> {
    request.authorize(Operation::DescribeConfigs, ResourceType::Topic, name)?;
    let entries = request.client.configs(&Resource::topic(name), true).await?;
    let setting = |it: &ConfigEntry| {
        let is_set = it.source.is_set(ResourceKind::Topic);
        json!({ "name": it.name, "value": it.value, "is_set": is_set, "about": it.documentation })
    };
    Ok(entries.iter().map(setting).collect())
}
