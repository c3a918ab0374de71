//! Removes unused files and directories after their last reader has finished.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use storage::log::LogFiles;

use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;
use crate::store::partition::Partition;

const RETRY_MS: u64 = 60_000;
/// How long in-flight responses may still read a moved partition's old files. Short, because a move is often meant to
/// free space.
const MOVED_DIR_DELAY_MS: u64 = 5_000;
/// The removal delay for segments on a nearly full disk.
const LOW_SPACE_DELAY_MS: u64 = 500;

/// Files and directories scheduled for removal.
pub(crate) struct Removals {
    context: Arc<NodeContext>,
    /// Each entry begins with the time at which it is due.
    dirs: Mutex<Vec<(u64, PathBuf)>>,
    /// Files of partitions that still exist.
    files: Mutex<Vec<(u64, LogFiles, Vec<PathBuf>)>>,
}

impl Removals {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Removals {
            context,
            dirs: Mutex::default(),
            files: Mutex::default(),
        }
    }

    /// The removal time for files that become unused now. The delay lets readers finish.
    fn due_ms(&self, partition: &Partition) -> u64 {
        let delay = partition.settings().log.file_delete_delay_ms.max(0) as u64;
        self.context.clock.monotonic_ms().saturating_add(delay)
    }

    /// Schedules the removal of a closed partition's directory.
    pub(crate) fn remove_dir(&self, partition: &Partition, dir: PathBuf) {
        assert!(
            partition.is_closed(),
            "the directory of {partition} is being removed while it is open"
        );
        let due_ms = self.due_ms(partition);
        self.dirs.lock().push((due_ms, dir));
    }

    /// Schedules the removal of a moved partition's old directory.
    pub(crate) fn remove_moved_dir(&self, dir: PathBuf) {
        let due_ms = self.context.clock.monotonic_ms() + MOVED_DIR_DELAY_MS;
        self.dirs.lock().push((due_ms, dir));
    }

    /// Schedules the removal of files of a live partition.
    pub(crate) fn remove_files(&self, partition: &Partition, paths: Vec<PathBuf>) {
        let due_ms = self.due_ms(partition);
        let files = partition.reader().files().clone();
        self.files.lock().push((due_ms, files, paths));
    }

    /// Shortens the delay of pending file removals in a log directory that needs space.
    pub(crate) fn expedite(&self, log_dir: &LogDir) {
        let due_ms = self.context.clock.monotonic_ms() + LOW_SPACE_DELAY_MS;
        let mut files = self.files.lock();
        for (at_ms, ..) in files.iter_mut().filter(|(_, it, _)| it.dir.starts_with(&log_dir.path)) {
            *at_ms = due_ms.min(*at_ms);
        }
    }

    /// Runs the removals that are due in a log directory.
    pub(crate) fn run(&self, log_dir: &LogDir) {
        let now_ms = self.context.clock.monotonic_ms();
        let retry_ms = now_ms + RETRY_MS;
        let is_due = |at_ms: u64, dir: &Path| at_ms <= now_ms && dir.starts_with(&log_dir.path);
        let dirs = Vec::from_iter(self.dirs.lock().extract_if(.., |(at, dir)| is_due(*at, dir)));
        let files = Vec::from_iter(self.files.lock().extract_if(.., |(at, it, _)| is_due(*at, &it.dir)));
        for (_, dir) in dirs {
            if !is_removed(&dir, log_dir.disk.remove_dir_all(&dir)) {
                self.dirs.lock().push((retry_ms, dir));
            }
        }
        for (_, files, mut paths) in files {
            // A deleted topic's files are removed with its directory, and these paths may now belong to another topic.
            let Some(present) = files.hold() else { continue };
            paths.retain(|path| !is_removed(path, files.remove_scheduled(path)));
            drop(present);
            if !paths.is_empty() {
                self.files.lock().push((retry_ms, files, paths));
            }
        }
    }
}

/// Whether a removal succeeded or the path was already gone. Logs other errors.
fn is_removed(path: &Path, removed: io::Result<()>) -> bool {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, again_in_ms = RETRY_MS, "cannot remove an unused file or directory; will retry");
            false
        }
        _ => true,
    }
}
