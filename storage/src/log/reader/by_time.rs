//! Finds a record by its time.

use super::{LogPosition, LogReader, Slice};
use crate::log::error::LogError;
use crate::log::files::LOG;
use crate::log::header_walk::{HeaderWalk, Step};
use crate::log::segment::Segment;
use crate::record_batch::{BatchHeader, Records};

/// A record that a look-up by time found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// The record's timestamp, in milliseconds since the epoch.
    pub timestamp: i64,
    /// Its offset.
    pub offset: i64,
    /// The leader epoch of its batch.
    pub leader_epoch: i32,
}

impl LogReader {
    /// The first record below `limit` whose timestamp is at least `timestamp` (ListOffsets by time). Decompresses one
    /// batch at most, to at most `max_decompressed` bytes.
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, LogError> {
        let start = self.start_offset();
        for segment in self.segments.load().iter() {
            if segment.base_offset() > limit.segment_base {
                break;
            }
            if segment
                .newest(&self.files)?
                .is_none_or(|(newest, _)| newest < timestamp)
            {
                continue;
            }
            let scan_from = self.noting(segment, segment.offset_before_time(&self.files, timestamp))?;
            let scan_from = scan_from.max(start);
            let end = self.segment_end(segment, limit)?;
            let mut walk = self.noting(segment, segment.walk_to(&self.files, scan_from, end))?;
            loop {
                match walk.step().map_err(|error| self.read_error(segment, error))? {
                    Step::Batch { position, header } => {
                        if header.max_timestamp < timestamp || header.last_offset() < start {
                            continue;
                        }
                        if let Some(found) =
                            self.record_at_time(segment, position, &header, timestamp, start, max_decompressed)?
                        {
                            return Ok(Some(found));
                        }
                    }
                    Step::End => break,
                    Step::Bad { position, reason } => {
                        return Err(self.met_damage(segment, position, segment.base_offset(), reason));
                    }
                }
            }
        }
        Ok(None)
    }

    /// The record with the largest timestamp below `limit`, the earliest of several (ListOffsets −3, KIP-734).
    pub fn max_timestamp(
        &self,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, LogError> {
        let mut newest = None;
        for segment in self.segments.load().iter() {
            if segment.base_offset() > limit.segment_base {
                break;
            }
            if let Some((timestamp, _)) = self.noting(segment, segment.newest(&self.files))?
                && newest.is_none_or(|known| timestamp > known)
            {
                newest = Some(timestamp);
            }
        }
        match newest {
            // The newest batch may lie above the limit, or be empty: then nothing below the limit is that new.
            Some(timestamp) => match self.offset_for_timestamp(timestamp, limit, max_decompressed)? {
                Some(found) => Ok(Some(found)),
                None => self.max_timestamp_by_scan(limit, max_decompressed),
            },
            None => Ok(None),
        }
    }

    fn max_timestamp_by_scan(
        &self,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, LogError> {
        let start = self.start_offset();
        let mut newest: Option<i64> = None;
        for segment in self.segments.load().iter() {
            if segment.base_offset() > limit.segment_base {
                break;
            }
            let mut walk = HeaderWalk::new(segment.file().clone(), 0, self.segment_end(segment, limit)?);
            while let Step::Batch { header, .. } = walk.step().map_err(|error| self.read_error(segment, error))? {
                // One that compaction has emptied keeps the time of what it had.
                if header.last_offset() >= start && header.record_count > 0 {
                    newest = newest.max(Some(header.max_timestamp));
                }
            }
        }
        match newest {
            Some(timestamp) => self.offset_for_timestamp(timestamp, limit, max_decompressed),
            None => Ok(None),
        }
    }

    fn record_at_time(
        &self,
        segment: &Segment,
        position: u64,
        header: &BatchHeader,
        timestamp: i64,
        start: i64,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, LogError> {
        let slice = Slice {
            file: segment.file().clone(),
            position,
            len: header.size() as u64,
        };
        let bytes = slice.read().map_err(|error| {
            let error = LogError::io("read", self.files.path(segment.base_offset(), LOG), error);
            self.note_batch(segment.file(), position, slice.len, &error);
            error
        })?;
        let damaged = |error: &dyn std::fmt::Display| {
            self.found_damage(
                segment,
                position,
                header.base_offset,
                format!("unreadable records: {error}"),
            )
        };
        let records = Records::new(&bytes.into(), max_decompressed).map_err(|error| damaged(&error))?;
        for record in records {
            let record = record.map_err(|error| damaged(&error))?;
            if record.timestamp >= timestamp && record.offset >= start {
                return Ok(Some(TimestampedOffset {
                    timestamp: record.timestamp,
                    offset: record.offset,
                    leader_epoch: header.leader_epoch,
                }));
            }
        }
        Ok(None)
    }
}
