//! Recovers the synced part of a log, which is never truncated: reads the headers from the newest checkpoint to the
//! synced mark, to rebuild indexes and producer state. In a cluster, idempotent producers' batches are also
//! CRC-checked. Otherwise a corrupt header could make this replica, as leader, accept and replicate a duplicate.

use std::sync::Arc;

use super::super::Log;
use super::super::error::{LogError, io_error};
use super::super::files::{INDEX, LOG, TIME_INDEX};
use super::super::header_walk::{HeaderWalk, Step};
use super::super::producer_replay::read_marker;
use super::super::read_committed::segment_index;
use super::super::segment::Segment;
use super::tail::{corrupt_at, read_batch};
use super::{CorruptAt, Recovery, StopKind};
use crate::journal::SyncedMark;

/// The offset and minimum epoch of the next batch. There are no gaps, because compaction stays below the newest
/// checkpoint and the start of the Raft log.
struct ExpectedBatch {
    offset: Option<i64>,
    epoch: i32,
}

impl Recovery<'_> {
    /// Replays headers from the newest checkpoint to the synced mark. Returns the location of any corruption.
    pub(super) fn replay_synced_prefix(&self, log: &mut Log, mark: &SyncedMark) -> Result<Option<CorruptAt>, LogError> {
        let segments = log.reader.segments();
        // A file that ends below the synced mark has lost durable data.
        let marked = segments.partition_point(|segment| segment.base_offset() < mark.segment_base);
        let size = segments[marked].size();
        if size < mark.position {
            let reason = format!("found {size} bytes, but {} were synced", mark.position);
            return Ok(Some(corrupt_at(marked, size, reason)));
        }
        let resumed = log.newest_snapshot(mark.next_offset).and_then(|state| {
            let from = state.from.max(log.reader.start_offset());
            log.restore_producers(state).map(|()| from)
        });
        let from = match resumed {
            Err(LogError::Damaged(damage)) => {
                let i = segment_index(&segments, damage.offset);
                return Ok(Some(corrupt_at(i, damage.position, damage.reason)));
            }
            resumed => resumed?,
        };
        let mut first = segment_index(&segments, from);
        if first > 0 && segments[first].base_offset() == from && self.stop != StopKind::Clean {
            // The snapshot may predate the roll, which appended to the previous segment's indexes.
            first -= 1;
        }
        // Compacted segments were synced together with their indexes.
        let uncleaned = segments.partition_point(|segment| segment.cleaned().is_some());
        let first = first.max(uncleaned).min(marked);
        let mut expected = ExpectedBatch {
            offset: None,
            epoch: -1,
        };
        for i in first..=marked {
            let segment = &segments[i];
            let (end, next) = match i == marked {
                true => (mark.position, mark.next_offset),
                false => (segment.size(), segments[i + 1].base_offset()),
            };
            if i > first {
                self.seal(log, &segments[i - 1]);
            }
            let start = self.open_index(log, segment, from, end)?;
            if start == 0 {
                expected.offset = Some(segment.base_offset());
            }
            if let Some((position, reason)) = self.replay_headers(log, segment, start..end, from, &mut expected)? {
                return Ok(Some(corrupt_at(i, position, reason)));
            }
            if let Some(found) = expected.offset.filter(|&found| found != next) {
                let reason = format!("it ends at offset {found}, expected {next}");
                return Ok(Some(corrupt_at(i, end, reason)));
            }
        }
        Ok(None)
    }

    /// Replays the headers of one segment. Returns the position and cause of any corruption.
    fn replay_headers(
        &self,
        log: &mut Log,
        segment: &Arc<Segment>,
        range: std::ops::Range<u64>,
        from: i64,
        expected: &mut ExpectedBatch,
    ) -> Result<Option<(u64, String)>, LogError> {
        let path = self.files.path(segment.base_offset(), LOG);
        let io = io_error("read", &path);
        let mut walk = HeaderWalk::new(segment.file().clone(), range.start, range.end);
        loop {
            let (position, header) = match walk.step().map_err(io)? {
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
                // Only −1 means no producer: any other negative id may be a corrupted producer id.
                if self.group.member.is_some()
                    && header.producer_id != -1
                    && let Err(reason) = read_batch(segment, position, false).map_err(io)?
                {
                    return Ok(Some((position, reason)));
                }
                match read_marker(segment, &header, position).map_err(io)? {
                    Ok(marker) => log.track_batch(segment, (&header, marker), position, self.now_ms),
                    Err(reason) => return Ok(Some((position, reason))),
                }
            } else {
                segment.with_live_index(|index| index.add_batch(&header, position, self.config.index_interval_bytes));
            }
        }
    }

    /// Loads a segment's index entries below the snapshot at `from`. Returns the byte position at which replay resumes.
    pub(super) fn open_index(&self, log: &mut Log, segment: &Segment, from: i64, end: u64) -> Result<u64, LogError> {
        let base = segment.base_offset();
        let loaded = match from > base {
            true => segment.load_index(&self.files, from, end)?,
            false => None,
        };
        log.activate_index(segment, loaded)
    }

    /// Seals a replayed segment. After an unclean stop its index files may be incomplete, so they are removed and
    /// rebuilt on demand.
    pub(super) fn seal(&self, log: &mut Log, segment: &Segment) {
        segment.seal();
        log.active.is_rebuilt = false;
        if self.stop == StopKind::Clean {
            return;
        }
        for suffix in [INDEX, TIME_INDEX] {
            let path = self.files.path(segment.base_offset(), suffix);
            if let Err(error) = self.files.remove(&path) {
                tracing::warn!(%error, "cannot remove an index that may be invalid");
            }
        }
        log.dirty.directory = true;
    }
}
