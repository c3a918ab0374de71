//! `weir remote verify`: checks that the manifests in a store name only intact objects. It reads the store directly, and never writes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use client::Cluster;
use client::admin::Resource;
use futures_util::{StreamExt, TryStreamExt, stream};
use node::metadata::remote_repair::{Reply, Request};
use object_storage::{Location, Options, RemoteStore};
use serde::Serialize;
use storage::journal::GroupId;
use tiered_storage::{
    Bucket, Inspector, Keys, Kind, OWNER, ObjectId, Pointer, RemoteError, Segment, deletion_marker, partition_prefix,
    topic_prefix,
};
use uuid::Uuid;

use super::master_keys;
use crate::cluster_args::{ClusterArgs, existing_topic, setting_in};
use crate::error::{ToolError, failed};
use crate::output::{Cell, OutputArgs, Page, Report, Table, plural};

/// How many partitions, and how many footers per partition, are checked concurrently.
const CONCURRENCY: usize = 8;

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// Check only this topic
    topic: Option<String>,
    /// The store, as in weir.remote.store. The cluster is then asked only if an option names it [default: the cluster's]
    #[arg(long, value_name = "LOCATION")]
    store: Option<String>,
    /// Download every segment, and check its footer, blocks and batches
    #[arg(long)]
    deep: bool,
    /// Key file of an encrypted store, as in weir.remote.key.file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Shell command that prints the key, as in weir.remote.key.command
    #[arg(long, value_name = "COMMAND", conflicts_with = "key_file")]
    key_command: Option<String>,
    /// The same as --output json
    #[arg(long, hide = true)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Default, Serialize)]
struct Verification {
    consistent: bool,
    /// Problems that affect the whole store.
    problems: Vec<String>,
    /// Directories of topics that the cluster does not have. They were not checked.
    unknown_topic_ids: Vec<String>,
    partitions: Vec<PartitionResult>,
}

#[derive(Debug, Serialize)]
struct PartitionResult {
    /// `None` if neither a manifest nor the cluster supplies the name.
    topic: Option<String>,
    partition: i32,
    /// The key prefix of the partition's objects.
    prefix: String,
    log_start: Option<i64>,
    remote_end: Option<i64>,
    /// The number of intact segments.
    segments: usize,
    bytes: u64,
    /// Segments and pages that the manifest does not reference.
    orphans: usize,
    orphan_bytes: u64,
    problems: Vec<String>,
}

impl PartitionResult {
    fn name(&self) -> String {
        let named = self.topic.as_ref().map(|topic| format!("{topic}-{}", self.partition));
        named.unwrap_or_else(|| self.prefix.clone())
    }
}

impl Report for Verification {
    fn draw(&self, page: &mut Page) {
        Table::of(&self.partitions)
            .column("partition", |it| Cell::strong(it.name()))
            .column(">log start", |it| Cell::or_dash(it.log_start))
            .column(">remote end", |it| Cell::or_dash(it.remote_end))
            .column(">segments", |it| Cell::plain(it.segments))
            .column(">bytes", |it| Cell::plain(it.bytes))
            .column(">orphans", |it| Cell::plain(it.orphans))
            .column(">problems", |it| Cell::problem_count(it.problems.len() as u64))
            .draw(page);
        let named = |it: &PartitionResult| {
            Vec::from_iter(it.problems.iter().map(|problem| format!("{}: {problem}", it.name())))
        };
        let problems = self
            .problems
            .iter()
            .cloned()
            .chain(self.partitions.iter().flat_map(named));
        page.section("Problems", &problems.collect::<Vec<_>>(), Cell::bad);
        page.section(
            "Not checked: no topic of the cluster has these ids",
            &self.unknown_topic_ids,
            Cell::plain,
        );
        page.line(match self.consistent {
            true => Cell::good(format!("no problems in {}", plural(self.partitions.len() as u64, "partition"))),
            false => Cell::bad("restore missing or corrupt objects from a copy, or run `weir remote repair TOPIC` (with --deep if a checksum fails)"),
        });
    }
}

impl From<RemoteError> for ToolError {
    fn from(error: RemoteError) -> Self {
        ToolError::failed(error)
    }
}

pub(super) async fn run(args: &VerifyArgs) -> Result<(), ToolError> {
    let cluster = match args.store.is_none() || args.cluster.is_specified() {
        true => Some(args.cluster.connect().await?),
        false => None,
    };
    let (cluster, mut found) = (cluster.as_deref(), Verification::default());
    match open_bucket(args, cluster).await? {
        Ok(bucket) => check_all_partitions(args, (&bucket, cluster), &mut found).await?,
        Err(problem) => found.problems.push(problem),
    }
    found.consistent = found.problems.is_empty() && found.partitions.iter().all(|it| it.problems.is_empty());
    args.output.json_if(args.json).show(&found)?;
    ToolError::fail_silently_if(!found.consistent)
}

/// Opens the store with its cipher. The inner `Err` reports an owner object that is missing, corrupt or from another
/// cluster.
async fn open_bucket(args: &VerifyArgs, cluster: Option<&Cluster>) -> Result<Result<Bucket, String>, ToolError> {
    let (mut location, mut cluster_id) = (args.store.clone(), None);
    if let Some(cluster) = cluster {
        let info = cluster.describe().await?;
        if let (None, Some(broker)) = (&location, info.nodes.first()) {
            let settings = cluster.configs(&Resource::broker(broker.id), false).await?;
            location = setting_in(&settings, "weir.remote.store").map(str::to_owned);
        }
        cluster_id = info.id;
    }
    let location = location.filter(|it| !it.is_empty());
    let location = location
        .ok_or_else(|| ToolError::failed("the cluster does not show a weir.remote.store: name one with --store"))?;
    let options = Options {
        retry_for: args.cluster.timeout(),
        ..Options::default()
    };
    let opened = Location::open(&location, options).map_err(ToolError::failed)?;
    let bucket = Bucket::new(Arc::new(RemoteStore::new(opened, tokio::runtime::Handle::current)));
    let owner = match bucket.get_owner().await {
        Ok(Some(owner)) => owner,
        Ok(None) => {
            return Ok(Err(format!(
                "{location} has no `{OWNER}` object: no cluster has used it, or that object is lost"
            )));
        }
        Err(fault @ RemoteError::Corrupt { .. }) => return Ok(Err(fault.to_string())),
        Err(error) => return Err(error.into()),
    };
    if let Some(cluster) = cluster.filter(|_| cluster_id.is_some_and(|id| id != owner.cluster_id))
        && !shares_topic_id(&bucket, cluster).await?
    {
        return Ok(Err(format!(
            "{location} belongs to another cluster, {}",
            owner.cluster_id
        )));
    }
    let keys = master_keys(&args.key_file, &args.key_command)?;
    if keys.is_none() && owner.sealed_key.is_some() {
        return Err(ToolError::usage(
            "the store is encrypted: give its key with --key-file or --key-command",
        ));
    }
    Ok(Ok(
        bucket.with_cipher(owner.cipher(keys.as_ref().map(|it| it as &dyn Keys))?)
    ))
}

/// Whether the store has a directory for any of the cluster's topic ids. This identifies a restored cluster, which has
/// a new cluster id but keeps its topic ids.
async fn shares_topic_id(bucket: &Bucket, cluster: &Cluster) -> Result<bool, ToolError> {
    let directories = bucket.list_root().await?;
    let ids: BTreeSet<_> = directories.iter().filter_map(|it| Uuid::try_parse(it).ok()).collect();
    Ok(cluster.topics().await?.iter().any(|it| ids.contains(&it.id)))
}

async fn check_all_partitions(
    args: &VerifyArgs,
    (bucket, cluster): (&Bucket, Option<&Cluster>),
    found: &mut Verification,
) -> Result<(), ToolError> {
    let directories = bucket.list_root().await?;
    let mut ids: BTreeSet<_> = directories.iter().filter_map(|it| Uuid::try_parse(it).ok()).collect();
    let mut groups: BTreeMap<GroupId, Option<String>> = BTreeMap::new();
    if let Some(cluster) = cluster {
        let topics = match &args.topic {
            Some(name) => vec![existing_topic(cluster, name).await?],
            None => cluster.topics().await?,
        };
        let names: Vec<_> = topics.iter().map(|it| it.name.as_str()).collect();
        let tiered = cluster.setting_of_topics(&names, "remote.storage.enable").await?;
        for topic in &topics {
            if ids.remove(&topic.id) || tiered.get(&topic.name).is_some_and(|it| it == "true") {
                let partitions = topic.partitions.iter();
                groups.extend(partitions.map(|it| (GroupId::new(topic.id, it.index), Some(topic.name.clone()))));
            }
        }
        found.unknown_topic_ids = ids
            .into_iter()
            .filter(|_| args.topic.is_none())
            .map(topic_prefix)
            .collect();
    } else {
        for id in ids {
            let listed = bucket.list(&topic_prefix(id)).await?;
            let indexes = listed.iter().filter_map(|it| it.name.split('/').nth(1)?.parse().ok());
            groups.extend(indexes.map(|index| (GroupId::new(id, index), None)));
        }
    }
    let checks = stream::iter(groups).map(|(group, topic)| check_partition(args, (bucket, cluster), group, topic));
    let checked: Vec<_> = checks.buffer_unordered(CONCURRENCY).try_collect().await?;
    found.partitions = checked.into_iter().flatten().collect();
    found
        .partitions
        .sort_by_key(|it| (it.topic.clone(), it.partition, it.prefix.clone()));
    match &args.topic {
        Some(topic) if found.partitions.is_empty() => Err(failed!("the store has no topic {topic}")),
        _ => Ok(()),
    }
}

/// Returns `None` if the partition belongs to a deleted topic, or not to the requested one.
async fn check_partition(
    args: &VerifyArgs,
    (bucket, cluster): (&Bucket, Option<&Cluster>),
    group: GroupId,
    topic: Option<String>,
) -> Result<Option<PartitionResult>, ToolError> {
    let is_other = |name: &String| args.topic.as_ref().is_some_and(|wanted| wanted != name);
    let mut inspector = Inspector::new(bucket, group, false);
    if topic.is_none()
        && args.topic.is_some()
        && let Some(id) = bucket.list_manifests(group).await?.pop()
        && inspector.manifest(id).await?.is_ok_and(|it| is_other(&it.topic))
    {
        return Ok(None);
    }
    let mut newest = inspector.verify_newest().await?;
    let unreadable = unreadable_footers(bucket, group, &newest.segments).await?;
    // A deep check would abort at the first segment that the store refuses to serve.
    if args.deep && unreadable.values().all(|it| matches!(it, RemoteError::Corrupt { .. })) {
        inspector = Inspector::new(bucket, group, true);
        newest = inspector.verify_newest().await?;
    } else {
        newest.segments.retain(|it| !unreadable.contains_key(&it.id));
        newest.faults.extend(unreadable.into_values());
    }
    let mut problems: Vec<_> = newest.faults.iter().map(ToString::to_string).collect();
    if let Some((cluster, topic)) = cluster.zip(topic.as_ref()) {
        let committed = async || committed_manifest(cluster, topic, group.partition).await;
        match inspector.verify(committed).await {
            Ok(found) => problems.extend(
                found
                    .faults
                    .iter()
                    .filter(|it| !newest.faults.contains(it))
                    .map(ToString::to_string),
            ),
            Err(error) => problems.push(format!("cannot check the committed manifest: {}", error.reason())),
        }
        if !problems.is_empty() && args.topic.is_none() && cluster.is_deleted(topic, group.topic_id).await {
            return Ok(None);
        }
    }
    if !problems.is_empty() && cluster.is_none() && is_deleted(bucket, group.topic_id).await? {
        return Ok(None);
    }
    let manifest = newest.manifest.as_ref();
    let topic = topic.or_else(|| manifest.map(|it| it.topic.clone()));
    let orphans = newest.unnamed.iter().filter(|(id, _)| id.kind != Kind::Manifest);
    Ok((!topic.as_ref().is_some_and(is_other)).then(|| PartitionResult {
        topic,
        partition: group.partition,
        prefix: partition_prefix(group),
        log_start: manifest.map(|it| it.log_start),
        remote_end: manifest.map(|it| it.end),
        segments: newest.segments.len(),
        bytes: newest.segments.iter().map(|it| it.extent.bytes).sum(),
        orphans: orphans.clone().count(),
        orphan_bytes: orphans.map(|(_, size)| size).sum(),
        problems,
    }))
}

/// Reads each segment's footer, and returns the errors. A listing is not enough: it also shows segments that are
/// archived, or to which a policy denies access.
async fn unreadable_footers(
    bucket: &Bucket,
    group: GroupId,
    segments: &[Segment],
) -> Result<BTreeMap<ObjectId, RemoteError>, RemoteError> {
    let reads = stream::iter(segments).map(|segment| async move {
        if bucket.get_footer(group, segment).await.is_ok() {
            return Ok(None);
        }
        // Check that the store is reachable, so that an outage is not reported as a problem of this segment.
        bucket.get_owner().await?;
        Ok(match bucket.get_footer(group, segment).await {
            // The leader may have deleted it since the listing.
            Ok(_) | Err(RemoteError::Missing(_)) => None,
            Err(error) => Some((segment.id, error)),
        })
    });
    reads
        .buffer_unordered(CONCURRENCY)
        .try_filter_map(|it| async { Ok(it) })
        .try_collect()
        .await
}

/// Whether the topic's directory in the store is empty or has a deletion marker. The controller writes the marker
/// before it empties the directory.
async fn is_deleted(bucket: &Bucket, topic_id: Uuid) -> Result<bool, RemoteError> {
    let (listed, marker) = (bucket.list(&topic_prefix(topic_id)).await?, deletion_marker(topic_id));
    Ok(listed.is_empty() || listed.iter().any(|it| it.name == marker))
}

async fn committed_manifest(cluster: &Cluster, topic: &str, index: i32) -> Result<Option<ObjectId>, ToolError> {
    match cluster
        .repair_remote(&Request::Pointer(topic.to_owned(), index))
        .await?
    {
        Some(Reply::Pointer(pointer)) => Ok(pointer.and_then(|it| Pointer::decode(&it)).map(|it| it.manifest)),
        Some(Reply::Failed(reason)) => Err(ToolError::Failed(reason)),
        _ => Err(ToolError::failed(
            "the broker is not a Weir release with tiered storage",
        )),
    }
}
