//! Deletes unreachable files: old metadata versions, the lists and manifests of expired snapshots, and the files of failed commits.
//!
//! Invariant: only a version that was the table's newest sweeps, and only what was written for it or for an earlier one. Rows that were
//! ever committed are not deleted, nor is what other programs have written, but for their versions.

use std::collections::{BTreeMap, HashSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use objects::object_store;
use uuid::Uuid;

use super::Table;
use super::names::{self, Attempt, DATA, METADATA};
use crate::{Error, Result};

/// One of so many versions sweeps, since that reads the list of each snapshot.
const EVERY: usize = 10;
/// So many lists are read at a time.
const AT_ONCE: usize = 8;

impl Table {
    /// What follows a commit that is the newest, once readers are led to it.
    pub(crate) async fn tidy(&self) -> Result<()> {
        let is_due = self.version.is_multiple_of(self.keep.get().min(EVERY) as u64);
        if !is_due || !self.metadata.lets_files_go() {
            return Ok(());
        }
        match self.sweep().await {
            // A later version has swept meanwhile.
            Err(Error::Store(object_store::Error::NotFound { .. })) if self.is_behind().await? => Ok(()),
            swept => swept,
        }
    }

    async fn sweep(&self) -> Result<()> {
        let files = self.metadata_files().await?;
        // A listing can miss the later versions while they come and go. So this one may have been made a second time, and would take
        // the rows of the first for lost; but then the one before it is gone too.
        if !files.contains(&names::of_version(self.version.saturating_sub(1))) {
            return Ok(());
        }
        let snapshots = &self.metadata.snapshots;
        let name = |address: &str| names::last_part(address).to_owned();
        let mut needed: HashSet<_> = snapshots.iter().map(|it| name(&it.manifest_list)).collect();
        let mut lists = stream::iter(snapshots).map(|it| self.manifests(it)).buffered(AT_ONCE);
        while let Some(manifests) = lists.try_next().await? {
            needed.extend(manifests.iter().map(|it| name(&it.path)));
        }
        let oldest = self.version.saturating_sub(self.keep.get() as u64);
        for name in files {
            let is_unused = Attempt::of(&name).is_some_and(|it| it.version <= self.version) && !needed.contains(&name);
            if is_unused || names::version_of(&name).is_some_and(|version| version < oldest) {
                self.delete(METADATA, &name).await?;
            }
        }
        self.sweep_rows().await
    }

    /// Deletes the rows of attempts at versions that other attempts have made.
    async fn sweep_rows(&self) -> Result<()> {
        let attempts = self
            .metadata
            .snapshots
            .iter()
            .filter_map(|it| Attempt::of(&it.manifest_list));
        let winners: BTreeMap<u64, Uuid> = attempts.map(|it| (it.version, it.id)).collect();
        let Some(&version) = winners.keys().next() else {
            return Ok(());
        };
        let id = Uuid::nil();
        let first = self.path(DATA, &Attempt { version, id }.file(""));
        let mut files = self.place.store.list_with_offset(Some(&self.place.below(DATA)), &first);
        while let Some(file) = files.try_next().await? {
            let name = file.location.filename().unwrap_or_default();
            if Attempt::of(name).is_some_and(|it| winners.get(&it.version).is_some_and(|id| *id != it.id)) {
                self.delete(DATA, name).await?;
            }
        }
        Ok(())
    }
}
