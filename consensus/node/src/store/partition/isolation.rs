//! Isolation levels: the offset up to which a reader sees records.

use storage::log::{LogPosition, LogReader, Watermarks};
use weir_settings::Isolation;

/// A consistent snapshot of a log's read limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Visible {
    /// The high watermark.
    pub committed: LogPosition,
    /// The last stable offset: no transaction below is open.
    pub stable: LogPosition,
}

impl Visible {
    pub fn of(reader: &LogReader) -> Self {
        let Watermarks { committed, stable } = reader.watermarks();
        Visible { committed, stable }
    }

    /// The read limit for an isolation level.
    pub fn end(self, isolation: Isolation) -> LogPosition {
        match isolation {
            Isolation::Uncommitted => self.committed,
            Isolation::Committed => self.stable,
        }
    }
}
