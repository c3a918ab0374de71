//! The directory or object store prefix that holds a cluster's backups.
//!
//! ```text
//! backups/<id>.json                                  a manifest
//! segments/<id>/<topic>-<partition>/<offset>.log     the batches that this backup has copied
//! running/<id>                                       it is being taken; written again each minute
//! ```

use std::collections::HashMap;
use std::fmt;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_storage::Location;
use object_store::{ObjectMeta, ObjectStoreExt, PutPayload};

use crate::batches::{Batch, split};
use crate::manifest::{SegmentFile, is_backup_id};
use crate::{Error, Manifest};

/// A location that holds the backups of one cluster.
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) location: Location,
}

impl Store {
    /// Does not access or create the location.
    pub fn at(location: Location) -> Self {
        Store { location }
    }

    /// Lists the backup ids, oldest first.
    pub async fn ids(&self) -> Result<Vec<String>, Error> {
        let id = |path: &str, _: &ObjectMeta| {
            let id = path.strip_prefix("backups/")?.strip_suffix(".json");
            id.filter(|id| is_backup_id(id)).map(str::to_owned)
        };
        let mut ids: Vec<String> = self.list("backups", id).await?;
        ids.sort_unstable();
        Ok(ids)
    }

    /// Returns the subset of `ids` that has not been pruned.
    pub(crate) async fn unpruned_backups(&self, ids: &[String]) -> Result<Vec<String>, Error> {
        let mut listed = self.ids().await?;
        listed.retain(|id| ids.contains(id));
        Ok(listed)
    }

    /// Returns `id` if that backup exists, or the newest backup's id if `None`.
    pub async fn choose(&self, id: Option<&str>) -> Result<String, Error> {
        let mut ids = self.ids().await?;
        match id {
            None => ids.pop().ok_or_else(|| Error::NoBackup(self.to_string())),
            Some(id) => ids.into_iter().find(|it| it == id).ok_or_else(|| Error::NoSuchBackup {
                place: self.to_string(),
                id: id.to_owned(),
            }),
        }
    }

    /// Reads a backup's manifest.
    pub async fn manifest(&self, id: &str) -> Result<Manifest, Error> {
        let path = manifest_path(id);
        Manifest::decode(&self.get(&path).await?, &self.display_path(&path))
    }

    /// Reads a segment file and verifies its size and checksums.
    pub(crate) async fn read_batches(&self, path: &str, segment: &SegmentFile) -> Result<Vec<Batch>, Error> {
        let bytes = self.get(path).await?;
        self.check_size(path, segment, Some(&(bytes.len() as u64)))?;
        if crc32c::crc32c(&bytes) != segment.crc32c {
            return Err(self.corruption_error(path, "checksum mismatch"));
        }
        let batches: Result<_, _> = split(bytes).collect();
        batches.map_err(|reason| self.corruption_error(path, reason))
    }

    /// Segment file sizes, by path.
    pub(crate) async fn list_segment_sizes(&self) -> Result<HashMap<String, u64>, Error> {
        let size = |path: &str, meta: &ObjectMeta| backup_id_of(path).map(|_| (path.to_owned(), meta.size));
        self.list("segments", size).await
    }

    /// Fails if a file is missing or its size differs from the manifest.
    pub(crate) fn check_size(&self, path: &str, segment: &SegmentFile, size: Option<&u64>) -> Result<(), Error> {
        match size {
            None => Err(Error::Missing(self.display_path(path))),
            Some(size) if *size == segment.bytes => Ok(()),
            Some(size) => Err(self.corruption_error(path, format!("it has {size} bytes, expected {}", segment.bytes))),
        }
    }

    /// Lists the running backups, each with the time of its last heartbeat on the store's clock.
    pub(crate) async fn running_backups(&self) -> Result<Vec<(String, i64)>, Error> {
        let heartbeat = |path: &str, meta: &ObjectMeta| {
            let id = path.strip_prefix("running/").filter(|id| is_backup_id(id))?;
            Some((id.to_owned(), meta.last_modified.timestamp_millis()))
        };
        self.list("running", heartbeat).await
    }

    /// Writes a file durably.
    pub(crate) async fn put(&self, path: &str, content: impl Into<PutPayload>) -> Result<(), Error> {
        let put = self
            .location
            .store
            .put(&self.location.below(path), content.into())
            .await;
        put.map(drop).map_err(|error| self.access_error(error))
    }

    /// Succeeds if the file is already deleted.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), Error> {
        match self.location.store.delete(&self.location.below(path)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.access_error(error)),
        }
    }

    pub(crate) fn corruption_error(&self, path: &str, reason: impl ToString) -> Error {
        Error::Damaged {
            file: self.display_path(path),
            reason: reason.to_string(),
        }
    }

    async fn get(&self, path: &str) -> Result<Bytes, Error> {
        let got = async { self.location.store.get(&self.location.below(path)).await?.bytes().await };
        got.await.map_err(|error| match error {
            object_store::Error::NotFound { .. } => Error::Missing(self.display_path(path)),
            error => self.access_error(error),
        })
    }

    /// Lists the files under `folder` and collects the results of `select`, which gets paths relative to the store's
    /// root.
    async fn list<T, All: Default + Extend<T>>(
        &self,
        folder: &str,
        select: impl Fn(&str, &ObjectMeta) -> Option<T>,
    ) -> Result<All, Error> {
        let mut all = All::default();
        let mut listed = self.location.store.list(Some(&self.location.below(folder)));
        while let Some(meta) = listed.try_next().await.map_err(|error| self.access_error(error))? {
            let below = meta.location.as_ref().strip_prefix(self.location.path.as_ref());
            all.extend(below.and_then(|path| select(path.trim_start_matches('/'), &meta)));
        }
        Ok(all)
    }

    fn display_path(&self, path: &str) -> String {
        format!("{}/{path}", self.to_string().trim_end_matches('/'))
    }

    fn access_error(&self, source: object_store::Error) -> Error {
        Error::Store {
            place: self.to_string(),
            source: Box::new(source),
        }
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.location.fmt(f)
    }
}

pub(crate) fn manifest_path(id: &str) -> String {
    format!("backups/{id}.json")
}

pub(crate) fn heartbeat_path(id: &str) -> String {
    format!("running/{id}")
}

/// The id of the backup that wrote a segment file; `None` for any other path.
pub(crate) fn backup_id_of(path: &str) -> Option<&str> {
    let (id, rest) = path.strip_prefix("segments/")?.split_once('/')?;
    let (_, name) = rest.split_once('/')?;
    (is_backup_id(id) && is_segment_name(name)).then_some(id)
}

pub(crate) fn is_segment_name(name: &str) -> bool {
    let offset = name.strip_suffix(".log").unwrap_or_default();
    offset.len() == 20 && offset.bytes().all(|byte| byte.is_ascii_digit())
}
