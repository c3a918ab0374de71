//! Tracks the free space of each log directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use storage::log::LogError;

use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;
use crate::store::partition::Partition;

/// The free space of each log directory.
pub(crate) struct DiskSpaces(Vec<DiskSpace>);

impl DiskSpaces {
    pub(crate) fn new(context: &Arc<NodeContext>, reserve_bytes: u64) -> Self {
        let space = |dir: &Arc<LogDir>| DiskSpace {
            context: context.clone(),
            dir: dir.clone(),
            reserve_bytes,
            available: AtomicI64::new(i64::MAX),
            logged_full: AtomicBool::new(false),
        };
        DiskSpaces(context.dirs.all().iter().map(space).collect())
    }

    /// The free space of the first directory, which holds the journal.
    pub(crate) fn first(&self) -> &DiskSpace {
        &self.0[0]
    }

    pub(crate) fn of_dir(&self, dir: &LogDir) -> &DiskSpace {
        &self.0[dir.index]
    }

    pub(crate) fn of_partition(&self, partition: &Partition) -> &DiskSpace {
        self.of_dir(partition.dir())
    }

    /// See [`Node::check_room`](crate::Node::check_room).
    pub(crate) fn check_room(&self, partition: &Partition) -> Result<(), LogError> {
        if self.is_full_for(partition) {
            return Err(partition.disk_full_error());
        }
        if partition.peer_disks.is_quorum_full.load(Ordering::Relaxed) {
            return Err(partition.unavailable_error("the disks of too many other replicas are full"));
        }
        Ok(())
    }

    /// Whether only the reserve is left, and the partition may not use it. Internal topics may.
    pub(crate) fn is_full_for(&self, partition: &Partition) -> bool {
        self.of_partition(partition).is_full() && !partition.topic.starts_with("__")
    }
}

/// The free space of a directory above the reserve, which is kept for the journal, offsets and deletions.
pub(crate) struct DiskSpace {
    context: Arc<NodeContext>,
    dir: Arc<LogDir>,
    reserve_bytes: u64,
    /// Estimated free bytes above the reserve; negative if the reserve is in use.
    available: AtomicI64,
    /// The disk-full error has been logged.
    logged_full: AtomicBool,
}

impl DiskSpace {
    /// Whether only the reserve is left, in which case produce requests are rejected.
    pub(crate) fn is_full(&self) -> bool {
        self.available.load(Ordering::Relaxed) <= 0
    }

    /// Whether no more than twice the reserve is free.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.available.load(Ordering::Relaxed) <= self.reserve_bytes as i64
    }

    /// Whether at most `1 / divisor` of the reserve is free.
    pub(crate) fn is_reserve_below(&self, divisor: u64) -> bool {
        self.available.load(Ordering::Relaxed) <= -((self.reserve_bytes - self.reserve_bytes / divisor) as i64)
    }

    /// The bytes that must be freed before producers are accepted again.
    pub(crate) fn used_reserve(&self) -> u64 {
        self.available.load(Ordering::Relaxed).min(0).unsigned_abs()
    }

    /// Subtracts written bytes from the estimate.
    pub(crate) fn consume(&self, bytes: usize) {
        self.available.fetch_sub(bytes as i64, Ordering::Relaxed);
    }

    /// Returns the free bytes above the reserve, and the size of the reserve.
    pub(crate) fn free_and_reserve(&self) -> (i64, u64) {
        (self.available.load(Ordering::Relaxed).max(0), self.reserve_bytes)
    }

    /// Refreshes the estimate from the filesystem.
    pub(crate) fn measure(&self) {
        let (disk, data_dir) = (&self.dir.disk, &self.dir.path);
        let free = match disk.free_bytes(data_dir) {
            Ok(free) => free,
            Err(error) => {
                if let Some(repeated) = self.context.rate_limit_log("measuring disk space", &error) {
                    tracing::warn!(%error, repeated, "cannot determine the free disk space");
                }
                return;
            }
        };
        let reserve = self.reserve_bytes;
        let left = i64::try_from(free).unwrap_or(i64::MAX) - reserve as i64 - self.dir.ring.committed_space() as i64;
        // Without a reserve, rely on the filesystem's out-of-space errors.
        self.available
            .store(if reserve == 0 { i64::MAX } else { left }, Ordering::Relaxed);
        let is_full = self.is_full();
        if self.logged_full.swap(is_full, Ordering::Relaxed) == is_full {
            return;
        }
        if is_full {
            tracing::error!(
                path = %data_dir.display(), free, reserve,
                "the disk is full except for the reserve; produce requests are rejected until space is freed"
            );
        } else {
            tracing::info!(free, "disk space is available again");
        }
    }

    /// Measures the free space, and returns whether `bytes` fit without using the reserve.
    pub(crate) fn can_fit(&self, bytes: u64) -> bool {
        self.measure();
        self.available.load(Ordering::Relaxed) > i64::try_from(bytes).unwrap_or(i64::MAX - 1)
    }
}
