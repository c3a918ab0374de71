//! Remembers that a failed sync lost cached batches, from before they are cut until the journal has recorded the loss.
//!
//! The cut destroys the evidence, so a marker file is created first. It is named after the journal's current term, and counts only in
//! that term: the journal write that records the loss also begins the next one. The marker needs no fsync, because a start after a
//! power cut assumes a loss anyway. The next recovery removes it.

use super::super::error::LogError;
use super::super::files::FAILED_SYNC;
use super::super::segment::create_or_empty;
use super::Recovery;
use crate::planted::Defect;

impl Recovery<'_> {
    /// To be called before the lost batches are cut.
    pub(super) fn mark_failed_sync(&self) -> Result<(), LogError> {
        let Some(term) = self
            .caching_term()
            .filter(|_| !Defect::FailedSyncCutUnmarked.is_planted())
        else {
            return Ok(());
        };
        let path = self.files.path(term, FAILED_SYNC);
        let created = create_or_empty(&*self.files.disk, &path);
        created.map(drop).map_err(|error| LogError::io("create", path, error))
    }

    /// Whether the marker of this term still counts. If not, it is removed.
    pub(super) fn check_failed_sync(&self, term: i64) -> Result<bool, LogError> {
        if self.caching_term() == Some(term) {
            return Ok(true);
        }
        self.files.remove(&self.files.path(term, FAILED_SYNC))?;
        Ok(false)
    }

    /// The journal's term, if this replica may have acknowledged batches before their sync.
    fn caching_term(&self) -> Option<i64> {
        let is_caching = self.group.caching.is_some_and(|caching| caching.is_on);
        is_caching.then_some(self.group.hard_state.term.cast_signed())
    }
}
