//! The stored state of one share-partition, and how a write is merged into it.

use std::collections::BTreeMap;

/// An epoch, an offset or a count that is not known, or not said.
pub const UNSET: i32 = -1;

/// Where a group stands in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// Given by the group's coordinator with each initialization.
    pub state_epoch: i32,
    /// Of the last leader of the partition that has read it.
    pub leader_epoch: i32,
    /// All below it is settled; −1 where no leader has begun yet.
    pub start_offset: i64,
    /// How many records from there on are settled too.
    pub delivery_complete_count: i32,
}

/// Offsets that have the same state and were delivered equally often.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The first of them.
    pub first: i64,
    /// The last.
    pub last: i64,
    /// One of the constants.
    pub state: i8,
    /// How often.
    pub deliveries: i16,
}

impl Span {
    /// To be delivered.
    pub const AVAILABLE: i8 = 0;
    /// Accepted by a consumer.
    pub const ACCEPTED: i8 = 2;
    /// Given up, and on its way to the dead letters.
    pub const ARCHIVING: i8 = 3;
    /// Given up, or no record for a consumer.
    pub const ARCHIVED: i8 = 4;

    /// Of two that cover an offset the greater counts, whichever came first.
    fn rank(&self) -> (bool, i16, i8) {
        (self.state >= Span::ACCEPTED, self.deliveries, self.state)
    }
}

/// A state, or a write to one. What no span covers from the start offset on has not been delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// Its epochs and its beginning.
    pub summary: Summary,
    /// In a state they are ordered, and do not overlap.
    pub spans: Vec<Span>,
}

impl Default for Stored {
    /// What is told of a key that has none.
    fn default() -> Self {
        let mut stored = Stored::initialized(0, UNSET.into());
        stored.summary.leader_epoch = 0;
        stored
    }
}

impl Stored {
    /// One that no leader has read.
    pub fn initialized(state_epoch: i32, start_offset: i64) -> Self {
        let summary = Summary {
            state_epoch,
            leader_epoch: UNSET,
            start_offset,
            delivery_complete_count: if start_offset < 0 { UNSET } else { 0 },
        };
        let spans = Vec::new();
        Stored { summary, spans }
    }

    /// This state after a write. Its epochs stay.
    #[must_use]
    pub fn overlaid(&self, write: &Stored) -> Self {
        let start_offset = self.summary.start_offset.max(write.summary.start_offset);
        let summary = Summary {
            start_offset,
            delivery_complete_count: write.summary.delivery_complete_count,
            ..self.summary
        };
        let spans = combined(self.spans.iter().chain(&write.spans), start_offset);
        Stored { summary, spans }
    }

    /// This state without what it says of the offsets from `end` on.
    #[must_use]
    pub fn truncated(&self, end: i64) -> Self {
        let below = self.spans.iter().filter(|span| span.first < end);
        let cut = |span: &Span| Span {
            last: span.last.min(end - 1),
            ..*span
        };
        let mut next = Stored {
            summary: self.summary,
            spans: below.map(cut).collect(),
        };
        next.summary.start_offset = self.summary.start_offset.min(end);
        if next != *self {
            let is_complete = |span: &&Span| matches!(span.state, Span::ACCEPTED | Span::ARCHIVED);
            let lengths = next.spans.iter().filter(is_complete).map(|it| it.last - it.first + 1);
            next.summary.delivery_complete_count = lengths.sum::<i64>().try_into().unwrap_or(i32::MAX);
        }
        next
    }
}

/// For each offset from `start` on the greatest of the spans that cover it.
pub(super) fn combined<'a>(spans: impl Iterator<Item = &'a Span>, start: i64) -> Vec<Span> {
    let mut edges = Vec::new();
    for span in spans {
        let (first, end) = (span.first.max(start).max(0), span.last.saturating_add(1));
        if first < end {
            edges.extend([(first, span.rank(), 1), (end, span.rank(), -1)]);
        }
    }
    edges.sort_unstable();
    let mut open: BTreeMap<(bool, i16, i8), i32> = BTreeMap::new();
    let mut combined: Vec<Span> = Vec::new();
    let mut first = 0;
    for (at, rank, step) in edges {
        if let Some((&(_, deliveries, state), _)) = open.last_key_value().filter(|_| first < at) {
            let last = at - 1;
            match combined.last_mut() {
                Some(it) if (it.last + 1, it.state, it.deliveries) == (first, state, deliveries) => it.last = last,
                _ => combined.push(Span {
                    first,
                    last,
                    state,
                    deliveries,
                }),
            }
        }
        first = at;
        let covering = open.entry(rank).or_default();
        *covering += step;
        if *covering == 0 {
            open.remove(&rank);
        }
    }
    combined
}
