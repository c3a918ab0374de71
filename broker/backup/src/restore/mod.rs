//! Makes a node's data directory of backups.
//!
//! [`plan`] says which topics there will be, [`point_in_time`] where each partition ends, and [`table_transactions`] mends these ends for the
//! transactions of tables, as [`unique`] does for their unique indexes. Then the logs are written side by side ([`log`]), then the groups' [`offsets`] and [`share_groups`], then the [`metadata`]; and
//! only then the directory becomes one that starts. With a [`layout`], a node writes only its share of the logs.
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
use node::metadata::features::finalize;
use node::metadata::record::Record;
use node::metadata::topic_name::CONSUMER_OFFSETS_TOPIC;
use node::{NewDir, Seed, SeedTopic, topic_id};
use serde::Serialize;
use storage::disk::Disk;
use uuid::Uuid;

use crate::manifest::SEALED_USERS;
use crate::{Error, Progress, SIDE_BY_SIDE, Store, some_of};
use offsets::Ends;
use origin::Origin;
use plan::{ONE_REPLICA, Plan};
use range::RestoreRange;
use share_groups::ShareRecords;

const UNKNOWN_ENDS: &str = "transactions that were open at the first missing record are aborted, because no backup has their outcome; \
    other partitions may contain their records";

/// What is to be restored.
#[derive(Debug, Clone, Default)]
pub struct Wanted {
    /// The backup with this id, as it was taken. Without it and a moment, the newest.
    pub backup: Option<String>,
    /// The moment, ms since the epoch.
    pub until_ms: Option<i64>,
    /// These topics; all where none is named.
    pub topics: Vec<String>,
    /// A compacted partition that lacks records from before the moment ends where they are missing.
    pub accepts_loss: bool,
}

/// Decrypts the users of a backup, and returns the records that create them.
pub type UnsealUsers<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<Record>, String>;

/// What it takes to restore.
pub struct Restore<'a> {
    /// What.
    pub wanted: Wanted,
    /// Where to: a directory that is empty, or not there.
    pub data_dir: &'a Path,
    /// The id of the node that will start on it.
    pub node_id: i32,
    /// The nodes of a cluster that is restored broker by broker. Then this node gets only its share.
    pub nodes: Option<SeedNodes>,
    /// Without it no user is restored.
    pub unseal_users: Option<UnsealUsers<'a>>,
    /// The disk for a new data directory at a path.
    pub disk: &'a dyn Fn(&Path) -> std::io::Result<Arc<dyn Disk>>,
    /// Who is told how far it has come.
    pub progress: Progress<'a>,
}

/// What was restored.
#[derive(Debug, Default, Serialize)]
pub struct Restored {
    /// The backups that it was made of.
    pub backups: Vec<String>,
    /// The moment that it shows, ms since the epoch.
    pub as_of_ms: i64,
    /// Topics, without the brokers' own.
    pub topics: usize,
    /// Their partitions.
    pub partitions: usize,
    /// The bytes of their batches.
    pub bytes: u64,
    /// Groups with committed offsets.
    pub groups: usize,
    /// Access rules.
    pub rules: usize,
    /// Users with a password.
    pub users: usize,
    /// If a cluster is restored broker by broker: a checksum of the plan, which must be the same on all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// Entities with quotas.
    pub quotas: usize,
    /// Transactions that had not ended by then, counted in each of their partitions.
    pub aborted: usize,
    /// What its owner has to know.
    pub notes: Vec<String>,
}

/// Makes a data directory. After an error it is as it was.
pub async fn restore(store: &Store, restore: Restore<'_>) -> Result<Restored, Error> {
    check_target(&restore)?;
    let mut plan = Plan::of(store, &restore.wanted).await?;
    let users = users(&mut plan, &restore)?;
    let directory = NewDir::begin(restore.data_dir)?;
    let restored = write(store, begin_seed(&directory, &restore)?, plan, users, &restore).await?;
    directory.finish()?;
    Ok(restored)
}

fn check_target(restore: &Restore<'_>) -> Result<(), Error> {
    NewDir::check_empty(restore.data_dir)?;
    match restore.nodes.as_ref().is_none_or(|it| it.contains(restore.node_id)) {
        true => Ok(()),
        false => Err(Error::NotListed(restore.node_id)),
    }
}

/// The records of the users that this node restores. Corrects the notes about them.
fn users(plan: &mut Plan, restore: &Restore<'_>) -> Result<Vec<Record>, Error> {
    let has_metadata = restore.nodes.as_ref().is_none_or(|it| it.founder == restore.node_id);
    if restore.unseal_users.is_some() || !has_metadata {
        plan.others.left_out.retain(|note| !note.starts_with(SEALED_USERS));
    }
    let Some(unseal) = restore.unseal_users.filter(|_| has_metadata) else {
        return Ok(Vec::new());
    };
    let Some(hex) = &plan.others.users else {
        let id = &plan.backups[0];
        return Err(Error::Users(format!(
            "backup {id} was taken without --users: restore it without --users-key-file"
        )));
    };
    let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
    let sealed: Option<Vec<u8>> = (0..hex.len()).step_by(2).map(byte).collect();
    let sealed = sealed.ok_or_else(|| Error::Users("the users in the backup's manifest are corrupt".to_owned()))?;
    unseal(&sealed).map_err(Error::Users)
}

fn begin_seed(directory: &NewDir, restore: &Restore<'_>) -> Result<Seed, Error> {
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

/// All nodes of a cluster need the same id for `__share_group_state`, which is not in the backup.
fn share_states_id(plan: &Plan) -> Uuid {
    let offsets_topic = plan.topics.iter().find(|topic| topic.name == CONSUMER_OFFSETS_TOPIC);
    Uuid::from_u128(!offsets_topic.map_or(1, |topic| topic.id.as_u128()))
}

/// The layout, if a cluster is restored broker by broker. Corrects the notes about replicas.
fn layout_of(plan: &mut Plan, restore: &Restore<'_>) -> Option<SeedLayout> {
    let layout = layout::of(plan, restore.nodes.as_ref()?, share_states_id(plan));
    plan.notes.retain(|note| !note.ends_with(ONE_REPLICA));
    Some(layout)
}

/// `more_records` go into the metadata, and include the users.
async fn write<O: Origin>(
    origin: &O,
    seed: Seed,
    mut plan: Plan,
    more_records: Vec<Record>,
    restore: &Restore<'_>,
) -> Result<Restored, O::Error> {
    let (layout, share_states) = (layout_of(&mut plan, restore), share_states_id(&plan));
    let mut restored = plan.summary(&more_records, layout.as_ref());
    let is_here =
        |it: &&RestoreRange| (layout.as_ref()).is_none_or(|layout| layout.source(it.group) == restore.node_id);
    let is_offsets = |topic: &&plan::Topic| topic.name == CONSUMER_OFFSETS_TOPIC;
    let (stretches, elsewhere): (Vec<_>, Vec<_>) = plan
        .topics_of_users()
        .flat_map(|topic| &topic.stretches)
        .partition(is_here);
    // Nobody is cut off at an error, for a thread may be writing for it: each ends by itself, with its next file.
    let failure = RefCell::new(None);
    let (mut ends, mut in_doubt) = (Ends::new(), Vec::new());
    let mut writing = stream::iter(stretches)
        .map(async |stretch| {
            let is_to_stop = || failure.borrow().is_some();
            (
                stretch,
                origin.write_log(&seed, stretch, restore.progress, is_to_stop).await,
            )
        })
        .buffer_unordered(SIDE_BY_SIDE);
    while let Some((stretch, written)) = writing.next().await {
        match written {
            Ok(Some(written)) => {
                ends.insert(
                    (stretch.topic.clone(), stretch.group.partition),
                    (stretch.group.topic_id, written.end),
                );
                restored.bytes += written.bytes;
                restored.aborted += written.aborted;
                in_doubt.extend(written.has_unknown_ends.then(|| stretch.name()));
            }
            Ok(None) => {}
            Err(error) => _ = failure.borrow_mut().get_or_insert(error),
        }
    }
    drop(writing);
    if let Some(error) = failure.into_inner() {
        return Err(error);
    }
    let of_groups = plan.topics.iter().find(is_offsets).map_or(&[][..], |it| &it.stretches);
    restored.partitions = ends.len();
    let has_groups = (restore.nodes.as_ref()).is_none_or(|nodes| layout::coordinator(nodes) == restore.node_id);
    ends.extend(ends_of(origin, elsewhere, has_groups && !of_groups.is_empty()).await?);
    let mut shares = ShareRecords::new(&plan.others.shares, &ends, of_groups.len() as i32);
    if has_groups {
        for stretch in of_groups {
            let records = shares.of_groups.remove(&stretch.group.partition).unwrap_or_default();
            restored.groups += origin.write_offsets(&seed, stretch, &ends, records).await?;
        }
        restored.groups += shares.groups;
        shares.write_states(&seed, share_states)?;
    }
    let topics = plan.topics.iter().map(|topic| SeedTopic {
        name: topic.name.clone(),
        id: topic.id,
        settings: topic.settings.clone(),
        partitions: topic.stretches.len() as i32,
    });
    let mut records = metadata::records(&plan.others, plan.producer_id, restore.node_id);
    // Earlier releases would compare unique values within each partition only.
    let mut all = plan.topics.iter();
    // A view brings a higher level with it.
    let has_view = plan
        .topics
        .iter()
        .any(|topic| topic.settings.contains_key(tables::VIEW_SETTING));
    if !has_view && all.any(|topic| tables::check_partitions(&topic.settings, topic.stretches.len()).is_err()) {
        records.push(finalize());
    }
    records.extend(more_records);
    let topics: Vec<_> = topics.chain(shares.states_topic(share_states)).collect();
    match &layout {
        Some(layout) => seed.finish_share(&topics, records, layout)?,
        None => seed.finish(&topics, records)?,
    }
    in_doubt.sort_unstable();
    let in_doubt = (!in_doubt.is_empty()).then(|| format!("{}: {UNKNOWN_ENDS}", some_of(&in_doubt)));
    restored.notes.extend(in_doubt);
    Ok(restored)
}

/// The ends of partitions that other brokers restore. Unless they have to be exact, nothing is read.
async fn ends_of<O: Origin>(origin: &O, stretches: Vec<&RestoreRange>, are_exact: bool) -> Result<Ends, O::Error> {
    let ends = stream::iter(stretches).map(|stretch| async move {
        let end = origin.end_of(stretch, are_exact).await?;
        let group = stretch.group;
        Ok::<_, O::Error>(((stretch.topic.clone(), group.partition), (group.topic_id, end)))
    });
    ends.buffer_unordered(SIDE_BY_SIDE).try_collect().await
}
