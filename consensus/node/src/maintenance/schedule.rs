//! When it is time for what is done now and then, on the monotonic clock.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::clock::TICK_MS;

/// Progress is noted in the journal this often.
const MARKS_MS: u64 = 200;
/// How often the rarer things are looked at.
const SLOW_MS: u64 = 1_000;
/// All that a node leads is told anew this often: another one may have forgotten it for a disk that was replaced long ago.
const LEADS_MS: u64 = 5_000;
/// How often what is idle is let go of.
const IDLE_MS: u64 = 30_000;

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

    /// The first time is an interval from now.
    pub(crate) fn begin(&self, now_ms: u64) {
        self.next_ms.store(now_ms + self.interval_ms, Ordering::Relaxed);
    }

    /// How long it is until the next time.
    pub(crate) fn due_in_ms(&self, now_ms: u64) -> u64 {
        self.next_ms.load(Ordering::Relaxed).saturating_sub(now_ms)
    }

    /// Whether its time has come; the next one is then an interval from now.
    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        let is_due = self.next_ms.load(Ordering::Relaxed) <= now_ms;
        if is_due {
            self.begin(now_ms);
        }
        is_due
    }
}

/// The turns of a node.
pub(crate) struct Schedule {
    pub(crate) ticks: Interval,
    pub(crate) members: Interval,
    pub(crate) marks: Interval,
    pub(crate) slow: Interval,
    pub(crate) leads: Interval,
    pub(crate) idle: Interval,
    pub(crate) retention: Interval,
    /// Held during a pass of housekeeping. When a broker becomes ready, its startup task may still be in one.
    pub(crate) running: parking_lot::Mutex<()>,
}

impl Schedule {
    /// Another one with the same intervals.
    pub(crate) fn like(&self) -> Self {
        Schedule::new(self.retention.interval_ms)
    }

    /// `retention_ms`: `log.retention.check.interval.ms`.
    pub(crate) fn new(retention_ms: u64) -> Self {
        Schedule {
            ticks: Interval::every(TICK_MS),
            members: Interval::every(TICK_MS),
            marks: Interval::every(MARKS_MS),
            slow: Interval::every(SLOW_MS),
            leads: Interval::every(LEADS_MS),
            idle: Interval::every(IDLE_MS),
            retention: Interval::every(retention_ms),
            running: parking_lot::Mutex::default(),
        }
    }
}
