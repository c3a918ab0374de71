//! Notices a copy of a compacted topic that may have missed deletions.
//!
//! The source keeps a tombstone, or the marker of a transaction, for `delete.retention.ms`. So a topic notes when it last had all of the
//! source's records. A note that has grown older than that while records came is never renewed:
//! the doubt outlives restarts, until somebody ends it.

use std::collections::BTreeMap;

use client::Cluster;
use client::admin::{ConfigChange, Resource, TopicPartition};
use node::config::topic::{TopicConfig, TopicKind};
use node::metadata::image::ResourceType;

use super::groups::Offsets;
use crate::links::Link;
use crate::report::Survey;
use crate::topic_settings;

const LOG_TARGET: &str = "link::steward::tombstones";

/// Tombstones count as kept for at least so long: else each restart would raise a doubt.
const LEAST_KEPT_MS: i64 = 600_000;
/// A note is renewed so often in that time.
const RENEWALS: i64 = 16;

/// A time at which a mirror had all of the source's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CaughtUp {
    pub(crate) at_ms: i64,
    /// The sum of its partitions' ends. While the source has the same, nothing was written there.
    pub(crate) offsets: i64,
    /// Tombstones were kept so long then. To raise that brings none back.
    pub(crate) kept_ms: i64,
}

impl CaughtUp {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('/').map(|number| number.parse().ok());
        Some(CaughtUp {
            at_ms: numbers.next()??,
            offsets: numbers.next()??,
            kept_ms: numbers.next()??,
        })
    }
}

fn sum(ends: &[i64]) -> i64 {
    ends.iter().fold(0, |sum, end| sum.wrapping_add(*end))
}

/// The state of a compacted topic in one round.
#[derive(Debug, Clone)]
pub(crate) struct Observation {
    pub(crate) now_ms: i64,
    /// Its `delete.retention.ms`.
    pub(crate) kept_ms: i64,
    pub(crate) noted: Option<CaughtUp>,
    /// The ends of its partitions, where all are known.
    pub(crate) theirs: Option<Vec<i64>>,
    pub(crate) ours: Option<Vec<i64>>,
}

/// What the rounds since a note have found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct History {
    noted: CaughtUp,
    whole: CaughtUp,
    /// A time, and the source's ends then. A copy that has reached them has all from before.
    goal: Option<(i64, Vec<i64>)>,
}

/// What is done about a topic.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Remember(History),
    Note(CaughtUp),
    Doubt,
}

/// The step for a topic, with what the round before has left. Pure.
pub(crate) fn step(seen: Observation, known: Option<History>) -> Step {
    let (now_ms, kept_ms) = (seen.now_ms, seen.kept_ms.max(LEAST_KEPT_MS));
    let whole_at = |at_ms, ends: &[i64]| CaughtUp {
        at_ms,
        offsets: sum(ends),
        kept_ms,
    };
    let Some(noted) = seen.noted else {
        return Step::Note(whole_at(now_ms, &seen.ours.unwrap_or_default()));
    };
    let known = known.filter(|known| known.noted == noted);
    let (mut whole, goal) = known.map_or((noted, None), |known| (known.whole, known.goal));
    let is_unwritten = (seen.theirs.as_ref()).is_some_and(|ends| sum(ends) == whole.offsets);
    if now_ms.saturating_sub(whole.at_ms) > kept_ms.min(whole.kept_ms) && !is_unwritten {
        return Step::Doubt;
    }
    let mut goal = goal.or(seen.theirs.map(|ends| (now_ms, ends)));
    let is_reached = |ends: &[i64]| {
        seen.ours
            .is_some_and(|ours| ours.iter().zip(ends).all(|(ours, end)| ours >= end))
    };
    if let Some((at_ms, ends)) = goal.take_if(|(_, ends)| is_reached(ends)) {
        whole = whole_at(at_ms, &ends);
    }
    match whole.at_ms.saturating_sub(noted.at_ms) >= kept_ms.min(noted.kept_ms) / RENEWALS {
        true => Step::Note(whole),
        false => Step::Remember(History { noted, whole, goal }),
    }
}

/// What is known of each topic.
#[derive(Default)]
pub(super) struct Tombstones(BTreeMap<String, History>);

impl Tombstones {
    /// One round, with ends that were asked for after `now_ms`. The survey gets the doubts.
    pub(super) async fn watch(
        &mut self,
        (link, here): (&Link, &Cluster),
        followed: &[TopicPartition],
        (theirs, ours, now_ms): (&Offsets, &Offsets, i64),
        survey: &mut Survey,
    ) {
        let (image, broker) = (std::sync::Arc::clone(&link.node.image()), link.home.settings());
        let mut known = std::mem::take(&mut self.0);
        for partitions in followed.chunk_by(|a, b| a.0 == b.0) {
            let name = &partitions[0].0;
            let settings = image.overrides(ResourceType::Topic, name);
            let config = TopicConfig::resolve(&broker, settings, TopicKind::User);
            let noted = settings.get(topic_settings::WHOLE);
            let ends = |all: &Offsets| partitions.iter().map(|at| all.get(at).copied()).collect();
            let seen = Observation {
                now_ms,
                kept_ms: config.delete_retention_ms,
                noted: noted.and_then(|text| CaughtUp::parse(text)),
                theirs: ends(theirs),
                ours: ends(ours),
            };
            let change = match config.cleanup_policy.compact.then(|| step(seen, known.remove(name))) {
                None if noted.is_none() => continue,
                None => ConfigChange::Unset(topic_settings::WHOLE.to_owned()),
                Some(Step::Note(CaughtUp {
                    at_ms,
                    offsets,
                    kept_ms,
                })) => ConfigChange::Set(topic_settings::WHOLE.to_owned(), format!("{at_ms}/{offsets}/{kept_ms}")),
                Some(Step::Remember(known)) => {
                    self.0.insert(name.clone(), known);
                    continue;
                }
                Some(Step::Doubt) => {
                    let found = survey.topics.entry(name.clone()).or_default();
                    (found.is_in_doubt, found.problem) = (true, Some(doubt(name)));
                    continue;
                }
            };
            if let Err(problem) = here.alter_configs(&Resource::topic(name), &[change], false).await {
                tracing::warn!(target: LOG_TARGET, topic = name, %problem, "cannot update {}; retrying", topic_settings::WHOLE);
            }
        }
    }
}

fn doubt(topic: &str) -> String {
    format!(
        "the mirror lagged for longer than delete.retention.ms and may contain keys that were deleted at the source: {}; or accept \
         that with `weir config set --unset {} --topic {topic}`",
        topic_settings::ANEW,
        topic_settings::WHOLE
    )
}
