//! Progress of the background work that brings a unique constraint into force.

use parking_lot::Mutex;
use tokio::sync::watch;

use super::UniqueState;

/// The state of the task that brings a constraint into force.
#[derive(Default)]
pub(crate) struct BuildState {
    pub(crate) is_busy: bool,
    /// When it may be tried again, by the monotonic clock.
    pub(crate) not_before: u64,
    /// Values that rows were found to share.
    pub(crate) shared: Vec<Vec<u8>>,
}

impl BuildState {
    /// It may be tried at once.
    pub(super) fn begin_anew(&mut self) {
        self.not_before = 0;
        self.shared.clear();
    }
}

/// The state of one constraint's scan for duplicates across partitions.
pub(crate) struct DuplicateScan {
    pub(crate) state: watch::Sender<UniqueState>,
    pub(crate) turn: Mutex<BuildState>,
}

impl DuplicateScan {
    pub(super) fn new() -> Self {
        DuplicateScan {
            state: watch::Sender::new(UniqueState::Checked),
            turn: Mutex::default(),
        }
    }

    /// Others have led meanwhile.
    pub(super) fn begin_anew(&self) {
        let mut turn = self.turn.lock();
        turn.not_before = 0;
        self.state.send_replace(UniqueState::Checked);
    }

    /// Its index is gone: nobody has to wait for it any more.
    pub(crate) fn end(&self) {
        self.state
            .send_replace(UniqueState::Failed("the index was dropped".into()));
    }
}
