//! Queries the cluster about its brokers and topics.

use std::path::PathBuf;
use std::sync::Arc;

use axum::http::header;
use jiff::Timestamp;

use super::certificate;
use crate::cluster::health;
use crate::cluster_args::ClusterArgs;
use crate::doctor::facts::{Broker, Facts, Topic};
use crate::doctor::listeners::Listener;
use crate::error::ToolError;
use crate::http_client::HttpClient;
use client::Cluster;
use client::admin::{self, Resource};
use client::cluster::Node;
use weir_config::HostPort;

/// A cluster that has responded.
pub(super) struct ConnectedCluster {
    pub(super) cluster: Arc<Cluster>,
    pub(super) id: Option<String>,
    /// Broker ids with the paths of their data directories.
    pub(super) dirs: Vec<(i32, PathBuf)>,
}

/// Adds the cluster's state to `facts`. An unreachable broker does not prevent querying the others.
pub(super) async fn query_cluster(args: &ClusterArgs, facts: &mut Facts) -> Result<ConnectedCluster, ToolError> {
    let cluster = args.connect().await?;
    let (info, topics, disks) = (
        cluster.describe().await?,
        cluster.topics().await?,
        cluster.disks().await?,
    );
    facts.health = health::findings(&cluster, args).await?;
    facts.topics = topic_facts(&cluster, &topics, &mut facts.skipped).await;
    for node in &info.nodes {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let mut broker = Broker {
            id: node.id,
            host: node.address.host.clone(),
            rack: node.rack.clone(),
            replicas: partitions.filter(|it| it.replicas.contains(&node.id)).count() as u64,
            ..Broker::default()
        };
        match disks.silent.iter().find(|(id, _)| *id == node.id) {
            Some((id, problem)) => facts.skipped.push(format!("the settings of broker {id}: {problem}")),
            None => query_broker(&cluster, args, node, &mut broker, &mut facts.skipped).await,
        }
        facts.brokers.push(broker);
    }
    Ok(ConnectedCluster {
        cluster,
        id: info.id,
        dirs: disks
            .dirs
            .into_iter()
            .map(|dir| (dir.broker, dir.path.into()))
            .collect(),
    })
}

async fn topic_facts(cluster: &Cluster, topics: &[admin::Topic], skipped: &mut Vec<String>) -> Vec<Topic> {
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let min_isr = cluster.setting_of_topics(&names, "min.insync.replicas").await;
    let caching = cluster.setting_of_topics(&names, "write.caching").await;
    let (min_isr, caching) = (min_isr.unwrap_or_default(), caching.unwrap_or_default());
    let mut topics = topics.to_vec();
    // If this fails, a deleted topic is at worst reported as not checked.
    let _ = cluster.retain_existing(&mut topics).await;
    let count = topics.iter().filter(|it| !min_isr.contains_key(&it.name)).count();
    if count > 0 {
        skipped.push(format!(
            "the settings of {count} topics: the broker did not return them"
        ));
    }
    let tables = cluster.setting_of_topics(&names, "kv.enable").await.unwrap_or_default();
    let codecs = cluster
        .setting_of_topics(&names, "compression.type")
        .await
        .unwrap_or_default();
    let tie_breakers = cluster.tie_breakers().await.unwrap_or_default();
    let topic = |topic: &admin::Topic| Topic {
        has_tie_breakers: topic
            .partitions
            .iter()
            .all(|it| it.replicas.len() > 2 || tie_breakers.contains_key(&(topic.name.clone(), it.index))),
        name: topic.name.clone(),
        replicas: topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0),
        min_in_sync: min_isr.get(&topic.name).and_then(|value| value.parse().ok()),
        write_caching: caching.get(&topic.name).is_some_and(|value| value == "true"),
        is_compressed_table: tables.get(&topic.name).is_some_and(|value| value == "true")
            && codecs.get(&topic.name).is_some_and(|codec| codec != "uncompressed"),
    };
    topics.iter().map(topic).collect()
}

async fn query_broker(
    cluster: &Cluster,
    args: &ClusterArgs,
    node: &Node,
    broker: &mut Broker,
    skipped: &mut Vec<String>,
) {
    let id = node.id;
    match cluster.configs(&Resource::broker(id), false).await {
        Ok(entries) => {
            let public = entries.into_iter().filter(|entry| !entry.sensitive);
            broker.settings = public.filter_map(|entry| Some((entry.name, entry.value?))).collect();
        }
        Err(problem) => skipped.push(format!("the settings of broker {id}: {problem}")),
    }
    // The Kafka protocol does not expose the broker's clock.
    if broker.setting("weir.doors").contains("http") {
        broker.clock_skew_secs = clock_skew(args, &node.address).await;
    }
    if broker.clock_skew_secs.is_none() {
        skipped.push(format!("the clock of broker {id}: not available over HTTP"));
    }
    for listener in broker.listeners().into_iter().filter(|it| it.protocol.has_tls()) {
        let (address, name) = (listener_address(&listener, &node.address), listener.name);
        match certificate::fetch_expiry(&address).await {
            Ok(end) => _ = broker.certificates.insert(name, end),
            Err(problem) => skipped.push(format!("the certificate of broker {id} at {address}: {problem}")),
        }
    }
}

/// Returns a listener's client address. A wildcard host or port 0 is filled in from `known`, the broker's address in
/// the metadata.
fn listener_address(listener: &Listener, known: &HostPort) -> HostPort {
    let mut address = listener.advertised.as_ref().unwrap_or(&listener.address).clone();
    if address.is_wildcard() {
        address.host.clone_from(&known.host);
    }
    if address.port == 0 {
        address.port = known.port;
    }
    address
}

/// Estimates the skew in seconds from the HTTP `Date` header. A date within the round trip counts as no skew.
async fn clock_skew(args: &ClusterArgs, address: &HostPort) -> Option<i64> {
    let http = HttpClient::new(args).ok()?.for_broker(address.clone());
    let before = Timestamp::now().as_second();
    let response = http.get("/cluster").await.ok()?;
    let after = Timestamp::now().as_second().max(before);
    let date = jiff::fmt::rfc2822::parse(response.headers.get(header::DATE)?.to_str().ok()?).ok()?;
    let remote = date.timestamp().as_second();
    Some(remote - remote.clamp(before, after))
}
