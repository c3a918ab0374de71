//! File names and file operations in a partition's directory.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, RecursiveRwLock, RecursiveRwLockReadGuard};

use super::error::{Corruption, LogError, io_error};
use super::reader::LogPosition;
use super::segment::create_or_truncate;
use crate::disk::{Disk, DiskFile, Entry, is_lost, read_file, remove_if_exists, write_all_at};

/// Suffix of a segment's batches.
pub const LOG: &str = "log";
/// Suffix of a segment's offset index.
pub const INDEX: &str = "index";
/// Suffix of a segment's time index.
pub const TIME_INDEX: &str = "timeindex";
/// Suffix of a segment's aborted transactions.
pub const TXN_INDEX: &str = "txnindex";
/// Suffix of a table's list of the keys in a segment.
pub const KEYS: &str = "keys";
/// Suffix of a table's saved secondary index. The number in the name identifies the index and is not an offset.
pub const ENTRIES: &str = "entries";
/// Suffix of a snapshot of the producers' state; its name is the exclusive end offset.
pub const SNAPSHOT: &str = "snapshot";
/// Suffix of an empty marker file: recovery truncated data that a failed sync lost. The number in the name is a Raft
/// term.
pub(super) const FAILED_SYNC: &str = "failedsync";
/// Suffix of a file that is scheduled for deletion.
pub const DELETED: &str = "deleted";
/// Suffix of the cleaner's output files until they are swapped in.
pub const CLEANED: &str = "cleaned";
/// Suffix of a temporary file that is renamed when complete.
pub(super) const TMP_SUFFIX: &str = ".tmp";
/// Kafka's file of leader epochs.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// Kafka's file with the topic id.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// The group coordinator's checkpoint file.
pub const GROUP_CHECKPOINT: &str = "group-checkpoint";

/// Marker file for corruption found at run time.
pub const DAMAGE: &str = "damage";
/// File with the offset up to which segments adopted from Kafka have been verified.
pub(super) const VERIFIED_OFFSET_FILE: &str = "verified-offset";
/// File with the plan of a repair in progress.
pub(super) const REPAIR_FILE: &str = "repair";

/// One partition's directory.
#[derive(Debug, Clone)]
pub struct LogFiles {
    pub disk: Arc<dyn Disk>,
    /// `<topic>-<partition>`.
    pub dir: PathBuf,
    /// Set once the path may belong to another log, as after topic deletion. Read-locked while directory entries are
    /// changed.
    is_released: Arc<RecursiveRwLock<bool>>,
    /// Paths of `.deleted` files that await removal.
    pending_deletes: Arc<Mutex<BTreeSet<PathBuf>>>,
}

impl LogFiles {
    /// The directory of one partition on `disk`.
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> Self {
        LogFiles {
            disk,
            dir,
            is_released: Arc::default(),
            pending_deletes: Arc::default(),
        }
    }

    /// Releases the directory path for reuse. Waits for file operations in progress; afterwards this log creates,
    /// renames and removes nothing there.
    pub fn release_directory(&self) {
        *self.is_released.write() = true;
    }

    /// Returns a guard that blocks [`Self::release_directory`], or `None` if the directory was already released.
    pub fn hold(&self) -> Option<RecursiveRwLockReadGuard<'_, bool>> {
        Some(self.is_released.read()).filter(|is_released| !**is_released)
    }

    /// Whether [`Self::release_directory`] was called. A read that began earlier then finds no files, or those of another log.
    pub(super) fn is_released(&self) -> bool {
        // Recursive, because the caller may have a guard from `hold` while `release_directory` waits.
        *self.is_released.read()
    }

    /// The file of a segment (or snapshot) with this offset in its name.
    pub fn path(&self, offset: i64, suffix: &str) -> PathBuf {
        self.dir.join(format!("{offset:020}.{suffix}"))
    }

    /// The path under which the cleaner writes a segment's file.
    pub(super) fn cleaned_path(&self, base: i64, suffix: &str) -> PathBuf {
        self.path(base, &format!("{suffix}.{CLEANED}"))
    }

    /// Wraps the error of an operation on a segment's `.log` file.
    pub(super) fn error(&self, operation: &'static str, base: i64) -> impl Fn(io::Error) -> LogError + Copy {
        move |error| LogError::io(operation, self.path(base, LOG), error)
    }

    /// Describes corruption in the segment of `at`.
    pub(super) fn corruption(&self, at: LogPosition, reason: impl Into<String>) -> Corruption {
        Corruption::new(&self.path(at.segment_base, LOG), at.position, at.offset, reason.into())
    }

    pub(super) fn list(&self) -> Result<Vec<Entry>, LogError> {
        self.disk.list(&self.dir).map_err(io_error("list", &self.dir))
    }

    /// Like [`Self::list`], but returns `None` if the directory does not exist.
    pub(super) fn list_if_exists(&self) -> Result<Option<Vec<Entry>>, LogError> {
        match self.list() {
            Err(LogError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(None),
            listed => listed.map(Some),
        }
    }

    /// Renames a file that the cleaner wrote to its final name.
    pub(super) fn rename_cleaned(&self, base: i64, suffix: &str) -> Result<(), LogError> {
        let (from, to) = (self.cleaned_path(base, suffix), self.path(base, suffix));
        self.disk.rename(&from, &to).map_err(io_error("rename", &from))
    }

    /// Renames a segment file for delayed deletion, so that current readers can finish. The name is numbered if an
    /// earlier file with the same base offset still awaits removal. Returns `None` if the file does not exist.
    pub(super) fn rename_for_deletion(&self, base_offset: i64, suffix: &str) -> Result<Option<PathBuf>, LogError> {
        let path = self.path(base_offset, suffix);
        let mut pending_deletes = self.pending_deletes.lock();
        let names = (0..).map(|number| match number {
            0 => self.path(base_offset, &format!("{suffix}.{DELETED}")),
            _ => self.path(base_offset, &format!("{suffix}.{number}.{DELETED}")),
        });
        let to = names.into_iter().find(|name| !pending_deletes.contains(name));
        let to = to.expect("there are more numbers than files");
        match self.disk.rename(&path, &to) {
            Ok(()) => {
                pending_deletes.insert(to.clone());
                Ok(Some(to))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(LogError::io("rename", path, error)),
        }
    }

    /// Removes a file that was scheduled for deletion. The caller must have the guard from [`Self::hold`].
    pub fn remove_scheduled(&self, path: &Path) -> io::Result<()> {
        let removed = self.disk.remove_file(path);
        let still_exists = matches!(&removed, Err(error) if error.kind() != io::ErrorKind::NotFound);
        if !still_exists {
            self.pending_deletes.lock().remove(path);
        }
        removed
    }

    /// Syncs the partition directory and its parent.
    pub(super) fn sync_dirs(&self) -> Result<(), LogError> {
        for dir in [Some(self.dir.as_path()), self.dir.parent()].into_iter().flatten() {
            self.disk
                .sync_dir(dir)
                .map_err(|error| LogError::io("sync", dir, error))?;
        }
        Ok(())
    }

    /// Atomically replaces a small file. The content is synced but the rename is not, so a crash leaves the old or the
    /// new file. Directory syncs are left to the log's flushes, which must see any failure.
    pub fn put_in_place(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let _guard = self.hold().ok_or(io::ErrorKind::NotFound)?;
        let put = self.write_temporary(path, content).and_then(|(temporary, file)| {
            file.sync_data()?;
            self.disk.rename(&temporary, path)
        });
        if put.is_err() {
            // If this fails, the next startup removes the temporary file.
            let _ = self.disk.remove_file(&temporary_name(path));
        }
        put
    }

    /// Writes `content`, unsynced, to a temporary file next to `path`, and returns its path and handle.
    pub(super) fn write_temporary(&self, path: &Path, content: &[u8]) -> io::Result<(PathBuf, Arc<dyn DiskFile>)> {
        let temporary = temporary_name(path);
        let file = create_or_truncate(&*self.disk, &temporary)?;
        write_all_at(&*file, &[content], 0)?;
        Ok((temporary, file))
    }

    /// Reads a small file that can be rebuilt. Returns `None` if it is missing or the device has lost it. Other errors
    /// may be transient and are returned.
    pub(super) fn read_rebuildable_file(&self, path: &Path) -> Result<Option<Vec<u8>>, LogError> {
        let read = || read_file(&*self.disk, path);
        match read().or_else(|error| if is_lost(&error) { read() } else { Err(error) }) {
            Ok(content) => Ok(Some(content)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) if is_lost(&error) => {
                tracing::warn!(path = %path.display(), %error, "cannot read a file; continuing without it");
                Ok(None)
            }
            Err(error) => Err(LogError::io("read", path, error)),
        }
    }

    /// Removes a file if it exists.
    pub(super) fn remove(&self, path: &Path) -> Result<(), LogError> {
        remove_if_exists(&*self.disk, path).map_err(|error| LogError::io("remove", path, error))
    }
}

pub(super) fn temporary_name(path: &Path) -> PathBuf {
    let mut temporary = path.as_os_str().to_os_string();
    temporary.push(TMP_SUFFIX);
    PathBuf::from(temporary)
}

/// Whether a file in a partition's directory belongs to the log.
pub fn is_own_name(name: &str) -> bool {
    let name = name.strip_suffix(TMP_SUFFIX).unwrap_or(name);
    parse_name(name).is_some()
        || [
            LEADER_EPOCH_CHECKPOINT,
            PARTITION_METADATA,
            DAMAGE,
            REPAIR_FILE,
            VERIFIED_OFFSET_FILE,
        ]
        .contains(&name)
}

/// Like [`is_own_name`], but includes the group coordinator's checkpoint.
pub(crate) fn is_weir_file(name: &str) -> bool {
    is_own_name(name) || name.strip_suffix(TMP_SUFFIX).unwrap_or(name) == GROUP_CHECKPOINT
}

/// The offset and the suffix of a segment's or snapshot's file name, `None` for other names.
pub fn parse_name(name: &str) -> Option<(i64, &str)> {
    let (digits, suffix) = name.split_once('.')?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some((digits.parse().ok()?, suffix))
}
