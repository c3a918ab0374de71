//! Recovers the synced part of a log: reads only headers, from the newest checkpoint to the synced mark, to rebuild indexes and
//! producer state. Here nothing is ever cut. In a cluster the batches of idempotent producers are verified as well: a replica that
//! leads by a damaged header would take a repeat for a new batch, and the others would keep that.

use std::sync::Arc;

use super::super::Log;
use super::super::error::LogError;
use super::super::files::{INDEX, LOG, TIME_INDEX};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::producer_replay::read_marker;
use super::super::read_committed::place_of;
use super::super::segment::{LiveIndex, Segment};
use super::tail::{Fault, read_batch, stopped};
use super::{Recovery, StopKind, Stopped};
use crate::journal::SyncedMark;

const LOG_TARGET: &str = "storage::log::recovery::below_mark";

/// What must come next on a walk over headers. Offsets have no gaps here: the cleaner stays below the newest checkpoint, and
/// below Raft's beginning.
struct Expected {
    offset: Option<i64>,
    epoch: i32,
}

impl Recovery<'_> {
    /// Reads headers from the newest checkpoint to the mark. Answers where it met damage, if it did.
    pub(super) fn read_below_mark(&self, log: &mut Log, mark: &SyncedMark) -> Result<Option<Stopped>, LogError> {
        let segments = log.reader.segments();
        // Bytes below the mark are vouched for: a file that is shorter has lost some.
        let marked = segments.partition_point(|segment| segment.base_offset() < mark.segment_base);
        let size = segments[marked].size();
        if size < mark.position {
            let reason = format!("found {size} bytes, but {} were synced", mark.position);
            return Ok(Some(stopped(marked, size, reason)));
        }
        let resumed = log.newest_snapshot(mark.next_offset).and_then(|remembered| {
            let from = remembered.from.max(log.reader.start_offset());
            log.resume(remembered).map(|()| from)
        });
        let from = match resumed {
            Err(LogError::Damaged(damage)) => {
                let place = place_of(&segments, damage.offset);
                return Ok(Some(stopped(place, damage.position, damage.reason)));
            }
            resumed => resumed?,
        };
        let mut first = place_of(&segments, from);
        if first > 0 && segments[first].base_offset() == from && self.stop != StopKind::Clean {
            // The snapshot may be older than the roll, which added to the indexes of the segment before.
            first -= 1;
        }
        // What the cleaner wrote was made durable as a whole, indexes included.
        let uncleaned = segments.partition_point(|segment| segment.cleaned().is_some());
        let first = first.max(uncleaned).min(marked);
        let mut expected = Expected {
            offset: None,
            epoch: -1,
        };
        for place in first..=marked {
            let segment = &segments[place];
            let (end, next) = match segments.get(place + 1) {
                _ if place == marked => (mark.position, mark.next_offset),
                Some(next) => (segment.size(), next.base_offset()),
                None => (segment.size(), mark.next_offset),
            };
            if place > first {
                self.seal(log, &segments[place - 1]);
            }
            let start = self.open_index(log, segment, from, end)?;
            if start == 0 {
                expected.offset = Some(segment.base_offset());
            }
            if let Some((position, reason)) = self.walk_headers(log, segment, start..end, from, &mut expected)? {
                return Ok(Some(stopped(place, position, reason)));
            }
            if let Some(found) = expected.offset.filter(|&found| found != next) {
                let reason = format!("it ends at offset {found}, expected {next}");
                return Ok(Some(stopped(place, end, reason)));
            }
        }
        Ok(None)
    }

    /// Notes the batches of one segment. Answers the place and the reason of damage.
    fn walk_headers(
        &self,
        log: &mut Log,
        segment: &Arc<Segment>,
        range: std::ops::Range<u64>,
        from: i64,
        expected: &mut Expected,
    ) -> Result<Option<(u64, String)>, LogError> {
        let path = self.files.path(segment.base_offset(), LOG);
        let mut walk = HeaderWalk::new(segment.file().clone(), range.start, range.end);
        loop {
            let (position, header) = match walk.step().map_err(|error| LogError::io("read", &path, error))? {
                Step::Batch { position, header } => (position, header),
                Step::End => return Ok(None),
                Step::Bad { position, reason } => return Ok(Some((position, reason))),
            };
            if let Some(offset) = expected.offset.filter(|&offset| offset != header.base_offset) {
                let reason = format!("found offset {}, expected {offset}", header.base_offset);
                return Ok(Some((position, reason)));
            }
            if header.leader_epoch < expected.epoch {
                let reason = format!("epoch {} follows epoch {}", header.leader_epoch, expected.epoch);
                return Ok(Some((position, reason)));
            }
            expected.offset = Some(header.next_offset());
            expected.epoch = header.leader_epoch;
            if header.base_offset >= from {
                // Any other id may have been a producer's.
                if self.group.member.is_some() && header.producer_id != -1 {
                    let read = read_batch(segment, position, false).map_err(|error| LogError::io("read", &path, error));
                    if let Err(Fault::Torn(reason) | Fault::Misplaced(reason)) = read? {
                        return Ok(Some((position, reason)));
                    }
                }
                match read_marker(segment, &header, position).map_err(|error| LogError::io("read", &path, error))? {
                    Ok(marker) => log.note(segment, (&header, marker), position, self.now_ms),
                    Err(reason) => return Ok(Some((position, reason))),
                }
            } else {
                segment.with_live(|index| index.note(&header, position, self.config.index_interval_bytes));
            }
        }
    }

    /// Brings the index of the segment that is walked into memory, with what the newest snapshot vouches for. Answers
    /// from which byte on batches are to be noted.
    pub(super) fn open_index(&self, log: &mut Log, segment: &Segment, from: i64, end: u64) -> Result<u64, LogError> {
        let base = segment.base_offset();
        let loaded = match from > base {
            true => segment.load_index(&self.files, from, end)?,
            false => None,
        };
        let index = match loaded {
            Some(index) => index,
            None => {
                log.drop_index(base)?;
                LiveIndex::new(base)
            }
        };
        let start = index.resume_at();
        log.active.indexed = (index.offsets.len(), index.times.len());
        segment.unseal(index);
        Ok(start)
    }

    /// Leaves a segment that is not the last. What its index files have above the newest snapshot may have been lost
    /// with the power or with a failed sync: they are made anew when they are asked for.
    pub(super) fn seal(&self, log: &mut Log, segment: &Segment) {
        segment.seal();
        log.active.is_rebuilt = false;
        if self.stop == StopKind::Clean {
            return;
        }
        for suffix in [INDEX, TIME_INDEX] {
            let path = self.files.path(segment.base_offset(), suffix);
            if let Err(error) = self.files.remove(&path) {
                tracing::warn!(target: LOG_TARGET, %error, "cannot remove an index that may be invalid");
            }
        }
        log.dirty.directory = true;
    }
}
