//! Deletes old backups and unreferenced segment files.
//!
//! The listing order is: segment files, backups, running backups, backups again. So a backup that starts concurrently
//! builds on a retained backup and has no files in the listing, and one that finishes concurrently is in the second
//! backup listing. Manifests are deleted before their files.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use serde::Serialize;

use crate::manifest::new_backup_id;
use crate::store::{backup_id_of, heartbeat_path, is_segment_name, manifest_path};
use crate::{Error, MAX_CONCURRENT_PARTITIONS, Store};

/// A running backup counts as killed if its heartbeat file is older than this.
const HEARTBEAT_TIMEOUT_MS: i64 = 10 * 60_000;

/// The result of a prune.
#[derive(Debug, Default, Serialize)]
pub struct Pruned {
    /// The ids of the deleted backups.
    pub backups: Vec<String>,
    /// Number of deleted segment files.
    pub files: usize,
    /// Total size of the deleted segment files.
    pub bytes: u64,
    /// The id of a running backup. It may need any file, so nothing was deleted.
    pub waits_for: Option<String>,
}

/// Deletes all but the newest `keep` backups. Fails without deleting any if the newest is missing a file.
pub async fn prune(store: &Store, keep: NonZeroUsize) -> Result<Pruned, Error> {
    let mut orphans = store.list_segment_sizes().await?;
    let mut old = store.ids().await?;
    if old.is_empty() {
        return Err(Error::NoBackup(store.to_string()));
    }
    old.truncate(old.len().saturating_sub(keep.get()));
    if let Some(id) = running_backup(store).await? {
        return Ok(Pruned {
            waits_for: Some(id),
            ..Pruned::default()
        });
    }
    let mut kept = store.ids().await?;
    kept.retain(|id| old.binary_search(id).is_err());
    match exclude_referenced_files(store, &kept, !old.is_empty(), &mut orphans).await {
        // A concurrent prune has removed a `kept` backup in favour of a newer one, whose files are not known here:
        // start again.
        Err(Error::Missing(_)) if store.unpruned_backups(&kept).await?.len() < kept.len() => {
            return Box::pin(prune(store, keep)).await;
        }
        excluded => excluded?,
    }
    for id in &old {
        store.delete(&manifest_path(id)).await?;
    }
    let deleting = stream::iter(orphans.keys()).map(|path| store.delete(path));
    deleting
        .buffer_unordered(MAX_CONCURRENT_PARTITIONS)
        .try_collect::<()>()
        .await?;
    if let Some(folder) = &store.location.local {
        remove_leftovers(folder, orphans.keys());
    }
    Ok(Pruned {
        backups: old,
        files: orphans.len(),
        bytes: orphans.values().sum(),
        waits_for: None,
    })
}

/// Removes the files of the `kept` backups from `orphans`. With `check_newest`, fails if the newest is missing a file.
async fn exclude_referenced_files(
    store: &Store,
    kept: &[String],
    check_newest: bool,
    orphans: &mut HashMap<String, u64>,
) -> Result<(), Error> {
    for (index, id) in kept.iter().rev().enumerate() {
        let (manifest, mut is_complete) = (store.manifest(id).await?, true);
        for (path, segment) in manifest.files() {
            is_complete &= orphans.remove(&path) == Some(segment.bytes);
        }
        // The newest backup may have finished after the files were listed.
        if index == 0 && !is_complete && check_newest {
            let sizes = store.list_segment_sizes().await?;
            (manifest.files()).try_for_each(|(path, segment)| store.check_size(&path, segment, sizes.get(&path)))?;
        }
    }
    Ok(())
}

/// Returns the id of a running backup, if any. Deletes expired heartbeat files, which makes a merely stalled backup
/// abort.
async fn running_backup(store: &Store) -> Result<Option<String>, Error> {
    if store.running_backups().await?.is_empty() {
        return Ok(None);
    }
    // Heartbeat times come from the store's clock, which can only be read by writing a file.
    let own = new_backup_id(Timestamp::now().as_millisecond());
    store.put(&heartbeat_path(&own), "").await?;
    let heartbeats = store.running_backups().await;
    store.delete(&heartbeat_path(&own)).await?;
    let heartbeats = heartbeats?;
    let now_ms = heartbeats.iter().find(|(id, _)| *id == own).map_or(0, |(_, ms)| *ms);
    for (id, modified_ms) in heartbeats.into_iter().filter(|(id, _)| *id != own) {
        match now_ms - modified_ms < HEARTBEAT_TIMEOUT_MS {
            true => return Ok(Some(id)),
            false => store.delete(&heartbeat_path(&id)).await?,
        }
    }
    Ok(None)
}

/// Deletes partial uploads and empty directories of the backups that wrote the `removed` files. Anything else is
/// harmless and may not be Weir's.
fn remove_leftovers<'a>(folder: &Path, removed: impl Iterator<Item = &'a String>) {
    let is_partial = |file: &PathBuf| {
        let parts = file.file_name().and_then(|name| name.to_str()?.split_once('#'));
        parts.is_some_and(|(name, attempt)| is_segment_name(name) && attempt.parse::<u64>().is_ok())
    };
    for id in removed.filter_map(|path| backup_id_of(path)).collect::<BTreeSet<_>>() {
        let own = folder.join("segments").join(id);
        for partition in list_dir(&own) {
            for file in list_dir(&partition).filter(is_partial) {
                _ = fs::remove_file(file);
            }
            _ = fs::remove_dir(partition);
        }
        _ = fs::remove_dir(own);
    }
}

/// Lists a directory, ignoring errors.
fn list_dir(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    entries.map_while(|entry| Some(entry.ok()?.path()))
}
