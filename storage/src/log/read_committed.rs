//! Reports aborted transactions to `read_committed` readers.
//!
//! Invariant: the list comes from the same segments as the fetched batches, because the cleaner drops an index entry
//! after dropping its records. If the list cannot be determined, the read fails rather than returning a partial list.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::batch_reader::BatchReader;
use super::error::LogError;
use super::files::TXN_INDEX;
use super::read_checks::VerifyLevel;
use super::reader::{Fetched, LogPosition, LogReader};
use super::segment::Segment;
use super::segment_txn_index::UnloadedAborts;
use crate::planted::Bug;
use crate::record_batch::Marker;
use crate::txn_index::{self, Aborted, Finder};

/// Read size for rebuilding state from a segment's batches.
pub(super) const SCAN_CHUNK_BYTES: usize = 256 << 10;

impl LogReader {
    /// Like [`Self::fetch`] or [`Self::fetch_verified`], up to the last stable offset. Also returns the aborted
    /// transactions that overlap the batches.
    pub fn fetch_stable(
        &self,
        from: i64,
        stable: LogPosition,
        max_bytes: u64,
        verifies: bool,
    ) -> Result<Option<Fetched>, LogError> {
        let segments = self.segments.load();
        let checks = if verifies {
            VerifyLevel::Start
        } else {
            VerifyLevel::Stamps
        };
        let Some(mut fetched) = self.fetch_in_range(&segments, from, stable, max_bytes, checks)? else {
            return Ok(None);
        };
        if verifies {
            self.verify_fetched(&segments, &mut fetched, from)?;
        }
        if self.has_aborts() {
            let until = self.fetch_end_offset(&segments, &fetched)?.min(stable.offset);
            fetched.aborted = self.aborted_in_range(&segments, from, until)?;
        }
        Ok(Some(fetched))
    }

    /// The aborted transactions that start below `until` and have their marker at or after `from`, in marker order.
    /// `segments` must have been taken from [`Self::segments`] after `until` became stable.
    pub fn aborted_in_range(&self, segments: &[Arc<Segment>], from: i64, until: i64) -> Result<Vec<Aborted>, LogError> {
        let mut found = Vec::new();
        if !self.has_aborts() {
            return Ok(found);
        }
        let indexes = segment_index(segments, from)..segments.len();
        for index in indexes.filter(|&index| segments[index].aborts.any_txn_starts_below(until)) {
            while !segments[index].aborts.collect_overlapping(from, until, &mut found) {
                self.load_aborts(segments, index, i64::MAX)?;
            }
        }
        Ok(found)
    }

    /// Whether listing the aborted transactions for a fetch at `from` may block on the disk.
    pub fn aborted_may_wait(&self, from: i64) -> bool {
        if !self.has_aborts() {
            return false;
        }
        let segments = self.segments.load();
        let first = segment_index(&segments, from);
        // A fetch returns batches from only one segment.
        let until = segments.get(first + 1).map_or(i64::MAX, |next| next.base_offset());
        let mut relevant = segments[first..]
            .iter()
            .filter(|s| s.aborts.any_txn_starts_below(until));
        relevant.any(|segment| segment.aborts.summary_if_unloaded().is_some())
    }

    /// Whether any segment has had an aborted transaction since the log was opened.
    pub(super) fn has_aborts(&self) -> bool {
        self.has_aborts.load(Ordering::Acquire)
    }

    /// Loads a segment's aborted transactions with markers below `until`, the offset that its snapshot summary covers.
    /// Rebuilds the index if it does not match.
    pub(super) fn load_aborts(&self, segments: &[Arc<Segment>], index: usize, until: i64) -> Result<(), LogError> {
        let segment = &segments[index];
        let _guard = segment.aborts.loading.lock();
        let Some(unloaded) = segment.aborts.summary_if_unloaded() else {
            return Ok(());
        };
        let path = self.files.path(segment.base_offset(), TXN_INDEX);
        if let Some(tally) = unloaded.tally {
            let content = self.files.read_rebuildable_file(&path)?.unwrap_or_default();
            let mut entries = tally.find_in(&content);
            if Bug::TxnIndexTrusted.is_planted() {
                entries = Some(txn_index::decode(&content).filter(|s| s.last_offset < until).collect());
            }
            if let Some(entries) = entries {
                segment.aborts.finish_load(unloaded, entries, true);
                return Ok(());
            }
        }
        let entries = self.scan_for_aborted_txns(&segments[..segments.len().min(index + 2)], index, unloaded, until)?;
        // Without any fault, a summary can be older than a compaction, and a reader can outlive a segment's files.
        let message = "rebuilt the aborted transactions of a segment from its batches";
        if unloaded.tally.is_some() && segment.cleaned().is_none() && segment.owns_index_files(&self.files) {
            tracing::warn!(path = %path.display(), "{message}");
        } else {
            tracing::info!(path = %path.display(), "{message}");
        }
        let is_saved =
            !entries.is_empty() && segment.replace_file_if_owned(&self.files, &path, &txn_index::encode(&entries));
        segment.aborts.finish_load(unloaded, entries, is_saved);
        Ok(())
    }

    /// Rebuilds a segment's aborted transactions by scanning from the earliest offset at which one of them can start.
    fn scan_for_aborted_txns(
        &self,
        segments: &[Arc<Segment>],
        index: usize,
        unloaded: UnloadedAborts,
        until: i64,
    ) -> Result<Vec<Aborted>, LogError> {
        let (mut finder, mut entries) = (Finder::default(), Vec::new());
        for at in segment_index(segments, unloaded.lowest_first).min(index)..=index {
            let segment = &segments[at];
            let end = segments.get(at + 1).map_or(until, |next| next.base_offset());
            let mut batches = BatchReader::from_start(segment.clone(), end, SCAN_CHUNK_BYTES);
            let mut next = segment.base_offset();
            while next < until
                && batches.position() < segment.size()
                && let Some((header, bytes)) = batches.next(self)?.or_report_corruption(self, segment)?
            {
                next = header.next_offset();
                let aborted = finder.see(&header, Marker::read(&header, bytes));
                // Transactions opened before the scan's start are unknown, so use a conservative last stable offset.
                entries.extend(aborted.filter(|_| at == index).map(|aborted| Aborted {
                    last_stable_offset: segments[0].base_offset(),
                    ..aborted
                }));
            }
        }
        Ok(entries)
    }

    /// An upper bound on the offset after the fetched batches.
    fn fetch_end_offset(&self, segments: &[Arc<Segment>], fetched: &Fetched) -> Result<i64, LogError> {
        if let Some(next) = fetched.next_offset {
            return Ok(next);
        }
        let slice = &fetched.slice;
        let segment = &segments[segment_index(segments, fetched.start.segment_base)];
        // The header after the slice is not verified, and too low an offset would hide aborted transactions.
        let mut next = i64::MAX;
        self.visit_headers(segment, slice.position..slice.position + slice.len, |_, header| {
            next = header.next_offset();
            Ok(())
        })?;
        Ok(next)
    }
}

/// Index of the segment that contains `offset`, or 0 if it precedes all segments.
pub(super) fn segment_index(segments: &[Arc<Segment>], offset: i64) -> usize {
    segments
        .partition_point(|segment| segment.base_offset() <= offset)
        .max(1)
        - 1
}
