//! A marker file for batches lost to a failed sync. It covers the time between their truncation and the journal's
//! record of the loss.
//!
//! Truncation destroys the evidence, so the marker is created first. It is named after the journal's current term and
//! is valid only in that term, because the journal write that records the loss also starts the next term. It needs no
//! fsync, since recovery after a power loss assumes data loss anyway. The next recovery removes it.

use super::super::error::LogError;
use super::super::files::FAILED_SYNC;
use super::super::segment::create_or_truncate;
use super::Recovery;
use crate::planted::Bug;

impl Recovery<'_> {
    /// Call before truncating the lost batches.
    pub(super) fn mark_failed_sync(&self) -> Result<(), LogError> {
        if let Some(term) = self.write_caching_term()
            && !Bug::FailedSyncCutUnmarked.is_planted()
        {
            let path = self.files.path(term, FAILED_SYNC);
            create_or_truncate(&*self.files.disk, &path).map_err(|error| LogError::io("create", path, error))?;
        }
        Ok(())
    }

    /// Returns whether the marker for `term` is still valid, and removes it if not.
    pub(super) fn check_failed_sync(&self, term: i64) -> Result<bool, LogError> {
        if self.write_caching_term() == Some(term) {
            return Ok(true);
        }
        self.files.remove(&self.files.path(term, FAILED_SYNC))?;
        Ok(false)
    }

    /// The journal's term, if this replica may have acknowledged batches before their sync.
    fn write_caching_term(&self) -> Option<i64> {
        let is_caching = self.group.caching.is_some_and(|caching| caching.is_on);
        is_caching.then_some(self.group.hard_state.term.cast_signed())
    }
}
