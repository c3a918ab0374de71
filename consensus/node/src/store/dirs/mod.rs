//! The directories of `log.dirs`: the first has the journal and the metadata, and each has partitions.
//!
//! Invariant: the journal says where a log lies, by the id of a directory and never by its path, and has that synced before the log
//! gets a batch there. Nothing is read from, or written to, a directory that does not show its id.

pub(crate) mod discovery;
mod health;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use storage::disk::Disk;
use storage::journal::GroupId;
use uuid::Uuid;

use crate::base::log;
use crate::data_dir::whole;
use crate::metadata::image::{CORDONED, Image, ResourceType};
use crate::store::ring::DirRing;
use crate::store::subscribers::Errands;

use health::PendingIo;
pub(crate) use health::{NOT_RESPONDING, STALLED_MS};

const LOG_TARGET: &str = "broker::node::dirs";

/// What a node is told of its directories beyond the first.
#[derive(Default)]
pub struct FurtherDirs {
    /// Each with its disk. Those of one filesystem have the same.
    pub dirs: Vec<(PathBuf, Arc<dyn Disk>)>,
    /// `cordoned.log.dirs` as the node is started with it.
    pub cordoned: Vec<String>,
    /// `log.dir.failure.timeout.ms`.
    pub timeout_ms: u64,
}

/// One directory.
pub struct LogDir {
    /// Its place among the node's.
    pub(crate) place: usize,
    /// Nil for the first.
    pub(crate) id: Uuid,
    /// Those whose disks were lost, and whose partitions it is to have.
    pub(crate) replaced: Vec<Uuid>,
    pub(crate) path: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    /// What writes followers' batches here; the first directory has the node's.
    pub(crate) errands: Option<Arc<Errands>>,
    pub(crate) ring: DirRing,
    offline: OnceLock<String>,
    pending_io: PendingIo,
    /// See [`LogDir::is_blocked`].
    is_blocked: AtomicBool,
    /// What was seen of it last: nobody who asks waits for its disk.
    seen: Mutex<Space>,
}

/// How a directory's filesystem stands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Space {
    /// Its bytes.
    pub total: u64,
    /// Those that are free.
    pub free: u64,
    /// Directories that are kept there, and belong to no topic.
    pub strays: u32,
}

impl LogDir {
    fn new(place: usize, id: Uuid, path: PathBuf, disk: Arc<dyn Disk>) -> Self {
        LogDir {
            place,
            id,
            replaced: Vec::new(),
            path,
            disk,
            errands: (place > 0).then(Arc::default),
            ring: DirRing::default(),
            offline: OnceLock::new(),
            pending_io: PendingIo::default(),
            is_blocked: AtomicBool::new(false),
            seen: Mutex::default(),
        }
    }

    /// Where it is, from the root on: as clients name it.
    pub fn whole_path(&self) -> PathBuf {
        whole(&self.path)
    }

    /// Whether it is the one with the journal.
    pub fn is_first(&self) -> bool {
        self.place == 0
    }

    /// Why it is out of service until a restart, if it is.
    pub fn why_offline(&self) -> Option<&str> {
        self.offline.get().map(String::as_str)
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.offline.get().is_some()
    }

    /// Takes it out of service. The first never is: without the journal nothing serves.
    pub(crate) fn fail(&self, why: &dyn std::fmt::Display) {
        assert!(!self.is_first(), "the first directory was to go offline");
        let reason = format!("log directory {} is offline: {why}", self.whole_path().display());
        if self.offline.set(reason.clone()).is_ok() {
            log::error!(
                "{reason}; its partitions are offline on this node, and other directories are unaffected; see docs/operating/disks.md"
            );
        }
    }

    /// Where a partition's directory is, if it lies here.
    pub(crate) fn of_partition(&self, topic: &str, group: GroupId) -> PathBuf {
        self.path.join(format!("{topic}-{}", group.partition))
    }
}

/// All directories of a node: the first, those of `log.dirs`, then those that it misses.
pub(crate) struct Dirs {
    all: Vec<Arc<LogDir>>,
    /// How many of them `log.dirs` names.
    pub(crate) named: usize,
    cordoned: Vec<String>,
    timeout_ms: u64,
}

impl Dirs {
    /// Of a node with one.
    pub(crate) fn one(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Dirs {
            all: vec![Arc::new(LogDir::new(0, Uuid::nil(), path, disk))],
            named: 1,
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

    pub(crate) fn are_several(&self) -> bool {
        self.all.len() > 1
    }

    pub(crate) fn online(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        self.all.iter().filter(|dir| !dir.is_offline())
    }

    /// The one that the journal means. A start has made one for each that it names.
    pub(crate) fn by_id(&self, id: Uuid) -> &Arc<LogDir> {
        self.find(id)
            .expect("the journal names only directories that the node knows")
    }

    fn find(&self, id: Uuid) -> Option<&Arc<LogDir>> {
        self.all.iter().find(|dir| dir.id == id || dir.replaced.contains(&id))
    }

    /// The one in which this lies, unless it is offline.
    pub(crate) fn around(&self, path: &Path) -> Option<&Arc<LogDir>> {
        self.online().find(|dir| path.parent() == Some(&dir.path))
    }

    /// Whether a directory is to get no more partitions.
    pub(crate) fn is_cordoned(&self, dir: &LogDir, image: &Image, node_id: i32) -> bool {
        // Whatever a node with one directory is told means that one.
        let is_meant = |name: &str| !name.is_empty() && (self.named == 1 || names_dir(name, &dir.path));
        match image
            .overrides(ResourceType::Broker, &node_id.to_string())
            .get(CORDONED)
        {
            Some(names) => names.split(',').map(str::trim).any(is_meant),
            None => self.cordoned.iter().map(String::as_str).any(is_meant),
        }
    }
}

/// Whether an entry of `cordoned.log.dirs` means this directory.
pub fn names_dir(name: &str, dir: &Path) -> bool {
    name == "*" || whole(Path::new(name)) == whole(dir)
}
