//! The transactions that hold back the last stable offset: open ones, and those whose marker is not committed yet.
//!
//! Invariant: the last stable offset is the high watermark, or the lowest first offset of these if that is lower; but never below the
//! log start offset. It is published together with the high watermark.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;

use super::Log;
use super::reader::{LogPosition, Watermarks};
use crate::planted::Bug;

/// Maximum number of ended transactions tracked individually. Recovery of a whole log can exceed it before the commit
/// point is known; the oldest are then merged, and wait for a later marker.
const MAX_ENDED_TXNS: usize = 1 << 16;

/// A transaction's first offset, with its segment and byte position if that batch was seen since the log was opened.
type TxnStart = (i64, Option<(i64, u64)>);

/// The transactions of one log that are not stable.
#[derive(Debug, Default)]
pub(super) struct UnstableTxns {
    open: BTreeMap<i64, Option<(i64, u64)>>,
    /// Marker offset and start of ended transactions, both ascending. A transaction nested within another cannot affect
    /// the last stable offset and is dropped.
    ended: VecDeque<(i64, TxnStart)>,
}

impl UnstableTxns {
    /// Records that a transaction starts at `at`.
    pub(super) fn begin_txn(&mut self, at: LogPosition) {
        self.open.insert(at.offset, Some((at.segment_base, at.position)));
    }

    /// Records the marker offset of the transaction that started at `first`.
    pub(super) fn end_txn(&mut self, first: i64, marker: i64) {
        let location = self.open.remove(&first).flatten();
        if Bug::StableBeforeMarkerCommitted.is_planted() {
            return;
        }
        while self.ended.back().is_some_and(|(_, (later, _))| *later > first) {
            self.ended.pop_back();
        }
        self.ended.push_back((marker, (first, location)));
        if self.ended.len() > MAX_ENDED_TXNS
            && let Some((_, oldest)) = self.ended.pop_front()
        {
            self.ended[0].1 = oldest;
        }
    }

    /// Resets to a log that ends at `end`, given the first offsets of its `open` transactions.
    pub(super) fn reset(&mut self, end: i64, open: impl Iterator<Item = i64>) {
        self.ended.retain(|(marker, _)| *marker < end);
        self.open = open
            .map(|first| (first, self.open.get(&first).copied().flatten()))
            .collect();
    }

    /// First offset of the oldest open transaction.
    pub(super) fn first_open(&self) -> Option<i64> {
        self.open.keys().next().copied()
    }

    /// The (marker offset, first offset) of each ended transaction.
    pub(super) fn ended_txn_offsets(&self) -> Vec<(i64, i64)> {
        self.ended
            .iter()
            .map(|(marker, (first, _))| (*marker, *first))
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty()
    }

    /// Drops transactions whose marker is committed, and returns the start of the oldest remaining one.
    fn first_unstable(&mut self, committed: i64) -> Option<TxnStart> {
        while self.ended.front().is_some_and(|(marker, _)| *marker < committed) {
            self.ended.pop_front();
        }
        let open = self.open.first_key_value().map(|(first, location)| (*first, *location));
        open.into_iter()
            .chain(self.ended.front().map(|(_, first)| *first))
            .min()
    }
}

impl Log {
    /// Publishes to readers whether any transaction is open.
    pub(super) fn publish_has_open_txn(&self) {
        let is_open = !self.unstable.open.is_empty();
        self.reader.is_in_transaction.store(is_open, Ordering::Release);
    }

    /// Publishes the high watermark and the resulting last stable offset to readers.
    pub(super) fn publish_watermarks(&mut self, committed: LogPosition) {
        let start = self.reader.start_offset();
        let stable = match self.unstable.first_unstable(committed.offset) {
            Some((first, _)) if first.max(start) >= committed.offset => committed,
            Some((offset, Some((segment_base, position)))) if offset >= start => LogPosition {
                offset,
                segment_base,
                position,
            },
            Some((first, _)) => self.reader.unplaced(first.max(start)),
            None => committed,
        };
        let limit = self.unstable.first_open().map_or(i64::MAX, |first| first.max(start));
        assert!(
            stable.offset <= limit.min(committed.offset),
            "the last stable offset passed an open transaction or the high watermark"
        );
        self.reader.set_watermarks(Watermarks { committed, stable });
    }
}
