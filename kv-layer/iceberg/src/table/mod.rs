//! An Iceberg table in a directory or object store, in the layout of the Hadoop catalog.
//!
//! Each put is durable when it returns. A commit writes, in order: the data file, the manifest, the manifest list,
//! `vN.metadata.json`, and the version hint. The put-if-absent of `vN.metadata.json` is the commit point. Files are
//! deleted only after the hint is written.

mod avro;
mod catalog_schema;
mod catalog_updates;
mod cleanup;
mod manifest;
mod manifest_list;
mod metadata;
mod names;

#[cfg(test)]
mod tests;

use std::num::NonZeroUsize;

use bytes::Bytes;
use object_storage::Location;
use object_storage::object_store::path::Path;
use object_storage::object_store::{self, ObjectStoreExt, PutMode};
use serde_json::json;
use uuid::Uuid;

use crate::checkpoint::Checkpoint;
use crate::rows::{DataFile, Schema};
use crate::{Error, Result};
use manifest_list::ManifestFile;
use metadata::{Metadata, Snapshot};
use names::{CommitAttempt, DATA, METADATA, VERSION_HINT_CRC_FILE, VERSION_HINT_FILE};

/// Maximum size of a metadata file that is read.
const MAX_FILE_BYTES: u64 = 1 << 30;
/// Maximum attempts to find the latest version while other writers keep committing.
const MAX_ATTEMPTS: usize = 20;

/// A version of a table.
#[derive(Debug)]
pub(crate) struct Table {
    root: Location,
    keep: NonZeroUsize,
    /// 0 if the table does not exist yet.
    version: u64,
    metadata: Metadata,
}

/// The inputs for the next table version.
pub(crate) struct Commit<'c> {
    pub(crate) schema: &'c Schema,
    /// Not added to the table if it has no records.
    pub(crate) file: &'c DataFile,
    pub(crate) checkpoint: &'c Checkpoint,
    pub(crate) now_ms: i64,
}

impl Table {
    /// Loads the latest version. Writes nothing.
    pub(crate) async fn open(root: Location, keep: NonZeroUsize) -> Result<Self> {
        let location = match &root.local {
            Some(path) => format!("file://{}", path.display()),
            None => root.to_string().trim_end_matches('/').to_owned(),
        };
        let table = Table {
            metadata: Metadata::new(location),
            version: 0,
            root,
            keep,
        };
        for _ in 0..MAX_ATTEMPTS {
            let Some(version) = table.latest_version().await? else {
                return Ok(table);
            };
            let name = names::metadata_file(version);
            let file = match table.read_metadata_file(&name).await {
                Err(Error::Store(object_store::Error::NotFound { .. })) => continue,
                file => file?,
            };
            let metadata = serde_json::from_slice(&file).map_err(|problem| Error::corrupt(&name, problem))?;
            table.check_compatible(&metadata)?;
            // Recheck, because a stale writer can recreate a deleted version, but never the latest one.
            if table.latest_version().await? == Some(version) {
                return Ok(Table {
                    version,
                    metadata,
                    ..table
                });
            }
        }
        Err(Error::Contended(MAX_ATTEMPTS))
    }

    fn check_compatible(&self, found: &Metadata) -> Result<()> {
        let reason = if found.format_version != 2 {
            format!(
                "has format version {}, but only version 2 is supported",
                found.format_version
            )
        } else if !names::is_same_location(&found.location, &self.metadata.location) {
            format!(
                "was created as {}, and its metadata refers to files there",
                found.location
            )
        } else if found.checkpoint()?.is_none() {
            "was not created by Weir".to_owned()
        } else {
            return Ok(());
        };
        Err(self.incompatible(&reason))
    }

    fn incompatible(&self, reason: &str) -> Error {
        Error::Refused(format!("the table in {} {reason}\n  use another location", self.root))
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The location of this version's metadata file, as catalogs need it.
    pub(crate) fn metadata_location(&self) -> String {
        self.file_uri(METADATA, &names::metadata_file(self.version))
    }

    /// Returns `None` if the table does not exist yet.
    pub(crate) fn checkpoint(&self) -> Result<Option<Checkpoint>> {
        self.metadata.checkpoint()
    }

    pub(crate) fn schema(&self) -> Result<Schema> {
        self.metadata.schema()
    }

    /// Returns true if the commit is now the latest version, to which `self` advances. Otherwise the caller must reopen
    /// the table: the commit may or may not have succeeded, and the checkpoint shows which.
    pub(crate) async fn commit(&mut self, commit: &Commit<'_>) -> Result<bool> {
        let attempt = CommitAttempt {
            version: self.version + 1,
            id: Uuid::new_v4(),
        };
        let next = match self.write_commit_files(attempt, commit).await {
            // A faster writer has already cleaned up files of the base version.
            Err(Error::Store(object_store::Error::NotFound { .. })) if self.has_newer_version().await? => {
                return Ok(false);
            }
            next => next?,
        };
        let (path, file) = (
            self.path(METADATA, &names::metadata_file(attempt.version)),
            json!(next).to_string(),
        );
        match self
            .root
            .store
            .put_opts(&path, file.into(), PutMode::Create.into())
            .await
        {
            Err(object_store::Error::AlreadyExists { .. }) => return Ok(false),
            result => result?,
        };
        (self.version, self.metadata) = (attempt.version, next);
        // While this writer was paused, another may have created this version and deleted it again.
        Ok(!self.has_newer_version().await?)
    }

    /// Writes all files that the next version references, and returns its metadata.
    async fn write_commit_files(&self, attempt: CommitAttempt, commit: &Commit<'_>) -> Result<Metadata> {
        let (file, parent, mut next) = (commit.file, self.metadata.current_snapshot(), self.metadata.clone());
        let (list, added) = (attempt.file(names::LIST_EXT), (file.records, file.bytes.len() as u64));
        next.backfill_checkpoint()?;
        next.evolve(commit.schema);
        let snapshot = Snapshot {
            snapshot_id: attempt.snapshot_id(),
            parent_snapshot_id: parent.map(|it| it.snapshot_id),
            sequence_number: next.last_sequence_number.saturating_add(1),
            // Keep timestamps increasing despite clock skew, because readers reject a history that goes backwards.
            timestamp_ms: commit.now_ms.max(next.last_updated_ms.saturating_add(1)),
            manifest_list: self.file_uri(METADATA, &list),
            summary: metadata::summary(parent, (file.records > 0).then_some(added), commit.checkpoint),
            schema_id: Some(next.current_schema_id),
            more: serde_json::Map::new(),
        };
        let mut manifests = match parent {
            Some(parent) => self.manifests(parent).await?,
            None => Vec::new(),
        };
        manifests.retain(|it| it.live_files() > 0);
        if file.records > 0 {
            let mut merged = Vec::new();
            for listed in manifest_list::take_manifests_to_merge(&mut manifests) {
                let file = self.read_metadata_file(&listed.path).await?;
                merged.push((listed, file));
            }
            let (rows, name) = (attempt.file(names::DATA_EXT), attempt.file(names::MANIFEST_EXT));
            let (path, rows_path) = (self.file_uri(METADATA, &name), self.file_uri(DATA, &rows));
            let (listed, manifest) = manifest::write(&next, &snapshot, path, (rows_path, file), &merged)?;
            self.put(DATA, &rows, file.bytes.clone()).await?;
            self.put(METADATA, &name, manifest.into()).await?;
            manifests.insert(0, listed);
        }
        self.put(METADATA, &list, manifest_list::write(&snapshot, &manifests)?.into())
            .await?;
        if self.version > 0 {
            let before = json!({"metadata-file": self.metadata_location(), "timestamp-ms": next.last_updated_ms});
            next.metadata_log.push(before);
        }
        next.add_snapshot(snapshot, commit.checkpoint);
        next.expire_snapshots(self.keep.get());
        let recorded = next.checkpoint()?;
        assert_eq!(
            recorded.as_ref(),
            Some(commit.checkpoint),
            "the rows would commit without their offsets"
        );
        Ok(next)
    }

    /// Points the version hint at the latest version. A killed writer can leave it stale, and a slow writer can move it
    /// back.
    pub(crate) async fn update_version_hint(&self) -> Result<()> {
        let mut version = self.version;
        for _ in 0..MAX_ATTEMPTS {
            let hint = Bytes::from(version.to_string());
            if version == 0
                || self
                    .read_metadata_file(VERSION_HINT_FILE)
                    .await
                    .is_ok_and(|it| it == hint)
            {
                break;
            }
            if self.root.local.is_some() {
                self.delete(METADATA, VERSION_HINT_CRC_FILE).await?;
            }
            self.put(METADATA, VERSION_HINT_FILE, hint).await?;
            match self.latest_version().await? {
                Some(newest) if newest > version => version = newest,
                _ => break,
            }
        }
        Ok(())
    }

    async fn has_newer_version(&self) -> Result<bool> {
        Ok(self.latest_version().await? > Some(self.version))
    }

    async fn latest_version(&self) -> Result<Option<u64>> {
        let all = self.metadata_files().await?;
        let newest = all.iter().filter_map(|name| names::version_of(name)).max();
        let is_foreign = |name: &&String| match newest {
            Some(_) => name.starts_with('v') && name.ends_with(".gz.metadata.json"),
            None => name.ends_with(names::METADATA_SUFFIX),
        };
        match all.iter().find(is_foreign) {
            Some(name) => Err(self.incompatible(&format!(
                "is managed by a catalog, or has compressed metadata: found {name}"
            ))),
            None => Ok(newest),
        }
    }

    async fn metadata_files(&self) -> Result<Vec<String>> {
        let folder = self.root.below(METADATA);
        let listed = self.root.store.list_with_delimiter(Some(&folder)).await?.objects;
        let names = listed.iter().filter_map(|it| it.location.filename());
        Ok(names.map(str::to_owned).collect())
    }

    async fn manifests(&self, snapshot: &Snapshot) -> Result<Vec<ManifestFile>> {
        manifest_list::read(
            &snapshot.manifest_list,
            &self.read_metadata_file(&snapshot.manifest_list).await?,
        )
    }

    /// Reads a file from the metadata directory, using only the file name of `address`.
    async fn read_metadata_file(&self, address: &str) -> Result<Bytes> {
        let found = self
            .root
            .store
            .get(&self.path(METADATA, names::file_name(address)))
            .await?;
        if found.meta.size > MAX_FILE_BYTES {
            return Err(Error::corrupt(
                address,
                format!("the file exceeds {MAX_FILE_BYTES} bytes"),
            ));
        }
        Ok(found.bytes().await?)
    }

    async fn put(&self, folder: &str, name: &str, bytes: Bytes) -> Result<()> {
        self.root.store.put(&self.path(folder, name), bytes.into()).await?;
        Ok(())
    }

    async fn delete(&self, folder: &str, name: &str) -> Result<()> {
        match self.root.store.delete(&self.path(folder, name)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    fn path(&self, folder: &str, name: &str) -> Path {
        self.root.below(&format!("{folder}/{name}"))
    }

    fn file_uri(&self, folder: &str, name: &str) -> String {
        format!("{}/{folder}/{name}", self.metadata.location.trim_end_matches('/'))
    }
}
