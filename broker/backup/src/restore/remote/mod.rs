//! Builds a node's data directory from the remote store alone, using the controller's saved state and each partition's
//! newest manifest.
//!
//! Order: everything is [verified](inspect) and [planned](plan); a [`probe`] confirms that the old cluster is down; the
//! directory is created; the store gets a new id, which fences the old cluster; the [logs](log) and the metadata are
//! written.
//!
//! The new store id is the saved state's id plus one, so all nodes derive the same id and an interrupted restore can be
//! retried.

mod inspect;
mod log;
mod lost_markers;
mod plan;
mod salvage;

use node::metadata::record::Record;
use node::tiering::owner_records;
use node::{NewDir, NewDirError, SeedError};
use serde::Serialize;
use tiered_storage::{Bucket, Keys, Owner, RemoteError, Round, StateId};
use uuid::Uuid;

use super::{
    Restore, Restored, check_restore_target, compute_layout, init_data_dir, user_records, write_logs_and_metadata,
};
use crate::Error;
use crate::tiered::{SavedState, probe};
use log::RemoteRestoreSource;
use plan::RemotePlan;

const WARNINGS: [&str; 3] = [
    "the old cluster must be off: a restore locks it out of the store, but it would still accept writes from clients",
    "records that were not uploaded are lost, and their offsets will be used again",
    "partitions end at different times, so a transaction may be restored in part, and a unique index may have duplicates",
];
const STATE_LOST_NOTE: &str =
    "the saved state is lost, and with it topic settings, ACLs, quotas, users, schemas and group offsets";

/// Why a restore from the remote store failed.
#[derive(Debug, thiserror::Error)]
pub enum RemoteRestoreError {
    /// An error common to all restores.
    #[error(transparent)]
    Restore(#[from] Error),
    /// Access to the remote store failed.
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// A topic's objects cannot be read.
    #[error("cannot restore {0}: {1}; to restore the other topics, name them with --topic")]
    Topic(String, RemoteError),
    /// No cluster has claimed the store.
    #[error("this is not a remote store, because it has no `owner` object: give the old cluster's weir.remote.store")]
    NoOwner,
    /// The `owner` object is corrupt, and no cluster is left that could repair it.
    #[error("{0}; restore that object from a copy, or check its values and remove its `crc` line")]
    CorruptOwner(RemoteError),
    #[error("the remote store is encrypted: pass its key with --remote-key-file or --remote-key-command")]
    NoKey,
    /// The controller never saved the cluster state.
    #[error(
        "the remote store has no state of its cluster under `state/`, so topics and settings are unknown; --accept-loss restores only the records"
    )]
    NoState,
    #[error("the remote store has no topic {0}")]
    NoSuchTopic(String),
    /// The store changed during the restore.
    #[error("{0} has a new manifest, so a cluster is still using the store: stop it, then restore again")]
    InUse(String),
    /// The store's cluster has answered a probe.
    #[error(
        "the cluster that owns this store is still running, and a restore would lock it out for all topics; nothing was changed\n  \
         stop that cluster, copy topics out of its store with --read-only, or lock it out with --force"
    )]
    Running,
    /// Objects are missing or corrupt. Holds one message per partition.
    #[error(
        "{}\n  restore these objects from a copy, restore everything else with --accept-loss, or name other topics with --topic",
        .0.join("\n  ")
    )]
    Damaged(Vec<String>),
}

/// The flags of `weir restore --from-remote`.
#[derive(Debug, Clone, Copy, Default)]
pub struct RemoteOptions {
    /// Only verify and report.
    pub dry_run: bool,
    /// Check the contents of all segments, not only of those that are downloaded.
    pub deep: bool,
    /// Download all records and turn tiering off, instead of taking over the store.
    pub read_only: bool,
    /// Take over the store even if its cluster is running.
    pub force: bool,
}

/// The result of a restore from the remote store, or of a dry run.
#[derive(Debug, Serialize)]
pub struct RestoredFromRemote {
    /// `backups` names the saved state, and `bytes` is the downloaded size.
    #[serde(flatten)]
    pub restored: Restored,
    /// If true, nothing was changed.
    pub dry_run: bool,
    /// The topics with a remote log.
    pub tiered_topics: Vec<TopicEnd>,
    /// The topics without a remote log, which are restored empty.
    pub empty_topics: Vec<String>,
    /// A description of the data loss for each partition with missing or corrupt objects.
    pub damage: Vec<String>,
}

/// The end offsets of a restored tiered topic.
#[derive(Debug, Serialize)]
pub struct TopicEnd {
    pub topic: String,
    /// The topic's size in the remote store.
    pub bytes: u64,
    /// For each partition, the offset after its last restored record.
    pub end_offsets: Vec<i64>,
    /// For each partition, its largest timestamp, if it has records.
    pub end_times_ms: Vec<Option<i64>>,
    /// At least this many later offsets were written but not uploaded. `None` if the saved state does not say.
    pub not_uploaded_offsets: Option<i64>,
}

/// Builds a data directory and takes over the store. Uses only `topics` and `accepts_loss` from `restore.wanted`. On
/// error, the directory is left unchanged.
pub async fn restore_from_remote(
    bucket: &Bucket,
    keys: Option<&dyn Keys>,
    restore: Restore<'_>,
    options: RemoteOptions,
) -> Result<RestoredFromRemote, RemoteRestoreError> {
    check_restore_target(&restore)?;
    let found = match bucket.get_owner().await {
        Err(error @ RemoteError::Corrupt { .. }) => return Err(RemoteRestoreError::CorruptOwner(error)),
        found => found?.ok_or(RemoteRestoreError::NoOwner)?,
    };
    if found.sealed_key.is_some() && keys.is_none() {
        return Err(RemoteRestoreError::NoKey);
    }
    let bucket = bucket.with_cipher(found.cipher(keys)?);
    let (id, state) = read_state(&bucket, found.store_id, restore.wanted.accepts_loss).await?;
    let RemotePlan {
        mut plan,
        logs,
        tiered_topics,
        empty_topics,
        damage,
    } = RemotePlan::build(&bucket, (id, &state), &restore.wanted, options).await?;
    if restore.unseal_users.is_some() && plan.state.users.is_none() {
        let problem =
            "the remote store has no users that are encrypted with such a key: restore without --users-key-file";
        return Err(Error::Users(problem.to_owned()).into());
    }
    let mut records = user_records(&mut plan, &restore)?;
    records.extend(decode_unencrypted_users(id, &state)?);
    plan.notes.splice(
        ..0,
        WARNINGS.map(str::to_owned).into_iter().skip(options.read_only.into()),
    );
    let origin = RemoteRestoreSource::new(&bucket, &plan, logs, &state, options.read_only);
    let restored = if options.dry_run {
        let layout = compute_layout(&mut plan, &restore);
        Restored {
            partitions: plan.user_topics().map(|it| it.ranges.len()).sum(),
            groups: origin.group_count() + plan.state.shares.groups.len(),
            ..plan.summary(&records, layout.as_ref())
        }
    } else {
        let owner = Owner {
            store_id: next_store_id(id.store_id),
            ..found.clone()
        };
        let takes_over = owner != found && !options.read_only;
        if let Some(interval_ms) = state.probe_interval_ms.filter(|_| takes_over && !options.force)
            && probe::is_cluster_running(&bucket, found.store_id, interval_ms).await?
        {
            return Err(RemoteRestoreError::Running);
        }
        let directory = NewDir::begin(restore.data_dir)?;
        let seed = init_data_dir(&directory, &restore)?;
        if takes_over {
            // Write a saved state if the store has none: the other nodes derive the new store id from its object name.
            if newest_state(&bucket.list_states().await?, found.store_id).is_none() {
                bucket.put_state(id, state.encode()).await?;
            }
            bucket.replace_owner(Some(&found), &owner).await?;
        }
        if !options.read_only {
            records.extend(owner_records(&owner, true));
        }
        let restored = write_logs_and_metadata(&origin, seed, plan, records, &restore).await?;
        directory.finish()?;
        restored
    };
    Ok(RestoredFromRemote {
        restored,
        dry_run: options.dry_run,
        tiered_topics,
        empty_topics,
        damage,
    })
}

/// With `accepts_loss`, an empty state replaces one that is missing or corrupt.
async fn read_state(
    bucket: &Bucket,
    store_id: Uuid,
    accepts_loss: bool,
) -> Result<(StateId, SavedState), RemoteRestoreError> {
    let read = async || {
        let id = newest_state(&bucket.list_states().await?, store_id).ok_or(RemoteRestoreError::NoState)?;
        Ok((id, SavedState::read(bucket, id).await))
    };
    let mut found = read().await;
    // Retry once: a running controller may have replaced the state, or it was corrupted in transit.
    if matches!(
        found,
        Ok((_, Err(RemoteError::Missing(_) | RemoteError::Corrupt { .. })))
    ) {
        found = read().await;
    }
    let id = match found {
        Ok((id, Err(RemoteError::Corrupt { .. }))) if accepts_loss => id,
        Ok((_, Err(error @ RemoteError::Corrupt { .. }))) => {
            return Err(RemoteRestoreError::Damaged(vec![format!("{error}; {STATE_LOST_NOTE}")]));
        }
        Ok((id, state)) => return Ok((id, state?)),
        // A fixed id, so that all nodes write the same object.
        Err(RemoteRestoreError::NoState) if accepts_loss => StateId {
            store_id,
            round: Round { epoch: 0, counter: 0 },
            nonce: 0,
        },
        Err(error) => return Err(error),
    };
    let empty = SavedState {
        notes: vec![STATE_LOST_NOTE.to_owned()],
        probe_interval_ms: Some(probe::MAX_INTERVAL_MS),
        ..SavedState::default()
    };
    Ok((id, empty))
}

/// The newest state saved by the store's owner. A restored cluster that has saved none yet falls back to its
/// predecessor's.
fn newest_state(states: &[StateId], store_id: Uuid) -> Option<StateId> {
    let is_usable = |id: &&StateId| id.store_id == store_id || next_store_id(id.store_id) == store_id;
    states.iter().rfind(is_usable).copied()
}

fn next_store_id(store_id: Uuid) -> Uuid {
    Uuid::from_u128(store_id.as_u128().wrapping_add(1))
}

fn decode_unencrypted_users(id: StateId, state: &SavedState) -> Result<Vec<Record>, RemoteError> {
    let decode = |bytes: &Vec<u8>| match Record::decode(bytes) {
        Ok(record @ Record::UserScramCredential(_)) => Ok(record),
        _ => Err(RemoteError::Corrupt {
            name: id.name(),
            reason: "it has an invalid user".to_owned(),
        }),
    };
    state.users.iter().map(decode).collect()
}

impl From<SeedError> for RemoteRestoreError {
    fn from(error: SeedError) -> Self {
        Error::from(error).into()
    }
}

impl From<NewDirError> for RemoteRestoreError {
    fn from(error: NewDirError) -> Self {
        Error::from(error).into()
    }
}
