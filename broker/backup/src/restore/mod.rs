//! Builds a node's data directory from backups.
//!
//! [`plan`] selects the topics and [`point_in_time`] each partition's end offset. [`table_transactions`] and [`unique`]
//! adjust those offsets to keep table transactions atomic and unique indexes valid. The logs are then written
//! concurrently ([`log`]), followed by the group [`offsets`], [`share_groups`] and [`metadata`]. Only then can a node
//! start from the directory. With a [`layout`], a node writes only its assigned logs.
//!
//! A restore from the [`remote`] store has its own plan and logs, and shares the rest.

mod layout;
mod log;
mod metadata;
mod offsets;
mod origin;
mod plan;
mod point_in_time;
mod range;
pub(crate) mod remote;
mod retention;
mod share_groups;
mod table_transactions;
mod unique;

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use node::metadata::decide::seeding::{SeedLayout, SeedNodes};
use node::metadata::record::Record;
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use node::{NewDir, Seed, SeedTopic, topic_id};
use serde::Serialize;
use storage::disk::Disk;
use uuid::Uuid;

use crate::manifest::SEALED_USERS_NOTE;
use crate::{Error, MAX_CONCURRENT_PARTITIONS, Progress, Store, abbreviate_list};
use offsets::LogEnds;
use origin::RestoreSource;
use plan::{ONE_REPLICA_NOTE, Plan};
use range::RestoreRange;
use share_groups::ShareRecords;

const UNKNOWN_OUTCOME_NOTE: &str = "transactions that were open at the first missing record are aborted, because no backup has their outcome; \
    other partitions may contain their records";

/// Selects the backup, point in time and topics to restore.
#[derive(Debug, Clone, Default)]
pub struct Wanted {
    /// The backup id. If neither this nor `until_ms` is set, the newest backup is restored.
    pub backup: Option<String>,
    /// The target of a point-in-time restore, in Unix ms.
    pub until_ms: Option<i64>,
    /// The topics to restore; empty means all.
    pub topics: Vec<String>,
    /// If the backups lack records from before the target time, restore the rest instead of failing. A compacted partition then ends at its
    /// first gap.
    pub accepts_loss: bool,
}

/// Decrypts the users of a backup, and returns the records that create them.
pub type UnsealUsers<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<Record>, String>;

/// The parameters of a restore.
pub struct Restore<'a> {
    pub wanted: Wanted,
    /// The target directory, which must be empty or absent.
    pub data_dir: &'a Path,
    /// The id of the node that will use the directory.
    pub node_id: i32,
    /// Set if a cluster is restored broker by broker. This node then restores only its assigned partitions.
    pub nodes: Option<SeedNodes>,
    /// If `None`, encrypted users are not restored.
    pub unseal_users: Option<UnsealUsers<'a>>,
    /// Opens the `Disk` for the new data directory.
    pub disk: &'a dyn Fn(&Path) -> std::io::Result<Arc<dyn Disk>>,
    pub progress: Progress<'a>,
}

/// The result of a restore.
#[derive(Debug, Default, Serialize)]
pub struct Restored {
    /// The ids of the backups used.
    pub backups: Vec<String>,
    /// The restored point in time, in Unix ms.
    pub as_of_ms: i64,
    /// Number of non-internal topics.
    pub topics: usize,
    /// Number of restored partitions of non-internal topics.
    pub partitions: usize,
    /// Total size of the restored batches.
    pub bytes: u64,
    /// Groups with committed offsets.
    pub groups: usize,
    /// Number of ACLs.
    pub rules: usize,
    /// Users with a password.
    pub users: usize,
    /// If a cluster is restored broker by broker: a checksum of the plan, which must be the same on all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// Entities with quotas.
    pub quotas: usize,
    /// Unfinished transactions that the restore aborted, counted once per partition.
    pub aborted: usize,
    /// Warnings for the operator.
    pub notes: Vec<String>,
}

/// Restores into a new data directory. On error, the directory is left unchanged.
pub async fn restore(store: &Store, restore: Restore<'_>) -> Result<Restored, Error> {
    check_restore_target(&restore)?;
    let mut plan = Plan::build(store, &restore.wanted).await?;
    let users = user_records(&mut plan, &restore)?;
    let directory = NewDir::begin(restore.data_dir)?;
    let restored = write_logs_and_metadata(store, init_data_dir(&directory, &restore)?, plan, users, &restore).await?;
    directory.finish()?;
    Ok(restored)
}

fn check_restore_target(restore: &Restore<'_>) -> Result<(), Error> {
    NewDir::check_empty(restore.data_dir)?;
    match restore.nodes.as_ref().is_none_or(|it| it.contains(restore.node_id)) {
        true => Ok(()),
        false => Err(Error::NotListed(restore.node_id)),
    }
}

/// Decrypts the user records if this node restores the metadata, and removes the plan's obsolete note about them.
fn user_records(plan: &mut Plan, restore: &Restore<'_>) -> Result<Vec<Record>, Error> {
    let has_metadata = restore.nodes.as_ref().is_none_or(|it| it.founder == restore.node_id);
    if restore.unseal_users.is_some() || !has_metadata {
        plan.state.left_out.retain(|note| !note.starts_with(SEALED_USERS_NOTE));
    }
    let Some(unseal) = restore.unseal_users.filter(|_| has_metadata) else {
        return Ok(Vec::new());
    };
    let Some(users) = &plan.state.users else {
        let id = &plan.backups[0];
        return Err(Error::Users(format!(
            "backup {id} was taken without --users: restore it without --users-key-file"
        )));
    };
    let sealed =
        hex::decode(users).map_err(|_| Error::Users("the users in the backup's manifest are corrupt".to_owned()))?;
    unseal(&sealed).map_err(Error::Users)
}

fn init_data_dir(directory: &NewDir, restore: &Restore<'_>) -> Result<Seed, Error> {
    let inner = directory.inner();
    let disk = (restore.disk)(&inner).map_err(|source| Error::Directory {
        path: restore.data_dir.to_owned(),
        source,
    })?;
    Ok(Seed::begin(
        disk,
        inner,
        restore.node_id,
        &topic_id::encode(Uuid::new_v4()),
    )?)
}

/// Derives the topic id of `__share_group_state` from that of `__consumer_offsets`. The id is not in the backup, and
/// all nodes of a cluster need the same one.
fn share_state_topic_id(plan: &Plan) -> Uuid {
    let offsets_topic = plan.topics.iter().find(|topic| topic.name == CONSUMER_OFFSETS_TOPIC);
    Uuid::from_u128(!offsets_topic.map_or(1, |topic| topic.id.as_u128()))
}

/// Computes the layout if a cluster is restored broker by broker, and removes the plan's obsolete single-replica note.
fn compute_layout(plan: &mut Plan, restore: &Restore<'_>) -> Option<SeedLayout> {
    let layout = layout::compute(plan, restore.nodes.as_ref()?, share_state_topic_id(plan));
    plan.notes.retain(|note| !note.ends_with(ONE_REPLICA_NOTE));
    Some(layout)
}

/// Writes the logs and the metadata. `more_records` are additional metadata records, such as the users.
async fn write_logs_and_metadata<O: RestoreSource>(
    origin: &O,
    seed: Seed,
    mut plan: Plan,
    more_records: Vec<Record>,
    restore: &Restore<'_>,
) -> Result<Restored, O::Error> {
    let (layout, share_states) = (compute_layout(&mut plan, restore), share_state_topic_id(&plan));
    let mut restored = plan.summary(&more_records, layout.as_ref());
    let is_local =
        |it: &&RestoreRange| (layout.as_ref()).is_none_or(|layout| layout.source(it.group) == restore.node_id);
    let is_offsets = |topic: &&plan::Topic| topic.name == CONSUMER_OFFSETS_TOPIC;
    let (ranges, elsewhere): (Vec<_>, Vec<_>) = plan.user_topics().flat_map(|topic| &topic.ranges).partition(is_local);
    // Writers are not cancelled on error, because a blocking thread may still be writing. Each stops before its next
    // file.
    let failure = RefCell::new(None);
    let (mut ends, mut in_doubt) = (LogEnds::new(), Vec::new());
    let mut writing = stream::iter(ranges)
        .map(async |range| {
            let should_stop = || failure.borrow().is_some();
            (
                range,
                origin.write_log(&seed, range, restore.progress, should_stop).await,
            )
        })
        .buffer_unordered(MAX_CONCURRENT_PARTITIONS);
    while let Some((range, written)) = writing.next().await {
        match written {
            Ok(Some(written)) => {
                ends.insert(
                    (range.topic.clone(), range.group.partition),
                    (range.group.topic_id, written.end),
                );
                restored.bytes += written.bytes;
                restored.aborted += written.aborted;
                in_doubt.extend(written.has_unknown_outcome.then(|| range.name()));
            }
            Ok(None) => {}
            Err(error) => _ = failure.borrow_mut().get_or_insert(error),
        }
    }
    drop(writing);
    if let Some(error) = failure.into_inner() {
        return Err(error);
    }
    let group_ranges = plan.topics.iter().find(is_offsets).map_or(&[][..], |it| &it.ranges);
    restored.partitions = ends.len();
    let has_groups = (restore.nodes.as_ref()).is_none_or(|nodes| layout::coordinator_broker(nodes) == restore.node_id);
    ends.extend(end_offsets(origin, elsewhere, has_groups && !group_ranges.is_empty()).await?);
    let mut shares = ShareRecords::new(&plan.state.shares, &ends, group_ranges.len() as i32);
    if has_groups {
        for range in group_ranges {
            let records = shares.group_records.remove(&range.group.partition).unwrap_or_default();
            restored.groups += origin.write_offsets(&seed, range, &ends, records).await?;
        }
        restored.groups += shares.groups;
        shares.write_states(&seed, share_states)?;
    }
    let topics = plan.topics.iter().map(|topic| SeedTopic {
        name: topic.name.clone(),
        id: topic.id,
        settings: topic.settings.clone(),
        partitions: topic.ranges.len() as i32,
    });
    let mut records = metadata::records(&plan.state, plan.producer_id, restore.node_id);
    records.extend(more_records);
    let topics: Vec<_> = topics.chain(shares.share_state_topic(share_states)).collect();
    match &layout {
        Some(layout) => seed.finish_share(&topics, records, layout)?,
        None => seed.finish(&topics, records)?,
    }
    in_doubt.sort_unstable();
    let in_doubt = (!in_doubt.is_empty()).then(|| format!("{}: {UNKNOWN_OUTCOME_NOTE}", abbreviate_list(&in_doubt)));
    restored.notes.extend(in_doubt);
    Ok(restored)
}

/// The end offsets of partitions that other brokers restore. Reads their files only if `are_exact`.
async fn end_offsets<O: RestoreSource>(
    origin: &O,
    ranges: Vec<&RestoreRange>,
    are_exact: bool,
) -> Result<LogEnds, O::Error> {
    let ends = stream::iter(ranges).map(|range| async move {
        let end = origin.end_offset(range, are_exact).await?;
        let group = range.group;
        Ok::<_, O::Error>(((range.topic.clone(), group.partition), (group.topic_id, end)))
    });
    ends.buffer_unordered(MAX_CONCURRENT_PARTITIONS).try_collect().await
}
