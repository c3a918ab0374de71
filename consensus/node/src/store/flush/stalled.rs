//! Keeps a partition whose lock is stalled from delaying the other partitions of a flush pass.
//!
//! Invariant: a partition that is set aside stays marked as queued, so it is in no other pass until it is returned to the queue.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::queue::{FlushQueue, Urgency};
use crate::store::partition::Partition;

/// How long a pass waits for locks, in all, before it begins without their partitions.
const PASS_START_LOCK_TIMEOUT: Duration = Duration::from_millis(50);
/// How long a pass waits for locks before it reports to the other partitions first.
pub(super) const REPORT_LOCK_TIMEOUT: Duration = Duration::from_millis(2);

/// Returns a predicate for partitions whose lock is not released within `timeout`. All calls share one deadline.
pub(super) fn stays_locked_for(timeout: Duration) -> impl FnMut(&Partition) -> bool {
    let mut deadline = None;
    move |partition| partition.stays_locked(|| *deadline.get_or_insert_with(|| Instant::now() + timeout))
}

/// The partitions that flush passes skipped because their lock was stalled.
#[derive(Default)]
pub(super) struct StalledPartitions(Mutex<Vec<Arc<Partition>>>);

impl StalledPartitions {
    /// Moves the stalled partitions out of a pass.
    pub(super) fn take_stalled(&self, partitions: &mut Vec<Arc<Partition>>) {
        let mut is_stalled = stays_locked_for(PASS_START_LOCK_TIMEOUT);
        for stalled in partitions.extract_if(.., |it| is_stalled(it)) {
            self.0.lock().push(stalled);
        }
    }

    /// Requeues the partitions whose lock is free again.
    pub(super) fn requeue_unlocked(&self, queue: &FlushQueue) {
        self.requeue(queue, |it| !it.stays_locked(|| Instant::now() + REPORT_LOCK_TIMEOUT));
    }

    pub(super) fn requeue_all(&self, queue: &FlushQueue) {
        self.requeue(queue, |_| true);
    }

    fn requeue(&self, queue: &FlushQueue, is_due: impl Fn(&Partition) -> bool) {
        let partitions = std::mem::take(&mut *self.0.lock());
        for partition in partitions {
            if is_due(&partition) {
                partition.queued.store(false, Ordering::SeqCst);
                queue.push(&partition, Urgency::Now);
            } else {
                self.0.lock().push(partition);
            }
        }
    }
}
