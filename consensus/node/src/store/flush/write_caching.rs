//! Tracks data that partitions with `write.caching` have written and that has not been sent to the disk yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::store::partition::Partition;

/// The flush deadlines of partitions with write caching.
pub(super) struct CachedWrites {
    planned: Mutex<Vec<(u64, Arc<Partition>)>>,
    /// Bytes written since the last flush of all caching partitions.
    bytes: AtomicU64,
    /// `write.caching.flush.bytes`.
    max_bytes: u64,
}

impl CachedWrites {
    pub(super) fn new(max_bytes: u64) -> Self {
        CachedWrites {
            planned: Mutex::default(),
            bytes: AtomicU64::new(0),
            max_bytes,
        }
    }

    /// Schedules a flush by `due_ms`, unless one is already scheduled.
    pub(super) fn schedule(&self, partition: &Arc<Partition>, due_ms: u64) {
        if !partition.flush_scheduled.swap(true, Ordering::AcqRel) {
            self.planned.lock().push((due_ms, partition.clone()));
        }
    }

    /// Counts written bytes. Returns whether the limit is reached and all partitions should be flushed.
    pub(super) fn add_bytes(&self, bytes: usize) -> bool {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed) >= self.max_bytes
    }

    /// Takes the partitions whose flush deadline has passed.
    pub(super) fn take_due(&self, now_ms: u64) -> Vec<Arc<Partition>> {
        let mut planned = self.planned.lock();
        let due = planned.extract_if(.., |(at, _)| *at <= now_ms);
        let due: Vec<_> = due.map(|(_, partition)| partition).collect();
        drop(planned);
        for partition in &due {
            partition.flush_scheduled.store(false, Ordering::Release);
        }
        due
    }

    /// Takes all scheduled partitions, and resets the byte count.
    pub(super) fn take_all(&self) -> Vec<Arc<Partition>> {
        self.bytes.store(0, Ordering::Relaxed);
        self.take_due(u64::MAX)
    }
}
