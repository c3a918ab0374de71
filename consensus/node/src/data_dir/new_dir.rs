//! The directory that a [`Seed`](crate::Seed) is made in. It may be where a volume is mounted, so it cannot get its name last; its `weir.meta` can.
//!
//! Order: a `weir.meta` that no release starts on is durable before anything else is made. The node's files are written in a folder
//! inside, and moved up; these names are synced; then their `weir.meta` takes the place of the first.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use storage::disk::DirLock;

use super::{META, UNFINISHED};

/// Where the files are until all are there.
const INNER: &str = "restoring";
/// What a filesystem has by itself, and what a broker leaves that did not get to start.
const NO_DATA: [&str; 2] = ["lost+found", ".lock"];

/// Why there is no such directory.
#[derive(Debug, thiserror::Error)]
pub enum NewDirError {
    /// Files of two origins must not mix.
    #[error("{0} is not empty: choose a new or empty directory")]
    NotEmpty(PathBuf),
    /// The disk refused.
    #[error("cannot write to {path}: {source}")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
}

/// A directory that is locked, and not whole. What was made in it goes when this is dropped.
pub struct NewDir {
    path: PathBuf,
    was_there: bool,
    is_finished: bool,
    _lock: DirLock,
}

impl NewDir {
    /// An error unless it is empty, or not there.
    pub fn check_empty(path: &Path) -> Result<(), NewDirError> {
        match names(path) {
            Ok(names) if names.is_empty() => Ok(()),
            Ok(_) => Err(NewDirError::NotEmpty(path.to_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(failed(path, error)),
        }
    }

    /// Takes such a one.
    pub fn begin(path: &Path) -> Result<Self, NewDirError> {
        let path = std::path::absolute(path).map_err(|error| failed(path, error))?;
        let missing: Vec<&Path> = path.ancestors().take_while(|it| !it.exists()).collect();
        let lock = fs::create_dir_all(&path)
            .and_then(|()| missing.iter().filter_map(|made| made.parent()).try_for_each(sync))
            .and_then(|()| DirLock::acquire(&path).map_err(io::Error::other));
        let lock = lock.map_err(|error| failed(&path, error))?;
        NewDir::check_empty(&path)?;
        let directory = NewDir {
            was_there: missing.is_empty(),
            path: path.clone(),
            is_finished: false,
            _lock: lock,
        };
        let mark = || {
            let mut meta = File::create_new(path.join(META))?;
            meta.write_all(UNFINISHED.as_bytes())?;
            meta.sync_all()?;
            sync(&path)?;
            fs::create_dir(directory.inner())
        };
        mark().map_err(|error| failed(&path, error))?;
        Ok(directory)
    }

    /// Where the node's files are to be written.
    pub fn inner(&self) -> PathBuf {
        self.path.join(INNER)
    }

    /// They are durable there.
    pub fn finish(mut self) -> Result<(), NewDirError> {
        let inner = self.inner();
        let move_up = || {
            for name in names(&inner)?.into_iter().filter(|name| name != META) {
                fs::rename(inner.join(&name), self.path.join(&name))?;
            }
            sync(&self.path)?;
            fs::rename(inner.join(META), self.path.join(META))
        };
        move_up().map_err(|error| failed(&self.path, error))?;
        self.is_finished = true;
        let tidied = fs::remove_dir(&inner).and_then(|()| sync(&self.path));
        tidied.map_err(|error| failed(&self.path, error))
    }

    /// `weir.meta` goes last: as long as anything else is there, nothing starts.
    fn clear(&self) -> io::Result<()> {
        for name in names(&self.path)?.into_iter().filter(|name| name != META) {
            let path = self.path.join(name);
            fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path))?;
        }
        fs::remove_file(self.path.join(META))?;
        fs::remove_file(self.path.join(".lock"))?;
        match self.was_there {
            true => Ok(()),
            false => fs::remove_dir(&self.path),
        }
    }
}

impl Drop for NewDir {
    fn drop(&mut self) {
        if !self.is_finished {
            // The error that led here is the one to tell.
            _ = self.clear();
        }
    }
}

fn names(dir: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let entries = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name()));
    let mut names = entries.collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| NO_DATA.iter().all(|other| name != other));
    Ok(names)
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn failed(path: &Path, source: io::Error) -> NewDirError {
    NewDirError::Io {
        path: path.to_owned(),
        source,
    }
}
