//! Tracks data that partitions with `write.caching` have written and that has not been sent to the disk yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::store::partition::Partition;

/// The flushes that are planned.
pub(super) struct Cached {
    planned: Mutex<Vec<(u64, Arc<Partition>)>>,
    /// Bytes written since all were last sent to the flusher.
    bytes: AtomicU64,
    /// `write.caching.flush.bytes`.
    max_bytes: u64,
}

impl Cached {
    pub(super) fn new(max_bytes: u64) -> Self {
        Cached {
            planned: Mutex::default(),
            bytes: AtomicU64::new(0),
            max_bytes,
        }
    }

    /// A partition is to be flushed by then, unless that is planned.
    pub(super) fn plan(&self, partition: &Arc<Partition>, due_ms: u64) {
        if !partition.flush_planned.swap(true, Ordering::AcqRel) {
            self.planned.lock().push((due_ms, partition.clone()));
        }
    }

    /// Counts what was written. Whether it is time to flush all.
    pub(super) fn count(&self, bytes: usize) -> bool {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed) >= self.max_bytes
    }

    /// The partitions whose time has come.
    pub(super) fn take_due(&self, now_ms: u64) -> Vec<Arc<Partition>> {
        let mut planned = self.planned.lock();
        let due = planned.extract_if(.., |(at, _)| *at <= now_ms);
        let due: Vec<_> = due.map(|(_, partition)| partition).collect();
        drop(planned);
        for partition in &due {
            partition.flush_planned.store(false, Ordering::Release);
        }
        due
    }

    /// All of them: nothing is left to count.
    pub(super) fn take_all(&self) -> Vec<Arc<Partition>> {
        self.bytes.store(0, Ordering::Relaxed);
        self.take_due(u64::MAX)
    }
}
