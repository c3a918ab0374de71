//! One partition as a queue for one group, at its leader.
//!
//! ```text
//! Available ── acquired ──► Held ── accepted ──► Accepted
//!     ▲                      │ └── rejected, or let go after its last delivery ──► (Dying ── letter written ──►) Archived
//!     └── released, lock over, session closed
//! ```
//!
//! Invariants:
//! - The runs cover every offset from `start` to `end`, in order. All below `start` is settled; nothing from `end` on was delivered.
//! - A record has one holder at a time, and only that one settles it. What is settled is never delivered again.
//! - A change counts here at once, and is never taken back. Each has a [`Version`], and its consumer is answered when that is saved.
//! - While the coordinator cannot be told nothing is delivered: it would all come again.
//!
//! `acquire` gives records out, `acknowledge` takes them back.

mod acknowledge;
mod acquire;

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use storage::planted::{Bug, is_planted};

pub use acknowledge::{AcknowledgeType, Acknowledgement};
pub use acquire::{AcquireRequest, Acquired, Batch};

use super::Rules;
use super::state::{Span, Stored, Summary};

/// Counts the changes of a queue that are to be saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Version(u64);

/// Why a record is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A consumer said so.
    Rejected,
    /// It has had all its deliveries.
    Exhausted,
}

/// Records that wait for their dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadRecords {
    /// Which.
    pub offsets: Range<i64>,
    /// How often they were delivered.
    pub deliveries: i16,
    /// Why.
    pub cause: Cause,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Available,
    Held { member: Arc<str>, until_ms: u64 },
    Dying(Cause),
    Accepted,
    Archived,
}

/// Offsets that are alike.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    offsets: Range<i64>,
    state: State,
    deliveries: i16,
    /// The offsets with which they were first delivered. They come again in such lots.
    lot: Range<i64>,
}

impl Run {
    fn fresh(offsets: Range<i64>) -> Self {
        Run {
            offsets,
            state: State::Available,
            deliveries: 0,
            lot: 0..0,
        }
    }

    fn is_settled(&self) -> bool {
        matches!(self.state, State::Accepted | State::Archived)
    }

    fn is_fresh(&self) -> bool {
        self.state == State::Available && self.deliveries == 0
    }

    fn len(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }
}

/// See the [module](self).
#[derive(Debug, Clone)]
pub struct Queue {
    state_epoch: i32,
    leader_epoch: i32,
    start: i64,
    runs: Vec<Run>,
    /// No lock ends before.
    next_expiry_ms: u64,
    version: Version,
    saved: Version,
    /// Nothing is delivered before this is saved: a save has failed, or one has to show that the state is this queue's.
    needed: Version,
}

impl Queue {
    /// Takes over what the coordinator has given to the leader of this epoch. Where no leader has begun yet it does so at
    /// `first_offset`, and has that saved before it delivers: a successor would begin later, and leave records out.
    pub fn new(stored: &Stored, leader_epoch: i32, first_offset: i64, rules: &Rules) -> Self {
        let is_new = stored.summary.start_offset < 0;
        let mut queue = Queue {
            state_epoch: stored.summary.state_epoch,
            leader_epoch,
            start: if is_new {
                first_offset
            } else {
                stored.summary.start_offset
            },
            runs: Vec::new(),
            next_expiry_ms: u64::MAX,
            version: Version(is_new.into()),
            saved: Version(0),
            needed: Version(is_new.into()),
        };
        for span in &stored.spans {
            let offsets = span.first.max(queue.end())..span.last.saturating_add(1);
            let state = match span.state {
                Span::ACCEPTED if !is_planted(Bug::AcceptedLoadedAsAvailable) => State::Accepted,
                Span::ARCHIVED => State::Archived,
                Span::ARCHIVING if span.deliveries < rules.delivery_limit => State::Dying(Cause::Rejected),
                Span::ARCHIVING => State::Dying(Cause::Exhausted),
                _ => State::Available,
            };
            if !offsets.is_empty() {
                queue.extend_to(offsets.start);
                queue.runs.push(Run {
                    lot: offsets.clone(),
                    offsets,
                    state,
                    deliveries: span.deliveries.max(0),
                });
            }
        }
        queue.tidy();
        queue
    }

    /// The first offset that is not settled.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// What has to be saved for all to be that has happened so far.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Whether the coordinator has committed all up to this version.
    pub fn has_saved(&self, version: Version) -> bool {
        self.saved >= version
    }

    /// Whether it delivers nothing until a save succeeds.
    pub fn is_stalled(&self) -> bool {
        !self.has_saved(self.needed)
    }

    /// Whether nothing would be lost if it were dropped, and read again from the coordinator.
    pub fn is_idle(&self) -> bool {
        let is_busy = |run: &Run| matches!(run.state, State::Held { .. } | State::Dying(_));
        self.has_saved(self.version) && !self.runs.iter().any(is_busy)
    }

    /// What the coordinator is to be told, if it lacks something. What came of that is for [`Queue::saved`] or [`Queue::not_saved`].
    pub fn unsaved(&self) -> Option<(Version, Stored)> {
        if self.has_saved(self.version) {
            return None;
        }
        let spans = self.runs.iter().filter_map(|run| {
            let (state, deliveries) = match run.state {
                State::Available => (Span::AVAILABLE, run.deliveries),
                State::Held { .. } if is_planted(Bug::HeldSavedAsSettled) => (Span::ARCHIVED, run.deliveries),
                // A delivery counts once it has ended.
                State::Held { .. } => (Span::AVAILABLE, run.deliveries - 1),
                State::Dying(_) => (Span::ARCHIVING, run.deliveries),
                State::Accepted => (Span::ACCEPTED, run.deliveries),
                State::Archived => (Span::ARCHIVED, run.deliveries),
            };
            ((state, deliveries) != (Span::AVAILABLE, 0)).then_some(Span {
                first: run.offsets.start,
                last: run.offsets.end - 1,
                state,
                deliveries,
            })
        });
        let settled: i64 = self.runs.iter().filter(|run| run.is_settled()).map(Run::len).sum();
        let summary = Summary {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start,
            delivery_complete_count: settled.try_into().unwrap_or(i32::MAX),
        };
        let spans = spans.collect();
        Some((self.version, Stored { summary, spans }))
    }

    /// Has it saved though nothing has changed, to learn whether its state is still the coordinator's. Until then it delivers nothing.
    pub fn touch(&mut self) {
        self.version.0 += 1;
        // Else members that keep coming would hold it up for good.
        if !self.is_stalled() {
            self.needed = self.version;
        }
    }

    /// The coordinator has committed this version.
    pub fn saved(&mut self, version: Version) {
        assert!(version <= self.version, "only what has happened is saved");
        let version = if is_planted(Bug::SaveCoversLaterChanges) {
            self.version
        } else {
            version
        };
        self.saved = self.saved.max(version);
    }

    /// The coordinator could not be told, or has not answered.
    pub fn not_saved(&mut self) {
        self.needed = self.needed.max(Version(self.saved.0 + 1).min(self.version));
    }

    /// The records that wait for their dead letters, in order.
    pub fn dying(&self) -> Vec<DeadRecords> {
        let dead = self.runs.iter().filter_map(|run| match run.state {
            State::Dying(cause) => Some(DeadRecords {
                offsets: run.offsets.clone(),
                deliveries: run.deliveries,
                cause,
            }),
            _ => None,
        });
        dead.collect()
    }

    /// Those of `dead` that lie below `end` have their letters.
    pub fn buried(&mut self, dead: &[DeadRecords], end: i64) {
        for dead in dead {
            for run in self.part(dead.offsets.start..dead.offsets.end.min(end)) {
                assert!(matches!(run.state, State::Dying(_)), "only one writes letters");
                run.state = State::Archived;
            }
        }
        self.version.0 += 1;
        self.tidy();
    }

    /// The first offset from which on nothing was delivered.
    fn end(&self) -> i64 {
        self.runs.last().map_or(self.start, |run| run.offsets.end)
    }

    fn extend_to(&mut self, end: i64) {
        if self.end() < end {
            self.runs.push(Run::fresh(self.end()..end));
        }
    }

    /// The runs of these offsets, and of no others.
    fn part(&mut self, offsets: Range<i64>) -> &mut [Run] {
        if offsets.is_empty() {
            return &mut [];
        }
        let [first, end] = [offsets.start, offsets.end].map(|at| {
            let place = self.runs.partition_point(|run| run.offsets.end <= at);
            let Some(run) = self.runs.get_mut(place).filter(|run| run.offsets.start < at) else {
                return place;
            };
            let mut rest = run.clone();
            (run.offsets.end, rest.offsets.start) = (at, at);
            self.runs.insert(place + 1, rest);
            place + 1
        });
        &mut self.runs[first..end]
    }

    /// Joins runs that are alike, and drops those at either end that say nothing.
    fn tidy(&mut self) {
        self.runs.dedup_by(|next, run| {
            assert_eq!(run.offsets.end, next.offsets.start, "runs leave no offset out");
            let is_alike = (&run.state, run.deliveries) == (&next.state, next.deliveries)
                && (run.lot == next.lot || run.is_settled());
            if is_alike {
                run.offsets.end = next.offsets.end;
            }
            is_alike
        });
        let settled = self.runs.iter().take_while(|run| run.is_settled()).count();
        if let Some(last) = self.runs.drain(..settled).next_back() {
            self.start = last.offsets.end;
        }
        self.runs.pop_if(|run| run.is_fresh());
    }
}

// Released names.
pub use {AcknowledgeType as Verdict, AcquireRequest as Wish, DeadRecords as Dead};
