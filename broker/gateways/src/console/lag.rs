//! Consumer lag per group and topic, cached for all callers. Each refresh is recorded in the history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::admin::{ListedGroup, OffsetSpec, TopicPartition};
use client::{ClientError, Cluster};
use futures_util::StreamExt;
use weir_health::{GroupOffset, GroupProgress, lag_of};

use super::Console;
use super::snapshot::offsets;

/// Offsets are fetched for at most this many groups, in name order.
const MAX_GROUPS: usize = 10_000;
const CONCURRENT_FETCHES: usize = 16;

/// Sorted by group name.
pub(super) type Lags = Vec<GroupLag>;

/// A group's lag in each topic for which it has offsets; `None` if it is unknown.
pub(super) struct GroupLag {
    pub(super) group: ListedGroup,
    pub(super) topics: BTreeMap<String, Option<i64>>,
}

/// Returns the cached lags, refreshing them if they have expired.
pub(super) async fn get(console: &Console, client: &Cluster) -> Result<Arc<Lags>, ClientError> {
    let refresh = async |previous: Option<Arc<Lags>>| {
        let lags = fetch_lags(console, client, previous.as_deref()).await?;
        let samples = lags.iter().flat_map(|it| {
            let topics = it.topics.iter();
            topics.map(|(topic, lag)| (it.group.name.as_str(), topic.as_str(), *lag))
        });
        console
            .history
            .lock()
            .record(console.context.node().clock().wall_ms(), samples);
        Ok(lags)
    };
    console.lags.get(refresh).await
}

/// Filters out partitions that no longer exist: committed offsets can outlive their topic.
pub(super) fn existing_partitions<'a>(
    console: &Console,
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> BTreeSet<TopicPartition> {
    let image = console.context.node().image();
    let exists = |(topic, index): &&TopicPartition| image.topic(topic).is_some_and(|it| it.partition(*index).is_some());
    partitions.filter(exists).cloned().collect()
}

async fn fetch_lags(console: &Console, client: &Cluster, previous: Option<&Lags>) -> Result<Lags, ClientError> {
    let groups = client.groups().await?;
    let fetches = groups.iter().take(MAX_GROUPS).map(|group| {
        let kind = group.kind.as_deref().unwrap_or_default().to_lowercase();
        async move { GroupProgress::fetch(client, &group.name, &kind).await.ok() }
    });
    let progress: Vec<_> = futures_util::stream::iter(fetches)
        .buffered(CONCURRENT_FETCHES)
        .collect()
        .await;
    let existing = existing_partitions(console, progress.iter().flatten().flat_map(GroupProgress::partitions));
    let ends = offsets(client, existing.iter().cloned(), OffsetSpec::Latest).await?;
    let lags = groups.into_iter().enumerate().map(|(index, group)| {
        let topics = match progress.get(index) {
            Some(Some(progress)) => {
                let offsets = progress.offsets(&[], &ends);
                let of_topic = |it: &[GroupOffset]| (it[0].topic.clone(), lag_of(it, &existing));
                offsets.chunk_by(|a, b| a.topic == b.topic).map(of_topic).collect()
            }
            // Offsets are unavailable. Keeping the group's topics leaves a gap in its history instead of dropping it.
            _ => {
                let previous = previous.map_or(&[][..], Vec::as_slice);
                let known = previous.binary_search_by(|it| it.group.name.cmp(&group.name));
                let topics = known.iter().flat_map(|index| previous[*index].topics.keys());
                topics.map(|topic| (topic.clone(), None)).collect()
            }
        };
        GroupLag { group, topics }
    });
    Ok(lags.collect())
}
