//! Shared by retention and the cleaner: only one of them removes or replaces segments at a time, and both use one clock.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::base::clock::jump_detection::SettledClock;
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;

/// The locks and the clock for removing or replacing segments.
pub(crate) struct SegmentChanges {
    context: Arc<NodeContext>,
    /// One lock per log directory.
    locks: Vec<Mutex<()>>,
    expiry_clock: Mutex<SettledClock>,
    /// How long a forward clock jump must persist before it takes effect.
    jump_delay_ms: u64,
}

impl SegmentChanges {
    pub(crate) fn new(context: Arc<NodeContext>, jump_delay_ms: u64) -> Self {
        SegmentChanges {
            locks: context.dirs.all().iter().map(|_| Mutex::new(())).collect(),
            context,
            expiry_clock: Mutex::default(),
            jump_delay_ms,
        }
    }

    /// Serializes segment removal and replacement in a directory, since each depends on the other's result. Acquire
    /// before any replica lock.
    pub(crate) fn lock(&self, dir: &LogDir) -> MutexGuard<'_, ()> {
        self.locks[dir.index].lock()
    }

    pub(crate) fn try_lock(&self, dir: &LogDir) -> Option<MutexGuard<'_, ()>> {
        self.locks[dir.index].try_lock()
    }

    /// The time by which records expire and are compacted: see [`SettledClock`]. `None` until the cluster agrees on a time.
    pub(crate) fn expiry_clock_ms(&self) -> Option<i64> {
        let (wall, monotonic) = (self.context.clock.agreed_wall_ms()?, self.context.clock.monotonic_ms());
        Some(self.expiry_clock.lock().wall_ms(wall, monotonic, self.jump_delay_ms))
    }

    /// Like `expiry_clock_ms`, but falls back to the unconfirmed time. Only for decisions that cannot lose records.
    pub(crate) fn stable_wall_ms(&self) -> i64 {
        self.expiry_clock_ms().unwrap_or_else(|| self.context.clock.wall_ms())
    }
}
