//! The delivery state of one share-partition, kept by the partition's leader.
//!
//! ```text
//! Available ── acquired ──► Acquired ── accepted ──► Accepted
//!     ▲                      │ └── rejected, or at the delivery limit ──► (Archiving ── dead letter written ──►) Archived
//!     └── released, lock expired, session closed
//! ```
//!
//! Invariants:
//! - The runs cover every offset from `start` to `end`, in order. Delivery is complete below `start`, and has not begun
//!   from `end` on.
//! - A record is acquired by one member at a time, and only that member can acknowledge it. A completed record is never
//!   redelivered.
//! - A change takes effect immediately and is never rolled back. The consumer gets its response after the change's
//!   [`Version`] is saved.
//! - Nothing is delivered while the state cannot be saved, because it would all be redelivered.
//!
//! `acquire` locks records, and `acknowledge` releases the locks.

mod acknowledge;
mod acquire;

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

pub use acknowledge::{AcknowledgeType, Acknowledgement};
pub use acquire::{AcquireRequest, Acquired, Batch};

use super::Rules;
use super::state::{Span, Stored, Summary};

/// Counts the queue changes that must be saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Version(u64);

/// Why a record is dead-lettered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// A consumer rejected the record.
    Rejected,
    /// The record reached the delivery limit.
    Exhausted,
}

/// Records whose dead letters are not written yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadRecords {
    pub offsets: Range<i64>,
    /// The delivery count.
    pub deliveries: i16,
    pub cause: Cause,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum DeliveryState {
    Available,
    Acquired { member: Arc<str>, until_ms: u64 },
    Archiving(Cause),
    Accepted,
    Archived,
}

/// Consecutive offsets with the same state and delivery count.
#[derive(Debug, Clone, PartialEq, Eq)]
struct OffsetRun {
    offsets: Range<i64>,
    state: DeliveryState,
    deliveries: i16,
    /// The range in which these offsets were first acquired. Redeliveries keep this grouping.
    first_acquired_range: Range<i64>,
}

impl OffsetRun {
    fn undelivered(offsets: Range<i64>) -> Self {
        OffsetRun {
            offsets,
            state: DeliveryState::Available,
            deliveries: 0,
            first_acquired_range: 0..0,
        }
    }

    fn is_complete(&self) -> bool {
        matches!(self.state, DeliveryState::Accepted | DeliveryState::Archived)
    }

    fn is_undelivered(&self) -> bool {
        self.state == DeliveryState::Available && self.deliveries == 0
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
    runs: Vec<OffsetRun>,
    /// A lower bound on the earliest lock expiry.
    next_expiry_ms: u64,
    version: Version,
    saved: Version,
    /// Delivery is paused until this version is saved, after a failed save or to confirm that the stored state was not
    /// reset.
    paused_until: Version,
}

impl Queue {
    /// Builds the queue from the coordinator's state. A state without a start offset starts at `first_offset`, which is
    /// saved before any delivery: otherwise the next leader could choose a later offset and skip records.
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
            paused_until: Version(is_new.into()),
        };
        for span in &stored.spans {
            let offsets = span.first.max(queue.end_offset())..span.last.saturating_add(1);
            let state = match span.state {
                Span::ACCEPTED => DeliveryState::Accepted,
                Span::ARCHIVED => DeliveryState::Archived,
                Span::ARCHIVING if span.deliveries < rules.delivery_limit => DeliveryState::Archiving(Cause::Rejected),
                Span::ARCHIVING => DeliveryState::Archiving(Cause::Exhausted),
                _ => DeliveryState::Available,
            };
            if !offsets.is_empty() {
                queue.extend_to(offsets.start);
                queue.runs.push(OffsetRun {
                    first_acquired_range: offsets.clone(),
                    offsets,
                    state,
                    deliveries: span.deliveries.max(0),
                });
            }
        }
        queue.merge_and_trim_runs();
        queue
    }

    /// The share-partition start offset: the first offset whose delivery is not complete.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// The version that covers all changes so far.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Whether the coordinator has committed all changes up to this version.
    pub fn has_saved(&self, version: Version) -> bool {
        self.saved >= version
    }

    /// Whether delivery is paused until a save succeeds.
    pub fn is_stalled(&self) -> bool {
        !self.has_saved(self.paused_until)
    }

    /// Whether the queue could be dropped and reloaded from the coordinator without losing state.
    pub fn is_idle(&self) -> bool {
        let is_busy =
            |run: &OffsetRun| matches!(run.state, DeliveryState::Acquired { .. } | DeliveryState::Archiving(_));
        self.has_saved(self.version) && !self.runs.iter().any(is_busy)
    }

    /// Returns the state to write if there are unsaved changes. Report the result to [`Queue::saved`] or
    /// [`Queue::not_saved`].
    pub fn unsaved(&self) -> Option<(Version, Stored)> {
        if self.has_saved(self.version) {
            return None;
        }
        let spans = self.runs.iter().filter_map(|run| {
            let (state, deliveries) = match run.state {
                DeliveryState::Available => (Span::AVAILABLE, run.deliveries),
                // Locks are not saved: store the records as available, without counting the delivery in progress.
                DeliveryState::Acquired { .. } => (Span::AVAILABLE, run.deliveries - 1),
                DeliveryState::Archiving(_) => (Span::ARCHIVING, run.deliveries),
                DeliveryState::Accepted => (Span::ACCEPTED, run.deliveries),
                DeliveryState::Archived => (Span::ARCHIVED, run.deliveries),
            };
            ((state, deliveries) != (Span::AVAILABLE, 0)).then_some(Span {
                first: run.offsets.start,
                last: run.offsets.end - 1,
                state,
                deliveries,
            })
        });
        let complete: i64 = self
            .runs
            .iter()
            .filter(|run| run.is_complete())
            .map(OffsetRun::len)
            .sum();
        let summary = Summary {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start,
            delivery_complete_count: complete.try_into().unwrap_or(i32::MAX),
        };
        let spans = spans.collect();
        Some((self.version, Stored { summary, spans }))
    }

    /// Forces a save, to detect whether the coordinator's state was reset. Delivery is paused until it succeeds.
    pub fn touch(&mut self) {
        self.version.0 += 1;
        // Do not extend a pause, or a stream of joining members could stall delivery forever.
        if !self.is_stalled() {
            self.paused_until = self.version;
        }
    }

    /// Records that the coordinator has committed this version.
    pub fn saved(&mut self, version: Version) {
        assert!(version <= self.version, "the saved version is ahead of the queue");
        self.saved = self.saved.max(version);
    }

    /// Pauses delivery after a save has failed or timed out.
    pub fn not_saved(&mut self) {
        self.paused_until = self.paused_until.max(Version(self.saved.0 + 1).min(self.version));
    }

    /// Returns the records that still need dead letters, in offset order.
    pub fn pending_dead_letters(&self) -> Vec<DeadRecords> {
        let dead = self.runs.iter().filter_map(|run| match run.state {
            DeliveryState::Archiving(cause) => Some(DeadRecords {
                offsets: run.offsets.clone(),
                deliveries: run.deliveries,
                cause,
            }),
            _ => None,
        });
        dead.collect()
    }

    /// Archives the records of `dead` below `end`, after their dead letters were written.
    pub fn archive_dead(&mut self, dead: &[DeadRecords], end: i64) {
        for dead in dead {
            for run in self.split_runs(dead.offsets.start..dead.offsets.end.min(end)) {
                assert!(
                    matches!(run.state, DeliveryState::Archiving(_)),
                    "a dead letter was written for a record that needs none"
                );
                run.state = DeliveryState::Archived;
            }
        }
        self.version.0 += 1;
        self.merge_and_trim_runs();
    }

    /// The offset after the last tracked run; nothing from here on has been delivered.
    fn end_offset(&self) -> i64 {
        self.runs.last().map_or(self.start, |run| run.offsets.end)
    }

    fn extend_to(&mut self, end: i64) {
        if self.end_offset() < end {
            self.runs.push(OffsetRun::undelivered(self.end_offset()..end));
        }
    }

    /// Splits the runs at the bounds of `offsets`, and returns those inside.
    fn split_runs(&mut self, offsets: Range<i64>) -> &mut [OffsetRun] {
        if offsets.is_empty() {
            return &mut [];
        }
        let [first, end] = [offsets.start, offsets.end].map(|at| {
            let index = self.runs.partition_point(|run| run.offsets.end <= at);
            let Some(run) = self.runs.get_mut(index).filter(|run| run.offsets.start < at) else {
                return index;
            };
            let mut rest = run.clone();
            (run.offsets.end, rest.offsets.start) = (at, at);
            self.runs.insert(index + 1, rest);
            index + 1
        });
        &mut self.runs[first..end]
    }

    /// Merges equal adjacent runs, advances `start` past completed runs, and drops a trailing undelivered run.
    fn merge_and_trim_runs(&mut self) {
        self.runs.dedup_by(|next, run| {
            assert_eq!(run.offsets.end, next.offsets.start, "the runs are not contiguous");
            let can_merge = (&run.state, run.deliveries) == (&next.state, next.deliveries)
                && (run.first_acquired_range == next.first_acquired_range || run.is_complete());
            if can_merge {
                run.offsets.end = next.offsets.end;
            }
            can_merge
        });
        let complete = self.runs.iter().take_while(|run| run.is_complete()).count();
        if let Some(last) = self.runs.drain(..complete).next_back() {
            self.start = last.offsets.end;
        }
        self.runs.pop_if(|run| run.is_undelivered());
    }
}
