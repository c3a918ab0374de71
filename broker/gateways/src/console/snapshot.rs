//! The current state of the cluster and its topics, shared by all callers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::admin::{IfDeleted, OffsetSpec, Topic, TopicPartition};
use client::{ClientError, Cluster};
use weir_health::remote::{RemoteReport, remote_findings};
use weir_health::{Facts, Finding, Status, cluster_findings, facts_of, table_findings};

use super::Console;
use crate::http::status_json;
use crate::remote_report;

/// Record rates are only computed between snapshots less than this far apart.
const MAX_RATE_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Snapshot {
    pub(super) facts: Facts,
    pub(super) findings: Vec<Finding>,
    /// This node's view of the node states. Also set on a single broker.
    pub(super) status: Option<Status>,
    pub(super) remote: RemoteReport,
    /// Sorted by name.
    pub(super) topics: Vec<TopicSummary>,
    taken_at: Instant,
}

/// Statistics of one topic. A field is `None` if any partition did not report it.
pub(super) struct TopicSummary {
    pub(super) name: String,
    pub(super) is_internal: bool,
    pub(super) partitions: usize,
    pub(super) replicas: usize,
    /// Partitions without a leader, with replicas out of sync, or out of service.
    pub(super) impaired: usize,
    /// End offset minus start offset, summed over the partitions.
    pub(super) records: Option<i64>,
    pub(super) bytes: Option<u64>,
    pub(super) per_second: Option<f64>,
    end_offset_sum: Option<i64>,
}

/// Offsets by partition.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// Lists offsets, omitting partitions that are unavailable or deleted.
pub(super) async fn offsets(
    client: &Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets, ClientError> {
    let params: Vec<_> = partitions.into_iter().map(|it| (it, spec)).collect();
    let found = client.offsets_by_partition(&params, IfDeleted::Skip).await?.into_iter();
    Ok(found.filter_map(|(it, offset)| Some((it, offset.ok()??))).collect())
}

pub(super) fn partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|it| (topic.name.clone(), it.index))
}

/// Returns the cached snapshot, refreshing it if it has expired.
pub(super) async fn get(console: &Console, client: &Cluster) -> Result<Arc<Snapshot>, ClientError> {
    console
        .snapshot
        .get(async |previous| collect(console, client, previous).await)
        .await
}

async fn collect(
    console: &Console,
    client: &Cluster,
    previous: Option<Arc<Snapshot>>,
) -> Result<Snapshot, ClientError> {
    let mut facts = facts_of(client).await?;
    let all = || facts.topics.iter().flat_map(partitions);
    let starts = offsets(client, all(), OffsetSpec::Earliest).await?;
    let ends = offsets(client, all(), OffsetSpec::Latest).await?;
    let previous = previous.filter(|it| it.taken_at.elapsed() < MAX_RATE_INTERVAL);
    let summary = |topic: &Topic| {
        let sum = |offsets: &Offsets| partitions(topic).try_fold(0, |sum, it| offsets.get(&it)?.checked_add(sum));
        let end_offset_sum = sum(&ends);
        let per_second = previous.as_ref().and_then(|previous| {
            let index = previous.topics.binary_search_by(|it| it.name.cmp(&topic.name)).ok()?;
            let appended = end_offset_sum? - previous.topics[index].end_offset_sum?;
            Some(appended.max(0) as f64 / previous.taken_at.elapsed().as_secs_f64())
        });
        let impaired = topic.partitions.iter().filter(|it| {
            let has_trouble = facts.disks.faults.contains_key(&(topic.name.clone(), it.index));
            it.leader.is_none() || it.isr.len() < it.replicas.len() || has_trouble
        });
        let sizes = facts.disks.sizes.as_ref();
        TopicSummary {
            name: topic.name.clone(),
            is_internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replicas: topic.partitions.iter().map(|it| it.replicas.len()).max().unwrap_or(0),
            impaired: impaired.count(),
            records: end_offset_sum
                .zip(sum(&starts))
                .map(|(ends, starts)| (ends - starts).max(0)),
            bytes: sizes.and_then(|sizes| partitions(topic).map(|it| sizes.get(&it)).sum()),
            per_second,
            end_offset_sum,
        }
    };
    let topics = facts.topics.iter().map(summary).collect();
    let status = serde_json::from_value(status_json(console.context.node())).ok();
    // As in the CLI, node status only produces findings in a multi-node cluster.
    let (checked, unchecked) = if facts.disks.are_of_nodes {
        (status, None)
    } else {
        (None, status)
    };
    facts.status = checked;
    let mut findings = cluster_findings(&facts);
    findings.extend(table_findings(client, &facts).await);
    findings.extend(weir_health::stall_findings(client, &facts).await);
    let remote = remote_report::for_cluster(console.context.node(), &console.internal_client).await;
    findings.extend(remote_findings(&remote));
    findings.sort();
    // Rewords these findings: their default text is about advertised addresses, which nodes do not use to reach each
    // other.
    for finding in findings.iter_mut().filter(|it| it.kind == "broker_unreachable") {
        finding.detail = format!("it does not respond to node {}", console.node_id);
        finding.step = "check that it is running, and check the network between the nodes".to_owned();
    }
    Ok(Snapshot {
        findings,
        status: facts.status.take().or(unchecked),
        facts,
        remote,
        topics,
        taken_at: Instant::now(),
    })
}
