//! Isolation levels: the offset up to which a reader sees records.

use storage::log::{LogPosition, LogReader, Watermarks};

/// A consumer's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Reads up to the high watermark.
    Uncommitted,
    /// Reads up to the last stable offset.
    Committed,
}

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
