//! Finds the newest manifest of each partition of a topic, and checks that every object that it names is there and has its size.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use node::tiering::remote::{
    Bucket, Kind, Manifest, ObjectId, OpenTransaction, Pointer, RemoteError, Segment, deletion_marker,
    partition_prefix, topic_prefix,
};
use storage::journal::GroupId;
use uuid::Uuid;

use crate::SIDE_BY_SIDE;

/// A listing is not atomic, and nodes that were restored earlier may be at work already.
const ATTEMPTS: usize = 3;
/// A directory with a higher number is not a partition's.
const MAX_PARTITIONS: i32 = 1_000_000;

/// A partition's remote log, without the list of its segments.
#[derive(Debug)]
pub(super) struct RemoteLog {
    pub(super) topic: String,
    pub(super) pointer: Pointer,
    pub(super) open_transactions: Vec<OpenTransaction>,
    /// The highest leader epoch in the name of any of its objects.
    pub(super) epoch: i32,
}

/// By partition.
pub(super) type RemoteLogs = BTreeMap<i32, RemoteLog>;

/// `None` if the topic was deleted.
pub(super) async fn survey(bucket: &Bucket, topic_id: Uuid) -> Result<Option<RemoteLogs>, RemoteError> {
    for _ in 1..ATTEMPTS {
        match survey_once(bucket, topic_id).await {
            Err(RemoteError::Missing(_)) => {}
            outcome => return outcome,
        }
    }
    survey_once(bucket, topic_id).await
}

/// All segments of a manifest, in order.
pub(super) async fn segments(
    bucket: &Bucket,
    group: GroupId,
    manifest: &Manifest,
) -> Result<Vec<Segment>, RemoteError> {
    let pages = stream::iter(&manifest.pages).map(|page| bucket.get_page(group, page));
    let mut segments: Vec<Segment> = pages.buffered(SIDE_BY_SIDE).try_concat().await?;
    segments.extend(&manifest.tail);
    Ok(segments)
}

async fn survey_once(bucket: &Bucket, topic_id: Uuid) -> Result<Option<RemoteLogs>, RemoteError> {
    let (mut partitions, marker) = (
        BTreeMap::<i32, BTreeMap<ObjectId, u64>>::new(),
        deletion_marker(topic_id),
    );
    for object in bucket.list(&topic_prefix(topic_id)).await? {
        if object.name == marker {
            return Ok(None);
        }
        let partition = object.name.split('/').nth(1).and_then(|it| it.parse().ok());
        if let Some(partition) = partition.filter(|it| (0..MAX_PARTITIONS).contains(it))
            && let Some(id) = ObjectId::parse(GroupId::new(topic_id, partition), &object.name)
        {
            partitions.entry(partition).or_default().insert(id, object.size);
        }
    }
    let logs = stream::iter(partitions).map(|(partition, sizes)| async move {
        let log = verify(bucket, GroupId::new(topic_id, partition), &sizes).await?;
        Ok::<_, RemoteError>((partition, log))
    });
    logs.buffered(SIDE_BY_SIDE).try_collect().await.map(Some)
}

async fn verify(bucket: &Bucket, group: GroupId, sizes: &BTreeMap<ObjectId, u64>) -> Result<RemoteLog, RemoteError> {
    // A partition gets a manifest before its first segment.
    let newest = sizes.keys().rfind(|id| id.kind == Kind::Manifest);
    let newest = newest.ok_or_else(|| RemoteError::Missing(format!("the manifest of {}", partition_prefix(group))))?;
    let manifest = bucket.get_manifest(group, *newest).await?;
    for segment in segments(bucket, group, &manifest).await? {
        let (name, expected) = (segment.id.name(group), segment.object_len());
        match sizes.get(&segment.id) {
            Some(size) if *size == expected => {}
            Some(size) => {
                let reason = format!("it has {size} bytes, expected {expected}");
                return Err(RemoteError::Corrupt { name, reason });
            }
            None => return Err(RemoteError::Missing(name)),
        }
    }
    Ok(RemoteLog {
        pointer: manifest.pointer(),
        topic: manifest.topic,
        open_transactions: manifest.open_transactions,
        epoch: sizes.keys().next_back().map_or(0, |id| id.round.epoch),
    })
}
