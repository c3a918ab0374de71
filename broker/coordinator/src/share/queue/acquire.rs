//! Acquires the first available records for a consumer, in whole batches unless it requests an exact number.
//!
//! Records that fail repeatedly are redelivered in shrinking ranges, and alone on the last attempt, so that a poison
//! record does not use up its neighbours' deliveries.

use std::ops::Range;
use std::sync::Arc;

use super::{DeliveryState, OffsetRun, Queue};
use crate::share::Rules;

/// Hard limit on delivery beyond the start offset, regardless of batch size, because the state must fit in one record.
const MAX_IN_FLIGHT: i64 = 20_000;

/// A batch of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    pub offsets: Range<i64>,
    /// Whether the batch is skipped, such as an aborted transaction's batch under `read_committed`.
    pub is_aborted: bool,
}

/// A consumer's request for records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquireRequest {
    pub member: Arc<str>,
    /// The number of offsets to acquire, rounded up to a batch boundary.
    pub max_records: i64,
    /// Do not round `max_records` up (KIP-1206).
    pub is_exact: bool,
    /// The preferred size of each acquired range (`BatchSize` in ShareFetch).
    pub batch_size: i64,
}

/// Offsets that a consumer has acquired. Some may have no record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquired {
    pub offsets: Range<i64>,
    /// The delivery count, including this delivery.
    pub deliveries: i16,
}

impl Queue {
    /// Returns the offsets to read from the log to deliver `max_records`; `None` if nothing may be delivered now.
    pub fn wanted(&self, max_records: i64, rules: &Rules) -> Option<Range<i64>> {
        let beyond = OffsetRun::undelivered(self.end_offset()..self.delivery_window_end(rules));
        let runs = self.runs.iter().chain([&beyond]);
        let available = runs.filter(|run| run.state == DeliveryState::Available && run.len() > 0);
        let (mut wanted, mut left): (Option<Range<i64>>, _) = (None, max_records);
        for run in available.take_while(|_| !self.is_stalled()) {
            if left <= 0 {
                break;
            }
            let count = if run.is_undelivered() {
                run.len().min(left)
            } else {
                run.len()
            };
            wanted = Some(wanted.map_or(run.offsets.start, |it| it.start)..run.offsets.start + count);
            left -= count;
        }
        wanted
    }

    /// Whether the next records are suspected poison records, which must be alone in their response, across all
    /// partitions.
    pub fn is_next_suspect(&self, rules: &Rules) -> bool {
        let next = self.runs.iter().find(|run| run.state == DeliveryState::Available);
        next.is_some_and(|run| run.deliveries >= rules.suspect_from())
    }

    /// Locks records for a consumer. `batches` must be the log's consecutive batches starting at `from`.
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
        // Other members may have acquired some or all of these records since they were read.
        self.pass_over(from..first.offsets.start);
        let window_end = self.delivery_window_end(rules).max(self.end_offset());
        for (index, aborted) in batches.iter().enumerate().filter(|(_, batch)| batch.is_aborted) {
            // Also archive the offset gap after the aborted batch. Otherwise a consumer could acquire those offsets and
            // receive no batch.
            let end = batches
                .get(index + 1)
                .map_or(aborted.offsets.end, |next| next.offsets.start);
            self.archive(aborted.offsets.start..end);
        }
        self.extend_to(last.offsets.end);
        let read = from.max(first.offsets.start)..last.offsets.end.min(self.start.saturating_add(MAX_IN_FLIGHT));
        let ranges = self.select_ranges(request, read, window_end, batches, rules);
        let until_ms = now_ms.saturating_add(rules.lock_ms.unsigned_abs().into());
        let mut acquired = Vec::with_capacity(ranges.len());
        for offsets in ranges {
            let [run] = self.split_runs(offsets.clone()) else {
                unreachable!("a selected range lies within one run");
            };
            assert_eq!(
                run.state,
                DeliveryState::Available,
                "an unavailable record would be acquired"
            );
            if run.is_undelivered() {
                run.first_acquired_range = offsets.clone();
            }
            let member = request.member.clone();
            run.state = DeliveryState::Acquired { member, until_ms };
            run.deliveries = run.deliveries.saturating_add(1);
            let deliveries = run.deliveries;
            acquired.push(Acquired { offsets, deliveries });
            self.next_expiry_ms = self.next_expiry_ms.min(until_ms);
        }
        self.merge_and_trim_runs();
        acquired
    }

    /// Archives offsets whose records were deleted or compacted away.
    pub fn pass_over(&mut self, offsets: Range<i64>) {
        self.archive(offsets);
        self.merge_and_trim_runs();
    }

    /// First deliveries must start below this offset.
    fn delivery_window_end(&self, rules: &Rules) -> i64 {
        self.start.saturating_add(rules.max_locks)
    }

    fn archive(&mut self, offsets: Range<i64>) {
        if !offsets.is_empty() {
            self.extend_to(offsets.end);
        }
        let mut is_changed = false;
        for run in self
            .split_runs(offsets)
            .iter_mut()
            .filter(|run| run.state == DeliveryState::Available)
        {
            run.state = DeliveryState::Archived;
            is_changed = true;
        }
        self.version.0 += u64::from(is_changed);
    }

    /// Selects the ranges to deliver from the offsets `read` from the log. A first delivery must start below
    /// `window_end`.
    fn select_ranges(
        &self,
        request: &AcquireRequest,
        read: Range<i64>,
        window_end: i64,
        batches: &[Batch],
        rules: &Rules,
    ) -> Vec<Range<i64>> {
        let suspect_from = rules.suspect_from();
        let (mut ranges, mut left) = (Vec::new(), request.max_records);
        for run in self
            .runs
            .iter()
            .filter(|run| run.state == DeliveryState::Available && !self.is_stalled())
        {
            let (first, end) = (run.offsets.start.max(read.start), run.offsets.end.min(read.end));
            let is_suspect = run.deliveries >= suspect_from;
            if first >= end {
                continue;
            } else if left <= 0 || (is_suspect && !ranges.is_empty()) || (run.is_undelivered() && first >= window_end) {
                break;
            }
            let mut count = if request.is_exact { left } else { i64::MAX };
            if run.is_undelivered() {
                let min_end = first + left.min(window_end - first).min(end - first);
                let batch = batches.iter().find(|batch| batch.offsets.contains(&(min_end - 1)));
                count = count.min(batch.map_or(min_end, |batch| batch.offsets.end) - first);
            } else if is_suspect && run.deliveries >= rules.delivery_limit - 1 {
                count = 1;
            } else if is_suspect {
                let halvings = (run.deliveries - suspect_from + 1).min(62);
                count = count.min(((run.first_acquired_range.end - run.first_acquired_range.start) >> halvings).max(1));
            }
            let taken = first..first + count.min(end - first);
            left = if is_suspect { 0 } else { left - (taken.end - first) };
            match run.is_undelivered() && !request.is_exact {
                true => split_at_batches(taken, request.batch_size, batches, &mut ranges),
                false => ranges.push(taken),
            }
        }
        ranges
    }
}

/// Splits `offsets` at batch boundaries into ranges of at least `size`, except for the last.
fn split_at_batches(mut offsets: Range<i64>, size: i64, batches: &[Batch], ranges: &mut Vec<Range<i64>>) {
    for at in batches.iter().map(|batch| batch.offsets.start) {
        if at < offsets.end && at - offsets.start >= size.max(1) {
            ranges.push(offsets.start..at);
            offsets.start = at;
        }
    }
    ranges.push(offsets);
}
