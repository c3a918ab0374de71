//! Detects mirrors of compacted topics that may have missed deletions.
//!
//! The source keeps tombstones and transaction markers for `delete.retention.ms`. Each mirror therefore stores a
//! checkpoint of when it was last caught up. If the checkpoint gets older than that while the source receives records,
//! it is never renewed, so the warning survives restarts until an operator clears it.
//!
//! A topic that already has records when it becomes a compacted mirror gets its first checkpoint with that change: see
//! [`initial_checkpoint`].

use std::collections::BTreeMap;

use client::admin::{ConfigChange, OffsetSpec, Resource, TopicPartition};
use client::{ClientError, Cluster};
use node::metadata::image::ResourceType;
use weir_settings::topic::{TopicConfig, TopicKind};

use super::groups::Offsets;
use super::topics::SourceTopic;
use crate::links::Link;
use crate::report::Comparison;
use crate::topic_settings;

/// A lower bound on the assumed tombstone retention. Without it, every restart could trigger the warning.
const MIN_TOMBSTONE_RETENTION_MS: i64 = 600_000;
/// How often the checkpoint is renewed per retention period.
const CHECKPOINTS_PER_RETENTION: i64 = 16;

/// A time at which a mirror had all of the source's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CaughtUpCheckpoint {
    pub(crate) at_ms: i64,
    /// The sum of the end offsets. While the source's sum is equal, it has received no new records.
    pub(crate) offsets: i64,
    /// The tombstone retention at that time. Raising it later does not bring tombstones back.
    pub(crate) retention_ms: i64,
}

impl CaughtUpCheckpoint {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('/').map(|number| number.parse().ok());
        Some(CaughtUpCheckpoint {
            at_ms: numbers.next()??,
            offsets: numbers.next()??,
            retention_ms: numbers.next()??,
        })
    }

    fn to_change(self) -> ConfigChange {
        let value = format!("{}/{}/{}", self.at_ms, self.offsets, self.retention_ms);
        ConfigChange::Set(topic_settings::CAUGHT_UP.to_owned(), value)
    }
}

/// The first checkpoint of the local topic, if it exists, is about to be taken over or to become compacted, and its source is
/// compacted. `previous_round_ms` is when the previous round began, in which the source was not compacted yet.
pub(super) async fn initial_checkpoint(
    link: &Link,
    both: (&Cluster, &Cluster),
    source: &SourceTopic,
    previous_round_ms: Option<i64>,
) -> Result<Option<ConfigChange>, ClientError> {
    let setting = |name: &str| source.settings.iter().find(|it| it.name == name)?.value.as_deref();
    let image = std::sync::Arc::clone(&link.node.image());
    let is_compacted = setting("cleanup.policy").is_some_and(|it| it.contains("compact"));
    let Some(topic) = image.topic(&source.name).filter(|_| is_compacted) else {
        return Ok(None);
    };
    let settings = image.overrides(ResourceType::Topic, &source.name);
    let config = TopicConfig::resolve(&link.home.settings(), settings, TopicKind::User);
    let retention_ms = setting("delete.retention.ms").and_then(|ms| ms.parse().ok());
    let mut checkpoint = CaughtUpCheckpoint {
        at_ms: previous_round_ms.unwrap_or(0),
        offsets: -1,
        retention_ms: retention_ms.unwrap_or(0).max(MIN_TOMBSTONE_RETENTION_MS),
    };
    if !settings.contains_key(topic_settings::LINK) {
        let partitions = (0..topic.partitions.len() as i32).map(|index| (source.name.clone(), index));
        let now_ms = link.node.clock().wall_ms();
        (checkpoint.at_ms, checkpoint.offsets) =
            last_caught_up(both, partitions.collect(), now_ms, checkpoint.retention_ms).await?;
    } else if config.cleanup_policy.compact || settings.contains_key(topic_settings::CAUGHT_UP) {
        return Ok(None);
    }
    Ok(Some(checkpoint.to_change()))
}

/// Returns a time at which a topic that is taken over still had all of the source's records, or 0 if that was longer than
/// `retention_ms` ago, and the sum of its end offsets. The records that a partition lacks are newer than those that it has.
async fn last_caught_up(
    (source, local): (&Cluster, &Cluster),
    mut partitions: Vec<TopicPartition>,
    now_ms: i64,
    retention_ms: i64,
) -> Result<(i64, i64), ClientError> {
    let query = |partitions: &[TopicPartition], spec: OffsetSpec| -> Vec<_> {
        partitions.iter().map(|at| (at.clone(), spec)).collect()
    };
    let latest = query(&partitions, OffsetSpec::Latest);
    let (theirs, ours) = (
        source.offsets(&latest, false).await?,
        local.offsets(&latest, false).await?,
    );
    let offsets = sum(&ours.values().flatten().copied().collect::<Vec<_>>());
    partitions.retain(|at| ours.get(at) != Some(&Some(0)) && ours.get(at) != theirs.get(at));
    for step in 0..CHECKPOINTS_PER_RETENTION {
        let at_ms = now_ms.saturating_sub(retention_ms / CHECKPOINTS_PER_RETENTION * step);
        let newer = local
            .offsets(&query(&partitions, OffsetSpec::Time(at_ms)), false)
            .await?;
        partitions.retain(|at| newer.get(at).is_none_or(Option::is_none));
        if partitions.is_empty() {
            return Ok((at_ms, offsets));
        }
    }
    Ok((0, offsets))
}

fn sum(ends: &[i64]) -> i64 {
    ends.iter().fold(0, |sum, end| sum.wrapping_add(*end))
}

/// The state of a compacted topic in one round.
#[derive(Debug, Clone)]
pub(crate) struct CompactedTopicState {
    pub(crate) now_ms: i64,
    /// The topic's `delete.retention.ms`.
    pub(crate) retention_ms: i64,
    pub(crate) stored: Option<CaughtUpCheckpoint>,
    /// The source's end offsets; `None` unless all are known.
    pub(crate) source_ends: Option<Vec<i64>>,
    pub(crate) local_ends: Option<Vec<i64>>,
}

/// In-memory progress since the stored checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CatchUpHistory {
    stored: CaughtUpCheckpoint,
    latest: CaughtUpCheckpoint,
    /// A time and the source's end offsets at that time. A mirror that reaches them is caught up as of that time.
    goal: Option<(i64, Vec<i64>)>,
}

/// The action for a topic after one round.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CheckpointAction {
    Remember(CatchUpHistory),
    Persist(CaughtUpCheckpoint),
    Warn,
}

/// Decides the action from this round's observation and the previous round's history. No I/O.
pub(crate) fn decide_checkpoint_action(seen: CompactedTopicState, known: Option<CatchUpHistory>) -> CheckpointAction {
    let (now_ms, retention_ms) = (seen.now_ms, seen.retention_ms.max(MIN_TOMBSTONE_RETENTION_MS));
    let caught_up_at = |at_ms, ends: &[i64]| CaughtUpCheckpoint {
        at_ms,
        offsets: sum(ends),
        retention_ms,
    };
    let Some(stored) = seen.stored else {
        return CheckpointAction::Persist(caught_up_at(now_ms, &seen.local_ends.unwrap_or_default()));
    };
    let known = known.filter(|known| known.stored == stored);
    let (mut latest, goal) = known.map_or((stored, None), |known| (known.latest, known.goal));
    let is_unwritten = (seen.source_ends.as_ref()).is_some_and(|ends| sum(ends) == latest.offsets);
    if now_ms.saturating_sub(latest.at_ms) > retention_ms.min(latest.retention_ms) && !is_unwritten {
        return CheckpointAction::Warn;
    }
    let mut goal = goal.or(seen.source_ends.map(|ends| (now_ms, ends)));
    let is_reached = |ends: &[i64]| {
        seen.local_ends
            .is_some_and(|ours| ours.iter().zip(ends).all(|(ours, end)| ours >= end))
    };
    if let Some((at_ms, ends)) = goal.take_if(|(_, ends)| is_reached(ends)) {
        latest = caught_up_at(at_ms, &ends);
    }
    match latest.at_ms.saturating_sub(stored.at_ms) >= retention_ms.min(stored.retention_ms) / CHECKPOINTS_PER_RETENTION
    {
        true => CheckpointAction::Persist(latest),
        false => CheckpointAction::Remember(CatchUpHistory { stored, latest, goal }),
    }
}

/// The history of each compacted topic, by name.
#[derive(Default)]
pub(super) struct TombstoneLossDetector(BTreeMap<String, CatchUpHistory>);

impl TombstoneLossDetector {
    /// Runs one round and adds warnings to `result`. The end offsets must have been fetched after `now_ms`.
    pub(super) async fn check(
        &mut self,
        (link, local): (&Link, &Cluster),
        mirrored: &[TopicPartition],
        (theirs, ours, now_ms): (&Offsets, &Offsets, i64),
        result: &mut Comparison,
    ) {
        let (image, broker) = (std::sync::Arc::clone(&link.node.image()), link.home.settings());
        let mut known = std::mem::take(&mut self.0);
        for partitions in mirrored.chunk_by(|a, b| a.0 == b.0) {
            let name = &partitions[0].0;
            let settings = image.overrides(ResourceType::Topic, name);
            // A topic that is being taken over does not have the source's settings yet.
            if !settings.contains_key(topic_settings::LINK) || topic_settings::is_unverified(settings) {
                continue;
            }
            let config = TopicConfig::resolve(&broker, settings, TopicKind::User);
            let stored = settings.get(topic_settings::CAUGHT_UP);
            let ends = |all: &Offsets| partitions.iter().map(|at| all.get(at).copied()).collect();
            let seen = CompactedTopicState {
                now_ms,
                retention_ms: config.delete_retention_ms,
                stored: stored.and_then(|text| CaughtUpCheckpoint::parse(text)),
                source_ends: ends(theirs),
                local_ends: ends(ours),
            };
            let change = match config
                .cleanup_policy
                .compact
                .then(|| decide_checkpoint_action(seen, known.remove(name)))
            {
                None if stored.is_none() => continue,
                None => ConfigChange::Unset(topic_settings::CAUGHT_UP.to_owned()),
                Some(CheckpointAction::Persist(it)) => it.to_change(),
                Some(CheckpointAction::Remember(known)) => {
                    self.0.insert(name.clone(), known);
                    continue;
                }
                Some(CheckpointAction::Warn) => {
                    let found = result.topics.entry(name.clone()).or_default();
                    (found.is_in_doubt, found.problem) = (true, Some(missed_tombstones_warning(name)));
                    continue;
                }
            };
            if let Err(problem) = local.alter_configs(&Resource::topic(name), &[change], false).await {
                tracing::warn!(topic = name, %problem, "cannot update {}; retrying", topic_settings::CAUGHT_UP);
            }
        }
    }
}

fn missed_tombstones_warning(topic: &str) -> String {
    format!(
        "the mirror lagged or was detached for longer than delete.retention.ms and may contain keys that were deleted at the source: {}; or accept \
         that with `weir config set --unset {} --topic {topic}`",
        topic_settings::RECREATE_ADVICE,
        topic_settings::CAUGHT_UP
    )
}
