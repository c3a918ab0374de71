//! Moves the log start offset by request (DeleteRecords).
//!
//! Two steps ensure that a crash cannot undo an acknowledged deletion: [`Log::plan_start`] validates the offset for the
//! journal, and once that record is durable, [`Log::advance_start`] hides the records. The next retention run deletes
//! the segments below. The start never passes the synced end, so it cannot exceed the log end after a crash.

use super::{Log, LogError};

impl Log {
    /// Returns whether `offset` advances the log start and must be journaled. Fails if it exceeds the high watermark.
    pub fn plan_start(&self, offset: i64) -> Result<bool, LogError> {
        self.check_poison()?;
        let end = self.reader.high_watermark().offset;
        if !(0..=end).contains(&offset) {
            let start = self.reader.start_offset();
            return Err(LogError::OutOfRange { offset, start, end });
        }
        Ok(offset > self.journaled_start.max(self.reader.start_offset()))
    }

    /// Records that this log start offset was appended to the journal, though perhaps not synced yet.
    pub fn note_start(&mut self, offset: i64) {
        self.journaled_start = offset;
    }

    /// Advances and returns the log start offset. The journal record must already be durable.
    pub fn advance_start(&mut self, offset: i64) -> i64 {
        let start = self.reader.start_offset().max(offset);
        assert!(
            start <= self.reader.high_watermark().offset.max(self.reader.start_offset()),
            "the log start offset passed the high watermark"
        );
        self.store_start_offset(start);
        self.epochs_changed = true;
        start
    }

    /// Restores the journaled log start offset during recovery. It must not exceed the log end.
    pub(super) fn restore_start(&mut self, offset: i64) {
        self.journaled_start = offset;
        self.store_start_offset(offset.max(self.reader.start_offset()));
    }

    /// How many segments lie wholly below the log start offset; never the active one.
    pub(super) fn count_segments_below_start(&self) -> usize {
        let segments = self.reader.segments.load();
        let start = self.reader.start_offset();
        let is_below = |pair: &&[std::sync::Arc<super::Segment>]| pair[1].base_offset() <= start;
        segments.windows(2).take_while(is_below).count()
    }
}
