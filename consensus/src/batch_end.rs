//! Identifies an appended batch, so that its writer can wait for the commit.

use storage::log::LogReader;
use storage::planted::Bug;

/// A batch's end offset and leader epoch. After a leader change, a different batch may have the same offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchEnd {
    /// The offset after its last record.
    pub offset: i64,
    pub epoch: i32,
}

/// The commit status of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitStatus {
    /// Not committed yet.
    Open,
    Committed,
    /// Another leader's batch was committed at these offsets.
    Overwritten,
}

impl BatchEnd {
    /// Returns the batch's commit status in the log of `reader`.
    pub fn commit_status(self, reader: &LogReader) -> CommitStatus {
        if reader.high_watermark().offset < self.offset {
            return CommitStatus::Open;
        }
        // An offset without an epoch was deleted by retention, so it was committed.
        let epoch = reader.epoch_of(self.offset - 1);
        match epoch.is_none_or(|epoch| epoch == self.epoch) || Bug::WaiterByOffset.is_planted() {
            true => CommitStatus::Committed,
            false => CommitStatus::Overwritten,
        }
    }
}
