//! Progress of the background work that activates a unique constraint.

use parking_lot::Mutex;
use tokio::sync::watch;

use super::UniqueState;

/// The state of the task that activates a constraint.
#[derive(Default)]
pub(crate) struct BuildState {
    pub(crate) is_busy: bool,
    /// The earliest time for a retry, by the monotonic clock.
    pub(crate) not_before: u64,
    /// The duplicate values that the last attempt found.
    pub(crate) duplicates: Vec<Vec<u8>>,
}

impl BuildState {
    /// Allows an immediate retry.
    pub(super) fn reset(&mut self) {
        self.not_before = 0;
        self.duplicates.clear();
    }
}

/// The state of one constraint's scan for duplicates across partitions.
pub(crate) struct DuplicateScan {
    pub(crate) state: watch::Sender<UniqueState>,
    pub(crate) task: Mutex<BuildState>,
}

impl DuplicateScan {
    pub(super) fn new() -> Self {
        DuplicateScan {
            state: watch::Sender::new(UniqueState::Checked),
            task: Mutex::default(),
        }
    }

    /// Requires a new scan, after a change of leader.
    pub(super) fn reset(&self) {
        let mut task = self.task.lock();
        task.not_before = 0;
        self.state.send_replace(UniqueState::Checked);
    }
}
