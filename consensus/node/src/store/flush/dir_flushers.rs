//! One flusher per log directory, each with its own queue and threads. The first directory's flusher owns the others.
//!
//! Flushers on the same filesystem share their `syncfs` state, because the kernel reports an error only once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{FlushCounters, FlushQueue, Flusher};
use crate::store::dirs::LogDir;

impl Flusher {
    /// Adds a flusher for each secondary directory.
    pub(crate) fn with_secondary_flushers(mut self) -> Self {
        for dir in self.context.clone().dirs.all().iter().skip(1) {
            let mut flusher = Flusher::new(
                self.context.clone(),
                self.hosted.clone(),
                Arc::default(),
                Arc::default(),
                u64::MAX,
            );
            let shares_disk = |it: &&Flusher| Arc::ptr_eq(&it.dir.disk, &dir.disk);
            if let Some(sibling) = self.all_flushers().find(shares_disk) {
                (flusher.counters, flusher.syncfs) = (sibling.counters.clone(), sibling.syncfs.clone());
            }
            flusher.dir = dir.clone();
            self.secondaries.push(flusher);
        }
        if !self.secondaries.is_empty() {
            FlushQueue::link_queues(
                &self
                    .all_flushers()
                    .map(|flusher| flusher.queue.clone())
                    .collect::<Vec<_>>(),
            );
        }
        self
    }

    /// The flusher of a log directory.
    pub(crate) fn for_dir(&self, dir: &LogDir) -> &Flusher {
        match dir.index == self.dir.index {
            true => self,
            false => &self.secondaries[dir.index - 1],
        }
    }

    /// This flusher and those of the secondary directories.
    pub(crate) fn all_flushers(&self) -> impl Iterator<Item = &Flusher> {
        std::iter::once(self).chain(&self.secondaries)
    }

    /// Whether background threads run this flusher's passes.
    pub(crate) fn has_threads(&self) -> bool {
        self.sync_pool.get().is_some()
    }

    /// Sums a counter over the flushers of all directories.
    pub fn count(&self, counter: impl Fn(&FlushCounters) -> &AtomicU64) -> u64 {
        let mut all: Vec<_> = self.all_flushers().map(|flusher| &flusher.counters).collect();
        all.sort_by_key(|counters| Arc::as_ptr(counters));
        all.dedup_by_key(|counters| Arc::as_ptr(counters));
        all.into_iter().map(|it| counter(it).load(Ordering::Relaxed)).sum()
    }

    /// Each flusher's count of `syncfs` failures, for [`Flusher::handle_all_syncfs_failures`].
    pub(crate) fn all_filesystem_failures(&self) -> Vec<u64> {
        self.all_flushers().map(Flusher::filesystem_failures).collect()
    }

    /// Calls [`Flusher::handle_syncfs_failures`] on each directory's flusher.
    pub(crate) fn handle_all_syncfs_failures(&self, failures_before: &[u64]) {
        for (flusher, before) in self.all_flushers().zip(failures_before) {
            flusher.handle_syncfs_failures(*before);
        }
    }
}
