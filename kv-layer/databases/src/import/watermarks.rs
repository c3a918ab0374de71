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

/// So long a column of whole seconds goes on giving the same value.
const RESOLUTION: Duration = Duration::from_secs(1);

/// The highest value that the change column had.
#[derive(Debug, Clone, PartialEq)]
pub struct Watermark(pub(crate) Cell);

/// The rows that a poll reads.
#[derive(Debug, Clone, PartialEq)]
pub enum PollRange {
    /// All of them.
    All,
    /// Those with this mark, or a higher one.
    From(Watermark),
    /// Those with a higher one.
    After(Watermark),
}

/// The watermarks of past polls. Times are relative to an arbitrary origin.
#[derive(Debug)]
pub struct Watermarks {
    overlap: Duration,
    /// Up to here all rows were seen.
    settled: Option<Watermark>,
    /// The newer ones, each with when it was seen first: one for each poll of an overlap, at most.
    recent: VecDeque<(Duration, Watermark)>,
}

impl Watermarks {
    /// For a table whose transactions take so long at most.
    pub fn new(overlap: Duration) -> Self {
        Watermarks {
            overlap: overlap.saturating_add(RESOLUTION),
            settled: None,
            recent: VecDeque::new(),
        }
    }

    /// What a poll reads that begins now.
    pub fn reach(&self, now: Duration) -> PollRange {
        match (&self.settled, self.recent.front()) {
            (Some(settled), _) => PollRange::After(settled.clone()),
            (None, Some((seen, first))) if now.saturating_sub(*seen) < self.overlap => PollRange::From(first.clone()),
            (None, _) => PollRange::All,
        }
    }

    /// The rows of the poll that began then are written. It had seen this mark by that time.
    pub fn polled(&mut self, begun: Duration, seen: Duration, mark: Option<Watermark>) {
        let overlap = self.overlap;
        while let Some((_, old)) = self
            .recent
            .pop_front_if(|(seen, _)| begun.saturating_sub(*seen) >= overlap)
        {
            self.settled = Some(old);
        }
        let newest = self.recent.back().map(|(_, mark)| mark).or(self.settled.as_ref());
        if let Some(mark) = mark.filter(|mark| Some(mark) != newest) {
            self.recent.push_back((seen, mark));
        }
    }
}
