//! Per-node link reports, which are served as read-only settings in DescribeConfigs.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{Resource, ResourceKind};
use client::{ClientError, Cluster, Effect, ErrorCode};
use futures_util::future::join_all;
use kafka_protocol::messages::ListConfigResourcesRequest;
use serde::{Deserialize, Serialize};

/// A report is split into settings named with this prefix and a sequence number.
const CHUNK_PREFIX: &str = "report.";
/// Keeps each config value below 32 KiB, at up to four bytes per character.
const CHUNK_CHARS: usize = 8_000;

/// One node's view of a link.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Report {
    /// Whether this node has stopped mirroring because the link is promoted.
    pub(crate) is_promoted: bool,
    /// The progress of the partitions that this node leads, by topic.
    pub(crate) topics: BTreeMap<String, MirrorProgress>,
    /// The controller's comparison of the clusters. Brokers relay it for a controller-only node.
    pub(crate) survey: Option<Comparison>,
}

/// The progress of a topic's partitions on one node. Safety checks use sets of indexes instead of counts, because two
/// nodes may both believe that they lead a partition.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct MirrorProgress {
    /// Partitions that are verified and have no open transaction. After a promotion: partitions that may accept writes.
    pub(crate) settled: BTreeSet<i32>,
    /// Partitions that are verified to match the source.
    pub(crate) compared: BTreeSet<i32>,
    pub(crate) in_transaction: usize,
    pub(crate) failing: usize,
    /// The error of one failing partition.
    pub(crate) problem: Option<String>,
    /// The number of source offsets known not to be mirrored yet.
    pub(crate) lag: i64,
    /// The partitions that lag or fail: index, end offset, and whether it fails.
    #[serde(skip)]
    pub(crate) unfinished: Vec<(i32, i64, bool)>,
}

/// The result of one reconciler round, which compares the two clusters.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// The time since the round started.
    pub(crate) age_ms: u64,
    /// The error that aborted the round.
    pub(crate) failure: Option<String>,
    pub(crate) topics: BTreeMap<String, TopicComparison>,
    /// How long the source's topics have received no new records.
    pub(crate) quiet_ms: u64,
    pub(crate) groups: usize,
    pub(crate) has_failed_groups: bool,
    pub(crate) rules: usize,
    /// Reasons against a promotion, other than the state of the topics.
    pub(crate) obstacles: Vec<String>,
    /// Differences between the clusters that the link will not resolve.
    pub(crate) differences: Vec<String>,
}

/// One topic of a [`Comparison`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct TopicComparison {
    pub(crate) partitions: usize,
    /// `None` if an end offset is unknown.
    pub(crate) lag: Option<i64>,
    pub(crate) problem: Option<String>,
    /// Whether `problem` is that deletions may have been missed. Mirroring continues regardless.
    pub(crate) is_in_doubt: bool,
}

impl Report {
    /// Serializes the report as config names and values.
    pub fn pieces(&self) -> Vec<(String, String)> {
        let text: Vec<char> = serde_json::to_string(self).unwrap_or_default().chars().collect();
        let pieces = text.chunks(CHUNK_CHARS).enumerate();
        let piece = |(number, piece): (usize, &[char])| (format!("{CHUNK_PREFIX}{number:06}"), piece.iter().collect());
        pieces.map(piece).collect()
    }

    /// Parses a report from settings that are sorted by name.
    fn parse<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>) -> Option<Self> {
        let pieces = settings.filter(|(name, _)| name.starts_with(CHUNK_PREFIX));
        let text: String = pieces.map(|(_, piece)| piece).collect();
        serde_json::from_str(&text).ok()
    }

    /// Takes the comparison of the clusters from the controller's DescribeConfigs entries for the link.
    pub fn add_survey<'a>(&mut self, settings: impl Iterator<Item = (&'a str, &'a str)>) {
        if let Some(report) = Self::parse(settings) {
            self.survey = report.survey;
        }
    }

    /// Returns each topic's name, lag, and number of failing partitions.
    pub fn by_topic(&self) -> impl Iterator<Item = (&str, i64, usize)> {
        (self.topics.iter()).map(|(name, topic)| (name.as_str(), topic.lag, topic.failing))
    }

    /// The number of topics with errors, plus one if the reconciler's round failed. `None` except on the controller.
    pub fn problems(&self) -> Option<usize> {
        let survey = self.survey.as_ref()?;
        let of_topics = survey.topics.values().filter(|topic| topic.problem.is_some());
        Some(of_topics.count() + usize::from(survey.failure.is_some()))
    }
}

/// The config resource of a link.
pub fn resource(link: &str) -> Resource {
    Resource {
        kind: ResourceKind::Link,
        name: link.to_owned(),
    }
}

/// Collects the reports of all reachable brokers.
pub async fn reports(cluster: &Cluster, link: &str) -> Result<Vec<Report>, ClientError> {
    let brokers = async || cluster.metadata(Some(&[]), false).await;
    cluster.retry(Effect::None, brokers).await?;
    let resource = resource(link);
    let query = async |id| cluster.broker(id).await?.configs(&resource, false).await;
    let responses = join_all(cluster.nodes().await.iter().map(|node| query(node.id))).await;
    let reports = responses
        .iter()
        .flatten()
        .filter_map(|entries| Report::parse(entries.iter().filter_map(|it| Some((&*it.name, it.value.as_deref()?)))));
    Ok(reports.collect())
}

/// Lists the names of a cluster's links.
pub async fn names(cluster: &Cluster) -> Result<Vec<String>, ClientError> {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![ResourceKind::Link as i8]);
    let query = async || cluster.controller().await?.call(&request).await;
    let response = cluster.retry(Effect::None, query).await?;
    match response.error_code {
        0 => Ok((response.config_resources.iter())
            .map(|link| link.resource_name.to_string())
            .collect()),
        code => Err(ClientError::Refused {
            subject: "the links".to_owned(),
            code: ErrorCode(code),
            message: (code == ErrorCode::UNSUPPORTED_VERSION.0)
                .then(|| "this cluster does not support links: connect to the destination Weir cluster".to_owned()),
        }),
    }
}
