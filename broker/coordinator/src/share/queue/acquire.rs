//! Which records a consumer gets: the first that are available, in whole batches unless it asks for an exact number.
//!
//! Records that have failed often come in ever smaller lots, and the last time alone: so one that ends its consumer does not take its
//! neighbours along.

use std::ops::Range;
use std::sync::Arc;

use super::{Queue, Run, State};
use crate::share::Rules;

/// Deliveries never go further beyond the start, however large a batch is: the state has to fit into a record.
const MAX_IN_FLIGHT: i64 = 20_000;

/// A batch of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// Its offsets.
    pub offsets: Range<i64>,
    /// Whether it is of an aborted transaction, for a group that reads what is committed.
    pub is_aborted: bool,
}

/// A consumer's request for records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquireRequest {
    /// Who it is.
    pub member: Arc<str>,
    /// So many offsets, and the rest of the last batch.
    pub max_records: i64,
    /// Without that rest (KIP-1206).
    pub is_exact: bool,
    /// It would like lots of about so many.
    pub lot_size: i64,
}

/// Offsets that a consumer holds now. Some may have no record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquired {
    /// Which.
    pub offsets: Range<i64>,
    /// With this one.
    pub deliveries: i16,
}

impl Queue {
    /// Which offsets to look for in the log, for a consumer of so many records. `None`: no more may be delivered for now.
    pub fn wanted(&self, max_records: i64, rules: &Rules) -> Option<Range<i64>> {
        let beyond = Run::fresh(self.end()..self.horizon(rules));
        let runs = self.runs.iter().chain([&beyond]);
        let available = runs.filter(|run| run.state == State::Available && run.len() > 0);
        let (mut wanted, mut left): (Option<Range<i64>>, _) = (None, max_records);
        for run in available.take_while(|_| !self.is_stalled()) {
            if left <= 0 {
                break;
            }
            let count = if run.is_fresh() { run.len().min(left) } else { run.len() };
            wanted = Some(wanted.map_or(run.offsets.start, |it| it.start)..run.offsets.start + count);
            left -= count;
        }
        wanted
    }

    /// Whether the next records have failed often: then they are to be all that their answer has, of any partition.
    pub fn is_next_suspect(&self, rules: &Rules) -> bool {
        let next = self.runs.iter().find(|run| run.state == State::Available);
        next.is_some_and(|run| run.deliveries >= rules.suspect_from())
    }

    /// Locks records for a consumer. `batches` are all that the log has from the offset `from` to the last of them, in order.
    pub fn acquire(
        &mut self,
        request: &AcquireRequest,
        from: i64,
        batches: &[Batch],
        rules: &Rules,
        now_ms: u64,
    ) -> Vec<Acquired> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Vec::new();
        };
        // Others may have gone on since it was read; then none of it may be left.
        self.pass_over(from..first.offsets.start);
        let room = self.horizon(rules).max(self.end());
        for (place, aborted) in batches.iter().enumerate().filter(|(_, batch)| batch.is_aborted) {
            // With the gap behind it, which might else be delivered without any batch.
            let end = batches
                .get(place + 1)
                .map_or(aborted.offsets.end, |next| next.offsets.start);
            self.archive(aborted.offsets.start..end);
        }
        self.extend_to(last.offsets.end);
        let seen = from.max(first.offsets.start)..last.offsets.end.min(self.start.saturating_add(MAX_IN_FLIGHT));
        let lots = self.choose(request, seen, room, batches, rules);
        let until_ms = now_ms.saturating_add(rules.lock_ms.unsigned_abs().into());
        let mut acquired = Vec::with_capacity(lots.len());
        for offsets in lots {
            let [run] = self.part(offsets.clone()) else {
                unreachable!("a lot lies in one run");
            };
            assert_eq!(run.state, State::Available, "a record has one holder");
            if run.is_fresh() {
                run.lot = offsets.clone();
            }
            let member = request.member.clone();
            run.state = State::Held { member, until_ms };
            run.deliveries = run.deliveries.saturating_add(1);
            let deliveries = run.deliveries;
            acquired.push(Acquired { offsets, deliveries });
            self.next_expiry_ms = self.next_expiry_ms.min(until_ms);
        }
        self.tidy();
        acquired
    }

    /// The log has no records at these offsets: they were deleted, or compacted away.
    pub fn pass_over(&mut self, offsets: Range<i64>) {
        self.archive(offsets);
        self.tidy();
    }

    /// Where new deliveries have to begin before.
    fn horizon(&self, rules: &Rules) -> i64 {
        self.start.saturating_add(rules.max_locks)
    }

    fn archive(&mut self, offsets: Range<i64>) {
        if !offsets.is_empty() {
            self.extend_to(offsets.end);
        }
        let mut is_changed = false;
        for run in self
            .part(offsets)
            .iter_mut()
            .filter(|run| run.state == State::Available)
        {
            run.state = State::Archived;
            is_changed = true;
        }
        self.version.0 += u64::from(is_changed);
    }

    /// The lots that are delivered, of the offsets that were `seen` in the log. What was never delivered begins below `room`.
    fn choose(
        &self,
        request: &AcquireRequest,
        seen: Range<i64>,
        room: i64,
        batches: &[Batch],
        rules: &Rules,
    ) -> Vec<Range<i64>> {
        let suspect_from = rules.suspect_from();
        let (mut lots, mut left) = (Vec::new(), request.max_records);
        for run in self
            .runs
            .iter()
            .filter(|run| run.state == State::Available && !self.is_stalled())
        {
            let (first, end) = (run.offsets.start.max(seen.start), run.offsets.end.min(seen.end));
            let is_suspect = run.deliveries >= suspect_from;
            if first >= end {
                continue;
            } else if left <= 0 || (is_suspect && !lots.is_empty()) || (run.is_fresh() && first >= room) {
                break;
            }
            let mut count = if request.is_exact { left } else { i64::MAX };
            if run.is_fresh() {
                let least = first + left.min(room - first).min(end - first);
                let batch = batches.iter().find(|batch| batch.offsets.contains(&(least - 1)));
                count = count.min(batch.map_or(least, |batch| batch.offsets.end) - first);
            } else if is_suspect && run.deliveries >= rules.delivery_limit - 1 {
                count = 1;
            } else if is_suspect {
                let halvings = (run.deliveries - suspect_from + 1).min(62);
                count = count.min(((run.lot.end - run.lot.start) >> halvings).max(1));
            }
            let taken = first..first + count.min(end - first);
            left = if is_suspect { 0 } else { left - (taken.end - first) };
            match run.is_fresh() && !request.is_exact {
                true => cut(taken, request.lot_size, batches, &mut lots),
                false => lots.push(taken),
            }
        }
        lots
    }
}

/// Cuts offsets into lots of at least `size`, where batches begin.
fn cut(mut offsets: Range<i64>, size: i64, batches: &[Batch], lots: &mut Vec<Range<i64>>) {
    for at in batches.iter().map(|batch| batch.offsets.start) {
        if at < offsets.end && at - offsets.start >= size.max(1) {
            lots.push(offsets.start..at);
            offsets.start = at;
        }
    }
    lots.push(offsets);
}
