//! Isolation levels: the offset up to which a reader sees records.

use storage::log::{LogPosition, LogReader, Watermarks};

/// What a reader wants to see (`isolation.level`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// All that is committed.
    Uncommitted,
    /// Of that, what lies before the first open transaction.
    Committed,
}

/// How far readers of a log see, as of one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Visible {
    /// The high watermark: what lies below is committed.
    pub committed: LogPosition,
    /// The last stable offset: no transaction below is open.
    pub stable: LogPosition,
}

impl Visible {
    /// How far readers see now.
    pub fn of(reader: &LogReader) -> Self {
        let Watermarks { committed, stable } = reader.watermarks();
        Visible { committed, stable }
    }

    /// Where a reader with this isolation has to stop.
    pub fn end(self, isolation: Isolation) -> LogPosition {
        match isolation {
            Isolation::Uncommitted => self.committed,
            Isolation::Committed => self.stable,
        }
    }
}
