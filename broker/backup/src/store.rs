//! The place of a cluster's backups.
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
use object_store::{ObjectMeta, ObjectStoreExt, PutPayload};
use objects::Place;

use crate::batches::{Batch, split};
use crate::manifest::{Piece, is_id};
use crate::{Error, Manifest};

/// The place of a cluster's backups.
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) place: Place,
}

/// The sizes of the files of batches, by their paths.
pub(crate) struct Sizes(pub(crate) HashMap<String, u64>);

impl Store {
    /// Nothing is asked or made yet.
    pub fn at(place: Place) -> Self {
        Store { place }
    }

    /// The ids of its backups, the oldest first.
    pub async fn ids(&self) -> Result<Vec<String>, Error> {
        let id = |path: &str, _: &ObjectMeta| {
            let id = path.strip_prefix("backups/")?.strip_suffix(".json");
            id.filter(|id| is_id(id)).map(str::to_owned)
        };
        let mut ids: Vec<String> = self.list("backups", id).await?;
        ids.sort_unstable();
        Ok(ids)
    }

    /// Those of `ids` that have not been pruned.
    pub(crate) async fn remaining(&self, ids: &[String]) -> Result<Vec<String>, Error> {
        let mut listed = self.ids().await?;
        listed.retain(|id| ids.contains(id));
        Ok(listed)
    }

    /// The backup of this id; without one, the newest.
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

    /// What a backup consists of.
    pub async fn manifest(&self, id: &str) -> Result<Manifest, Error> {
        let path = manifest_path(id);
        Manifest::decode(&self.get(&path).await?, &self.name_of(&path))
    }

    /// The batches of a file, all of them checked.
    pub(crate) async fn batches(&self, path: &str, piece: &Piece) -> Result<Vec<Batch>, Error> {
        let bytes = self.get(path).await?;
        self.check_size(path, piece, Some(bytes.len() as u64))?;
        if crc32c::crc32c(&bytes) != piece.crc32c {
            return Err(self.damaged(path, "checksum mismatch"));
        }
        let batches: Result<_, _> = split(bytes).collect();
        batches.map_err(|reason| self.damaged(path, reason))
    }

    pub(crate) async fn sizes(&self) -> Result<Sizes, Error> {
        let size = |path: &str, about: &ObjectMeta| writer_of(path).map(|_| (path.to_owned(), about.size));
        Ok(Sizes(self.list("segments", size).await?))
    }

    /// An error unless a file is there, and as long as it was.
    pub(crate) fn check_size(&self, path: &str, piece: &Piece, size: Option<u64>) -> Result<(), Error> {
        match size {
            None => Err(Error::Missing(self.name_of(path))),
            Some(size) if size == piece.bytes => Ok(()),
            Some(size) => Err(self.damaged(path, format!("it has {size} bytes, expected {}", piece.bytes))),
        }
    }

    /// The backups that say that they are being taken, each with the store's time at which it did so last.
    pub(crate) async fn running(&self) -> Result<Vec<(String, i64)>, Error> {
        let sign = |path: &str, about: &ObjectMeta| {
            let id = path.strip_prefix("running/").filter(|id| is_id(id))?;
            Some((id.to_owned(), about.last_modified.timestamp_millis()))
        };
        self.list("running", sign).await
    }

    /// On return it is durable.
    pub(crate) async fn put(&self, path: &str, content: impl Into<PutPayload>) -> Result<(), Error> {
        let put = self.place.store.put(&self.place.below(path), content.into()).await;
        put.map(drop).map_err(|error| self.failed(error))
    }

    /// Somebody else may have been faster.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), Error> {
        match self.place.store.delete(&self.place.below(path)).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(error)),
        }
    }

    pub(crate) fn damaged(&self, path: &str, reason: impl ToString) -> Error {
        Error::Damaged {
            file: self.name_of(path),
            reason: reason.to_string(),
        }
    }

    async fn get(&self, path: &str) -> Result<Bytes, Error> {
        let got = async { self.place.store.get(&self.place.below(path)).await?.bytes().await };
        got.await.map_err(|error| match error {
            object_store::Error::NotFound { .. } => Error::Missing(self.name_of(path)),
            error => self.failed(error),
        })
    }

    /// What `take` makes of the files below a folder, which it gets by their paths below the place.
    async fn list<T, All: Default + Extend<T>>(
        &self,
        folder: &str,
        take: impl Fn(&str, &ObjectMeta) -> Option<T>,
    ) -> Result<All, Error> {
        let (mut all, mut listed) = (All::default(), self.place.store.list(Some(&self.place.below(folder))));
        while let Some(about) = listed.try_next().await.map_err(|error| self.failed(error))? {
            let below = about.location.as_ref().strip_prefix(self.place.path.as_ref());
            all.extend(below.and_then(|path| take(path.trim_start_matches('/'), &about)));
        }
        Ok(all)
    }

    fn name_of(&self, path: &str) -> String {
        format!("{}/{path}", self.to_string().trim_end_matches('/'))
    }

    fn failed(&self, source: object_store::Error) -> Error {
        Error::Store {
            place: self.to_string(),
            source: Box::new(source),
        }
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.place.fmt(f)
    }
}

impl Sizes {
    pub(crate) fn of(&self, path: &str) -> Option<u64> {
        self.0.get(path).copied()
    }
}

pub(crate) fn manifest_path(id: &str) -> String {
    format!("backups/{id}.json")
}

pub(crate) fn running_path(id: &str) -> String {
    format!("running/{id}")
}

/// The backup that has written a file of batches; `None` for any other file.
pub(crate) fn writer_of(path: &str) -> Option<&str> {
    let (id, rest) = path.strip_prefix("segments/")?.split_once('/')?;
    let (_, name) = rest.split_once('/')?;
    (is_id(id) && is_of_batches(name)).then_some(id)
}

/// Whether a file of batches can have this name.
pub(crate) fn is_of_batches(name: &str) -> bool {
    let offset = name.strip_suffix(".log").unwrap_or_default();
    offset.len() == 20 && offset.bytes().all(|byte| byte.is_ascii_digit())
}
