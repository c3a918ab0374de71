//! How a link stands, and whether it is safe to switch: put together of what the nodes report. Pure.

use serde::Serialize;

use crate::report::{MirrorProgress, Report, Survey, TopicSurvey};

/// So long the source's topics have had no new record before their producers count as stopped.
pub(crate) const QUIET_MS: u64 = 3_000;
/// So many topics are named in a sentence.
const NAMED: usize = 3;

/// How a link stands.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Status {
    /// How long ago the controller began to look; `None` where it has not yet.
    pub age_ms: Option<u64>,
    /// Why it could not see all.
    pub failure: Option<String>,
    /// The topics; after a promotion those that take no writes yet.
    pub topics: Vec<TopicStatus>,
    /// Groups whose offsets are followed.
    pub groups: usize,
    /// Access rules that are followed.
    pub rules: usize,
    /// What speaks against a promotion now. Without any, nothing is lost by it.
    pub obstacles: Vec<String>,
    /// What differs, and stays so.
    pub differences: Vec<String>,
    /// Whether it is promoted, and each broker knows that its topics take writes.
    #[serde(skip)]
    pub is_released: bool,
}

/// One topic.
#[derive(Debug, Clone, Serialize)]
pub struct TopicStatus {
    /// Its name.
    pub name: String,
    /// How many it has at the source.
    pub partitions: usize,
    /// Offsets that the source has beyond those that are committed here.
    pub lag: Option<i64>,
    /// What keeps it from being copied.
    pub problem: Option<String>,
}

impl Status {
    /// Of the reports of all nodes that have answered.
    pub fn of(reports: &[Report]) -> Self {
        let surveys = reports.iter().filter_map(|report| report.survey.as_ref());
        let Some(survey) = surveys.min_by_key(|survey| survey.age_ms) else {
            return Status {
                obstacles: vec!["the controller has not checked the source yet".to_owned()],
                ..Status::default()
            };
        };
        let topics = survey.topics.iter().map(|(name, found)| TopicStatus {
            name: name.clone(),
            partitions: found.partitions,
            lag: found.lag,
            problem: found.problem.clone().or_else(|| copying(reports, name).problem),
        });
        Status {
            age_ms: Some(survey.age_ms),
            failure: survey.failure.clone(),
            topics: topics.collect(),
            groups: survey.groups,
            rules: survey.rules,
            obstacles: obstacles(survey, reports),
            differences: survey.differences.clone(),
            is_released: survey.failure.is_none()
                && survey.topics.is_empty()
                && reports.iter().all(|it| it.is_promoted && it.topics.is_empty()),
        }
    }
}

/// What all nodes together say of a topic.
pub(crate) fn copying<'a>(reports: impl IntoIterator<Item = &'a Report>, topic: &str) -> MirrorProgress {
    let mut all = MirrorProgress::default();
    for one in reports.into_iter().filter_map(|report| report.topics.get(topic)) {
        all.settled.extend(&one.settled);
        all.compared.extend(&one.compared);
        all.in_transaction += one.in_transaction;
        all.problem = all.problem.or_else(|| one.problem.clone());
    }
    all
}

/// The first thing that is not as it should be with a topic.
fn flaw(found: &TopicSurvey, copying: &MirrorProgress) -> Option<&'static str> {
    if found.is_in_doubt {
        Some("deletions may have been missed")
    } else if found.problem.is_some() || copying.problem.is_some() {
        Some("not being mirrored")
    } else if found.lag != Some(0) {
        Some("not caught up yet")
    } else if copying.in_transaction > 0 {
        Some("a transaction is open at the source")
    } else if copying.settled.len() < found.partitions {
        Some("not compared with the source yet")
    } else {
        None
    }
}

fn obstacles(survey: &Survey, reports: &[Report]) -> Vec<String> {
    if let Some(failure) = &survey.failure {
        return vec![failure.clone()];
    }
    let mut flawed = std::collections::BTreeMap::<_, Vec<&str>>::new();
    for (name, found) in &survey.topics {
        if let Some(flaw) = flaw(found, &copying(reports, name)) {
            flawed.entry(flaw).or_default().push(name);
        }
    }
    let flawed = flawed.iter().map(|(flaw, names)| format!("{flaw}: {}", some_of(names)));
    let mut obstacles: Vec<String> = flawed.chain(survey.obstacles.iter().cloned()).collect();
    if survey.topics.is_empty() {
        obstacles.push("no source topic matches the patterns and is visible to the link".to_owned());
    } else if survey.quiet_ms < QUIET_MS {
        let seconds = QUIET_MS / 1000;
        obstacles.push(format!(
            "the source has not been idle for {seconds} s: stop its producers"
        ));
    }
    obstacles
}

/// Some names, and how many more there are.
pub(crate) fn some_of(names: &[impl AsRef<str>]) -> String {
    let named: Vec<&str> = names.iter().take(NAMED).map(AsRef::as_ref).collect();
    match names.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
