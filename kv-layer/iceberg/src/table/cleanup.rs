//! Deletes unreachable files: old metadata versions, the lists and manifests of expired snapshots, and the files of failed commits.
//!
//! Invariant: cleanup runs only from a version that was the latest, and deletes only files written for that or an
//! earlier version. It never deletes committed data files, or files of other programs except their old metadata
//! versions.

use std::collections::{BTreeMap, HashSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use object_storage::object_store;
use uuid::Uuid;

use super::Table;
use super::names::{self, CommitAttempt, DATA, METADATA};
use crate::{Error, Result};

/// Cleanup runs only once per this many versions (or `keep`, if smaller), because it reads every snapshot's manifest
/// list.
const VERSIONS_PER_CLEANUP: usize = 10;
/// Number of manifest lists that are read concurrently.
const READ_CONCURRENCY: usize = 8;

impl Table {
    /// Call after a commit that is the latest version, once the hint and the catalog point to it.
    pub(crate) async fn clean_up(&self) -> Result<()> {
        let is_due = self
            .version
            .is_multiple_of(self.keep.get().min(VERSIONS_PER_CLEANUP) as u64);
        if !is_due || !self.metadata.is_gc_enabled() {
            return Ok(());
        }
        match self.delete_unreachable().await {
            // A later version's cleanup has run concurrently.
            Err(Error::Store(object_store::Error::NotFound { .. })) if self.has_newer_version().await? => Ok(()),
            swept => swept,
        }
    }

    async fn delete_unreachable(&self) -> Result<()> {
        let files = self.metadata_files().await?;
        // A listing can miss later versions that are being created and deleted. This writer may then have recreated a
        // deleted version, and would treat the original version's data file as an orphan. In that case the previous
        // version is deleted too, so stop if it is missing.
        if !files.contains(&names::metadata_file(self.version.saturating_sub(1))) {
            return Ok(());
        }
        let snapshots = &self.metadata.snapshots;
        let name = |address: &str| names::file_name(address).to_owned();
        let mut needed: HashSet<_> = snapshots.iter().map(|it| name(&it.manifest_list)).collect();
        let mut lists = stream::iter(snapshots)
            .map(|it| self.manifests(it))
            .buffered(READ_CONCURRENCY);
        while let Some(manifests) = lists.try_next().await? {
            needed.extend(manifests.iter().map(|it| name(&it.path)));
        }
        let oldest = self.version.saturating_sub(self.keep.get() as u64);
        for name in files {
            let is_unused =
                CommitAttempt::from_path(&name).is_some_and(|it| it.version <= self.version) && !needed.contains(&name);
            if is_unused || names::version_of(&name).is_some_and(|version| version < oldest) {
                self.delete(METADATA, &name).await?;
            }
        }
        self.delete_orphan_data().await
    }

    /// Deletes the data files of commit attempts that lost their version to another attempt.
    async fn delete_orphan_data(&self) -> Result<()> {
        let attempts = self
            .metadata
            .snapshots
            .iter()
            .filter_map(|it| CommitAttempt::from_path(&it.manifest_list));
        let winners: BTreeMap<u64, Uuid> = attempts.map(|it| (it.version, it.id)).collect();
        let Some(&version) = winners.keys().next() else {
            return Ok(());
        };
        let id = Uuid::nil();
        let first = self.path(DATA, &CommitAttempt { version, id }.file(""));
        let mut files = self.root.store.list_with_offset(Some(&self.root.below(DATA)), &first);
        while let Some(file) = files.try_next().await? {
            let name = file.location.filename().unwrap_or_default();
            if CommitAttempt::from_path(name).is_some_and(|it| winners.get(&it.version).is_some_and(|id| *id != it.id))
            {
                self.delete(DATA, name).await?;
            }
        }
        Ok(())
    }
}
