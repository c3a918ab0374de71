//! Health checks of a log directory. One that fails or times out is offline until a restart.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use storage::disk::is_out_of_descriptors;

use super::{Dirs, LOG_TARGET, LogDir, Space};
use crate::base::log;
use crate::data_dir::META;
use crate::data_dir::partition_dir::count_strays;
use crate::data_dir::roster::{text_of, value_of};
use crate::store::partition::HostedPartitions;

/// A directory that has kept somebody waiting for so long gets no new partitions meanwhile.
pub(crate) const STALLED_MS: u64 = 2_000;
/// Why a directory that [is blocked](LogDir::is_blocked) refuses requests.
pub(crate) const NOT_RESPONDING: &str = "its disk is not responding";

/// What waits for a disk, and for how long. The time is counted by who watches: a process that was paused has waited for nothing.
#[derive(Default)]
pub(super) struct PendingIo {
    next: AtomicU64,
    waited_ms: Mutex<Vec<(u64, u64)>>,
}

impl LogDir {
    /// Does something that the disk has to answer in time.
    pub(crate) fn watched<T>(&self, act: impl FnOnce() -> T) -> T {
        if self.is_first() {
            return act();
        }
        let number = self.pending_io.next.fetch_add(1, Ordering::Relaxed);
        self.pending_io.waited_ms.lock().push((number, 0));
        let done = act();
        self.pending_io.waited_ms.lock().retain(|(it, _)| *it != number);
        done
    }

    /// Lets time pass; how long the oldest has waited.
    fn waited_ms(&self, passed_ms: u64) -> u64 {
        let mut all = self.pending_io.waited_ms.lock();
        all.iter_mut().for_each(|(_, ms)| *ms += passed_ms);
        all.first().map_or(0, |(_, ms)| *ms)
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_blocked() || self.waited_ms(0) >= STALLED_MS
    }

    /// Whether a thread has held the lock of one of its partitions for seconds, as in a write to a hung disk. A slow sync is not
    /// enough. A standalone broker with one directory does not detect this.
    #[inline]
    pub fn is_blocked(&self) -> bool {
        self.is_blocked.load(Ordering::Relaxed)
    }

    /// How its filesystem stands. Only the first directory's disk is asked; of the others it is what was seen a moment ago.
    pub fn space(&self) -> io::Result<Space> {
        match self.why_offline() {
            Some(reason) => Err(io::Error::other(reason)),
            None if self.is_first() => self.measure(),
            None => Ok(*self.seen.lock()),
        }
    }

    /// Bytes that are free, and all; likewise.
    pub fn free_and_total(&self) -> io::Result<(u64, u64)> {
        match self.is_first() {
            true => Ok((self.disk.free_bytes(&self.path)?, self.disk.total_bytes(&self.path)?)),
            false => self.space().map(|it| (it.free, it.total)),
        }
    }

    fn measure(&self) -> io::Result<Space> {
        Ok(Space {
            total: self.disk.total_bytes(&self.path)?,
            free: self.disk.free_bytes(&self.path)?,
            strays: count_strays(&*self.disk, &self.path)?,
        })
    }

    /// Asks a directory beyond the first whether it is there and takes changes. It writes nothing.
    pub(crate) fn probe(&self) {
        let ask = || {
            let meta = text_of(&*self.disk, &self.path.join(META))?.unwrap_or_default();
            if value_of(&meta, "dir.id") != Some(&self.id.to_string()) {
                return Err(io::Error::other(format!(
                    "its {META} is missing or belongs to another directory"
                )));
            }
            self.disk.sync_dir(&self.path)?;
            self.measure()
        };
        match self.watched(ask) {
            Ok(space) => *self.seen.lock() = space,
            // That says nothing of the disk.
            Err(error) if is_out_of_descriptors(&error) || error.kind() == io::ErrorKind::OutOfMemory => {}
            Err(error) => self.fail(&error),
        }
    }
}

impl Dirs {
    /// Updates [`LogDir::is_blocked`], `passed_ms` after the last time. It waits for no disk.
    pub(crate) fn watch_locks(&self, passed_ms: u64, hosted: &HostedPartitions) {
        let mut blocked = vec![false; self.all().len()];
        hosted.each(|partition| blocked[partition.dir().place] |= partition.sample_lock(passed_ms));
        for (dir, is_blocked) in self.all().iter().zip(blocked) {
            let was_blocked = dir.is_blocked.swap(is_blocked, Ordering::Relaxed);
            if is_blocked && !was_blocked {
                log::warn!(dir = %dir.path.display(), "a log directory is not responding; rejecting requests for its partitions");
            } else if was_blocked && !is_blocked && !dir.is_offline() {
                log::info!(dir = %dir.path.display(), "the log directory is responding again");
            }
        }
    }

    /// So much time has passed: takes directories offline that do not answer, and tells who waits for the partitions of all that are.
    /// It waits for no disk.
    pub(crate) fn watch(&self, passed_ms: u64, hosted: &HostedPartitions) {
        for dir in self.online().skip(1) {
            if dir.waited_ms(passed_ms) > self.timeout_ms {
                let ms = self.timeout_ms;
                dir.fail(&format!(
                    "its disk has not responded for {ms} ms (log.dir.failure.timeout.ms)"
                ));
            }
        }
        if self.all().iter().any(|dir| dir.is_offline()) {
            hosted.each(|partition| partition.follow_dir());
        }
    }
}
