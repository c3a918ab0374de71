//! The target directory of a [`Seed`](crate::Seed). It may be a mount point, so the atomic last step renames
//! `weir.meta`, not the directory.
//!
//! Order: first a placeholder `weir.meta` that prevents startup is synced. The node's files are written in a staging
//! subdirectory and moved up, and the directory is synced. Finally the real `weir.meta` replaces the placeholder.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use storage::disk::DirLock;

use super::{META, UNFINISHED_MARKER};

const STAGING_DIR: &str = "restoring";
/// Entries that do not count as data: created by the filesystem, or left by a broker that failed to start.
const IGNORED_ENTRIES: [&str; 2] = ["lost+found", ".lock"];

#[derive(Debug, thiserror::Error)]
pub enum NewDirError {
    /// The new files must not be mixed with existing ones.
    #[error("{0} is not empty: choose a new or empty directory")]
    NotEmpty(PathBuf),
    #[error("cannot write to {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
}

/// A locked, incomplete data directory. Dropping it before `finish` removes its contents.
pub struct NewDir {
    path: PathBuf,
    existed: bool,
    is_finished: bool,
    _lock: DirLock,
}

impl NewDir {
    /// Fails unless the directory is empty or missing.
    pub fn check_empty(path: &Path) -> Result<(), NewDirError> {
        match list_entries(path) {
            Ok(names) if names.is_empty() => Ok(()),
            Ok(_) => Err(NewDirError::NotEmpty(path.to_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(io_error(path, error)),
        }
    }

    /// Creates the directory if necessary, locks it, and marks it as unfinished. It must be empty.
    pub fn begin(path: &Path) -> Result<Self, NewDirError> {
        let path = std::path::absolute(path).map_err(|error| io_error(path, error))?;
        let missing: Vec<&Path> = path.ancestors().take_while(|it| !it.exists()).collect();
        let lock = fs::create_dir_all(&path)
            .and_then(|()| {
                missing
                    .iter()
                    .filter_map(|created| created.parent())
                    .try_for_each(sync_dir)
            })
            .and_then(|()| DirLock::acquire(&path).map_err(io::Error::other));
        let lock = lock.map_err(|error| io_error(&path, error))?;
        NewDir::check_empty(&path)?;
        let directory = NewDir {
            existed: missing.is_empty(),
            path: path.clone(),
            is_finished: false,
            _lock: lock,
        };
        let mark = || {
            let mut meta = File::create_new(path.join(META))?;
            meta.write_all(UNFINISHED_MARKER.as_bytes())?;
            meta.sync_all()?;
            sync_dir(&path)?;
            fs::create_dir(directory.inner())
        };
        mark().map_err(|error| io_error(&path, error))?;
        Ok(directory)
    }

    /// The staging directory in which to write the node's files.
    pub fn inner(&self) -> PathBuf {
        self.path.join(STAGING_DIR)
    }

    /// Moves the staged files into place. They must already be durable.
    pub fn finish(mut self) -> Result<(), NewDirError> {
        let inner = self.inner();
        let move_up = || {
            for name in list_entries(&inner)?.into_iter().filter(|name| name != META) {
                fs::rename(inner.join(&name), self.path.join(&name))?;
            }
            sync_dir(&self.path)?;
            fs::rename(inner.join(META), self.path.join(META))
        };
        move_up().map_err(|error| io_error(&self.path, error))?;
        self.is_finished = true;
        let tidied = fs::remove_dir(&inner).and_then(|()| sync_dir(&self.path));
        tidied.map_err(|error| io_error(&self.path, error))
    }

    /// Removes `weir.meta` last, so that no broker starts on partial data.
    fn clear(&self) -> io::Result<()> {
        for name in list_entries(&self.path)?.into_iter().filter(|name| name != META) {
            let path = self.path.join(name);
            fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path))?;
        }
        fs::remove_file(self.path.join(META))?;
        fs::remove_file(self.path.join(".lock"))?;
        match self.existed {
            true => Ok(()),
            false => fs::remove_dir(&self.path),
        }
    }
}

impl Drop for NewDir {
    fn drop(&mut self) {
        if !self.is_finished {
            // Ignore cleanup errors: the caller reports the original error.
            _ = self.clear();
        }
    }
}

fn list_entries(dir: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let entries = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name()));
    let mut names = entries.collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| IGNORED_ENTRIES.iter().all(|other| name != other));
    Ok(names)
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn io_error(path: &Path, source: io::Error) -> NewDirError {
    NewDirError::Io {
        path: path.to_owned(),
        source,
    }
}
