//! Reads entries that are not cached, by merging batch headers from the segments with journal entries.
//!
//! A [`Scan`] is self-contained, so entries for a slow follower can be read without locking the replica.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::GetEntriesContext;
use raft::eraftpb::Entry;
use storage::journal::RaftEntry;
use storage::log::{HeaderWalk, LogPosition, LogReader, Segment, Step};

use super::{CachedEntry, RaftLog, batch_entry, term_in, to_raft_entry};
use crate::error::ReplicaError;

/// Maximum entries per disk read for a lagging follower.
const MAX_ENTRIES_PER_READ: u64 = 1024;

/// A prepared disk read of the entries `[low, high)`.
#[derive(Debug)]
pub(crate) struct Scan {
    low: u64,
    high: u64,
    /// The index of the last entry before the scan's start position.
    index: u64,
    end: LogPosition,
    segments: Vec<Arc<Segment>>,
    reader: Arc<LogReader>,
    journal_entries: BTreeMap<u64, RaftEntry>,
    terms: Vec<(u64, u64)>,
}

/// The entries read, and the index and position at which the next scan can resume.
#[derive(Debug)]
pub(crate) struct ScanResult {
    slots: Vec<CachedEntry>,
    next: Option<(u64, LogPosition)>,
}

/// A disk read of uncached entries for a lagging follower. Run it without the replica's lock.
#[derive(Debug)]
pub struct CatchUp {
    walk: Scan,
    context: GetEntriesContext,
    /// The log's truncation count when the read was prepared.
    truncations: u64,
}

/// The result of [`CatchUp::read`].
#[derive(Debug)]
pub struct CaughtUp {
    result: Result<ScanResult, ReplicaError>,
    context: GetEntriesContext,
    truncations: u64,
}

impl CatchUp {
    /// Reads the entries from disk.
    pub fn read(self) -> CaughtUp {
        CaughtUp {
            result: self.walk.run(),
            context: self.context,
            truncations: self.truncations,
        }
    }
}

impl Scan {
    fn run(self) -> Result<ScanResult, ReplicaError> {
        let (low, high) = (self.low, self.high);
        let (mut index, mut end) = (self.index, self.end);
        let mut slots = Vec::new();
        for segment in &self.segments {
            if segment.base_offset() != end.segment_base {
                (end.segment_base, end.position) = (segment.base_offset(), 0);
            }
            let mut walk = HeaderWalk::new(segment.file().clone(), end.position, segment.size());
            loop {
                while index + 1 < high
                    && let Some(stored) = self.journal_entries.get(&(index + 1))
                {
                    index = stored.index;
                    if index >= low {
                        let entry = to_raft_entry(stored);
                        slots.push(CachedEntry { entry, end });
                    }
                }
                if index + 1 >= high {
                    let next = Some((index + 1, end));
                    return Ok(ScanResult { slots, next });
                }
                match walk.step().map_err(unavailable)? {
                    Step::End => break,
                    Step::Bad { position, reason } => {
                        self.reader.report_suspect(
                            segment.base_offset(),
                            "cannot find the batches to send to another replica",
                        );
                        return Err(ReplicaError::Damaged(format!("byte {position}: {reason}")));
                    }
                    // The batch CRC does not cover the base offset.
                    Step::Batch { position, header } if header.base_offset != end.offset => {
                        self.reader.report_suspect(
                            segment.base_offset(),
                            "a batch to send to another replica has an unexpected offset",
                        );
                        let (found, expected) = (header.base_offset, end.offset);
                        return Err(ReplicaError::Damaged(format!(
                            "byte {position}: found offset {found}, expected {expected}"
                        )));
                    }
                    Step::Batch { position, header } => {
                        index += 1;
                        end.offset = header.next_offset();
                        end.position = position + header.size() as u64;
                        if index >= low {
                            let term = term_in(&self.terms, index).unwrap_or(header.leader_epoch as u64);
                            let entry = batch_entry(index, term, &header);
                            slots.push(CachedEntry { entry, end });
                        }
                    }
                }
            }
        }
        Ok(ScanResult { slots, next: None })
    }
}

impl RaftLog {
    /// Returns the index of the last entry of `segment`, including trailing journal entries. `index` is that of the
    /// entry before the segment.
    pub(super) fn last_index_in(&self, segment: &Segment, mut index: u64) -> Result<u64, ReplicaError> {
        let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
        loop {
            index = self.skip_journal_entries(index);
            match walk.step().map_err(unavailable)? {
                Step::Batch { .. } => index += 1,
                Step::End => return Ok(index),
                Step::Bad { position, reason } => {
                    return Err(ReplicaError::Damaged(format!("byte {position}: {reason}")));
                }
            }
        }
    }

    /// Reads the entries `[low, high)` from headers and journal.
    pub(super) fn read_entries(&self, low: u64, high: u64) -> Result<Vec<CachedEntry>, ReplicaError> {
        let ScanResult { slots, next } = self.prepare_scan(low, high).run()?;
        self.scan_cursor.set(next.or(self.scan_cursor.get()));
        Ok(slots)
    }

    fn prepare_scan(&self, low: u64, high: u64) -> Scan {
        let (index, end) = self.scan_start(low);
        let segments = self.log.reader().segments();
        let first = segments.partition_point(|segment| segment.base_offset() < end.segment_base);
        let own = self.journal_entries.range(index + 1..high.max(index + 1));
        Scan {
            low,
            high,
            index,
            end,
            segments: segments[first..].to_vec(),
            reader: self.log.reader().clone(),
            journal_entries: own.map(|(&index, own)| (index, own.clone())).collect(),
            terms: self.terms.clone(),
        }
    }

    /// Returns the nearest known position before the entry at `index`, with the last index before that position.
    fn scan_start(&self, index: u64) -> (u64, LogPosition) {
        let start = self.first_segment;
        let anchor = self.anchors.iter().rfind(|&(_, &before)| before < index);
        let (base, before) = anchor.map_or((start, self.first_index - 1), |(&base, &before)| (base, before));
        match self.scan_cursor.get() {
            Some((next, position)) if next <= index && next > before => (next - 1, position),
            _ => (before, LogPosition::segment_start(base)),
        }
    }

    pub(crate) fn has_pending_reads(&self) -> bool {
        !self.pending_reads.borrow().is_empty()
    }

    /// Takes the oldest pending read.
    pub(crate) fn take_pending_read(&mut self) -> Option<CatchUp> {
        let (low, high, context) = self.pending_reads.get_mut().pop_front()?;
        Some(CatchUp {
            walk: self.prepare_scan(low, high.min(low + MAX_ENTRIES_PER_READ)),
            context,
            truncations: self.truncations,
        })
    }

    /// Stores the result of a read and returns the context for Raft's callback. After `None`, Raft retries on the
    /// follower's next response.
    pub(crate) fn complete_read(&mut self, read: CaughtUp) -> Option<GetEntriesContext> {
        if read.truncations != self.truncations {
            return None;
        }
        match read.result {
            Ok(ScanResult { slots, next }) if !slots.is_empty() => {
                self.scan_cursor.set(next.or(self.scan_cursor.get()));
                self.fetched = slots.into_iter().map(|slot| slot.entry).collect();
                Some(read.context)
            }
            Ok(_) => {
                tracing::error!("the entries that a follower needs are missing");
                None
            }
            Err(error) => {
                tracing::error!(%error, "cannot read entries for a follower");
                None
            }
        }
    }

    pub(super) fn fetched_entries(&self, low: u64, high: u64) -> Option<Vec<Entry>> {
        let first = self.fetched.first()?.index;
        let from = usize::try_from(low.checked_sub(first)?).ok()?;
        let to = from.checked_add((high - low) as usize)?.min(self.fetched.len());
        (from < to).then(|| self.fetched[from..to].to_vec())
    }
}

/// An I/O error does not imply that the log is corrupt.
fn unavailable(error: std::io::Error) -> ReplicaError {
    ReplicaError::Unavailable(error.to_string())
}
