//! The directories of `log.dirs`: the first has the journal and the metadata, and each has partitions.
//!
//! Invariant: the journal records each log's directory by id, never by path, and that is synced before the log gets a
//! batch there. A directory is never read or written unless it contains the expected id.

pub(crate) mod discovery;
mod health;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use storage::disk::Disk;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::data_dir::whole;
use crate::metadata::image::{CORDONED, Image, ResourceType};
use crate::store::ring::DirRing;
use crate::store::tasks::TaskPool;

use health::PendingIo;
pub(crate) use health::{NOT_RESPONDING, STALL_THRESHOLD_MS};

/// The configuration of a node's secondary log directories: all but the first.
#[derive(Default)]
pub struct SecondaryDirs {
    /// Each path with its disk. Directories on one filesystem share a `Disk`.
    pub dirs: Vec<(PathBuf, Arc<dyn Disk>)>,
    /// The static value of `cordoned.log.dirs`.
    pub cordoned: Vec<String>,
    /// `log.dir.failure.timeout.ms`.
    pub timeout_ms: u64,
}

/// A log directory: one entry of `log.dirs`.
pub struct LogDir {
    /// The position in the node's list of directories.
    pub(crate) index: usize,
    /// Nil for the first directory.
    pub(crate) id: Uuid,
    /// The ids of lost directories whose partitions this one took over.
    pub(crate) replaced: Vec<Uuid>,
    pub(crate) path: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    /// The task queue that writes replicated batches here. The first directory uses the node's queue.
    pub(crate) tasks: Option<Arc<TaskPool>>,
    pub(crate) ring: DirRing,
    offline: OnceLock<String>,
    pending_io: PendingIo,
    /// See [`LogDir::is_blocked`].
    is_blocked: AtomicBool,
    /// The last measurement, so that callers never block on this disk.
    last_space: Mutex<Space>,
}

/// The usage of a log directory's filesystem.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Space {
    /// Capacity in bytes.
    pub total: u64,
    /// Free bytes.
    pub free: u64,
    /// The number of stray directories, which belong to no topic.
    pub strays: u32,
}

impl LogDir {
    fn new(index: usize, id: Uuid, path: PathBuf, disk: Arc<dyn Disk>) -> Self {
        LogDir {
            index,
            id,
            replaced: Vec::new(),
            path,
            disk,
            tasks: (index > 0).then(Arc::default),
            ring: DirRing::default(),
            offline: OnceLock::new(),
            pending_io: PendingIo::default(),
            is_blocked: AtomicBool::new(false),
            last_space: Mutex::default(),
        }
    }

    /// The absolute path, by which clients refer to the directory.
    pub fn whole_path(&self) -> PathBuf {
        whole(&self.path)
    }

    /// Whether this is the first directory, which holds the journal.
    pub fn is_first(&self) -> bool {
        self.index == 0
    }

    /// The reason if the directory is offline, which lasts until a restart.
    pub fn offline_reason(&self) -> Option<&str> {
        self.offline.get().map(String::as_str)
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.offline.get().is_some()
    }

    /// Takes the directory offline. Not allowed for the first directory: the node cannot run without its journal.
    pub(crate) fn mark_offline(&self, why: &dyn std::fmt::Display) {
        assert!(!self.is_first(), "the first log directory cannot go offline");
        let reason = format!("log directory {} is offline: {why}", self.whole_path().display());
        if self.offline.set(reason.clone()).is_ok() {
            tracing::error!(
                "{reason}; its partitions are offline on this node, and other directories are unaffected; see docs/operating/disks.md"
            );
        }
    }

    /// The path of a partition within this directory.
    pub(crate) fn partition_path(&self, topic: &str, group: GroupId) -> PathBuf {
        self.path.join(format!("{topic}-{}", group.partition))
    }
}

/// A node's log directories: those of `log.dirs` in order, then known directories that are no longer configured.
pub(crate) struct Dirs {
    all: Vec<Arc<LogDir>>,
    /// The number of directories in `log.dirs`.
    pub(crate) configured: usize,
    cordoned: Vec<String>,
    timeout_ms: u64,
}

impl Dirs {
    pub(crate) fn single(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Dirs {
            all: vec![Arc::new(LogDir::new(0, Uuid::nil(), path, disk))],
            configured: 1,
            cordoned: Vec::new(),
            timeout_ms: u64::MAX,
        }
    }

    pub(crate) fn all(&self) -> &[Arc<LogDir>] {
        &self.all
    }

    pub(crate) fn first(&self) -> &Arc<LogDir> {
        &self.all[0]
    }

    pub(crate) fn has_multiple(&self) -> bool {
        self.all.len() > 1
    }

    pub(crate) fn online(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        self.all.iter().filter(|dir| !dir.is_offline())
    }

    /// Resolves a directory id from the journal. Startup creates an entry for every such id.
    pub(crate) fn by_id(&self, id: Uuid) -> &Arc<LogDir> {
        self.find(id)
            .expect("the journal names only directories that the node knows")
    }

    fn find(&self, id: Uuid) -> Option<&Arc<LogDir>> {
        self.all.iter().find(|dir| dir.id == id || dir.replaced.contains(&id))
    }

    /// The online log directory that is the parent of `path`.
    pub(crate) fn containing(&self, path: &Path) -> Option<&Arc<LogDir>> {
        self.online().find(|dir| path.parent() == Some(&dir.path))
    }

    /// Whether a directory accepts no new partitions.
    pub(crate) fn is_cordoned(&self, dir: &LogDir, image: &Image, node_id: i32) -> bool {
        // On a node with a single directory, any entry matches it.
        let is_match = |name: &str| !name.is_empty() && (self.configured == 1 || names_dir(name, &dir.path));
        match image
            .overrides(ResourceType::Broker, &node_id.to_string())
            .get(CORDONED)
        {
            Some(names) => names.split(',').map(str::trim).any(is_match),
            None => self.cordoned.iter().map(String::as_str).any(is_match),
        }
    }
}

/// Whether an entry of `cordoned.log.dirs` matches this directory.
pub fn names_dir(name: &str, dir: &Path) -> bool {
    name == "*" || whole(Path::new(name)) == whole(dir)
}
