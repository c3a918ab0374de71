//! The stored state of one share-partition, and how a write is merged into it.

use std::collections::BTreeMap;

/// An unknown or omitted epoch, offset or count.
pub const UNSET: i32 = -1;

/// A share-partition's epochs and progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// Set by the group coordinator at each initialization.
    pub state_epoch: i32,
    /// The epoch of the last partition leader that read the state.
    pub leader_epoch: i32,
    /// Delivery is complete below this offset; −1 until a leader chooses it.
    pub start_offset: i64,
    /// Number of records at or after the start offset whose delivery is complete.
    pub delivery_complete_count: i32,
}

/// A range of offsets with the same state and delivery count (a Kafka state batch).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// The delivery state, such as [`Span::AVAILABLE`].
    pub state: i8,
    /// The delivery count.
    pub deliveries: i16,
}

impl Span {
    /// To be delivered.
    pub const AVAILABLE: i8 = 0;
    /// Accepted by a consumer.
    pub const ACCEPTED: i8 = 2;
    /// Will not be redelivered, but its dead letter is still pending.
    pub const ARCHIVING: i8 = 3;
    /// Will not be redelivered: rejected, at the delivery limit, or not a consumable record.
    pub const ARCHIVED: i8 = 4;

    /// If two spans overlap, the one with the higher priority wins, regardless of write order.
    fn merge_priority(&self) -> (bool, i16, i8) {
        (self.state >= Span::ACCEPTED, self.deliveries, self.state)
    }
}

/// A share-partition's state, or a write to it. Offsets from the start offset on that no span covers are undelivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    pub summary: Summary,
    /// Sorted and disjoint in a stored state, but not necessarily in a write.
    pub spans: Vec<Span>,
}

impl Default for Stored {
    /// The state reported for an unknown key.
    fn default() -> Self {
        let mut stored = Stored::initialized(0, UNSET.into());
        stored.summary.leader_epoch = 0;
        stored
    }
}

impl Stored {
    /// A newly initialized state, which no leader has read.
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

    /// Returns this state merged with a write. The epochs are unchanged.
    #[must_use]
    pub fn overlaid(&self, write: &Stored) -> Self {
        let start_offset = self.summary.start_offset.max(write.summary.start_offset);
        let (stored, written) = (
            self.summary.delivery_complete_count,
            write.summary.delivery_complete_count,
        );
        // The write may be a late one. The count is relative to the start offset, and only grows while the start offset
        // is unchanged.
        let delivery_complete_count = match write.summary.start_offset {
            start if start > self.summary.start_offset => written,
            start if start == start_offset || start == i64::from(UNSET) => stored.max(written),
            _ => stored,
        };
        let summary = Summary {
            start_offset,
            delivery_complete_count,
            ..self.summary
        };
        let spans = merged_spans(self.spans.iter().chain(&write.spans), start_offset);
        Stored { summary, spans }
    }

    /// The number of offsets from `start` on that the spans exclude from redelivery.
    pub(super) fn undeliverable_from(&self, start: i64) -> i64 {
        let spans = self
            .spans
            .iter()
            .filter(|it| it.state >= Span::ACCEPTED && it.last >= start);
        spans.map(|it| it.last - it.first.max(start) + 1).sum()
    }

    /// Returns this state without the offsets from `end` on.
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

/// Merges overlapping spans from `start` on. For each offset, the highest [`Span::merge_priority`] wins.
pub(super) fn merged_spans<'a>(spans: impl Iterator<Item = &'a Span>, start: i64) -> Vec<Span> {
    let mut edges = Vec::new();
    for span in spans {
        let (first, end) = (span.first.max(start).max(0), span.last.saturating_add(1));
        if first < end {
            edges.extend([(first, span.merge_priority(), 1), (end, span.merge_priority(), -1)]);
        }
    }
    edges.sort_unstable();
    let mut open: BTreeMap<(bool, i16, i8), i32> = BTreeMap::new();
    let mut merged_spans: Vec<Span> = Vec::new();
    let mut first = 0;
    for (at, rank, step) in edges {
        if let Some((&(_, deliveries, state), _)) = open.last_key_value().filter(|_| first < at) {
            let last = at - 1;
            match merged_spans.last_mut() {
                Some(it) if (it.last + 1, it.state, it.deliveries) == (first, state, deliveries) => it.last = last,
                _ => merged_spans.push(Span {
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
    merged_spans
}
