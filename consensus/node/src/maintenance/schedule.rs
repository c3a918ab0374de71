//! Timers for a node's periodic tasks, on the monotonic clock.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::clock::TICK_MS;

/// How often the partitions' progress marks are written to the journal.
const RECOVERY_POINT_INTERVAL_MS: u64 = 200;
/// How often the less urgent housekeeping tasks run.
const SLOW_TASK_INTERVAL_MS: u64 = 1_000;
/// How often a node reports all its leaderships again. A peer may have discarded them on learning of an old disk
/// replacement.
const LEADER_REPORT_INTERVAL_MS: u64 = 5_000;
const IDLE_CLEANUP_INTERVAL_MS: u64 = 30_000;

/// A periodic deadline.
pub(crate) struct Interval {
    next_ms: AtomicU64,
    interval_ms: u64,
}

impl Interval {
    fn every(interval_ms: u64) -> Self {
        Interval {
            next_ms: AtomicU64::new(0),
            interval_ms,
        }
    }

    /// Sets the deadline to one interval from now.
    pub(crate) fn reset(&self, now_ms: u64) {
        self.next_ms.store(now_ms + self.interval_ms, Ordering::Relaxed);
    }

    pub(crate) fn due_in_ms(&self, now_ms: u64) -> u64 {
        self.next_ms.load(Ordering::Relaxed).saturating_sub(now_ms)
    }

    /// Returns whether the deadline has passed, and resets it if so.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        let is_due = self.next_ms.load(Ordering::Relaxed) <= now_ms;
        if is_due {
            self.reset(now_ms);
        }
        is_due
    }
}

/// The timers of a node's periodic tasks.
pub(crate) struct Schedule {
    pub(crate) ticks: Interval,
    pub(crate) members: Interval,
    pub(crate) marks: Interval,
    pub(crate) slow_tasks: Interval,
    pub(crate) leader_reports: Interval,
    pub(crate) idle: Interval,
    pub(crate) retention: Interval,
    /// Serializes housekeeping passes: when a broker becomes ready, its startup task may still be running one.
    pub(crate) running: parking_lot::Mutex<()>,
}

impl Schedule {
    /// A new schedule with the same intervals.
    pub(crate) fn fresh_copy(&self) -> Self {
        Schedule::new(self.retention.interval_ms)
    }

    /// `retention_ms`: `log.retention.check.interval.ms`.
    pub(crate) fn new(retention_ms: u64) -> Self {
        Schedule {
            ticks: Interval::every(TICK_MS),
            members: Interval::every(TICK_MS),
            marks: Interval::every(RECOVERY_POINT_INTERVAL_MS),
            slow_tasks: Interval::every(SLOW_TASK_INTERVAL_MS),
            leader_reports: Interval::every(LEADER_REPORT_INTERVAL_MS),
            idle: Interval::every(IDLE_CLEANUP_INTERVAL_MS),
            retention: Interval::every(retention_ms),
            running: parking_lot::Mutex::default(),
        }
    }
}
