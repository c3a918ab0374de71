//! One process per data directory.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// The lock file in the data directory. It is never deleted, since two processes could then lock two different files.
pub const LOCK_FILE: &str = ".lock";

/// An exclusive `flock` on a data directory's [`LOCK_FILE`]. Released on drop or when the process dies.
#[derive(Debug)]
pub struct DirLock {
    path: PathBuf,
    file: File,
}

/// Why a data directory could not be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// The lock is held by another process or elsewhere in this one.
    #[error("{} is in use by {}", .dir.display(), describe_holder(.holder))]
    Held {
        dir: PathBuf,
        /// `process <pid>`, from the lock file, or `unknown`.
        holder: String,
    },
    /// The lock file could not be opened, written or locked.
    #[error("cannot lock {}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl DirLock {
    /// Locks a directory that exists; does not wait.
    pub fn acquire(dir: &Path) -> Result<DirLock, LockError> {
        let path = dir.join(LOCK_FILE);
        let failed = |source| LockError::Io {
            path: path.clone(),
            source,
        };
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .mode(0o600)
            .truncate(false) // keep the holder's pid readable until we own the lock
            .open(&path)
            .map_err(failed)?;
        lock(&mut file, dir, &path)?;
        file.set_len(0).map_err(failed)?;
        file.write_all(format!("{}\n", std::process::id()).as_bytes())
            .map_err(failed)?;
        Ok(DirLock { path, file })
    }

    /// Like [`DirLock::acquire`], for read-only tools: also works if the lock file is not writable, as on a read-only
    /// mount.
    pub fn acquire_to_read(dir: &Path) -> Result<DirLock, LockError> {
        match Self::acquire(dir) {
            Err(LockError::Io { source, .. })
                if matches!(
                    source.kind(),
                    io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem
                ) =>
            {
                Self::acquire_read_only(dir)
            }
            done => done,
        }
    }

    fn acquire_read_only(dir: &Path) -> Result<DirLock, LockError> {
        let path = dir.join(LOCK_FILE);
        // Without a lock file there is no holder, so lock the directory instead.
        let opened = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => File::open(dir),
            opened => opened,
        };
        let mut file = opened.map_err(|source| LockError::Io {
            path: path.clone(),
            source,
        })?;
        lock(&mut file, dir, &path)?;
        Ok(DirLock { path, file })
    }

    /// The lock file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread is spawning shares the descriptor until its `exec`.
        let _ = self.file.unlock();
    }
}

fn lock(file: &mut File, dir: &Path, path: &Path) -> Result<(), LockError> {
    match file.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => Err(LockError::Held {
            dir: dir.to_path_buf(),
            holder: read_holder(file),
        }),
        Err(TryLockError::Error(source)) => Err(LockError::Io {
            path: path.to_path_buf(),
            source,
        }),
    }
}

/// Describes the lock holder, which may be this process, and the remedy.
fn describe_holder(holder: &str) -> String {
    match holder == format!("process {}", std::process::id()) {
        true => "this program already: reuse the open handle, or close it first".to_owned(),
        false => format!("another process ({holder}): stop it first, or choose another data directory"),
    }
}

fn read_holder(file: &mut File) -> String {
    const MAX_PID_LEN: u64 = 20;
    let mut text = String::new();
    match file
        .take(MAX_PID_LEN)
        .read_to_string(&mut text)
        .map(|_| text.trim().parse::<u32>())
    {
        Ok(Ok(process)) => format!("process {process}"),
        _ => "unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drop_releases_the_lock_despite_an_inherited_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let lock = DirLock::acquire(dir.path()).unwrap();
        let _inherited = lock.file.try_clone().unwrap();
        drop(lock);
        DirLock::acquire(dir.path()).unwrap();
    }

    #[test]
    fn read_only_lock_is_exclusive_and_writes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        // A missing lock file is not created.
        drop(DirLock::acquire_read_only(dir.path()).unwrap());
        assert!(!dir.path().join(LOCK_FILE).exists());
        let broker = DirLock::acquire(dir.path()).unwrap();
        let refused = DirLock::acquire_read_only(dir.path()).unwrap_err();
        assert!(matches!(refused, LockError::Held { .. }), "{refused}");
        assert!(refused.to_string().contains("this program already"), "{refused}");
        assert!(describe_holder("process 1").starts_with("another process (process 1): stop it"));
        drop(broker);
        let before = std::fs::read(dir.path().join(LOCK_FILE)).unwrap();
        let reader = DirLock::acquire_read_only(dir.path()).unwrap();
        assert!(DirLock::acquire(dir.path()).is_err());
        drop(reader);
        assert_eq!(std::fs::read(dir.path().join(LOCK_FILE)).unwrap(), before);
    }
}
