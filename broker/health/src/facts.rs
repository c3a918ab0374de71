//! Collects the cluster state that the health checks read.

use std::collections::BTreeMap;

use client::admin::{Disks, IfDeleted, OffsetSpec, TieBreakerState, Topic, TopicPartition};
use client::cluster::Node;
use client::{ClientError, Cluster};

use crate::Status;

/// The state that a cluster reports.
#[derive(Debug, Default)]
pub struct Facts {
    pub topics: Vec<Topic>,
    /// The brokers in the Metadata response.
    pub nodes: Vec<Node>,
    /// The controller in the Metadata response.
    pub controller: Option<i32>,
    /// The log directories of all brokers.
    pub disks: Disks,
    /// Partitions whose leader did not return their end offset.
    pub unanswered: BTreeMap<TopicPartition, ClientError>,
    /// `min.insync.replicas` by topic, if known.
    pub min_isr: BTreeMap<String, usize>,
    /// The tie-breakers of partitions with two replicas.
    pub tie_breakers: BTreeMap<TopicPartition, TieBreakerState>,
    /// Whether the cluster has three brokers and tie-breakers are enabled. Checked only if some partition has two replicas.
    pub wants_tie_breakers: bool,
    /// The node status, in a Weir cluster.
    pub status: Option<Status>,
}

/// Collects everything but the node status, which the Kafka protocol does not carry.
pub async fn facts_of(cluster: &Cluster) -> Result<Facts, ClientError> {
    let mut topics = cluster.topics().await?;
    cluster.relist_if_leaderless(&mut topics).await?;
    let info = cluster.describe().await?;
    let disks = cluster.disks().await?;
    // Request each partition's end offset, only to check that its leader responds.
    let specs = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter().filter(|partition| partition.leader.is_some());
        partitions.map(|partition| ((topic.name.clone(), partition.index), OffsetSpec::Latest))
    });
    let specs: Vec<(TopicPartition, OffsetSpec)> = specs.collect();
    let ends = cluster.offsets_by_partition(&specs, IfDeleted::Skip).await?;
    // A topic can look faulty while it is being deleted.
    cluster.retain_existing(&mut topics).await?;
    let unanswered: BTreeMap<_, _> = ends
        .into_iter()
        .filter_map(|(it, end)| Some((it, end.err()?)))
        .collect();
    let degraded = topics
        .iter()
        .filter(|topic| topic.partitions.iter().any(|it| it.isr.len() < it.replicas.len()));
    let degraded: Vec<&str> = degraded.map(|topic| topic.name.as_str()).collect();
    // Without permission to read settings, out-of-sync replicas are still reported.
    let settings = cluster
        .setting_of_topics(&degraded, "min.insync.replicas")
        .await
        .unwrap_or_default();
    let min_isr = settings
        .into_iter()
        .filter_map(|(topic, value)| Some((topic, value.parse().ok()?)));
    let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let (mut tie_breakers, mut wants_tie_breakers) = (BTreeMap::new(), false);
    if disks.are_of_nodes && partitions.any(|it| it.replicas.len() == 2) {
        tie_breakers = cluster.tie_breakers().await?;
        if let Some(dir) = disks.dirs.first().filter(|_| info.nodes.len() >= 3) {
            wants_tie_breakers = cluster.enables_tie_breakers(dir.broker).await.unwrap_or(false);
        }
    }
    Ok(Facts {
        tie_breakers,
        wants_tie_breakers,
        status: None,
        topics,
        nodes: info.nodes,
        controller: info.controller,
        disks,
        unanswered,
        min_isr: min_isr.collect(),
    })
}
