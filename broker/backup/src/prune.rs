//! Removes old backups, and the files that no other one names.
//!
//! Order: files are listed, then backups, then who is at work, then backups again. So a backup that begins meanwhile builds on one that
//! stays, and none of its own files is in the list; one that ends meanwhile is in the second list. Manifests go before their files.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use serde::Serialize;

use crate::manifest::new_id;
use crate::store::{is_of_batches, manifest_path, running_path, writer_of};
use crate::{Error, SIDE_BY_SIDE, Store};

/// A backup that has not said for so long that it is being taken was killed.
const SILENT_MS: i64 = 10 * 60_000;

/// What was removed.
#[derive(Debug, Default, Serialize)]
pub struct Pruned {
    /// The ids of the backups.
    pub backups: Vec<String>,
    /// Files of batches.
    pub files: usize,
    /// Their bytes.
    pub bytes: u64,
    /// A backup that is being taken, and may need any file: so nothing was removed.
    pub waits_for: Option<String>,
}

/// Keeps so many of the newest backups; and all, where the newest lacks a file.
pub async fn prune(store: &Store, keep: NonZeroUsize) -> Result<Pruned, Error> {
    let mut unnamed = store.sizes().await?.0;
    let mut old = store.ids().await?;
    if old.is_empty() {
        return Err(Error::NoBackup(store.to_string()));
    }
    old.truncate(old.len().saturating_sub(keep.get()));
    if let Some(id) = at_work(store).await? {
        return Ok(Pruned {
            waits_for: Some(id),
            ..Pruned::default()
        });
    }
    let mut kept = store.ids().await?;
    kept.retain(|id| old.binary_search(id).is_err());
    match exclude_kept(store, &kept, !old.is_empty(), &mut unnamed).await {
        // Another prune has removed one of them in favour of a newer backup, whose files are not known here: start again.
        Err(Error::Missing(_)) if store.remaining(&kept).await?.len() < kept.len() => {
            return Box::pin(prune(store, keep)).await;
        }
        excluded => excluded?,
    }
    for id in &old {
        store.delete(&manifest_path(id)).await?;
    }
    let deleting = stream::iter(unnamed.keys()).map(|path| store.delete(path));
    deleting.buffer_unordered(SIDE_BY_SIDE).try_collect::<()>().await?;
    if let Some(folder) = &store.place.local {
        tidy(folder, unnamed.keys());
    }
    Ok(Pruned {
        backups: old,
        files: unnamed.len(),
        bytes: unnamed.values().sum(),
        waits_for: None,
    })
}

/// Takes the files of the `kept` backups out of `unnamed`. With `check_newest`, fails if the newest lacks a file.
async fn exclude_kept(
    store: &Store,
    kept: &[String],
    check_newest: bool,
    unnamed: &mut HashMap<String, u64>,
) -> Result<(), Error> {
    for (place, id) in kept.iter().rev().enumerate() {
        let (manifest, mut seems_whole) = (store.manifest(id).await?, true);
        for (path, piece) in manifest.files() {
            seems_whole &= unnamed.remove(&path) == Some(piece.bytes);
        }
        // The newest may have ended after the files were listed.
        if place == 0 && !seems_whole && check_newest {
            let sizes = store.sizes().await?;
            (manifest.files()).try_for_each(|(path, piece)| store.check_size(&path, piece, sizes.of(&path)))?;
        }
    }
    Ok(())
}

/// A backup that is being taken. Those that were killed lose their sign: one that was only held up learns by that to give up.
async fn at_work(store: &Store) -> Result<Option<String>, Error> {
    if store.running().await?.is_empty() {
        return Ok(None);
    }
    // The store's clock is the one that the signs have, and only a write tells it.
    let own = new_id(Timestamp::now().as_millisecond());
    store.put(&running_path(&own), "").await?;
    let signs = store.running().await;
    store.delete(&running_path(&own)).await?;
    let signs = signs?;
    let now_ms = signs.iter().find(|(id, _)| *id == own).map_or(0, |(_, ms)| *ms);
    for (id, said_ms) in signs.into_iter().filter(|(id, _)| *id != own) {
        match now_ms - said_ms < SILENT_MS {
            true => return Ok(Some(id)),
            false => store.delete(&running_path(&id)).await?,
        }
    }
    Ok(None)
}

/// Of the backups that have written these files, removes what writes have left that were cut off, and the folders that are empty then.
/// What stays does no harm, and may be somebody else's.
fn tidy<'a>(folder: &Path, removed: impl Iterator<Item = &'a String>) {
    let is_cut_off = |file: &PathBuf| {
        let parts = file.file_name().and_then(|name| name.to_str()?.split_once('#'));
        parts.is_some_and(|(name, attempt)| is_of_batches(name) && attempt.parse::<u64>().is_ok())
    };
    for id in removed.filter_map(|path| writer_of(path)).collect::<BTreeSet<_>>() {
        let own = folder.join("segments").join(id);
        for partition in entries(&own) {
            for file in entries(&partition).filter(is_cut_off) {
                _ = fs::remove_file(file);
            }
            _ = fs::remove_dir(partition);
        }
        _ = fs::remove_dir(own);
    }
}

/// What a folder has, as far as it can be read.
fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    entries.map_while(|entry| Some(entry.ok()?.path()))
}
