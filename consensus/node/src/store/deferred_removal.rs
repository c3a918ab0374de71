//! Removes unused files and directories after their last reader has finished.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use storage::log::LogFiles;

use crate::base::log;
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;
use crate::store::partition::Partition;

const LOG_TARGET: &str = "broker::node::upkeep::removals";
/// What cannot be removed is tried again after this.
const AGAIN_MS: u64 = 60_000;
/// So long answers that are under way have the files of a partition that has moved. Its room is often what it was moved for.
const LEFT_MS: u64 = 5_000;
/// The same for removed segments on a disk that is nearly full.
const HURRIED_MS: u64 = 500;

/// What is to be removed, and when.
pub(crate) struct Removals {
    context: Arc<NodeContext>,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    dirs: Vec<(u64, PathBuf)>,
    /// Files of a partition that goes on.
    files: Vec<(u64, LogFiles, Vec<PathBuf>)>,
}

impl Removals {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Removals {
            context,
            waiting: Mutex::default(),
        }
    }

    /// When something goes that is out of use from now on: some may be reading there.
    fn due_ms(&self, partition: &Partition) -> u64 {
        let delay = partition.settings().log.file_delete_delay_ms.max(0) as u64;
        self.context.clock.monotonic_ms().saturating_add(delay)
    }

    /// The directory that a partition had is out of use.
    pub(crate) fn remove_dir(&self, partition: &Partition, dir: PathBuf) {
        assert!(
            partition.is_closed(),
            "the directory of {partition} was to be removed, and it serves"
        );
        let due_ms = self.due_ms(partition);
        self.waiting.lock().dirs.push((due_ms, dir));
    }

    /// The same of one that has moved to another.
    pub(crate) fn remove_left(&self, dir: PathBuf) {
        let due_ms = self.context.clock.monotonic_ms() + LEFT_MS;
        self.waiting.lock().dirs.push((due_ms, dir));
    }

    /// Files of a partition that goes on are out of use.
    pub(crate) fn remove_files(&self, partition: &Partition, paths: Vec<PathBuf>) {
        let due_ms = self.due_ms(partition);
        let files = partition.reader().files().clone();
        self.waiting.lock().files.push((due_ms, files, paths));
    }

    /// The files of a directory that are out of use go within moments: their space is needed.
    pub(crate) fn hurry(&self, within: &LogDir) {
        let due_ms = self.context.clock.monotonic_ms() + HURRIED_MS;
        let files = &mut self.waiting.lock().files;
        for (at_ms, ..) in files.iter_mut().filter(|(_, it, _)| it.dir.starts_with(&within.path)) {
            *at_ms = due_ms.min(*at_ms);
        }
    }

    /// Removes what is due in one of the node's directories.
    pub(crate) fn run(&self, within: &LogDir) {
        let now_ms = self.context.clock.monotonic_ms();
        let again_ms = now_ms + AGAIN_MS;
        let (dirs, files) = self.waiting.lock().take_due(now_ms, &within.path);
        for dir in dirs {
            if !is_removed(&dir, within.disk.remove_dir_all(&dir)) {
                self.waiting.lock().dirs.push((again_ms, dir));
            }
        }
        for (files, mut paths) in files {
            // Of a topic that is gone they go with its directory, and here may be another's.
            let Some(present) = files.hold() else { continue };
            paths.retain(|path| !is_removed(path, files.remove_aside(path)));
            drop(present);
            if !paths.is_empty() {
                self.waiting.lock().files.push((again_ms, files, paths));
            }
        }
    }
}

impl Waiting {
    fn take_due(&mut self, now_ms: u64, within: &Path) -> (Vec<PathBuf>, Vec<(LogFiles, Vec<PathBuf>)>) {
        let is_due = |at: u64, dir: &Path| at <= now_ms && dir.starts_with(within);
        let dirs = self.dirs.extract_if(.., |(at, dir)| is_due(*at, dir));
        let files = self.files.extract_if(.., |(at, files, _)| is_due(*at, &files.dir));
        (
            dirs.map(|(_, dir)| dir).collect(),
            files.map(|(_, files, paths)| (files, paths)).collect(),
        )
    }
}

/// Whether what is out of use is gone, or was.
fn is_removed(path: &Path, removed: io::Result<()>) -> bool {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            log::warn!(path = %path.display(), %error, again_in_ms = AGAIN_MS, "cannot remove an unused file or directory; will retry");
            false
        }
        _ => true,
    }
}
