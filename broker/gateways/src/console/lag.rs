//! How far each group is behind in each topic, for all visitors. Whenever that is found out, the history is told.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::admin::{ListedGroup, OffsetSpec, TopicPartition};
use client::{ClientError, Cluster};
use futures_util::StreamExt;
use weir_health::{GroupOffset, GroupProgress, lag_of};

use super::Console;
use super::snapshot::offsets;

/// Groups that are asked for their offsets, the first by name.
const MAX_GROUPS: usize = 10_000;
/// Of them at a time.
const AT_ONCE: usize = 16;

/// The groups, by name.
pub(super) type Lags = Vec<GroupLag>;

/// A group's lag in each topic for which it has offsets; `None` if it is unknown.
pub(super) struct GroupLag {
    pub(super) group: ListedGroup,
    pub(super) topics: BTreeMap<String, Option<i64>>,
}

/// Recent lags.
pub(super) async fn get(console: &Console, client: &Cluster) -> Result<Arc<Lags>, ClientError> {
    let find = async |before: Option<Arc<Lags>>| {
        let lags = find(console, client, before.as_deref()).await?;
        let each = lags.iter().flat_map(|it| {
            let topics = it.topics.iter();
            topics.map(|(topic, lag)| (it.group.name.as_str(), topic.as_str(), *lag))
        });
        console
            .history
            .lock()
            .note(console.context.node().clock().wall_ms(), each);
        Ok(lags)
    };
    console.lags.get(find).await
}

/// Those of some partitions that there are: offsets can outlive their topic.
pub(super) fn existing<'a>(
    console: &Console,
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> BTreeSet<TopicPartition> {
    let image = console.context.node().image();
    let is_there =
        |(topic, index): &&TopicPartition| image.topic(topic).is_some_and(|it| it.partition(*index).is_some());
    partitions.filter(is_there).cloned().collect()
}

async fn find(console: &Console, client: &Cluster, before: Option<&Lags>) -> Result<Lags, ClientError> {
    let groups = client.groups().await?;
    let params = groups.iter().take(MAX_GROUPS).map(|group| {
        let kind = group.kind.as_deref().unwrap_or_default().to_lowercase();
        async move { GroupProgress::ask(client, &group.name, &kind).await.ok() }
    });
    let reached: Vec<_> = futures_util::stream::iter(params).buffered(AT_ONCE).collect().await;
    let there = existing(console, reached.iter().flatten().flat_map(GroupProgress::partitions));
    let ends = offsets(client, there.iter().cloned(), OffsetSpec::Latest).await?;
    let behind = groups.into_iter().enumerate().map(|(place, group)| {
        let topics = match reached.get(place) {
            Some(Some(reached)) => {
                let offsets = reached.offsets(&[], &ends);
                let of_topic = |it: &[GroupOffset]| (it[0].topic.clone(), lag_of(it, &there));
                offsets.chunk_by(|a, b| a.topic == b.topic).map(of_topic).collect()
            }
            // Its history gets a gap, and is not forgotten.
            _ => {
                let before = before.map_or(&[][..], Vec::as_slice);
                let known = before.binary_search_by(|it| it.group.name.cmp(&group.name));
                let topics = known.iter().flat_map(|place| before[*place].topics.keys());
                topics.map(|topic| (topic.clone(), None)).collect()
            }
        };
        GroupLag { group, topics }
    });
    Ok(behind.collect())
}
