//! Reads the cluster's state: topics from the controller's metadata, and the rest as a client.
//!
//! Invariant: a part that cannot be read keeps its previous value, so a partition without a leader neither erases offsets or schemas
//! nor holds up the other parts.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use client::admin::{IfDeleted, OffsetSpec};
use client::{ClientError, Cluster, Effect, ErrorCode};
use futures_util::{StreamExt, TryStreamExt, stream};
use node::metadata::image::{self, Image, ResourceType};
use node::metadata::topic_name::{CONSUMER_OFFSETS_TOPIC, is_internal_topic};
use uuid::Uuid;

use super::{GroupOffset, SavedState};
use crate::batches::split;
use crate::manifest::{PartitionBackup, ShareGroupOffsets, Topic};
use crate::source::{Fetched, ListedTopic, cluster_state, leaders_of};
use crate::{ClusterSource, Error, MAX_CONCURRENT_PARTITIONS, REGISTRY_TOPIC, Source};

/// The label for a failure to read the broker defaults. They are only reread periodically, so a failure with this label
/// makes the next save read them again.
pub(super) const BROKER_DEFAULTS_LABEL: &str = "the brokers' default settings";
/// The size limit for the schema registry's topic, which is held in memory and uploaded with each saved state.
const MAX_SCHEMA_BYTES: usize = 256 << 20;
const FETCH_BYTES: i32 = 4 << 20;

/// Returns the state and the parts that could not be read. Unless `rereads_defaults` is set, an unchanged topic keeps
/// its inherited settings.
pub(super) async fn collect_state(
    cluster: &Arc<Cluster>,
    image: &Image,
    previous: &SavedState,
    rereads_defaults: bool,
) -> (SavedState, Vec<(&'static str, Error)>) {
    let source = ClusterSource::new(cluster.clone());
    let before: HashMap<Uuid, &Topic> = previous.backup.topics.iter().map(|it| (it.id, it)).collect();
    let (mut state, mut failures) = (SavedState::default(), Vec::new());
    let is_saved = |name: &str| !is_internal_topic(name) || name == CONSUMER_OFFSETS_TOPIC;
    for topic in image.topics().filter(|it| is_saved(&it.name)) {
        let (mut topic, before) = (manifest_topic(image, topic), before.get(&topic.id));
        let is_known = before.is_some_and(|it| it.settings == topic.settings) && !rereads_defaults;
        topic.inherited = before.map(|it| it.inherited.clone()).unwrap_or_default();
        // Stop after one failure, or every remaining topic would also wait for the timeout.
        if !is_known && failures.is_empty() {
            match source.describe(&with_first_partition_only(&topic)).await {
                Ok(described) => topic.inherited = described.map(|it| it.inherited).unwrap_or_default(),
                Err(error) => failures.push((BROKER_DEFAULTS_LABEL, error)),
            }
        }
        topic.inherited.retain(|name, _| !topic.settings.contains_key(name));
        state.backup.topics.push(topic);
    }
    state.log_ends = log_ends(cluster, &state.backup.topics).await;
    state.backup.producer_id = image.next_producer_id();
    state.backup.others = cluster_state::settings_and_acls(cluster).await.unwrap_or_else(|error| {
        failures.push(("ACLs, quotas and cluster settings", error.into()));
        previous.backup.others.clone()
    });
    state.backup.others.users = None;
    (state.groups, state.backup.others.shares) = group_offsets(cluster, image).await.unwrap_or_else(|error| {
        failures.push(("group offsets", error.into()));
        (previous.groups.clone(), previous.backup.others.shares.clone())
    });
    if let Some(topic) = state.backup.topics.iter_mut().find(|it| it.name == REGISTRY_TOPIC) {
        if let Some(PartitionBackup { start, end, .. }) = before.get(&topic.id).map(|it| &it.partitions[0]) {
            (topic.partitions[0].start, topic.partitions[0].end) = (*start, *end);
            state.schemas = previous.schemas.clone();
        }
        if let Err(error) = update_schemas(&source, topic, &mut state.schemas).await {
            failures.push(("schemas", error));
        }
    }
    (state, failures)
}

/// Returns the end offsets of the tiered topics. They are only informational, so a partition without a leader gets 0
/// instead of causing a failure.
async fn log_ends(cluster: &Cluster, topics: &[Topic]) -> BTreeMap<Uuid, Vec<i64>> {
    let tiered = || topics.iter().filter(|it| weir_settings::is_tiered_config(&it.settings));
    let partitions =
        |topic: &Topic| Vec::from_iter((0..topic.partitions.len() as i32).map(|it| (topic.name.clone(), it)));
    let queries: Vec<_> = tiered()
        .flat_map(partitions)
        .map(|it| (it, OffsetSpec::Latest))
        .collect();
    let mut found = cluster
        .offsets_by_partition(&queries, IfDeleted::Skip)
        .await
        .unwrap_or_default();
    let mut end = |partition| found.remove(&partition).and_then(|it| it.ok()?).unwrap_or(0);
    tiered()
        .map(|it| (it.id, partitions(it).into_iter().map(&mut end).collect()))
        .collect()
}

fn manifest_topic(image: &Image, topic: &image::Topic) -> Topic {
    let mut settings = image.overrides(ResourceType::Topic, &topic.name).clone();
    // As in a backup, a linked topic becomes an ordinary one.
    settings.retain(|name, _| !name.starts_with("weir.link"));
    let partitions = topic.partitions.iter().map(|partition| PartitionBackup {
        leader_epoch: partition.leader_epoch,
        replicas: partition.target().collect(),
        ..PartitionBackup::default()
    });
    Topic {
        name: topic.name.to_string(),
        id: topic.id,
        replicas: topic.partitions.first().map_or(1, |it| it.target().count()),
        is_compacted: false,
        settings,
        inherited: BTreeMap::new(),
        partitions: partitions.collect(),
    }
}

/// The topic with only its first partition.
fn with_first_partition_only(topic: &Topic) -> ListedTopic {
    ListedTopic {
        name: topic.name.clone(),
        id: topic.id,
        replicas: topic.replicas,
        leader_epochs: vec![0],
        assignment: Vec::new(),
    }
}

async fn group_offsets(
    cluster: &Cluster,
    image: &Image,
) -> Result<(BTreeMap<String, Vec<GroupOffset>>, ShareGroupOffsets), ClientError> {
    if image.topic(CONSUMER_OFFSETS_TOPIC).is_none() {
        return Ok(Default::default());
    }
    // ListGroups omits the groups of a partition that has no leader or is changing leaders.
    let leaders = async || leaders_of(cluster, CONSUMER_OFFSETS_TOPIC).await;
    let before = cluster.retry(Effect::None, leaders).await?;
    let (mut listed, shares) = (cluster.groups().await?, cluster_state::share_offsets(cluster).await?);
    if leaders_of(cluster, CONSUMER_OFFSETS_TOPIC).await? != before {
        let subject = CONSUMER_OFFSETS_TOPIC.to_owned();
        return Err(ClientError::NoLeader { subject });
    }
    listed.retain(|group| !group.kind.as_ref().is_some_and(|it| it.eq_ignore_ascii_case("share")));
    let offsets = stream::iter(listed).map(|group| async move {
        let committed = match cluster.committed(&group.name).await {
            Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => BTreeMap::new(),
            committed => committed?,
        };
        let offsets = committed.into_iter().filter_map(|((topic, partition), it)| {
            Some(GroupOffset {
                topic_id: image.topic(&topic)?.id,
                partition,
                offset: it.offset,
                metadata: it.metadata,
            })
        });
        Ok::<_, ClientError>((group.name, Vec::from_iter(offsets)))
    });
    Ok((
        offsets
            .buffer_unordered(MAX_CONCURRENT_PARTITIONS)
            .try_collect()
            .await?,
        shares,
    ))
}

/// Rereads the whole registry log if its end offset has changed. Changes nothing on error.
async fn update_schemas(source: &ClusterSource, topic: &mut Topic, schemas: &mut Bytes) -> Result<(), Error> {
    let listed = [with_first_partition_only(topic)];
    let unreadable = |offset, reason: &str| ClientError::Unreadable {
        subject: format!("{REGISTRY_TOPIC}-0"),
        offset,
        reason: reason.to_owned(),
    };
    let offset = async |which| -> Result<i64, Error> {
        let offset = source.offsets(&listed, which).await?.into_values().next();
        Ok(offset.ok_or_else(|| unreadable(0, "the topic was deleted"))?)
    };
    if offset(OffsetSpec::Latest).await? == topic.partitions[0].end {
        return Ok(());
    }
    let start = offset(OffsetSpec::Earliest).await?;
    let (mut position, mut bytes) = (start, Vec::new());
    // Reread the end offset each time: compaction may have removed a record that is superseded by one beyond the
    // previous end.
    while position < offset(OffsetSpec::Latest).await? {
        let from = position;
        if let Fetched::Batches(batches, _) = source.fetch((&listed[0], 0), from, FETCH_BYTES).await? {
            for batch in split(batches) {
                let batch = batch.map_err(|reason| unreadable(position, &reason))?;
                position = batch.header.next_offset();
                bytes.extend_from_slice(&batch.bytes);
            }
        }
        if position <= from {
            return Err(unreadable(from, "the log has changed").into());
        }
        if bytes.len() > MAX_SCHEMA_BYTES {
            return Err(unreadable(from, &format!("the topic has more than {MAX_SCHEMA_BYTES} bytes")).into());
        }
    }
    (topic.partitions[0].start, topic.partitions[0].end) = (start, position);
    *schemas = bytes.into();
    Ok(())
}
