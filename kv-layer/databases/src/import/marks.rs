//! From where a column is read at each poll. Pure.
//!
//! A row gets its value in the column before it is committed, so it can appear behind rows with higher ones. But who has a value up to a
//! mark had it when that mark was seen, and commits within the overlap. So polls go on from a mark only once one of them has begun that
//! long after it was seen. This asks nothing of the database's clock, and holds for counters as for times.
//!
//! What was under way at the first poll lies before all marks: for that, all rows are read once more when the first overlap is over.

use std::collections::VecDeque;
use std::time::Duration;

use crate::value::Cell;

/// So long a column of whole seconds goes on giving the same value.
const RESOLUTION: Duration = Duration::from_secs(1);

/// The highest value that a column had.
#[derive(Debug, Clone, PartialEq)]
pub struct Mark(pub(crate) Cell);

/// Which rows a poll reads.
#[derive(Debug, Clone, PartialEq)]
pub enum Reach {
    /// All of them.
    All,
    /// Those with this mark, or a higher one.
    From(Mark),
    /// Those with a higher one.
    After(Mark),
}

/// The marks of past polls. Times are counted from any beginning.
#[derive(Debug)]
pub struct Marks {
    overlap: Duration,
    /// Up to here all rows were seen.
    settled: Option<Mark>,
    /// The newer ones, each with when it was seen first: one for each poll of an overlap, at most.
    recent: VecDeque<(Duration, Mark)>,
}

impl Marks {
    /// For a table whose transactions take so long at most.
    pub fn new(overlap: Duration) -> Self {
        Marks {
            overlap: overlap.saturating_add(RESOLUTION),
            settled: None,
            recent: VecDeque::new(),
        }
    }

    /// What a poll reads that begins now.
    pub fn reach(&self, now: Duration) -> Reach {
        match (&self.settled, self.recent.front()) {
            (Some(settled), _) => Reach::After(settled.clone()),
            (None, Some((seen, first))) if now.saturating_sub(*seen) < self.overlap => Reach::From(first.clone()),
            (None, _) => Reach::All,
        }
    }

    /// The rows of the poll that began then are written. It had seen this mark by that time.
    pub fn polled(&mut self, begun: Duration, seen: Duration, mark: Option<Mark>) {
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
