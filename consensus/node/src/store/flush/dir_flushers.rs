//! One flusher per log directory, each with its own queue and threads. That of the first is the node's, and has the others.
//!
//! Those of one filesystem share what is known of its syncs as a whole: the kernel tells of an error once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{FlushCounters, FlushQueue, Flusher};
use crate::store::dirs::LogDir;

impl Flusher {
    /// With those of the node's other directories.
    pub(crate) fn with_further(mut self) -> Self {
        for dir in self.context.clone().dirs.all().iter().skip(1) {
            let mut lane = Flusher::new(
                self.context.clone(),
                self.hosted.clone(),
                Arc::default(),
                Arc::default(),
                u64::MAX,
            );
            let is_beside = |it: &&Flusher| Arc::ptr_eq(&it.dir.disk, &dir.disk);
            if let Some(beside) = self.lanes().find(is_beside) {
                (lane.counters, lane.whole_sync) = (beside.counters.clone(), beside.whole_sync.clone());
            }
            lane.dir = dir.clone();
            self.further.push(lane);
        }
        if !self.further.is_empty() {
            FlushQueue::join(&self.lanes().map(|lane| lane.queue.clone()).collect::<Vec<_>>());
        }
        self
    }

    /// That of a directory.
    pub(crate) fn of(&self, dir: &LogDir) -> &Flusher {
        match dir.place == self.dir.place {
            true => self,
            false => &self.further[dir.place - 1],
        }
    }

    /// This one, and those that it has.
    pub(crate) fn lanes(&self) -> impl Iterator<Item = &Flusher> {
        std::iter::once(self).chain(&self.further)
    }

    /// Whether threads of its own do its passes.
    pub(crate) fn has_threads(&self) -> bool {
        self.syncing.get().is_some()
    }

    /// A count of what all have done so far.
    pub fn count(&self, counter: impl Fn(&FlushCounters) -> &AtomicU64) -> u64 {
        let mut all: Vec<_> = self.lanes().map(|lane| &lane.counters).collect();
        all.sort_by_key(|counters| Arc::as_ptr(counters));
        all.dedup_by_key(|counters| Arc::as_ptr(counters));
        all.into_iter().map(|it| counter(it).load(Ordering::Relaxed)).sum()
    }

    /// How many syncs of each one's filesystem have failed, for [`Flusher::doubt_all_names_after`].
    pub(crate) fn all_filesystem_failures(&self) -> Vec<u64> {
        self.lanes().map(Flusher::filesystem_failures).collect()
    }

    /// [`Flusher::doubt_names_after`] for each.
    pub(crate) fn doubt_all_names_after(&self, failures_before: &[u64]) {
        for (lane, before) in self.lanes().zip(failures_before) {
            lane.doubt_names_after(*before);
        }
    }
}
