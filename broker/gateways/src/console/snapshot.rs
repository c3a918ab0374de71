//! The current state of the cluster and its topics, shared by all callers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::admin::{OffsetSpec, Topic, TopicPartition};
use client::{ClientError, Cluster};
use weir_health::remote::{RemoteReport, remote_findings};
use weir_health::{Facts, Finding, Status, cluster_findings, facts_of, table_findings};

use super::Console;
use crate::http::status_json;
use crate::remote_report;

/// Two surveys that lie further apart say nothing of how fast records come now.
const COMPARABLE: Duration = Duration::from_secs(60);

/// What is known of the cluster.
pub(super) struct Snapshot {
    pub(super) facts: Facts,
    pub(super) findings: Vec<Finding>,
    /// As this node knows it, also where it is alone.
    pub(super) status: Option<Status>,
    pub(super) remote: RemoteReport,
    /// By name.
    pub(super) topics: Vec<Summary>,
    taken: Instant,
}

/// A topic in a few numbers; `None` where a partition does not tell.
pub(super) struct Summary {
    pub(super) name: String,
    pub(super) is_internal: bool,
    pub(super) partitions: usize,
    pub(super) replicas: usize,
    /// Partitions without a leader, with replicas out of sync, or out of service.
    pub(super) impaired: usize,
    /// Offsets between beginnings and ends.
    pub(super) records: Option<i64>,
    pub(super) bytes: Option<u64>,
    pub(super) per_second: Option<f64>,
    /// The sum of the ends.
    written: Option<i64>,
}

/// Offsets by partition.
pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// The offsets of those partitions that tell them now.
pub(super) async fn offsets(
    client: &Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets, ClientError> {
    let params: Vec<_> = partitions.into_iter().map(|it| (it, spec)).collect();
    let found = client.offsets_at_hand(&params).await?.into_iter();
    Ok(found.filter_map(|(it, offset)| Some((it, offset.ok()??))).collect())
}

/// The partitions of a topic.
pub(super) fn partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|it| (topic.name.clone(), it.index))
}

/// A recent survey.
pub(super) async fn get(console: &Console, client: &Cluster) -> Result<Arc<Snapshot>, ClientError> {
    console
        .snapshot
        .get(async |before| take(console, client, before).await)
        .await
}

async fn take(console: &Console, client: &Cluster, before: Option<Arc<Snapshot>>) -> Result<Snapshot, ClientError> {
    let mut facts = facts_of(client).await?;
    let all = || facts.topics.iter().flat_map(partitions);
    let begins = offsets(client, all(), OffsetSpec::Earliest).await?;
    let ends = offsets(client, all(), OffsetSpec::Latest).await?;
    let before = before.filter(|it| it.taken.elapsed() < COMPARABLE);
    let summary = |topic: &Topic| {
        let sum = |offsets: &Offsets| partitions(topic).try_fold(0, |sum, it| offsets.get(&it)?.checked_add(sum));
        let written = sum(&ends);
        let per_second = before.as_ref().and_then(|before| {
            let place = before.topics.binary_search_by(|it| it.name.cmp(&topic.name)).ok()?;
            let come = written? - before.topics[place].written?;
            Some(come.max(0) as f64 / before.taken.elapsed().as_secs_f64())
        });
        let impaired = topic.partitions.iter().filter(|it| {
            let has_trouble = facts.disks.troubles.contains_key(&(topic.name.clone(), it.index));
            it.leader.is_none() || it.isr.len() < it.replicas.len() || has_trouble
        });
        let sizes = facts.disks.sizes.as_ref();
        Summary {
            name: topic.name.clone(),
            is_internal: topic.is_internal,
            partitions: topic.partitions.len(),
            replicas: topic.partitions.iter().map(|it| it.replicas.len()).max().unwrap_or(0),
            impaired: impaired.count(),
            records: written.zip(sum(&begins)).map(|(ends, begins)| (ends - begins).max(0)),
            bytes: sizes.and_then(|sizes| partitions(topic).map(|it| sizes.get(&it)).sum()),
            per_second,
            written,
        }
    };
    let topics = facts.topics.iter().map(summary).collect();
    let status = serde_json::from_value(status_json(console.context.node())).ok();
    // As on the command line, how nodes stand is only judged where there are several.
    let (judged, beside) = if facts.disks.are_of_nodes {
        (status, None)
    } else {
        (None, status)
    };
    facts.status = judged;
    let mut findings = cluster_findings(&facts);
    findings.extend(table_findings(client, &facts).await);
    findings.extend(weir_health::stall_findings(client, &facts).await);
    let remote = remote_report::of_cluster(console.context.node(), &console.inside).await;
    findings.extend(remote_findings(&remote));
    findings.sort();
    // Tools are told of advertised addresses, by which nodes do not reach each other.
    for finding in findings.iter_mut().filter(|it| it.kind == "broker_unreachable") {
        finding.detail = format!("it does not respond to node {}", console.node_id);
        finding.step = "check that it is running, and check the network between the nodes".to_owned();
    }
    Ok(Snapshot {
        findings,
        status: facts.status.take().or(beside),
        facts,
        remote,
        topics,
        taken: Instant::now(),
    })
}
