//! Appends batches and rolls segments.

use std::sync::Arc;

use super::error::{LogError, io_error};
use super::files::{INDEX, LOG};
use super::reader::LogPosition;
use super::segment::{LiveIndex, Segment};
use super::{ActiveSegment, FailedWrite, Log, TailMemory};
use crate::disk::{is_out_of_descriptors, write_all_at};
use crate::planted::Bug;
use crate::record_batch::{BatchHeader, Marker, PREFIX_LEN, prefix};

/// Indexes and producer state are checkpointed after this many bytes or batches, which bounds the replay per partition
/// at startup.
const CHECKPOINT_BYTES: u64 = 16 << 20;
const CHECKPOINT_BATCHES: u64 = 10_000;
/// A segment is rolled for compaction only once it has been active for this long, or for `max.compaction.lag.ms` if
/// that is shorter. Otherwise a producer that sends old timestamps would cause continuous rewrites of the whole log.
const MIN_ROLL_INTERVAL_MS: i64 = 3_600_000;

/// The location of an appended batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The batch's header as written.
    pub header: BatchHeader,
    /// Start of the batch. If the Raft proposal fails, the log is truncated to here.
    pub start: LogPosition,
    /// The new log end.
    pub end: LogPosition,
    /// The batch is the first in a newly rolled segment.
    pub rolled: bool,
}

impl Log {
    /// Appends a batch with the log end offset and `leader_epoch`. The CRC covers neither field, so the rest is written
    /// unchanged. After an error, the log is either unchanged or poisoned.
    pub fn append(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, LogError> {
        let appended = self.write(header, bytes, leader_epoch, now_ms);
        self.record_append_result(header, &appended);
        appended
    }

    /// Like [`Log::append`], but only to memory if the [tail takes](Log::tail_takes) the batch and `memory` has room. A killed
    /// process loses such a batch, unless it was flushed or the write-ahead ring has it.
    pub fn append_buffered(
        &mut self,
        (header, bytes): (&BatchHeader, &[u8]),
        leader_epoch: i32,
        now_ms: i64,
        memory: &Arc<TailMemory>,
    ) -> Result<Appended, LogError> {
        if memory.room() == 0 || !self.tail_takes([*header], now_ms) {
            return self.append(header, bytes, leader_epoch, now_ms);
        }
        self.check_poison()?;
        self.append_with(header, bytes, leader_epoch, now_ms, |log, parts, position| {
            log.active.segment.tail().append_to_tail(parts, position, memory);
            Ok(())
        })
    }

    /// From now on, rolls a new segment before each batch for which `starts_segment` returns true.
    pub fn roll_before(&mut self, starts_segment: fn(&[u8]) -> bool) {
        self.starts_segment = Some(starts_segment);
    }

    fn write(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Appended, LogError> {
        self.check_poison()?;
        self.roll_back_failed_write()?;
        if self.starts_segment.is_some_and(|starts| starts(bytes)) {
            self.roll(now_ms)?;
        }
        self.roll_if_due(header, now_ms)?;
        self.write_tail()?;
        self.append_with(header, bytes, leader_epoch, now_ms, |log, parts, position| {
            let segment = log.active.segment.clone();
            write_all_at(&**segment.tail().stored(), &parts, position).map_err(|error| {
                log.handle_failed_write(&segment, &error);
                log.files.error("write", segment.base_offset())(error)
            })
        })
    }

    /// Stamps a batch, has `store` put it at a position of the active segment, and advances the log end.
    fn append_with(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        leader_epoch: i32,
        now_ms: i64,
        store: impl FnOnce(&mut Log, [&[u8]; 2], u64) -> Result<(), LogError>,
    ) -> Result<Appended, LogError> {
        debug_assert_eq!(header.size(), bytes.len());
        let start = self.reader.end();
        let header = BatchHeader {
            base_offset: start.offset,
            leader_epoch,
            ..*header
        };
        assert!(
            header.next_offset() > start.offset,
            "the batch at offset {} ends at {}, so offsets would be assigned twice",
            start.offset,
            header.next_offset()
        );
        let stamp = prefix(start.offset, header.batch_length, leader_epoch);
        store(self, [&stamp, &bytes[PREFIX_LEN..]], start.position)?;
        let segment = self.active.segment.clone();
        let end = segment.position_at(header.next_offset(), start.position + bytes.len() as u64);
        let marker = Marker::read(&header, bytes);
        self.track_batch(&segment, (&header, marker), start.position, now_ms);
        self.mark_dirty(&segment, bytes.len() as u64);
        segment.set_size(end.position);
        self.reader.end.set([end]);
        let rolled = std::mem::take(&mut self.active.is_new);
        Ok(Appended {
            header,
            start,
            end,
            rolled,
        })
    }

    /// Updates the indexes, producer state and leader epochs for a batch that is in the file.
    pub(super) fn track_batch(
        &mut self,
        segment: &Segment,
        (header, marker): (&BatchHeader, Option<Marker>),
        position: u64,
        now_ms: i64,
    ) {
        segment.with_live_index(|index| index.add_batch(header, position, self.config.index_interval_bytes));
        self.active.first_timestamp.get_or_insert(header.max_timestamp);
        if header.has_producer() {
            self.track_producer(segment, (header, marker), position, now_ms);
        }
        if self.reader.latest_epoch() < Some(header.leader_epoch) {
            self.reader
                .epochs
                .write()
                .assign(header.leader_epoch, header.base_offset);
            self.epochs_changed = true;
        }
        self.since_checkpoint.0 += header.size() as u64;
        self.since_checkpoint.1 += 1;
        if self.since_checkpoint.0 >= CHECKPOINT_BYTES || self.since_checkpoint.1 >= CHECKPOINT_BATCHES {
            self.dirty.checkpoint_due = true;
        }
    }

    /// Adds `bytes` of batches to the next flush. Zero means that the segment was truncated.
    pub(super) fn mark_dirty(&mut self, segment: &Segment, bytes: u64) {
        if !self.dirty.active {
            self.dirty.files.push(segment.tail().stored().clone());
            self.dirty.active = true;
        }
        self.dirty.truncated |= bytes == 0;
        self.dirty.bytes += bytes;
    }

    /// Truncates the remains of a failed write, now or before the next write.
    fn handle_failed_write(&mut self, segment: &Segment, failure: &std::io::Error) {
        if is_out_of_descriptors(failure) {
            return; // the file was never opened
        }
        self.failed_write = Some(FailedWrite::of(failure));
        // The next flush must cover the truncation, or later appends could be lost with it.
        self.mark_dirty(segment, 0);
        if let Err(error) = self.roll_back_failed_write() {
            tracing::warn!(%error, "cannot roll back a failed write; will retry before the next write");
        }
    }

    /// Truncates the remains of a failed write, if any. Can be retried unless its sync fails.
    pub(super) fn roll_back_failed_write(&mut self) -> Result<(), LogError> {
        let Some(failed) = self.failed_write else { return Ok(()) };
        let segment = self.active.segment.clone();
        let path = self.files.path(segment.base_offset(), LOG);
        let cut = segment.file().set_len(segment.size());
        cut.map_err(io_error("roll back a failed write to", &path))?;
        if failed == FailedWrite::MaybeComplete
            && let Err(error) = segment.file().sync_data()
        {
            tracing::error!(path = %path.display(), %error, "cannot sync the rollback of a failed write; the partition accepts no writes until a restart");
            let error = LogError::io("sync the rollback of a failed write to", path, error);
            self.poison(error.to_string());
            return Err(error);
        }
        self.failed_write = None;
        Ok(())
    }

    pub(super) fn roll_if_due(&mut self, next: &BatchHeader, now_ms: i64) -> Result<(), LogError> {
        // The clock may have been set back.
        self.active.created_ms = self.active.created_ms.min(now_ms);
        match self.active.segment.size() > 0 && self.is_roll_due(next, (0, 0), now_ms) {
            true => self.roll(now_ms),
            false => Ok(()),
        }
    }

    /// Whether `next` needs a new segment, if so many bytes and offsets are appended before it.
    pub(super) fn is_roll_due(&self, next: &BatchHeader, (bytes, offsets): (u64, i64), now_ms: i64) -> bool {
        let (segment, end) = (&self.active.segment, self.reader.end());
        let last_offset = end.offset + offsets + i64::from(next.last_offset_delta);
        segment.size() + bytes + next.size() as u64 > self.config.segment_bytes
            || last_offset - segment.base_offset() > i64::from(i32::MAX)
            || self.index_is_full(bytes.div_ceil(self.config.index_interval_bytes.max(1)))
            || self.active_segment_age(next.max_timestamp, now_ms) > self.config.segment_ms
    }

    /// Rolls the active segment of a compacted log if its first batch is older than `max.compaction.lag.ms`. An append does that
    /// too, but an idle log has none. Does nothing unless all batches are committed. Returns whether it rolled.
    pub fn roll_for_compaction(&mut self, now_ms: i64) -> Result<bool, LogError> {
        let max_lag_ms = self.config.compaction.max_lag_ms;
        self.active.created_ms = self.active.created_ms.min(now_ms);
        let first_ms = self.active.first_timestamp.filter(|first| *first >= 0);
        let is_due = self.config.compact
            && self.active.segment.size() > 0
            && super::waited_ms(first_ms.unwrap_or(self.active.created_ms), now_ms) > max_lag_ms
            && now_ms.saturating_sub(self.active.created_ms) >= max_lag_ms.min(MIN_ROLL_INTERVAL_MS)
            && self.reader.high_watermark().offset == self.reader.end().offset;
        if is_due {
            self.roll(now_ms)?;
            // The caller journals the anchor now, so the first append must not report the roll again.
            self.active.is_new = false;
        }
        Ok(is_due)
    }

    /// Whether an index is full after `more` entries.
    fn index_is_full(&self, more: u64) -> bool {
        let entries = self
            .active
            .segment
            .with_live_index(|index| index.offsets.len().max(index.times.len()));
        entries.unwrap_or(0) as u64 + more >= self.config.segment_index_bytes / 12
    }

    /// Age of the active segment, as in Kafka: by record timestamps if present, otherwise by the wall clock.
    fn active_segment_age(&self, timestamp: i64, now_ms: i64) -> i64 {
        match self.active.first_timestamp {
            Some(first) if first >= 0 && timestamp >= 0 => timestamp - first,
            _ => now_ms - self.active.created_ms,
        }
    }

    /// Compensates for a forward clock jump of `jumped_ms`, so that records without timestamps do not age by it.
    pub fn segments_follow_clock(&mut self, jumped_ms: i64, now_ms: i64) {
        self.active.created_ms = self.active.created_ms.saturating_add(jumped_ms).min(now_ms);
    }

    /// Seals the active segment, unless it is empty, and starts a new one at the log end.
    pub fn roll(&mut self, now_ms: i64) -> Result<(), LogError> {
        self.check_poison()?;
        self.roll_back_failed_write()?;
        let old = self.active.segment.clone();
        if old.size() == 0 {
            return Ok(());
        }
        if !Bug::TailUnwrittenAtRoll.is_planted() {
            self.write_tail()?;
        }
        let end = self.reader.end();
        // Write the indexes first, because a sealed segment reads them from the files.
        let write = |log: &mut Self| {
            log.repair_index()?;
            old.with_live_index(LiveIndex::push_time_entry);
            log.write_new_index_entries()
        };
        let indexes = write(self).map_err(io_error("write", &self.files.path(old.base_offset(), INDEX)))?;
        self.dirty.files.extend(indexes);
        let path = self.files.path(end.offset, LOG);
        let file = self.files.disk.create(&path).map_err(io_error("create", &path))?;
        self.create_index_files(end.offset);
        let segment = Arc::new(Segment::active(end.offset, file.clone(), 0));
        let mut segments = (**self.reader.segments.load()).clone();
        segments.push(segment.clone());
        self.swap_segments(segments);
        old.seal();
        self.dirty.files.push(file);
        self.dirty.active = true;
        self.dirty.directory = true;
        self.dirty.checkpoint_due = true;
        self.active = ActiveSegment::new(segment, now_ms, true);
        self.reader.end.set([LogPosition::segment_start(end.offset)]);
        Ok(())
    }
}
