//! Log flushes, which the owner syncs without blocking appends, and the checkpoints of indexes and producer state that
//! follow them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{MutexGuard, RecursiveRwLockReadGuard};

use super::error::{LogError, io_error};
use super::files::{INDEX, LEADER_EPOCH_CHECKPOINT, SNAPSHOT, TIME_INDEX, parse_name};
use super::flush_state::FlushState;
use super::reader::LogPosition;
use super::segment::create_or_truncate;
use super::{Log, LogFiles};
use crate::disk::{DiskFile, write_all_at};
use crate::planted::Bug;
use crate::{offset_index, time_index};

/// Recent producer snapshots to keep: the newest, and a fallback in case it is torn.
const KEPT_SNAPSHOTS: usize = 2;

/// A flush of one log, covering all writes up to `end`.
///
/// Only one flush per log may be in flight: each takes over the dirty files, so a later flush does not cover an earlier
/// one. A failed flush poisons the log ([`Log::poison`]).
#[derive(Debug)]
pub struct LogFlush {
    files: LogFiles,
    dirty: Vec<Arc<dyn DiskFile>>,
    directory: bool,
    /// Bytes of batches that the flush covers.
    pub bytes: u64,
    /// After a successful sync the log is durable up to here, provided that [`Log::is_current`] holds.
    pub end: LogPosition,
    /// Checkpoint files to write once the data is durable.
    checkpoint_files: Vec<(PathBuf, Vec<u8>)>,
    obsolete: Vec<PathBuf>,
    shared: Arc<FlushState>,
    /// The log's truncation count when the flush was taken.
    truncations: u64,
}

impl LogFlush {
    /// How many files and directories the flush would sync one by one.
    pub fn count(&self) -> usize {
        self.dirty.len() + usize::from(self.directory)
    }

    /// Whether the flush includes a directory sync.
    pub fn covers_names(&self) -> bool {
        self.directory
    }

    /// The partition's directory.
    pub fn dir(&self) -> &std::path::Path {
        &self.files.dir
    }

    /// Syncs every file and directory.
    pub fn sync(&self) -> Result<(), LogError> {
        for file in &self.dirty {
            file.sync_data()
                .inspect_err(|_| self.shared.mark_sync_failed())
                .map_err(io_error("sync a file in", &self.files.dir))?;
        }
        if self.directory && !Bug::NewFileWithoutDirectorySync.is_planted() {
            self.files.sync_dirs()?;
        }
        self.check_sound()
    }

    /// Fails if the log is poisoned, since a sync after a failed one does not prove durability.
    pub fn check_sound(&self) -> Result<(), LogError> {
        self.shared.check_poison(&self.files.dir)
    }

    /// Writes the checkpoint files under temporary names, unsynced. Call after the data is durable. Returns `None` if
    /// there are none or the log was truncated meanwhile. A failure only slows the next startup.
    pub fn begin_checkpoint(&self) -> Option<CheckpointFiles<'_>> {
        let dir_guard = self.files.hold()?;
        let truncations = self.shared.lock_truncation_count();
        if *truncations != self.truncations || self.checkpoint_files.is_empty() {
            return None;
        }
        let mut written = Vec::with_capacity(self.checkpoint_files.len());
        for (path, content) in &self.checkpoint_files {
            match self.files.write_temporary(path, content) {
                Ok((temporary, file)) => written.push((temporary, path.as_path(), file)),
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot write a checkpoint file");
                    return None;
                }
            }
        }
        Some(CheckpointFiles {
            flush: self,
            written,
            _truncation_guard: truncations,
            _dir_guard: dir_guard,
        })
    }

    /// Runs all steps of this flush's checkpoint, if it has one.
    pub fn finish(&self) {
        if let Some(checkpoint) = self.begin_checkpoint()
            && checkpoint.sync()
            && checkpoint.rename()
            && checkpoint.sync_names()
        {
            checkpoint.tidy();
        }
    }
}

/// The temporary checkpoint files of a flush. In order, the caller syncs them (or the filesystem), renames them, syncs
/// the directory, and removes obsolete files.
#[derive(Debug)]
pub struct CheckpointFiles<'a> {
    flush: &'a LogFlush,
    written: Vec<(PathBuf, &'a Path, Arc<dyn DiskFile>)>,
    /// Blocks truncation of the log.
    _truncation_guard: MutexGuard<'a, u64>,
    /// Blocks release of the directory.
    _dir_guard: RecursiveRwLockReadGuard<'a, bool>,
}

impl CheckpointFiles<'_> {
    /// Syncs the temporary files. Returns `false` on failure.
    pub fn sync(&self) -> bool {
        self.written.iter().all(|(temporary, _, file)| {
            let synced = file.sync_data();
            if let Err(error) = &synced {
                tracing::warn!(path = %temporary.display(), %error, "cannot sync a checkpoint file");
            }
            synced.is_ok()
        })
    }

    /// Renames the files to their final names. Returns `false` on failure.
    pub fn rename(&self) -> bool {
        self.written.iter().all(|(temporary, path, _)| {
            let renamed = self.flush.files.disk.rename(temporary, path);
            if let Err(error) = &renamed {
                tracing::warn!(path = %path.display(), %error, "cannot rename a checkpoint file");
            }
            renamed.is_ok()
        })
    }

    /// Syncs the directory. On failure, poisons the log and returns `false`, since other entries may be lost too.
    pub fn sync_names(&self) -> bool {
        let LogFlush { files, shared, .. } = self.flush;
        let synced = files.disk.sync_dir(&files.dir);
        if let Err(error) = &synced {
            tracing::error!(dir = %files.dir.display(), %error, "cannot sync the directory; the partition accepts no writes until a restart");
            shared.poison(format!("sync {}: {error}", files.dir.display()));
        }
        synced.is_ok()
    }

    /// Marks the new snapshot as durable and removes obsolete ones. Call after the directory sync.
    pub fn tidy(self) {
        if self.flush.shared.is_poisoned() {
            return;
        }
        let names = self
            .written
            .iter()
            .filter_map(|(_, path, _)| path.file_name()?.to_str());
        if let Some((offset, _)) = names.filter_map(parse_name).find(|&(_, suffix)| suffix == SNAPSHOT) {
            self.flush.shared.set_durable_snapshot(offset);
        }
        for path in &self.flush.obsolete {
            if let Err(error) = self.flush.files.disk.remove_file(path) {
                tracing::debug!(path = %path.display(), %error, "cannot remove an old snapshot");
            }
        }
    }
}

impl Log {
    /// Adds a file of the partition's directory to what the next flush syncs.
    pub fn add_dirty(&mut self, file: Arc<dyn DiskFile>) {
        self.dirty.files.push(file);
        self.dirty.directory = true;
    }

    /// Makes the next flush sync the directory, after a file in it was replaced.
    pub fn note_new_name(&mut self) {
        self.dirty.directory = true;
    }

    /// Whether anything is unsynced.
    pub fn is_dirty(&self) -> bool {
        !self.dirty.files.is_empty() || self.dirty.directory
    }

    /// Whether the directory has changes that no flush covers yet.
    pub fn has_new_names(&self) -> bool {
        self.dirty.directory
    }

    /// Bytes of batches that no flush covers yet.
    pub fn dirty_bytes(&self) -> u64 {
        self.dirty.bytes
    }

    /// Whether the log has not been truncated since `flush` was taken. Otherwise `flush.end` may include newer,
    /// unsynced batches.
    pub fn is_current(&self, flush: &LogFlush) -> bool {
        *self.shared.lock_truncation_count() == flush.truncations
    }

    /// Takes all unsynced changes, if any. Also checkpoints the indexes and producer state if one is due or
    /// `checkpoint` is set, as at a clean shutdown. Takes nothing if the tail cannot be written.
    pub fn take_flush(&mut self, checkpoint: bool) -> Option<LogFlush> {
        if !Bug::TailUnwrittenAtFlush.is_planted() {
            self.write_tail().ok()?;
        }
        let _ = self.roll_back_failed_write(); // retried before the next write
        let mut checkpoint_files = Vec::new();
        let mut obsolete = Vec::new();
        if self.dirty.checkpoint_due || (checkpoint && self.since_checkpoint.1 > 0) {
            self.checkpoint(&mut checkpoint_files, &mut obsolete);
        }
        if !self.is_dirty() && checkpoint_files.is_empty() {
            return None;
        }
        let dirty = std::mem::take(&mut self.dirty);
        Some(LogFlush {
            files: self.files.clone(),
            dirty: dirty.files,
            directory: dirty.directory,
            bytes: dirty.bytes,
            end: self.reader.end(),
            checkpoint_files,
            obsolete,
            truncations: *self.shared.lock_truncation_count(),
            shared: self.shared.clone(),
        })
    }

    /// Writes the active segment's new index entries and prepares a producer snapshot, to be written after they are
    /// synced. Recovery trusts index entries only below the newest valid snapshot.
    fn checkpoint(&mut self, to_write: &mut Vec<(PathBuf, Vec<u8>)>, obsolete: &mut Vec<PathBuf>) {
        self.dirty.checkpoint_due = false;
        self.since_checkpoint = (0, 0);
        let written = self.repair_index().and_then(|()| self.write_new_index_entries());
        match written {
            Ok(files) => self.dirty.files.extend(files),
            Err(error) => {
                tracing::warn!(dir = %self.files.dir.display(), %error, "cannot write index entries");
                return;
            }
        }
        let end = self.reader.end().offset;
        to_write.push((self.files.path(end, SNAPSHOT), self.take_snapshot()));
        if self.epochs_changed {
            self.epochs_changed = false;
            let content = self.reader.epochs.read().encode();
            to_write.push((self.files.dir.join(LEADER_EPOCH_CHECKPOINT), content));
        }
        if self.snapshots.last() != Some(&end) {
            self.snapshots.push(end);
        }
        // Also keep the oldest: after a crash the synced mark may precede all newer ones, and producer state from
        // deleted segments exists nowhere else.
        while self.snapshots.len() > KEPT_SNAPSHOTS + 1 {
            obsolete.push(self.files.path(self.snapshots.remove(1), SNAPSHOT));
        }
    }

    /// Discards a segment's missing or invalid index files. If a snapshot would make recovery trust them, they are
    /// removed durably, so that a partial rewrite cannot pass as complete. The snapshot is kept, since it may be the
    /// only state of producers whose batches have expired.
    pub(super) fn drop_index(&mut self, base: i64) -> Result<(), LogError> {
        let paths = [INDEX, TIME_INDEX].map(|suffix| self.files.path(base, suffix));
        if self.snapshots.last().is_some_and(|&newest| newest > base) {
            for path in &paths {
                self.files.remove(path)?;
            }
            self.files.sync_dirs()?;
            self.active.is_rebuilt = true;
            return Ok(());
        }
        for path in &paths {
            // Usually the files exist and are empty. Avoid recreating them for thousands of partitions at each startup.
            let emptied = self.files.disk.open(path).and_then(|file| match file.len()? {
                0 => Ok(()),
                _ => file.set_len(0),
            });
            if emptied.is_err() {
                self.files.remove(path)?;
                self.create_index_file(path);
            }
        }
        Ok(())
    }

    /// Creates empty index files for external tools. The log itself does not need them yet.
    pub(super) fn create_index_files(&self, base: i64) {
        for suffix in [INDEX, TIME_INDEX] {
            self.create_index_file(&self.files.path(base, suffix));
        }
    }

    fn create_index_file(&self, path: &Path) {
        match self.files.disk.create(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                tracing::debug!(path = %path.display(), %error, "cannot create an index file; will retry");
            }
            _ => {}
        }
    }

    /// Atomically writes the active segment's index files, once the index has been rebuilt in memory after
    /// [`Self::drop_index`].
    pub(super) fn write_rebuilt_index(&mut self) -> Result<(), LogError> {
        if !std::mem::take(&mut self.active.is_rebuilt) {
            return Ok(());
        }
        let base = self.active.segment.base_offset();
        let Some((offsets, times)) = self.active.segment.with_live_index(|index| index.encode()) else {
            return Ok(());
        };
        for (suffix, content) in [(INDEX, &offsets), (TIME_INDEX, &times)] {
            let path = self.files.path(base, suffix);
            let put = self.files.put_in_place(&path, content);
            put.map_err(io_error("write", &path))?;
        }
        self.active.indexed = entry_counts(&offsets, &times);
        Ok(())
    }

    /// Rebuilds the active segment's index, in memory and on disk, if a reader found it invalid.
    pub(super) fn repair_index(&mut self) -> io::Result<()> {
        self.active.is_rebuilt |= self
            .active
            .segment
            .repair_live_index(self.config.index_interval_bytes)?;
        if !self.active.is_rebuilt {
            return Ok(());
        }
        self.dirty.directory = true;
        let written = self.write_rebuilt_index();
        self.active.is_rebuilt = written.is_err();
        written.map_err(io::Error::other)
    }

    /// Appends the active segment's new index entries to their files, unsynced, and returns the files. Stale data after
    /// the known entries is truncated.
    pub(super) fn write_new_index_entries(&mut self) -> io::Result<Vec<Arc<dyn DiskFile>>> {
        let base = self.active.segment.base_offset();
        let (have_offsets, have_times) = self.active.indexed;
        let Some((offsets, times)) = self.active.segment.with_live_index(|index| index.encode()) else {
            return Ok(Vec::new());
        };
        let mut written = Vec::new();
        for (suffix, bytes, have) in [
            (INDEX, &offsets, have_offsets * offset_index::ENTRY_SIZE),
            (TIME_INDEX, &times, have_times * time_index::ENTRY_SIZE),
        ] {
            let path = self.files.path(base, suffix);
            let file = match have {
                0 => create_or_truncate(&*self.files.disk, &path)?,
                _ => self.files.disk.open(&path)?,
            };
            if file.len()? > have as u64 {
                file.set_len(have as u64)?;
            }
            write_all_at(&*file, &[&bytes[have..]], have as u64)?;
            written.push(file);
            self.dirty.directory |= have == 0;
        }
        self.active.indexed = entry_counts(&offsets, &times);
        Ok(written)
    }
}

/// The numbers of entries in an encoded offset index and time index.
fn entry_counts(offsets: &[u8], times: &[u8]) -> (usize, usize) {
    let offsets = offsets.len() / offset_index::ENTRY_SIZE;
    (offsets, times.len() / time_index::ENTRY_SIZE)
}
