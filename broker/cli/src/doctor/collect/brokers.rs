//! What a cluster says of itself, its brokers and its topics.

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
use crate::http_client::{self, HttpClient};
use client::Cluster;
use client::admin::{self, Resource};
use client::cluster::Node;
use weir_config::HostPort;

/// A cluster that has responded.
pub(super) struct ConnectedCluster {
    pub(super) cluster: Arc<Cluster>,
    pub(super) id: Option<String>,
    /// The data directories, each on the machine of its broker.
    pub(super) dirs: Vec<(i32, PathBuf)>,
}

/// Adds what the cluster says to the facts. A broker that does not answer keeps nobody from the others.
pub(super) async fn ask(place: &ClusterArgs, facts: &mut Facts) -> Result<ConnectedCluster, ToolError> {
    let cluster = place.connect().await?;
    let (info, topics, disks) = (
        cluster.describe().await?,
        cluster.topics().await?,
        cluster.disks().await?,
    );
    facts.health = health::findings(&cluster, place).await?;
    facts.topics = of_topics(&cluster, &topics, &mut facts.unseen).await;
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
            Some((id, problem)) => facts.unseen.push(format!("the settings of broker {id}: {problem}")),
            None => ask_broker(&cluster, place, node, &mut broker, &mut facts.unseen).await,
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

async fn of_topics(cluster: &Cluster, topics: &[admin::Topic], unseen: &mut Vec<String>) -> Vec<Topic> {
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let least = cluster.setting_of_topics(&names, "min.insync.replicas").await;
    let caching = cluster.setting_of_topics(&names, "write.caching").await;
    let (least, caching) = (least.unwrap_or_default(), caching.unwrap_or_default());
    if least.len() < names.len() {
        let count = names.len() - least.len();
        unseen.push(format!(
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
        min_in_sync: least.get(&topic.name).and_then(|value| value.parse().ok()),
        caches: caching.get(&topic.name).is_some_and(|value| value == "true"),
        is_compressed_table: tables.get(&topic.name).is_some_and(|value| value == "true")
            && codecs.get(&topic.name).is_some_and(|codec| codec != "uncompressed"),
    };
    topics.iter().map(topic).collect()
}

async fn ask_broker(
    cluster: &Cluster,
    place: &ClusterArgs,
    node: &Node,
    broker: &mut Broker,
    unseen: &mut Vec<String>,
) {
    let id = node.id;
    match cluster.configs(&Resource::broker(id), false).await {
        Ok(entries) => {
            let open = entries.into_iter().filter(|entry| !entry.sensitive);
            broker.settings = open.filter_map(|entry| Some((entry.name, entry.value?))).collect();
        }
        Err(problem) => unseen.push(format!("the settings of broker {id}: {problem}")),
    }
    // Kafka's protocol does not tell the time.
    if broker.text("weir.doors").contains("http") {
        broker.clock_ahead = clock_ahead(place, &node.address).await;
    }
    if broker.clock_ahead.is_none() {
        unseen.push(format!("the clock of broker {id}: not available over HTTP"));
    }
    for listener in broker.listeners().into_iter().filter(|it| it.protocol.has_tls()) {
        let (address, name) = (address_of(&listener, &node.address), listener.name);
        match certificate::ends_at(&address).await {
            Ok(end) => _ = broker.certificates.insert(name, end),
            Err(problem) => unseen.push(format!("the certificate of broker {id} at {address}: {problem}")),
        }
    }
}

/// Where clients reach a listener of the broker that they reach at `known` by another, or by the same.
fn address_of(listener: &Listener, known: &HostPort) -> HostPort {
    let mut address = listener.advertised.as_ref().unwrap_or(&listener.address).clone();
    if address.is_wildcard() {
        address.host.clone_from(&known.host);
    }
    if address.port == 0 {
        address.port = known.port;
    }
    address
}

/// By the `Date` of an answer, which is of some moment between the question and then.
async fn clock_ahead(place: &ClusterArgs, address: &HostPort) -> Option<i64> {
    let asked = http_client::HttpRequest::get("/cluster".to_owned());
    let http = HttpClient::new(place).ok()?.at(address.clone());
    let before = Timestamp::now().as_second();
    let answer = http.ask(asked).await.ok()?;
    let after = Timestamp::now().as_second().max(before);
    let date = jiff::fmt::rfc2822::parse(answer.headers.get(header::DATE)?.to_str().ok()?).ok()?;
    let told = date.timestamp().as_second();
    Some(told - told.clamp(before, after))
}
