//! What each node knows of a link, and how it is asked for: as settings that can only be read, in DescribeConfigs.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{ConfigEntry, Resource, ResourceKind};
use client::{ClientError, Cluster, Effect, ErrorCode};
use futures_util::future::join_all;
use kafka_protocol::messages::ListConfigResourcesRequest;
use serde::{Deserialize, Serialize};

/// Before the number of each piece of a report.
const PIECE: &str = "report.";
/// Characters of one piece: a value has less than 32 KiB.
const PIECE_LENGTH: usize = 8_000;

/// What one node knows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// Whether its copier has ended for the promotion.
    pub(crate) is_promoted: bool,
    /// Of the partitions that it leads, by topic.
    pub(crate) topics: BTreeMap<String, MirrorProgress>,
    /// Of the controller. Brokers relay that of a controller-only node.
    pub(crate) survey: Option<Survey>,
}

/// The partitions of a topic that one node leads. Those that allow something go by their numbers: two nodes may both think that they lead one.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MirrorProgress {
    /// Those that are known to be the source's, and have no open transaction. After a promotion: that may take writes.
    pub(crate) settled: BTreeSet<i32>,
    /// Those that are known to be the source's.
    pub(crate) compared: BTreeSet<i32>,
    pub(crate) in_transaction: usize,
    pub(crate) failing: usize,
    /// What one of these has.
    pub(crate) problem: Option<String>,
    /// Offsets that are known to be missing.
    pub(crate) lag: i64,
    /// The partitions that lag or fail: index, end offset, and whether it fails.
    #[serde(skip)]
    pub(crate) unfinished: Vec<(i32, i64, bool)>,
}

/// What the reconciler has found in one round.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Survey {
    /// Since the round began.
    pub(crate) age_ms: u64,
    /// Why it was not finished.
    pub(crate) failure: Option<String>,
    pub(crate) topics: BTreeMap<String, TopicSurvey>,
    /// For how long the source's topics have had no new record.
    pub(crate) quiet_ms: u64,
    pub(crate) groups: usize,
    pub(crate) has_failed_groups: bool,
    pub(crate) rules: usize,
    /// What speaks against a promotion, beside the topics.
    pub(crate) obstacles: Vec<String>,
    /// What differs, and stays so.
    pub(crate) differences: Vec<String>,
}

/// One topic of a [`Survey`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicSurvey {
    pub(crate) partitions: usize,
    /// `None` where an end is not known.
    pub(crate) lag: Option<i64>,
    pub(crate) problem: Option<String>,
    /// That problem is that it may have missed deletions. It is copied all the same.
    pub(crate) is_in_doubt: bool,
}

impl Report {
    /// As names and values.
    pub fn pieces(&self) -> Vec<(String, String)> {
        let text: Vec<char> = serde_json::to_string(self).unwrap_or_default().chars().collect();
        let pieces = text.chunks(PIECE_LENGTH).enumerate();
        let piece = |(number, piece): (usize, &[char])| (format!("{PIECE}{number:06}"), piece.iter().collect());
        pieces.map(piece).collect()
    }

    /// Of settings in the order of their names.
    pub(crate) fn of(entries: &[ConfigEntry]) -> Option<Self> {
        Self::parse(
            entries
                .iter()
                .filter_map(|it| Some((it.name.as_str(), it.value.as_deref()?))),
        )
    }

    fn parse<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>) -> Option<Self> {
        let pieces = settings.filter(|(name, _)| name.starts_with(PIECE));
        let text: String = pieces.map(|(_, piece)| piece).collect();
        serde_json::from_str(&text).ok()
    }

    /// Adds the controller's comparison of the clusters, from the names and values with which the controller describes the link.
    pub fn add_survey<'a>(&mut self, settings: impl Iterator<Item = (&'a str, &'a str)>) {
        if let Some(report) = Self::parse(settings) {
            self.survey = report.survey;
        }
    }

    /// Offsets that are known to be missing, and partitions that are not copied now, by topic.
    pub fn by_topic(&self) -> impl Iterator<Item = (&str, i64, usize)> {
        (self.topics.iter()).map(|(name, topic)| (name.as_str(), topic.lag, topic.failing))
    }

    /// At the controller: what keeps topics from being copied, or the reconciler from looking.
    pub fn problems(&self) -> Option<usize> {
        let survey = self.survey.as_ref()?;
        let of_topics = survey.topics.values().filter(|topic| topic.problem.is_some());
        Some(of_topics.count() + usize::from(survey.failure.is_some()))
    }
}

/// A link, as something that has settings.
pub fn resource(link: &str) -> Resource {
    Resource {
        kind: ResourceKind::Link,
        name: link.to_owned(),
    }
}

/// The reports of the brokers that answer.
pub async fn reports(cluster: &Cluster, link: &str) -> Result<Vec<Report>, ClientError> {
    let brokers = async || cluster.metadata(Some(&[]), false).await;
    cluster.retry(Effect::None, brokers).await?;
    let resource = resource(link);
    let ask = async |id| cluster.broker(id).await?.configs(&resource, false).await;
    let answers = join_all(cluster.nodes().await.iter().map(|node| ask(node.id))).await;
    let reports = answers.iter().flatten().filter_map(|entries| Report::of(entries));
    Ok(reports.collect())
}

/// The links of a cluster.
pub async fn names(cluster: &Cluster) -> Result<Vec<String>, ClientError> {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![ResourceKind::Link as i8]);
    let ask = async || cluster.controller().await?.call(&request).await;
    let answer = cluster.retry(Effect::None, ask).await?;
    match answer.error_code {
        0 => Ok((answer.config_resources.iter())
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
