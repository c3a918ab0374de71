//! A clock controlled by the simulation.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use node::Clock;

/// The start time of every run, in Unix milliseconds.
const START_MS: i64 = 1_700_000_000_000;

/// A node's wall clock and monotonic clock, advanced manually.
#[derive(Debug)]
pub(crate) struct SimulatedClock {
    wall_ms: AtomicI64,
    monotonic_ms: AtomicU64,
    /// How far the wall clock is behind; negative if it is ahead.
    behind_ms: AtomicI64,
}

impl SimulatedClock {
    pub(crate) fn new() -> Self {
        SimulatedClock {
            wall_ms: AtomicI64::new(START_MS),
            monotonic_ms: AtomicU64::new(1_000),
            behind_ms: AtomicI64::new(0),
        }
    }

    pub(crate) fn advance(&self, ms: u64) {
        self.wall_ms.fetch_add(ms as i64, Ordering::Relaxed);
        self.monotonic_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Sets the wall clock back.
    pub(crate) fn set_back(&self, ms: u64) {
        self.wall_ms.fetch_sub(ms as i64, Ordering::Relaxed);
        self.behind_ms.fetch_add(ms as i64, Ordering::Relaxed);
    }

    pub(crate) fn set_ahead(&self, ms: i64) {
        self.wall_ms.fetch_add(ms, Ordering::Relaxed);
        self.behind_ms.fetch_sub(ms, Ordering::Relaxed);
    }

    /// The wall time without any injected skew.
    pub(crate) fn true_wall_ms(&self) -> i64 {
        self.wall_ms() + self.behind_ms.load(Ordering::Relaxed)
    }

    /// Resets the wall clock to the true time.
    pub(crate) fn clear_skew(&self) {
        let behind = self.behind_ms.swap(0, Ordering::Relaxed);
        self.wall_ms.fetch_add(behind, Ordering::Relaxed);
    }
}

impl Clock for SimulatedClock {
    fn wall_ms(&self) -> i64 {
        self.wall_ms.load(Ordering::Relaxed)
    }

    fn monotonic_ms(&self) -> u64 {
        self.monotonic_ms.load(Ordering::Relaxed)
    }
}
