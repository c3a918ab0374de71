//! A table in a folder or an object store, laid out as Hadoop's catalog has it.
//!
//! Each put is durable when it returns, so a commit is in this order: the rows, the manifest, the list; then `vN.metadata.json`, which
//! is made only if it is not there, and decides; then the hint. Only after that is anything deleted.

mod avro;
mod catalog_updates;
mod cleanup;
mod columns;
mod manifest;
mod manifest_list;
mod metadata;
mod names;

#[cfg(test)]
mod tests;

use std::num::NonZeroUsize;

use bytes::Bytes;
use objects::Location;
use objects::object_store::path::Path;
use objects::object_store::{self, ObjectStoreExt, PutMode};
use serde_json::json;
use uuid::Uuid;

use crate::checkpoint::Checkpoint;
use crate::rows::{DataFile, Schema};
use crate::{Error, Result};
use manifest_list::ManifestFile;
use metadata::{Metadata, Snapshot};
use names::{Attempt, DATA, HINT, HINT_CHECKSUM, METADATA};

/// The most bytes of a file of metadata that is read.
const MAX_FILE_BYTES: u64 = 1 << 30;
/// So often the newest version is looked for, where others go on and on.
const MAX_LOOKS: usize = 20;

/// A version of a table.
#[derive(Debug)]
pub(crate) struct Table {
    place: Location,
    keep: NonZeroUsize,
    /// 0 where there is no table yet.
    version: u64,
    metadata: Metadata,
}

/// What makes the next version.
pub(crate) struct Commit<'c> {
    pub(crate) schema: &'c Schema,
    /// Without records it is left out.
    pub(crate) file: &'c DataFile,
    pub(crate) checkpoint: &'c Checkpoint,
    pub(crate) now_ms: i64,
}

impl Table {
    /// The newest version. Nothing is written.
    pub(crate) async fn open(place: Location, keep: NonZeroUsize) -> Result<Self> {
        let location = match &place.local {
            Some(path) => format!("file://{}", path.display()),
            None => place.to_string().trim_end_matches('/').to_owned(),
        };
        let table = Table {
            metadata: Metadata::new(location),
            version: 0,
            place,
            keep,
        };
        for _ in 0..MAX_LOOKS {
            let Some(version) = table.newest().await? else {
                return Ok(table);
            };
            let name = names::of_version(version);
            let file = match table.get(&name).await {
                Err(Error::Store(object_store::Error::NotFound { .. })) => continue,
                file => file?,
            };
            let metadata = serde_json::from_slice(&file).map_err(|problem| Error::damaged(&name, problem))?;
            table.check(&metadata)?;
            // A writer that is far behind can make a version again that was deleted, but never the newest.
            if table.newest().await? == Some(version) {
                return Ok(Table {
                    version,
                    metadata,
                    ..table
                });
            }
        }
        Err(Error::Contended(MAX_LOOKS))
    }

    fn check(&self, found: &Metadata) -> Result<()> {
        let why = if found.format_version != 2 {
            format!(
                "has format version {}, but only version 2 is supported",
                found.format_version
            )
        } else if !names::is_same_place(&found.location, &self.metadata.location) {
            format!(
                "was created as {}, and its metadata refers to files there",
                found.location
            )
        } else if found.checkpoint()?.is_none() {
            "was not created by Weir".to_owned()
        } else {
            return Ok(());
        };
        Err(self.refused(&why))
    }

    fn refused(&self, why: &str) -> Error {
        Error::Refused(format!("the table in {} {why}\n  use another location", self.place))
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// That of this version's file, which catalogs ask for.
    pub(crate) fn address(&self) -> String {
        self.address_of(METADATA, &names::of_version(self.version))
    }

    /// Nothing where there is no table yet.
    pub(crate) fn checkpoint(&self) -> Result<Option<Checkpoint>> {
        self.metadata.checkpoint()
    }

    pub(crate) fn schema(&self) -> Result<Schema> {
        self.metadata.schema()
    }

    /// Says whether the table's newest version is this commit, and is that version then. If not it is to be opened anew: the commit
    /// may be in it or not, and its offsets tell.
    pub(crate) async fn commit(&mut self, commit: &Commit<'_>) -> Result<bool> {
        let attempt = Attempt {
            version: self.version + 1,
            id: Uuid::new_v4(),
        };
        let next = match self.prepare(attempt, commit).await {
            // Who was faster has swept what this rests on.
            Err(Error::Store(object_store::Error::NotFound { .. })) if self.is_behind().await? => return Ok(false),
            next => next?,
        };
        let (path, file) = (
            self.path(METADATA, &names::of_version(attempt.version)),
            json!(next).to_string(),
        );
        match self
            .place
            .store
            .put_opts(&path, file.into(), PutMode::Create.into())
            .await
        {
            Err(object_store::Error::AlreadyExists { .. }) => return Ok(false),
            made => made?,
        };
        (self.version, self.metadata) = (attempt.version, next);
        // That version may have been there and been deleted, while this writer stood still.
        Ok(!self.is_behind().await?)
    }

    /// Writes all that the next version leads to, and gives that.
    async fn prepare(&self, attempt: Attempt, commit: &Commit<'_>) -> Result<Metadata> {
        let (file, parent, mut next) = (commit.file, self.metadata.current(), self.metadata.clone());
        let (list, added) = (attempt.file(names::LIST), (file.records, file.bytes.len() as u64));
        next.note_offsets()?;
        next.evolve(commit.schema);
        let snapshot = Snapshot {
            snapshot_id: attempt.snapshot_id(),
            parent_snapshot_id: parent.map(|it| it.snapshot_id),
            sequence_number: next.last_sequence_number.saturating_add(1),
            // Readers refuse a history that goes back, and clocks differ.
            timestamp_ms: commit.now_ms.max(next.last_updated_ms.saturating_add(1)),
            manifest_list: self.address_of(METADATA, &list),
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
            for listed in manifest_list::take_merged(&mut manifests) {
                let file = self.get(&listed.path).await?;
                merged.push((listed, file));
            }
            let (rows, name) = (attempt.file(names::ROWS), attempt.file(names::MANIFEST));
            let (path, rows_path) = (self.address_of(METADATA, &name), self.address_of(DATA, &rows));
            let (listed, manifest) = manifest::write(&next, &snapshot, path, (rows_path, file), &merged)?;
            self.put(DATA, &rows, file.bytes.clone()).await?;
            self.put(METADATA, &name, manifest.into()).await?;
            manifests.insert(0, listed);
        }
        self.put(METADATA, &list, manifest_list::write(&snapshot, &manifests)?.into())
            .await?;
        if self.version > 0 {
            let before = json!({"metadata-file": self.address(), "timestamp-ms": next.last_updated_ms});
            next.metadata_log.push(before);
        }
        next.add(snapshot, commit.checkpoint);
        next.expire(self.keep.get());
        Ok(next)
    }

    /// Sees to it that the hint names the newest version. A writer that was killed has left it behind, and a slow one can set it back.
    pub(crate) async fn announce(&self) -> Result<()> {
        let mut version = self.version;
        for _ in 0..MAX_LOOKS {
            let hint = Bytes::from(version.to_string());
            if version == 0 || self.get(HINT).await.is_ok_and(|it| it == hint) {
                break;
            }
            if self.place.local.is_some() {
                self.delete(METADATA, HINT_CHECKSUM).await?;
            }
            self.put(METADATA, HINT, hint).await?;
            match self.newest().await? {
                Some(newest) if newest > version => version = newest,
                _ => break,
            }
        }
        Ok(())
    }

    async fn is_behind(&self) -> Result<bool> {
        Ok(self.newest().await? > Some(self.version))
    }

    async fn newest(&self) -> Result<Option<u64>> {
        let all = self.metadata_files().await?;
        let newest = all.iter().filter_map(|name| names::version_of(name)).max();
        let is_foreign = |name: &&String| match newest {
            Some(_) => name.starts_with('v') && name.ends_with(".gz.metadata.json"),
            None => name.ends_with(names::METADATA_END),
        };
        match all.iter().find(is_foreign) {
            Some(name) => Err(self.refused(&format!(
                "is managed by a catalog, or has compressed metadata: found {name}"
            ))),
            None => Ok(newest),
        }
    }

    async fn metadata_files(&self) -> Result<Vec<String>> {
        let folder = self.place.below(METADATA);
        let listed = self.place.store.list_with_delimiter(Some(&folder)).await?.objects;
        let names = listed.iter().filter_map(|it| it.location.filename());
        Ok(names.map(str::to_owned).collect())
    }

    async fn manifests(&self, snapshot: &Snapshot) -> Result<Vec<ManifestFile>> {
        manifest_list::read(&snapshot.manifest_list, &self.get(&snapshot.manifest_list).await?)
    }

    /// A file of the folder of metadata, whatever else its address says.
    async fn get(&self, address: &str) -> Result<Bytes> {
        let found = self
            .place
            .store
            .get(&self.path(METADATA, names::last_part(address)))
            .await?;
        if found.meta.size > MAX_FILE_BYTES {
            return Err(Error::damaged(
                address,
                format!("the file exceeds {MAX_FILE_BYTES} bytes"),
            ));
        }
        Ok(found.bytes().await?)
    }

    async fn put(&self, folder: &str, name: &str, bytes: Bytes) -> Result<()> {
        self.place.store.put(&self.path(folder, name), bytes.into()).await?;
        Ok(())
    }

    async fn delete(&self, folder: &str, name: &str) -> Result<()> {
        match self.place.store.delete(&self.path(folder, name)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    fn path(&self, folder: &str, name: &str) -> Path {
        self.place.below(&format!("{folder}/{name}"))
    }

    fn address_of(&self, folder: &str, name: &str) -> String {
        format!("{}/{folder}/{name}", self.metadata.location.trim_end_matches('/'))
    }
}
