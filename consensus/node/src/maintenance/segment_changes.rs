//! Shared by retention and the cleaner: only one of them removes or replaces segments at a time, and both use one clock.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::base::clock::jump_detection::SettledClock;
use crate::store::context::NodeContext;
use crate::store::dirs::LogDir;

/// Who changes segments holds this.
pub(crate) struct Segments {
    context: Arc<NodeContext>,
    /// One for each directory.
    changing: Vec<Mutex<()>>,
    records_clock: Mutex<SettledClock>,
    /// For so long a jump of the clock has to stand.
    settles_in_ms: u64,
}

impl Segments {
    pub(crate) fn new(context: Arc<NodeContext>, settles_in_ms: u64) -> Self {
        Segments {
            changing: context.dirs.all().iter().map(|_| Mutex::new(())).collect(),
            context,
            records_clock: Mutex::default(),
            settles_in_ms,
        }
    }

    /// Nobody else removes or replaces segments there: each is decided on what the other leaves. Taken before any replica.
    pub(crate) fn change(&self, dir: &LogDir) -> MutexGuard<'_, ()> {
        self.changing[dir.place].lock()
    }

    pub(crate) fn try_change(&self, dir: &LogDir) -> Option<MutexGuard<'_, ()>> {
        self.changing[dir.place].try_lock()
    }

    /// The time by which records expire and are compacted: see [`SettledClock`]. `None` until the cluster agrees on a time.
    pub(crate) fn expiry_ms(&self) -> Option<i64> {
        let (wall, monotonic) = (self.context.clock.agreed_wall_ms()?, self.context.clock.monotonic_ms());
        Some(self.records_clock.lock().wall_ms(wall, monotonic, self.settles_in_ms))
    }

    /// The same for decisions that lose no record, which need no agreement.
    pub(crate) fn settled_wall_ms(&self) -> i64 {
        self.expiry_ms().unwrap_or_else(|| self.context.clock.wall_ms())
    }

    /// From now on a jump of the clock is noticed.
    pub(crate) fn watch_clock(&self) {
        self.expiry_ms();
    }
}
