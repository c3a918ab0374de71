//! Tracks the free space of each log directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use crate::base::log;
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;
use crate::store::partition::Partition;

const LOG_TARGET: &str = "broker::node::upkeep::room";

/// The free space of each log directory.
pub(crate) struct DiskSpaces(Vec<DiskSpace>);

impl DiskSpaces {
    pub(crate) fn new(context: &Arc<NodeContext>, reserve_bytes: u64) -> Self {
        let room = |dir: &Arc<LogDir>| DiskSpace::new(context.clone(), dir.clone(), reserve_bytes);
        DiskSpaces(context.dirs.all().iter().map(room).collect())
    }

    /// Where the journal is.
    pub(crate) fn first(&self) -> &DiskSpace {
        &self.0[0]
    }

    pub(crate) fn at(&self, dir: &LogDir) -> &DiskSpace {
        &self.0[dir.place]
    }

    pub(crate) fn of(&self, partition: &Partition) -> &DiskSpace {
        self.at(partition.dir())
    }
}

/// The free space of a directory above the reserve, which is kept for the journal, offsets and deletions.
pub(crate) struct DiskSpace {
    context: Arc<NodeContext>,
    dir: Arc<LogDir>,
    reserve_bytes: u64,
    /// Bytes that may be appended before the reserve is touched, as far as was seen last.
    left: AtomicI64,
    /// The log was told that there is no room.
    told_full: AtomicBool,
}

impl DiskSpace {
    fn new(context: Arc<NodeContext>, dir: Arc<LogDir>, reserve_bytes: u64) -> Self {
        DiskSpace {
            context,
            dir,
            reserve_bytes,
            left: AtomicI64::new(i64::MAX),
            told_full: AtomicBool::new(false),
        }
    }

    /// Whether there is no room but for the reserve: producers are refused.
    pub(crate) fn is_full(&self) -> bool {
        self.left.load(Ordering::Relaxed) <= 0
    }

    /// Whether no more than twice the reserve is free.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.left.load(Ordering::Relaxed) <= self.reserve_bytes as i64
    }

    /// Whether no more than the reserve's `part`th part is left.
    pub(crate) fn is_down_to(&self, part: u64) -> bool {
        self.left.load(Ordering::Relaxed) <= -((self.reserve_bytes - self.reserve_bytes / part) as i64)
    }

    /// The bytes that must be freed before producers are accepted again.
    pub(crate) fn used_reserve(&self) -> u64 {
        self.left.load(Ordering::Relaxed).min(0).unsigned_abs()
    }

    /// So many bytes were written.
    pub(crate) fn take(&self, bytes: usize) {
        self.left.fetch_sub(bytes as i64, Ordering::Relaxed);
    }

    /// Bytes beside the reserve, and the reserve.
    pub(crate) fn left_and_reserve(&self) -> (i64, u64) {
        (self.left.load(Ordering::Relaxed).max(0), self.reserve_bytes)
    }

    /// Looks how much there is.
    pub(crate) fn measure(&self) {
        let (disk, data_dir) = (&self.dir.disk, &self.dir.path);
        let free = match disk.free_bytes(data_dir) {
            Ok(free) => free,
            Err(error) => {
                if let Some(repeated) = self.context.may_say("measuring disk space", &error) {
                    log::warn!(%error, repeated, "cannot determine the free disk space");
                }
                return;
            }
        };
        let reserve = self.reserve_bytes;
        let left = i64::try_from(free).unwrap_or(i64::MAX) - reserve as i64;
        self.dir.ring.note_free_bytes(free.saturating_sub(reserve));
        // Without a reserve the disk says itself that it is full.
        self.left
            .store(if reserve == 0 { i64::MAX } else { left }, Ordering::Relaxed);
        let is_full = self.is_full();
        if self.told_full.swap(is_full, Ordering::Relaxed) == is_full {
            return;
        }
        if is_full {
            log::error!(
                path = %data_dir.display(), free, reserve,
                "the disk is full except for the reserve; produce requests are rejected until space is freed"
            );
        } else {
            log::info!(free, "disk space is available again");
        }
    }

    /// Whether so many bytes can be written without touching the reserve, as things are at the moment.
    pub(crate) fn has_for(&self, bytes: u64) -> bool {
        self.measure();
        self.left.load(Ordering::Relaxed) > i64::try_from(bytes).unwrap_or(i64::MAX - 1)
    }
}
