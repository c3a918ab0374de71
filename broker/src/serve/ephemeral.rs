//! `weir serve --ephemeral`: a data directory that is removed when the broker exits.
//!
//! Invariant: an unlocked directory is abandoned. A broker holds its directory's lock while it runs and removes the
//! directory at shutdown. If the broker is killed, a cleanup process (the guard) sees its stdin close and removes the
//! directory. If the guard is killed too, for example with its container, the next broker's guard does so.

#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

#[cfg(all(target_os = "linux", not(weir_portable)))]
use rustix::fs::FsWord;
use uuid::Uuid;

const DIR_PREFIX: &str = "weir-ephemeral-";
/// The lock file that the directory's broker holds.
const LOCK: &str = "lock";
/// Minimum free space for choosing a tmpfs. Containers often have only 64 MiB there.
#[cfg(all(target_os = "linux", not(weir_portable)))]
const MIN_FREE_BYTES: u64 = 1 << 30;
/// The `statfs` magic number of tmpfs.
#[cfg(all(target_os = "linux", not(weir_portable)))]
const TMPFS: FsWord = 0x0102_1994;
/// A directory without a lock file may still be being created. After this long it counts as abandoned.
const CREATION_GRACE: Duration = Duration::from_secs(60);
const MAX_ATTEMPTS: usize = 8;

/// A directory that is removed on drop or at process exit.
#[derive(Debug)]
pub(super) struct EphemeralDir {
    path: PathBuf,
    _lock: File,
    guard: Option<Child>,
}

/// The ephemeral directory cannot be created.
#[derive(Debug, thiserror::Error)]
#[error("cannot create a directory for --ephemeral in {}: {source}: choose a writable one with --ephemeral=DIR", .dir.display())]
pub struct TempDirError {
    dir: PathBuf,
    source: io::Error,
}

impl EphemeralDir {
    /// Creates the directory in `parent`. The default is a tmpfs with enough space, or else the temporary directory.
    pub(super) fn create(parent: Option<&Path>) -> Result<Self, TempDirError> {
        let parents = match parent {
            Some(dir) => vec![dir.to_owned()],
            None => candidate_dirs(),
        };
        let mut last_error = None;
        for dir in parents {
            match Self::create_in(&dir) {
                Ok(folder) => return Ok(folder),
                Err(source) => last_error = Some(TempDirError { dir, source }),
            }
        }
        Err(last_error.expect("there is always the directory for temporary files"))
    }

    fn create_in(dir: &Path) -> io::Result<Self> {
        let dir = dir.canonicalize()?;
        let mut attempts = 0;
        loop {
            attempts += 1;
            let path = dir.join(format!("{DIR_PREFIX}{}", Uuid::new_v4().simple()));
            match create_and_lock(&path) {
                Ok(lock) => {
                    return Ok(EphemeralDir {
                        path,
                        _lock: lock,
                        guard: None,
                    });
                }
                // Another broker mistook the new directory for an abandoned one and removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound && attempts < MAX_ATTEMPTS => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.path.join("data")
    }

    /// Starts the cleanup process, which removes the directory if the broker is killed.
    pub(super) fn spawn_cleanup_process(&mut self) {
        // `/proc/self/exe` works even if the binary has been replaced or removed.
        let program = match storage::host::IS_LINUX {
            true => Ok(PathBuf::from("/proc/self/exe")),
            false => weir_cli::executable::path(),
        };
        // Use a separate process group, so that signals sent to the broker's group do not kill the cleanup process.
        let guard = program.and_then(|program| {
            Command::new(program)
                .arg0("weir")
                .args(["serve", "--remove-with-stdin"])
                .arg(&self.path)
                .process_group(0)
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
        });
        match guard {
            Ok(guard) => self.guard = Some(guard),
            Err(error) => tracing::warn!(
                %error,
                folder = %self.path.display(),
                "cannot start the cleanup process: if this broker is killed, the next one started with --ephemeral removes its data"
            ),
        }
    }
}

impl Drop for EphemeralDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(%error, folder = %self.path.display(), "cannot remove the ephemeral data: the next broker started with \
                --ephemeral removes it");
        }
    }
}

/// Runs the cleanup process: removes abandoned directories, waits for the broker to exit, then removes its directory.
pub(super) fn run_cleanup_process(folder: &Path) {
    if let Some(dir) = folder.parent() {
        let mut dirs = candidate_dirs();
        if !dirs.iter().any(|known| known == dir) {
            dirs.push(dir.to_owned());
        }
        dirs.iter().for_each(|dir| remove_abandoned_dirs(dir));
    }
    // Nothing is written to stdin, so the read returns when the broker exits.
    let _ = io::stdin().read(&mut [0]);
    remove_dir_if_abandoned(folder, File::lock);
}

/// Creates and locks a directory. Returns `NotFound` if another process removed it before it was locked.
fn create_and_lock(path: &Path) -> io::Result<File> {
    DirBuilder::new().mode(0o700).create(path)?;
    let lock = File::create_new(path.join(LOCK))?;
    match lock.try_lock() {
        // Removal requires the lock, so the file is either already unlinked or now safe.
        Ok(()) if lock.metadata()?.nlink() > 0 => Ok(lock),
        Ok(()) | Err(TryLockError::WouldBlock) => Err(io::ErrorKind::NotFound.into()),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Removes the directories of brokers that have exited.
fn remove_abandoned_dirs(dir: &Path) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        if entry.file_name().to_string_lossy().starts_with(DIR_PREFIX) {
            remove_dir_if_abandoned(&entry.path(), |lock| Ok(lock.try_lock()?));
        }
    }
}

/// Removes a directory if `acquire` gets its lock, which proves that its broker exited. After EOF on stdin, `acquire`
/// must block, because an exiting broker may close the pipe before it releases the lock.
fn remove_dir_if_abandoned(path: &Path, acquire: impl FnOnce(&File) -> io::Result<()>) {
    // In a world-writable directory, the entry could be a symlink to anywhere.
    let is_own = |it: &fs::Metadata| it.is_dir() && it.uid() == rustix::process::geteuid().as_raw();
    let Some(folder) = fs::symlink_metadata(path).ok().filter(is_own) else {
        return;
    };
    let lock = match File::open(path.join(LOCK)) {
        Ok(lock) if acquire(&lock).is_ok() => Some(lock),
        Ok(_) => return,
        Err(error) if error.kind() == io::ErrorKind::NotFound && is_older_than(&folder, CREATION_GRACE) => None,
        Err(_) => return,
    };
    // On failure, the next cleanup process retries.
    let _ = fs::remove_dir_all(path);
    drop(lock);
}

fn is_older_than(file: &fs::Metadata, age: Duration) -> bool {
    file.modified()
        .ok()
        .and_then(|at| at.elapsed().ok())
        .is_some_and(|elapsed| elapsed > age)
}

/// Returns the candidate parent directories, in order of preference.
fn candidate_dirs() -> Vec<PathBuf> {
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    [Some(PathBuf::from("/dev/shm")), runtime]
        .into_iter()
        .flatten()
        .filter(|dir| is_usable_tmpfs(dir))
        .chain([std::env::temp_dir()])
        .collect()
}

#[cfg(not(all(target_os = "linux", not(weir_portable))))]
fn is_usable_tmpfs(_: &Path) -> bool {
    false
}

#[cfg(all(target_os = "linux", not(weir_portable)))]
fn is_usable_tmpfs(dir: &Path) -> bool {
    rustix::fs::statfs(dir).is_ok_and(|stats| {
        let free = stats.f_bavail.saturating_mul(stats.f_bsize as u64);
        stats.f_type == TMPFS && free >= MIN_FREE_BYTES
    })
}
