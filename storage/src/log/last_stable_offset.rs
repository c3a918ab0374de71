//! The transactions that hold back the last stable offset: open ones, and those whose marker is not committed yet.
//!
//! Invariant: the last stable offset is the high watermark, or the lowest first offset of these if that is lower; but never below the
//! log start offset. It is published with the high watermark, under one lock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering;

use super::Log;
use super::reader::{LogPosition, Watermarks};
use crate::planted::{Bug, is_planted};

/// Ended transactions that are told apart. A start that reads a whole log meets more, before it knows what is committed: the oldest
/// then wait for a later marker than their own.
const MAX_ENDED: usize = 1 << 16;

/// Where a transaction begins: its offset, and its segment and byte if it was met since the log was opened.
type First = (i64, Option<(i64, u64)>);

/// The transactions of one log that are not stable.
#[derive(Debug, Default)]
pub(super) struct Unstable {
    open: BTreeMap<i64, Option<(i64, u64)>>,
    /// With their markers' offsets. Both go up: one that began later and ended earlier than another holds nothing back.
    ended: VecDeque<(i64, First)>,
}

impl Unstable {
    /// A transaction begins here.
    pub(super) fn begin(&mut self, at: LogPosition) {
        self.open.insert(at.offset, Some((at.segment_base, at.position)));
    }

    /// The one that began at `first` has its marker.
    pub(super) fn end(&mut self, first: i64, marker: i64) {
        let place = self.open.remove(&first).flatten();
        if is_planted(Bug::StableBeforeMarkerCommitted) {
            return;
        }
        while self.ended.back().is_some_and(|(_, (later, _))| *later > first) {
            self.ended.pop_back();
        }
        self.ended.push_back((marker, (first, place)));
        if self.ended.len() > MAX_ENDED
            && let Some((_, oldest)) = self.ended.pop_front()
        {
            self.ended[0].1 = oldest;
        }
    }

    /// The log ends at `end`, and the transactions that begin at these offsets are open there.
    pub(super) fn reset(&mut self, end: i64, open: impl Iterator<Item = i64>) {
        self.ended.retain(|(marker, _)| *marker < end);
        self.open = open
            .map(|first| (first, self.open.get(&first).copied().flatten()))
            .collect();
    }

    /// Where the first open one begins.
    pub(super) fn first_open(&self) -> Option<i64> {
        self.open.keys().next().copied()
    }

    /// Marker's offset and first offset of those that have ended.
    pub(super) fn ended(&self) -> Vec<(i64, i64)> {
        self.ended
            .iter()
            .map(|(marker, (first, _))| (*marker, *first))
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty()
    }

    /// Forgets those whose marker lies below the high watermark; answers the first of the others.
    fn first_at(&mut self, committed: i64) -> Option<First> {
        while self.ended.front().is_some_and(|(marker, _)| *marker < committed) {
            self.ended.pop_front();
        }
        let open = self.open.first_key_value().map(|(first, place)| (*first, *place));
        open.into_iter()
            .chain(self.ended.front().map(|(_, first)| *first))
            .min()
    }
}

impl Log {
    /// Tells readers whether a transaction is open.
    pub(super) fn publish_open(&self) {
        let is_open = !self.unstable.open.is_empty();
        self.reader.is_in_transaction.store(is_open, Ordering::Release);
    }

    /// Tells readers this high watermark, and the last stable offset that goes with it.
    pub(super) fn publish(&mut self, committed: LogPosition) {
        let start = self.reader.start_offset();
        let stable = match self.unstable.first_at(committed.offset) {
            Some((first, _)) if first.max(start) >= committed.offset => committed,
            Some((offset, Some((segment_base, position)))) if offset >= start => LogPosition {
                offset,
                segment_base,
                position,
            },
            Some((first, _)) => self.reader.unplaced(first.max(start)),
            None => committed,
        };
        self.reader.set_watermarks(Watermarks { committed, stable });
    }
}
