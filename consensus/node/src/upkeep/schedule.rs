//! When it is time for what is done now and then, on the monotonic clock.

use std::sync::atomic::{AtomicU64, Ordering};

/// Raft's clock ticks this often; and so often the members of the metadata's group are seen to.
pub(crate) const TICK_MS: u64 = 100;
/// Progress is noted in the journal this often.
const MARKS_MS: u64 = 200;
/// How often the rarer things are looked at.
const SLOW_MS: u64 = 1_000;
/// All that a node leads is told anew this often: another one may have forgotten it for a disk that was replaced long ago.
const LEADS_MS: u64 = 5_000;
/// How often what is idle is let go of.
const IDLE_MS: u64 = 30_000;

/// Something that comes round.
pub(crate) struct Turn {
    next_ms: AtomicU64,
    interval_ms: u64,
}

impl Turn {
    fn every(interval_ms: u64) -> Self {
        Turn {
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
    pub(crate) ticks: Turn,
    pub(crate) members: Turn,
    pub(crate) marks: Turn,
    pub(crate) slow: Turn,
    pub(crate) leads: Turn,
    pub(crate) idle: Turn,
    pub(crate) retention: Turn,
}

impl Schedule {
    /// Another one with the same intervals.
    pub(crate) fn like(&self) -> Self {
        Schedule::new(self.retention.interval_ms)
    }

    /// `retention_ms`: `log.retention.check.interval.ms`.
    pub(crate) fn new(retention_ms: u64) -> Self {
        Schedule {
            ticks: Turn::every(TICK_MS),
            members: Turn::every(TICK_MS),
            marks: Turn::every(MARKS_MS),
            slow: Turn::every(SLOW_MS),
            leads: Turn::every(LEADS_MS),
            idle: Turn::every(IDLE_MS),
            retention: Turn::every(retention_ms),
        }
    }
}
