//! Reports aborted transactions to `read_committed` readers.
//!
//! Invariant: the answer comes from the same segments as the batches that it goes with, for the cleaner drops an entry after the
//! records that it stands for. Where it cannot be had there is an error, never a shorter list.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::batch_reader::{BatchReader, NextBatch};
use super::error::{Corruption, LogError};
use super::files::TXN_INDEX;
use super::read_checks::Checks;
use super::reader::{Fetched, LogPosition, LogReader};
use super::segment::Segment;
use super::segment_txn_index::UnloadedAborts;
use crate::planted::{Bug, is_planted};
use crate::record_batch::Marker;
use crate::txn_index::{self, Aborted, Finder};

const LOG_TARGET: &str = "storage::log::aborted";

/// Bytes that are read at once where an index is made anew.
pub(super) const READ_AT_ONCE: usize = 256 << 10;

impl LogReader {
    /// As [`Self::fetch`], or [`Self::fetch_verified`], below a last stable offset; with the aborted transactions that the batches
    /// may be part of.
    pub fn fetch_stable(
        &self,
        from: i64,
        stable: LogPosition,
        max_bytes: u64,
        verifies: bool,
    ) -> Result<Option<Fetched>, LogError> {
        let segments = self.segments.load();
        let checks = if verifies { Checks::Start } else { Checks::Stamps };
        let Some(mut fetched) = self.fetch_among(&segments, from, stable, max_bytes, checks)? else {
            return Ok(None);
        };
        if verifies {
            fetched.next_offset = Some(self.verify_slice(&segments, &fetched.slice, from)?);
        }
        if self.has_aborts() {
            let until = self.offset_behind(&segments, &fetched)?.min(stable.offset);
            fetched.aborted = self.aborted_among(&segments, from, until)?;
        }
        Ok(Some(fetched))
    }

    /// The aborted transactions that begin below `until`, which is stable, and have their marker at or behind `from`, in the order of
    /// their markers. `segments` are [`Self::segments`] as they were at some moment after `until` was stable.
    pub fn aborted_among(&self, segments: &[Arc<Segment>], from: i64, until: i64) -> Result<Vec<Aborted>, LogError> {
        let mut found = Vec::new();
        if !self.has_aborts() {
            return Ok(found);
        }
        let places = place_of(segments, from)..segments.len();
        for place in places.filter(|&place| segments[place].aborts.reach_below(until)) {
            while segments[place].aborts.collect(from, until, &mut found).is_err() {
                self.load_aborts(segments, place, i64::MAX)?;
            }
        }
        Ok(found)
    }

    /// Whether it may have to wait for the disk to tell the aborted transactions from an offset on.
    pub fn aborted_may_wait(&self, from: i64) -> bool {
        if !self.has_aborts() {
            return false;
        }
        let segments = self.segments.load();
        let first = place_of(&segments, from);
        // A fetch ends with the first segment that has a batch for it.
        let until = segments.get(first + 1).map_or(i64::MAX, |next| next.base_offset());
        let mut asked = segments[first..].iter().filter(|it| it.aborts.reach_below(until));
        asked.any(|segment| segment.aborts.lacking().is_some())
    }

    /// Whether any segment has had an aborted transaction since the log was opened.
    pub(super) fn has_aborts(&self) -> bool {
        self.has_aborts.load(Ordering::Acquire)
    }

    /// Brings a segment's aborted transactions into memory: those with their marker below `until`, where its witness ends.
    pub(super) fn load_aborts(&self, segments: &[Arc<Segment>], place: usize, until: i64) -> Result<(), LogError> {
        let segment = &segments[place];
        let _one_at_a_time = segment.aborts.loading.lock();
        let Some(lacking) = segment.aborts.lacking() else {
            return Ok(());
        };
        let path = self.files.path(segment.base_offset(), TXN_INDEX);
        if let Some(tally) = lacking.tally {
            let content = self.files.read_derived(&path)?.unwrap_or_default();
            let entries = match is_planted(Bug::TxnIndexTrusted) {
                true => Some(
                    txn_index::decode(&content)
                        .filter(|it| it.last_offset < until)
                        .collect(),
                ),
                false => tally.find_in(&content),
            };
            if let Some(entries) = entries {
                segment.aborts.supply(lacking, entries, true);
                return Ok(());
            }
        }
        let entries = self.find_aborts(&segments[..segments.len().min(place + 2)], place, lacking, until)?;
        // An adopted segment has no index at first.
        if lacking.tally.is_some() || !segment.was_adopted_unread() {
            tracing::warn!(target: LOG_TARGET, path = %path.display(), "rebuilt the aborted transactions of a segment from its batches");
        }
        let is_saved = !entries.is_empty() && segment.put_own_file(&self.files, &path, &txn_index::encode(&entries));
        segment.aborts.supply(lacking, entries, is_saved);
        Ok(())
    }

    /// Reads and verifies the batches from the first that an aborted transaction of the segment can have.
    fn find_aborts(
        &self,
        segments: &[Arc<Segment>],
        place: usize,
        lacking: UnloadedAborts,
        until: i64,
    ) -> Result<Vec<Aborted>, LogError> {
        let (mut finder, mut entries) = (Finder::default(), Vec::new());
        for at in place_of(segments, lacking.lowest_first).min(place)..=place {
            let segment = &segments[at];
            let end = segments.get(at + 1).map_or(until, |next| next.base_offset());
            let mut batches = BatchReader::whole(segment.clone(), end, READ_AT_ONCE);
            let mut next = segment.base_offset();
            while next < until && batches.position() < segment.size() {
                let (header, bytes) = match batches.next(self)? {
                    NextBatch::Batch { header, bytes } => (header, bytes),
                    NextBatch::End => break,
                    NextBatch::Damaged(Corruption { reason, .. }, bad) => {
                        return Err(self.met_damage(segment, bad.position, bad.offset, reason));
                    }
                };
                next = header.next_offset();
                let aborted = finder.see(&header, Marker::read(&header, bytes));
                // What was open before the first batch that is read is not known here.
                entries.extend(aborted.filter(|_| at == place).map(|aborted| Aborted {
                    last_stable_offset: segments[0].base_offset(),
                    ..aborted
                }));
            }
        }
        Ok(entries)
    }

    /// The offset behind what was fetched, or a later one.
    fn offset_behind(&self, segments: &[Arc<Segment>], fetched: &Fetched) -> Result<i64, LogError> {
        if let Some(next) = fetched.next_offset {
            return Ok(next);
        }
        let slice = &fetched.slice;
        let place = segments.iter().rposition(|it| Arc::ptr_eq(it.file(), &slice.file));
        let place = place.expect("it was found in one of them");
        // The header after the slice is not verified, and too low an offset would hide aborted transactions.
        let mut next = i64::MAX;
        self.visit_headers(
            &segments[place],
            slice.position..slice.position + slice.len,
            |_, header| {
                next = header.next_offset();
                Ok(())
            },
        )?;
        Ok(next)
    }
}

/// The place of the segment that holds an offset; of the first one for an offset below all.
pub(super) fn place_of(segments: &[Arc<Segment>], offset: i64) -> usize {
    segments
        .partition_point(|segment| segment.base_offset() <= offset)
        .max(1)
        - 1
}
