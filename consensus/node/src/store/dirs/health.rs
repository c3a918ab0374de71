//! Health checks of a log directory. One that fails or times out is offline until a restart.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use storage::disk::is_out_of_descriptors;

use super::{Dirs, LogDir, Space};
use crate::data_dir::META;
use crate::data_dir::partition_dir::count_strays;
use crate::data_dir::roster::{property_value, read_text};
use crate::store::partition::HostedPartitions;

/// A directory whose I/O has been pending this long gets no new partitions until it responds.
pub(crate) const STALL_THRESHOLD_MS: u64 = 2_000;
/// Why a directory that [is blocked](LogDir::is_blocked) refuses requests.
pub(crate) const NOT_RESPONDING: &str = "its disk is not responding";

/// Pending I/O operations and their ages. The watcher thread counts the time, so that a paused process does not look
/// like a stalled disk.
#[derive(Default)]
pub(super) struct PendingIo {
    next: AtomicU64,
    waited_ms: Mutex<Vec<(u64, u64)>>,
}

impl LogDir {
    /// Runs an I/O operation that is subject to the directory's failure timeout.
    pub(crate) fn track_io<T>(&self, operation: impl FnOnce() -> T) -> T {
        if self.is_first() {
            return operation();
        }
        let number = self.pending_io.next.fetch_add(1, Ordering::Relaxed);
        self.pending_io.waited_ms.lock().push((number, 0));
        let result = operation();
        self.pending_io.waited_ms.lock().retain(|(it, _)| *it != number);
        result
    }

    /// Ages the pending operations by `elapsed_ms`, and returns the age of the oldest.
    fn age_pending_io(&self, elapsed_ms: u64) -> u64 {
        let mut all = self.pending_io.waited_ms.lock();
        all.iter_mut().for_each(|(_, ms)| *ms += elapsed_ms);
        all.first().map_or(0, |(_, ms)| *ms)
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_blocked() || self.age_pending_io(0) >= STALL_THRESHOLD_MS
    }

    /// Whether a thread has held the lock of one of its partitions for seconds, as in a write to a hung disk. A slow sync is not
    /// enough. A standalone broker with one directory does not detect this.
    #[inline]
    pub fn is_blocked(&self) -> bool {
        self.is_blocked.load(Ordering::Relaxed)
    }

    /// The filesystem's usage. Measured now for the first directory; the others return the result of their last probe.
    pub fn space(&self) -> io::Result<Space> {
        match self.offline_reason() {
            Some(reason) => Err(io::Error::other(reason)),
            None if self.is_first() => self.measure_space(),
            None => Ok(*self.last_space.lock()),
        }
    }

    /// Free and total bytes, cached as in [`LogDir::space`].
    pub fn free_and_total(&self) -> io::Result<(u64, u64)> {
        match self.is_first() {
            true => Ok((self.disk.free_bytes(&self.path)?, self.disk.total_bytes(&self.path)?)),
            false => self.space().map(|it| (it.free, it.total)),
        }
    }

    fn measure_space(&self) -> io::Result<Space> {
        Ok(Space {
            total: self.disk.total_bytes(&self.path)?,
            free: self.disk.free_bytes(&self.path)?,
            strays: count_strays(&*self.disk, &self.path)?,
        })
    }

    /// Checks that a secondary directory is present and writable, without writing data.
    pub(crate) fn probe(&self) {
        let check = || {
            let meta = read_text(&*self.disk, &self.path.join(META))?.unwrap_or_default();
            if property_value(&meta, "dir.id") != Some(&self.id.to_string()) {
                return Err(io::Error::other(format!(
                    "its {META} is missing or belongs to another directory"
                )));
            }
            self.disk.sync_dir(&self.path)?;
            self.measure_space()
        };
        match self.track_io(check) {
            Ok(space) => *self.last_space.lock() = space,
            // These errors do not indicate a disk failure.
            Err(error) if is_out_of_descriptors(&error) || error.kind() == io::ErrorKind::OutOfMemory => {}
            Err(error) => self.mark_offline(&error),
        }
    }
}

impl Dirs {
    /// Updates [`LogDir::is_blocked`], `elapsed_ms` after the previous call. Never blocks on disk I/O.
    pub(crate) fn detect_stuck_locks(&self, elapsed_ms: u64, hosted: &HostedPartitions) {
        let mut blocked = vec![false; self.all().len()];
        hosted.for_each(|partition| blocked[partition.dir().index] |= partition.sample_lock_age(elapsed_ms));
        for (dir, is_blocked) in self.all().iter().zip(blocked) {
            let was_blocked = dir.is_blocked.swap(is_blocked, Ordering::Relaxed);
            if is_blocked && !was_blocked {
                tracing::warn!(dir = %dir.path.display(), "a log directory is not responding; rejecting requests for its partitions");
            } else if was_blocked && !is_blocked && !dir.is_offline() {
                tracing::info!(dir = %dir.path.display(), "the log directory is responding again");
            }
        }
    }

    /// Takes directories offline whose I/O has timed out, and fails the waiters of all partitions in offline
    /// directories. Never blocks on disk I/O.
    pub(crate) fn check_timeouts(&self, elapsed_ms: u64, hosted: &HostedPartitions) {
        for dir in self.online().skip(1) {
            if dir.age_pending_io(elapsed_ms) > self.timeout_ms {
                let ms = self.timeout_ms;
                dir.mark_offline(&format!(
                    "its disk has not responded for {ms} ms (log.dir.failure.timeout.ms)"
                ));
            }
        }
        if self.all().iter().any(|dir| dir.is_offline()) {
            hosted.for_each(|partition| partition.fail_if_dir_offline());
        }
    }
}
