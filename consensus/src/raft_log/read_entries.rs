//! Reads entries that are not in memory: batch headers from the segments, and Raft's own entries from the journal.
//!
//! A [`Walk`] has all that it needs with it, so that what a slow follower lacks can be read while the replica goes on.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::GetEntriesContext;
use raft::eraftpb::Entry;
use storage::journal::RaftEntry;
use storage::log::{HeaderWalk, LogPosition, LogReader, Segment, Step};

use super::{RaftLog, Slot, batch_entry, own_entry, term_in};
use crate::error::ReplicaError;

const LOG_TARGET: &str = "consensus::raft_log::walk";

/// Entries read at once for a follower that lags behind what is in memory.
const MAX_FETCHED: u64 = 1024;

/// The way to the entries `[low, high)`.
#[derive(Debug)]
pub(crate) struct Walk {
    low: u64,
    high: u64,
    /// The last entry before the place where it begins.
    index: u64,
    end: LogPosition,
    segments: Vec<Arc<Segment>>,
    reader: Arc<LogReader>,
    /// The journal's entries on the way.
    own: BTreeMap<u64, RaftEntry>,
    terms: Vec<(u64, u64)>,
}

/// What a walk has found, and where the next one may begin: the next index, and its place.
#[derive(Debug)]
pub(crate) struct Walked {
    slots: Vec<Slot>,
    next: Option<(u64, LogPosition)>,
}

/// The entries that a follower lacks and that are not in memory: to be read without the replica.
#[derive(Debug)]
pub struct CatchUp {
    walk: Walk,
    context: GetEntriesContext,
    /// How often the log had been cut.
    cuts: u64,
}

/// Entries for a follower, as [`CatchUp::read`] found them.
#[derive(Debug)]
pub struct CaughtUp {
    found: Result<Walked, ReplicaError>,
    context: GetEntriesContext,
    cuts: u64,
}

impl CatchUp {
    /// Reads them from the disk.
    pub fn read(self) -> CaughtUp {
        CaughtUp {
            found: self.walk.run(),
            context: self.context,
            cuts: self.cuts,
        }
    }
}

impl Walk {
    fn run(self) -> Result<Walked, ReplicaError> {
        let (low, high) = (self.low, self.high);
        let (mut index, mut end) = (self.index, self.end);
        let mut slots = Vec::new();
        for segment in &self.segments {
            if segment.base_offset() != end.segment_base {
                end = LogPosition {
                    segment_base: segment.base_offset(),
                    position: 0,
                    ..end
                };
            }
            let mut walk = HeaderWalk::new(segment.file().clone(), end.position, segment.size());
            loop {
                while let Some(own) = self.own.get(&(index + 1)).filter(|own| own.index < high) {
                    index = own.index;
                    if index >= low {
                        let entry = own_entry(own);
                        slots.push(Slot { entry, end });
                    }
                }
                if index + 1 >= high {
                    let next = Some((index + 1, end));
                    return Ok(Walked { slots, next });
                }
                match walk.step().map_err(refused)? {
                    Step::End => break,
                    Step::Bad { position, reason } => {
                        self.reader.doubt(
                            segment.base_offset(),
                            "cannot find the batches to send to another replica",
                        );
                        return Err(ReplicaError::Damaged(format!("byte {position}: {reason}")));
                    }
                    // Offsets lie outside the batches' CRCs.
                    Step::Batch { position, header } if header.base_offset != end.offset => {
                        self.reader.doubt(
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
                            slots.push(Slot { entry, end });
                        }
                    }
                }
            }
        }
        Ok(Walked { slots, next: None })
    }
}

impl RaftLog {
    /// The index of the last entry in `segment`, which begins after `index`, or of the journal's after it.
    pub(super) fn count(&self, segment: &Segment, mut index: u64) -> Result<u64, ReplicaError> {
        let mut walk = HeaderWalk::new(segment.file().clone(), 0, segment.size());
        loop {
            index = self.last_own_after(index);
            match walk.step().map_err(refused)? {
                Step::Batch { .. } => index += 1,
                Step::End => return Ok(index),
                Step::Bad { position, reason } => {
                    return Err(ReplicaError::Damaged(format!("byte {position}: {reason}")));
                }
            }
        }
    }

    /// Reads the entries `[low, high)` from headers and journal.
    pub(super) fn walk(&self, low: u64, high: u64) -> Result<Vec<Slot>, ReplicaError> {
        let Walked { slots, next } = self.way_to(low, high).run()?;
        self.walked.set(next.or(self.walked.get()));
        Ok(slots)
    }

    fn way_to(&self, low: u64, high: u64) -> Walk {
        let (index, end) = self.place_before(low);
        let segments = self.log.reader().segments();
        let first = segments.partition_point(|segment| segment.base_offset() < end.segment_base);
        let own = self.own.range(index + 1..high.max(index + 1));
        Walk {
            low,
            high,
            index,
            end,
            segments: segments[first..].to_vec(),
            reader: self.log.reader().clone(),
            own: own.map(|(&index, own)| (index, own.clone())).collect(),
            terms: self.terms.clone(),
        }
    }

    /// A place before the entry at `index` from which to walk to it: the last index before the place, and the place.
    fn place_before(&self, index: u64) -> (u64, LogPosition) {
        let start = self.begin;
        let anchor = self.anchors.iter().rfind(|&(_, &before)| before < index);
        let (base, before) = anchor.map_or((start, self.first_index - 1), |(&base, &before)| (base, before));
        match self.walked.get() {
            Some((next, place)) if next <= index && next > before => (next - 1, place),
            _ => (before, LogPosition::segment_start(base)),
        }
    }

    /// Whether Raft asked for entries and did not get them.
    pub(crate) fn is_wanted(&self) -> bool {
        !self.wanted.borrow().is_empty()
    }

    /// The first of what Raft asked for and did not get.
    pub(crate) fn take_wanted(&mut self) -> Option<CatchUp> {
        let (low, high, context) = self.wanted.get_mut().pop_front()?;
        Some(CatchUp {
            walk: self.way_to(low, high.min(low + MAX_FETCHED)),
            context,
            cuts: self.cuts,
        })
    }

    /// Takes what was read; the context with which Raft is to be called back. Where there is none, Raft asks again with the
    /// follower's next answer.
    pub(crate) fn take_fetched(&mut self, read: CaughtUp) -> Option<GetEntriesContext> {
        if read.cuts != self.cuts {
            return None;
        }
        match read.found {
            Ok(Walked { slots, next }) if !slots.is_empty() => {
                self.walked.set(next.or(self.walked.get()));
                self.fetched = slots.into_iter().map(|slot| slot.entry).collect();
                Some(read.context)
            }
            Ok(_) => {
                tracing::error!(target: LOG_TARGET, "the entries that a follower needs are missing");
                None
            }
            Err(error) => {
                tracing::error!(target: LOG_TARGET, %error, "cannot read entries for a follower");
                None
            }
        }
    }

    pub(super) fn fetched(&self, low: u64, high: u64) -> Option<Vec<Entry>> {
        let first = self.fetched.first()?.index;
        let from = usize::try_from(low.checked_sub(first)?).ok()?;
        let to = from.checked_add((high - low) as usize)?.min(self.fetched.len());
        (from < to).then(|| self.fetched[from..to].to_vec())
    }
}

/// The disk did not answer: that says nothing of the log.
fn refused(error: std::io::Error) -> ReplicaError {
    ReplicaError::Unavailable(error.to_string())
}
