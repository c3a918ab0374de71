//! Removes old backups, and the files that no other one names.
//!
//! Order: files are listed, then backups, then who is at work, then backups again. So a backup that begins meanwhile builds on one that
//! stays, and none of its own files is in the list; one that ends meanwhile is in the second list. Manifests go before their files.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::Path;

use futures_util::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use serde::Serialize;

use crate::manifest::new_id;
use crate::store::{manifest_path, running_path, writer_of};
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

/// Keeps so many of the newest backups.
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
    let (ids, mut needed) = (store.ids().await?, BTreeSet::new());
    for id in ids.iter().filter(|id| old.binary_search(id).is_err()) {
        for (path, piece) in store.manifest(id).await?.files() {
            unnamed.remove(&path);
            needed.insert(piece.by.clone());
        }
    }
    for id in &old {
        store.delete(&manifest_path(id)).await?;
    }
    let deleting = stream::iter(unnamed.keys()).map(|path| store.delete(path));
    deleting.buffer_unordered(SIDE_BY_SIDE).try_collect::<()>().await?;
    if let Some(folder) = &store.place.local {
        tidy(folder, unnamed.keys(), &needed);
    }
    Ok(Pruned {
        backups: old,
        files: unnamed.len(),
        bytes: unnamed.values().sum(),
        waits_for: None,
    })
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

/// Removes the folders of these files where they are empty, or have only what a write left that was cut off. What stays does no harm.
fn tidy<'a>(folder: &Path, removed: impl Iterator<Item = &'a String>, needed: &BTreeSet<String>) {
    let parents: BTreeSet<&str> = removed.filter_map(|path| Some(path.rsplit_once('/')?.0)).collect();
    for parent in parents {
        _ = match writer_of(parent).filter(|id| !needed.contains(*id)) {
            Some(id) => std::fs::remove_dir_all(folder.join("segments").join(id)),
            None => std::fs::remove_dir(folder.join(parent)),
        };
    }
}
