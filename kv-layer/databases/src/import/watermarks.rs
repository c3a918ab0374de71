//! Decides from which value of the change column each poll reads.
//!
//! A row gets its value before it commits, so it can appear after rows with higher values. But a transaction with a value up to a
//! watermark already had it when that watermark was observed, and commits within the overlap. So polls advance past a watermark only after
//! one has started that long after the observation. This does not rely on the database's clock, and works for counters and timestamps.
//!
//! Transactions in progress at the first poll precede all watermarks, so all rows are read once more after the first overlap.

use std::collections::VecDeque;
use std::time::Duration;

use crate::value::Cell;

/// Added to the overlap, because a column with whole-second precision repeats a value for this long.
const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(1);

/// The highest value that the change column had.
#[derive(Debug, Clone, PartialEq)]
pub struct Watermark(pub(crate) Cell);

/// The rows that a poll reads.
#[derive(Debug, Clone, PartialEq)]
pub enum PollRange {
    /// All rows.
    All,
    /// Rows at or above the watermark.
    From(Watermark),
    /// Rows above the watermark.
    After(Watermark),
}

/// The watermarks of past polls. Times are relative to an arbitrary origin.
#[derive(Debug)]
pub struct Watermarks {
    overlap: Duration,
    /// All rows up to this watermark have been read.
    confirmed: Option<Watermark>,
    /// Newer watermarks with the time they were first seen; at most one per poll within the overlap.
    recent: VecDeque<(Duration, Watermark)>,
}

impl Watermarks {
    /// `overlap` is the maximum duration of a transaction on the table.
    pub fn new(overlap: Duration) -> Self {
        Watermarks {
            overlap: overlap.saturating_add(TIMESTAMP_RESOLUTION),
            confirmed: None,
            recent: VecDeque::new(),
        }
    }

    /// Returns the range for a poll that starts at `now`.
    pub fn reach(&self, now: Duration) -> PollRange {
        match (&self.confirmed, self.recent.front()) {
            (Some(settled), _) => PollRange::After(settled.clone()),
            (None, Some((seen, first))) if now.saturating_sub(*seen) < self.overlap => PollRange::From(first.clone()),
            (None, _) => PollRange::All,
        }
    }

    /// Call after a poll's rows are written. `begun` is when the poll started, and `seen` is a time by which it had
    /// read the watermark `mark`.
    pub fn polled(&mut self, begun: Duration, seen: Duration, mark: Option<Watermark>) {
        let overlap = self.overlap;
        while let Some((_, old)) = self
            .recent
            .pop_front_if(|(seen, _)| begun.saturating_sub(*seen) >= overlap)
        {
            self.confirmed = Some(old);
        }
        let newest = self.recent.back().map(|(_, mark)| mark).or(self.confirmed.as_ref());
        if let Some(mark) = mark.filter(|mark| Some(mark) != newest) {
            self.recent.push_back((seen, mark));
        }
    }
}
