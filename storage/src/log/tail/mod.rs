//! The *tail* of a log: its newest batches, which are in memory and not yet in the active segment's file.
//!
//! Appending to the tail is a copy, and so is reading from it. The write-ahead ring makes it durable, and its owner writes it to the file
//! in large pieces. A killed process loses the tail, so a batch in it counts only after the ring has it.
//!
//! Invariants:
//! - Only the active segment has a tail: a roll writes it first.
//! - A flush covers no byte of a tail: [`Log::take_flush`] writes it first.
//! - A tail that cannot be written is kept, and no batch is appended until it can.

mod cache_bypass;
mod chunks;
mod file;
mod memory;

use std::io;

pub(super) use cache_bypass::RecentReads;
pub(super) use file::SegmentFile;
pub use memory::TailMemory;

use super::Log;
use super::error::LogError;
use super::reader::{Fetched, LogPosition, LogReader};
use super::segment::Segment;
use crate::record_batch::BatchHeader;

/// For a larger batch, the copy costs more than the write that it saves.
pub const MAX_TAIL_BATCH_BYTES: usize = 256 << 10;

impl Log {
    /// Whether all these batches can be appended to the tail, without any I/O.
    pub fn tail_takes(&self, headers: impl IntoIterator<Item = BatchHeader>, now_ms: i64) -> bool {
        let is_healthy = self.failed_write.is_none() && !self.active.segment.tail().has_failed();
        let mut before = (0, 0);
        let fits = |header: BatchHeader| {
            // A fetch from the tail counts records by their offsets.
            let is_dense = i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1;
            let fits = is_dense && header.size() <= MAX_TAIL_BATCH_BYTES && !self.is_roll_due(&header, before, now_ms);
            before = (
                before.0 + header.size() as u64,
                before.1 + i64::from(header.record_count),
            );
            fits
        };
        is_healthy
            && self.failed_append.is_none()
            && self.starts_segment.is_none()
            && self.active.segment.size() > 0
            && self.has_only_appends()
            && headers.into_iter().all(fits)
    }

    /// Whether some batches are not in their file yet.
    pub fn has_tail(&self) -> bool {
        self.active.segment.tail().has_tail()
    }

    /// Moves the tail to its file. A failure is [reported](LogReader::refused) until a retry succeeds.
    pub fn write_tail(&mut self) -> Result<(), LogError> {
        let segment = &self.active.segment;
        let written = segment.tail().write_tail();
        let written = written.map_err(|error| self.files.error("write", segment.base_offset())(error));
        if written.is_err() || self.failed_append.is_none() {
            self.reader
                .set_write_failure(written.as_ref().err().map(ToString::to_string));
        }
        written
    }
}

impl LogReader {
    /// See [`Log::has_tail`].
    pub fn has_tail(&self) -> bool {
        self.segments().last().is_some_and(|it| it.tail().has_tail())
    }

    /// Like [`Log::write_tail`], while appends continue. A failure is only returned.
    pub fn write_tail(&self) -> io::Result<()> {
        self.segments().last().map_or(Ok(()), |it| it.tail().write_tail())
    }

    /// Writes the tail for the last time. No append may follow. After an error, its batches stay readable here, but only the
    /// write-ahead ring can restore them.
    pub fn close_tail(&self) -> io::Result<()> {
        self.segments().last().map_or(Ok(()), |it| it.tail().close())
    }

    /// Serves a consumer that has caught up: all batches from where the last fetch ended up to `limit`, if they are in the tail.
    /// They have never left the process, so their headers need no verification.
    pub(super) fn fetch_from_tail(
        &self,
        segment: &Segment,
        from: i64,
        limit: LogPosition,
        max_bytes: u64,
    ) -> Option<Fetched> {
        if !segment.tail().has_tail() || segment.base_offset() != limit.segment_base {
            return None;
        }
        let position = segment.read_positions.position_of(from)?;
        let len = limit.position.checked_sub(position).filter(|len| *len <= max_bytes)?;
        let is_committed = limit.offset <= self.committed() && limit.position <= segment.size();
        if position < segment.file().buffered_from() || !is_committed || self.damage().is_some() {
            return None;
        }
        segment.read_positions.insert(limit.offset, limit.position);
        Some(Fetched {
            slice: segment.slice(position, len),
            available: len,
            is_older: false,
            aborted: Vec::new(),
            next_offset: Some(limit.offset),
            start: segment.position_at(from, position),
            record_count: (limit.offset - from) as u64,
            has_valid_crcs: false,
        })
    }
}
