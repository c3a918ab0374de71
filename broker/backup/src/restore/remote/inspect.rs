//! Finds the newest manifest of each partition of a topic, and checks the objects that it references.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use storage::journal::GroupId;
use tiered_storage::{
    Bucket, Inspection, Inspector, Kind, Manifest, ObjectId, RemoteError, Round, Segment, deletion_marker, topic_prefix,
};
use uuid::Uuid;

use super::salvage::{Damage, salvage};
use crate::MAX_CONCURRENT_PARTITIONS;

/// Directories with higher numbers are ignored.
const MAX_PARTITIONS: i32 = 1_000_000;

/// A partition's remote log.
#[derive(Debug)]
pub(super) struct RemoteLog {
    /// If `damage` is set, this is a rebuilt manifest that is not in the store, with all intact segments in its tail.
    pub(super) manifest: Manifest,
    /// The highest upload round among the partition's object names.
    pub(super) round: Round,
    pub(super) damage: Option<Damage>,
    /// Whether the store has segments after the manifest's end: an upload round was interrupted, or its manifest is
    /// lost.
    pub(super) has_later_segments: bool,
}

/// A topic's remote logs, by partition index.
pub(super) type RemoteLogs = BTreeMap<i32, RemoteLog>;

/// `None` if the topic was deleted. With `is_deep` the contents of all segments are checked; otherwise their sizes.
pub(super) async fn inspect_topic(
    bucket: &Bucket,
    topic_id: Uuid,
    is_deep: bool,
    accepts_loss: bool,
) -> Result<Option<RemoteLogs>, RemoteError> {
    let (mut rounds, marker) = (BTreeMap::<i32, Round>::new(), deletion_marker(topic_id));
    for object in bucket.list(&topic_prefix(topic_id)).await? {
        if object.name == marker {
            return Ok(None);
        }
        let partition = object.name.split('/').nth(1).and_then(|it| it.parse().ok());
        if let Some(partition) = partition.filter(|it| (0..MAX_PARTITIONS).contains(it))
            && let Some(id) = ObjectId::parse(GroupId::new(topic_id, partition), &object.name)
        {
            let highest = rounds.entry(partition).or_insert(id.round);
            *highest = id.round.max(*highest);
        }
    }
    let logs = stream::iter(rounds).map(|(partition, round)| async move {
        let log = inspect_partition(bucket, GroupId::new(topic_id, partition), round, is_deep, accepts_loss).await?;
        Ok::<_, RemoteError>((partition, log))
    });
    // Limit concurrency: each deep check holds a segment in memory, and several topics are inspected at once.
    logs.buffered(if is_deep || accepts_loss {
        2
    } else {
        MAX_CONCURRENT_PARTITIONS
    })
    .try_collect()
    .await
    .map(Some)
}

/// All segments of a manifest, in order.
pub(super) async fn segments(
    bucket: &Bucket,
    group: GroupId,
    manifest: &Manifest,
) -> Result<Vec<Segment>, RemoteError> {
    let pages = stream::iter(&manifest.pages).map(|page| bucket.get_page(group, page));
    let mut segments: Vec<Segment> = pages.buffered(MAX_CONCURRENT_PARTITIONS).try_concat().await?;
    segments.extend(&manifest.tail);
    Ok(segments)
}

async fn inspect_partition(
    bucket: &Bucket,
    group: GroupId,
    round: Round,
    is_deep: bool,
    accepts_loss: bool,
) -> Result<RemoteLog, RemoteError> {
    let needs_repair = |found: &Inspection| !found.faults.is_empty() || (accepts_loss && has_later_segments(found));
    let mut inspector = Inspector::new(bucket, group, is_deep);
    let mut found = inspector.verify_newest().await?;
    // A repair reads the remaining segments after the takeover, so find all corruption now.
    if accepts_loss && !is_deep && needs_repair(&found) {
        inspector = Inspector::new(bucket, group, true);
        found = inspector.verify_newest().await?;
    }
    match &found.manifest {
        Some(manifest) if !needs_repair(&found) => Ok(RemoteLog {
            manifest: manifest.clone(),
            round: round.max(manifest.id.round),
            damage: None,
            has_later_segments: has_later_segments(&found),
        }),
        _ => salvage(&mut inspector, &found, round).await,
    }
}

pub(super) fn has_later_segments(found: &Inspection) -> bool {
    let mut segments = found.unnamed.keys().filter(|id| id.kind == Kind::Segment);
    (found.manifest.as_ref())
        .is_some_and(|it| it.is_enabled && segments.any(|id| id.round > it.id.round && id.offset == it.end))
}
