//! The clock abstraction. The broker uses the system clock, and the simulation a virtual one.

pub(crate) mod agreement;
pub(crate) mod cluster;
pub(crate) mod jump_detection;

use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// The interval of Raft ticks, and of membership checks for the metadata Raft group.
pub(crate) const TICK_MS: u64 = 100;

/// The node's time source.
pub trait Clock: Send + Sync + 'static {
    /// Wall clock, in milliseconds since the epoch: for timestamps and deadlines.
    fn wall_ms(&self) -> i64;
    /// A clock that never goes back, in milliseconds: for timers.
    fn monotonic_ms(&self) -> u64;
    /// The wall clock for anything that deletes by time. `None` on a cluster node until a majority agrees on the time.
    fn agreed_wall_ms(&self) -> Option<i64> {
        Some(self.wall_ms())
    }
}

/// The system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        SystemClock { start: Instant::now() }
    }
}

impl Clock for SystemClock {
    fn wall_ms(&self) -> i64 {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| since.as_millis() as i64)
    }

    fn monotonic_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }
}
