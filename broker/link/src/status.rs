//! Combines the nodes' reports into a link's status, including whether promotion is safe. No I/O.

use serde::Serialize;

use crate::report::{Comparison, MirrorProgress, Report, TopicComparison};

/// The source's producers count as stopped after this long without new records.
pub(crate) const MIN_SOURCE_IDLE_MS: u64 = 3_000;
/// Maximum number of names listed in a message.
const MAX_NAMES: usize = 3;

/// The cluster-wide status of a link.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Status {
    /// The time since the controller's last round started; `None` before the first round.
    pub age_ms: Option<u64>,
    /// The error that aborted that round.
    pub failure: Option<String>,
    /// The mirrored topics. After a promotion, only the topics that are not writable yet.
    pub topics: Vec<TopicStatus>,
    /// Number of groups whose offsets are mirrored.
    pub groups: usize,
    /// Number of mirrored ACLs.
    pub rules: usize,
    /// Reasons not to promote now. If empty, a promotion loses nothing.
    pub obstacles: Vec<String>,
    /// Differences between the clusters that the link will not resolve.
    pub differences: Vec<String>,
    /// Whether the link is promoted and every broker knows that its topics are writable.
    #[serde(skip)]
    pub is_released: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct TopicStatus {
    pub name: String,
    /// The partition count at the source.
    pub partitions: usize,
    /// How far the local high watermarks are behind the source, in offsets.
    pub lag: Option<i64>,
    /// The error that prevents mirroring.
    pub problem: Option<String>,
}

impl Status {
    /// Combines the reports of all nodes that responded.
    pub fn of(reports: &[Report]) -> Self {
        let comparisons = reports.iter().filter_map(|report| report.survey.as_ref());
        let Some(comparison) = comparisons.min_by_key(|comparison| comparison.age_ms) else {
            return Status {
                obstacles: vec!["the controller has not checked the source yet".to_owned()],
                ..Status::default()
            };
        };
        let topics = comparison.topics.iter().map(|(name, found)| TopicStatus {
            name: name.clone(),
            partitions: found.partitions,
            lag: found.lag,
            problem: found.problem.clone().or_else(|| merged_progress(reports, name).problem),
        });
        Status {
            age_ms: Some(comparison.age_ms),
            failure: comparison.failure.clone(),
            topics: topics.collect(),
            groups: comparison.groups,
            rules: comparison.rules,
            obstacles: promotion_blockers(comparison, reports),
            differences: comparison.differences.clone(),
            is_released: comparison.failure.is_none()
                && comparison.topics.is_empty()
                && reports.iter().all(|it| it.is_promoted && it.topics.is_empty()),
        }
    }
}

/// Merges a topic's progress from all nodes' reports.
pub(crate) fn merged_progress<'a>(reports: impl IntoIterator<Item = &'a Report>, topic: &str) -> MirrorProgress {
    let mut all = MirrorProgress::default();
    for one in reports.into_iter().filter_map(|report| report.topics.get(topic)) {
        all.settled.extend(&one.settled);
        all.compared.extend(&one.compared);
        all.in_transaction += one.in_transaction;
        all.problem = all.problem.or_else(|| one.problem.clone());
    }
    all
}

/// The most serious reason why a topic is not ready for promotion.
fn topic_promotion_blocker(found: &TopicComparison, progress: &MirrorProgress) -> Option<&'static str> {
    if found.is_in_doubt {
        Some("deletions may have been missed")
    } else if found.problem.is_some() || progress.problem.is_some() {
        Some("not being mirrored")
    } else if found.lag != Some(0) {
        Some("not caught up yet")
    } else if progress.in_transaction > 0 {
        Some("a transaction is open at the source")
    } else if progress.settled.len() < found.partitions {
        Some("not compared with the source yet")
    } else {
        None
    }
}

fn promotion_blockers(comparison: &Comparison, reports: &[Report]) -> Vec<String> {
    if let Some(failure) = &comparison.failure {
        return vec![failure.clone()];
    }
    let mut flawed = std::collections::BTreeMap::<_, Vec<&str>>::new();
    for (name, found) in &comparison.topics {
        if let Some(flaw) = topic_promotion_blocker(found, &merged_progress(reports, name)) {
            flawed.entry(flaw).or_default().push(name);
        }
    }
    let flawed = flawed
        .iter()
        .map(|(flaw, names)| format!("{flaw}: {}", abbreviate_list(names)));
    let mut obstacles: Vec<String> = flawed.chain(comparison.obstacles.iter().cloned()).collect();
    if comparison.topics.is_empty() {
        obstacles.push("no source topic matches the patterns and is visible to the link".to_owned());
    } else if comparison.quiet_ms < MIN_SOURCE_IDLE_MS {
        let seconds = MIN_SOURCE_IDLE_MS / 1000;
        obstacles.push(format!(
            "the source has not been idle for {seconds} s: stop its producers"
        ));
    }
    obstacles
}

/// Formats a list as its first few names, followed by "and N more".
pub(crate) fn abbreviate_list(names: &[impl AsRef<str>]) -> String {
    let named: Vec<&str> = names.iter().take(MAX_NAMES).map(AsRef::as_ref).collect();
    match names.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
