//! Notices a copy of a compacted topic that may have missed deletions.
//!
//! The source keeps a tombstone, or the marker of a transaction, for `delete.retention.ms`. So a topic notes when it last had all of the
//! source's records. A note that has grown older than that is never renewed: the doubt outlives restarts, until somebody ends it.

use std::collections::BTreeMap;

use client::Cluster;
use client::admin::{ConfigChange, TopicPartition};
use node::config::topic::{TopicConfig, TopicKind};
use node::metadata::image::ResourceType;

use super::groups::Offsets;
use crate::links::Link;
use crate::marks;
use crate::report::Survey;

/// Tombstones count as kept for at least so long: else each restart would raise a doubt.
const LEAST_KEPT_MS: i64 = 600_000;
/// A note is renewed so often in that time.
const RENEWALS: i64 = 16;

/// What is known of a compacted topic in one round.
#[derive(Debug, Clone)]
pub(crate) struct Seen {
    pub(crate) now_ms: i64,
    /// Its `delete.retention.ms`.
    pub(crate) kept_ms: i64,
    pub(crate) noted_ms: Option<i64>,
    /// The ends of its partitions, where all are known.
    pub(crate) theirs: Option<Vec<i64>>,
    pub(crate) ours: Option<Vec<i64>>,
}

/// The source's ends at a time. A copy that has reached them has all from before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Goal {
    ends: Vec<i64>,
    at_ms: i64,
}

/// What is done about a topic.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing; the next round looks whether this is reached.
    Wait(Option<Goal>),
    /// It had all at this time.
    Note(i64),
    Doubt,
}

/// The step for a topic, with the goal that the round before has left. Pure.
pub(crate) fn step(seen: Seen, goal: Option<Goal>) -> Step {
    let Some(noted_ms) = seen.noted_ms else {
        return Step::Note(seen.now_ms);
    };
    let (age_ms, kept_ms) = (seen.now_ms.saturating_sub(noted_ms), seen.kept_ms.max(LEAST_KEPT_MS));
    if age_ms > kept_ms {
        return Step::Doubt;
    }
    if age_ms < kept_ms / RENEWALS {
        return Step::Wait(None);
    }
    let at_ms = seen.now_ms;
    match (goal.or(seen.theirs.map(|ends| Goal { ends, at_ms })), seen.ours) {
        (Some(goal), Some(ours)) if goal.ends.iter().zip(&ours).all(|(end, ours)| ours >= end) => {
            Step::Note(goal.at_ms)
        }
        (goal, _) => Step::Wait(goal),
    }
}

/// The goals of topics.
#[derive(Default)]
pub(super) struct Tombstones(BTreeMap<String, Goal>);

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
        let mut goals = std::mem::take(&mut self.0);
        for partitions in followed.chunk_by(|a, b| a.0 == b.0) {
            let name = &partitions[0].0;
            let settings = image.overrides(ResourceType::Topic, name);
            let config = TopicConfig::resolve(&broker, settings, TopicKind::User);
            let noted = settings.get(marks::WHOLE);
            let ends = |all: &Offsets| partitions.iter().map(|at| all.get(at).copied()).collect();
            let seen = Seen {
                now_ms,
                kept_ms: config.delete_retention_ms,
                noted_ms: noted.and_then(|text| text.parse().ok()),
                theirs: ends(theirs),
                ours: ends(ours),
            };
            let change = match config.cleanup_policy.compact.then(|| step(seen, goals.remove(name))) {
                None if noted.is_none() => continue,
                None => ConfigChange::Unset(marks::WHOLE.to_owned()),
                Some(Step::Note(at_ms)) => ConfigChange::Set(marks::WHOLE.to_owned(), at_ms.to_string()),
                Some(Step::Wait(goal)) => {
                    self.0.extend(goal.map(|goal| (name.clone(), goal)));
                    continue;
                }
                Some(Step::Doubt) => {
                    let found = survey.topics.entry(name.clone()).or_default();
                    (found.is_in_doubt, found.problem) = (true, Some(doubt(name)));
                    continue;
                }
            };
            // Else the next round tries again.
            let _ = here.alter_configs(&marks::topic_named(name), &[change], false).await;
        }
    }
}

fn doubt(topic: &str) -> String {
    format!(
        "it was behind for longer than delete.retention.ms, and may have keys that were deleted at the source: {}; or accept that with \
         `weir config set --unset {} --topic {topic}`",
        marks::ANEW,
        marks::WHOLE
    )
}
