//! Offset lookup by timestamp.

use std::sync::Arc;

use super::{LogPosition, LogReader};
use crate::log::error::LogError;
use crate::log::files::LOG;
use crate::log::header_walk::{HeaderWalk, Step};
use crate::log::segment::Segment;
use crate::record_batch::{BatchHeader, Records};

/// The result of a lookup by timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// The record's timestamp, in milliseconds since the epoch.
    pub timestamp: i64,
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
        self.offset_for_timestamp_from(0, timestamp, limit, max_decompressed)
    }

    /// Like [`Self::offset_for_timestamp`], but skips records below `start`. The log's own start offset lags until the
    /// journal is synced.
    pub fn offset_for_timestamp_from(
        &self,
        start: i64,
        timestamp: i64,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, LogError> {
        let start = start.max(self.start_offset());
        for segment in segments_up_to(&self.segments.load(), limit) {
            if segment
                .newest(&self.files)?
                .is_none_or(|(newest, _)| newest < timestamp)
            {
                continue;
            }
            let scan_from = self.track_io_error(segment, segment.offset_before_time(&self.files, timestamp))?;
            let scan_from = scan_from.max(start);
            let end = self.segment_end(segment, limit)?;
            let mut walk = self.track_io_error(segment, segment.walk_to(&self.files, scan_from, end))?;
            let begin = walk.position();
            while let Some((position, header)) = self.next_header(segment, &mut walk, segment.base_offset())? {
                if header.max_timestamp < timestamp || header.last_offset() < start {
                    continue;
                }
                let mut records = self.record_times(segment, position, header, start, max_decompressed)?;
                let is_older = |r: &Result<TimestampedOffset, _>| r.as_ref().is_ok_and(|r| r.timestamp < timestamp);
                if let Some(found) = records.find(|r| !is_older(r)).transpose()? {
                    self.verify_offsets(segment, begin..walk.position())?;
                    return Ok(Some(found));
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
        self.max_timestamp_from(0, limit, max_decompressed)
    }

    /// Like [`Self::max_timestamp`], but skips records below `start`.
    pub fn max_timestamp_from(
        &self,
        start: i64,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, LogError> {
        let (start, mut newest) = (start.max(self.start_offset()), None);
        for segment in segments_up_to(&self.segments.load(), limit) {
            let in_segment = self.track_io_error(segment, segment.newest(&self.files))?;
            newest = newest.max(in_segment.map(|(timestamp, _)| timestamp));
        }
        match newest {
            // The batch with the largest timestamp may be above the limit, or empty. Fall back to a scan.
            Some(timestamp) => match self.offset_for_timestamp_from(start, timestamp, limit, max_decompressed)? {
                Some(found) => Ok(Some(found)),
                None => self.max_timestamp_by_scan(start, limit, max_decompressed),
            },
            None => Ok(None),
        }
    }

    fn max_timestamp_by_scan(
        &self,
        start: i64,
        limit: LogPosition,
        max_decompressed: usize,
    ) -> Result<Option<TimestampedOffset>, LogError> {
        let mut newest: Option<i64> = None;
        for segment in segments_up_to(&self.segments.load(), limit) {
            let mut walk = HeaderWalk::new(segment.file().clone(), 0, self.segment_end(segment, limit)?);
            while let Step::Batch { position, header } = walk.step().map_err(|error| self.read_error(segment, error))? {
                // A batch emptied by compaction keeps its old maximum timestamp.
                if header.last_offset() < start || header.record_count == 0 {
                    continue;
                }
                if header.base_offset >= start {
                    newest = newest.max(Some(header.max_timestamp));
                    continue;
                }
                // The header may have the timestamp of a deleted record.
                for record in self.record_times(segment, position, header, start, max_decompressed)? {
                    newest = newest.max(Some(record?.timestamp));
                }
            }
        }
        match newest {
            Some(timestamp) => self.offset_for_timestamp_from(start, timestamp, limit, max_decompressed),
            None => Ok(None),
        }
    }

    /// The records of a batch from `start` on.
    fn record_times(
        &self,
        segment: &Segment,
        position: u64,
        header: BatchHeader,
        start: i64,
        max_decompressed: usize,
    ) -> Result<impl Iterator<Item = Result<TimestampedOffset, LogError>>, LogError> {
        let slice = segment.slice(position, header.size() as u64);
        let bytes = slice.read().map_err(|error| {
            let error = LogError::io("read", self.files.path(segment.base_offset(), LOG), error);
            self.record_batch_error(segment.file(), position, slice.len, &error);
            error
        })?;
        self.verify_batches(segment, position, header.base_offset, &bytes)?;
        let corrupt = move |error: &dyn std::fmt::Display| {
            let at = segment.position_at(header.base_offset, position);
            LogError::Damaged(self.files.corruption(at, format!("unreadable records: {error}")))
        };
        let records = Records::new(&bytes.into(), max_decompressed).map_err(|error| corrupt(&error))?;
        Ok(records.filter_map(move |record| match record {
            Ok(record) => (record.offset >= start).then_some(Ok(TimestampedOffset {
                timestamp: record.timestamp,
                offset: record.offset,
                leader_epoch: header.leader_epoch,
            })),
            Err(error) => Some(Err(corrupt(&error))),
        }))
    }
}

fn segments_up_to(segments: &[Arc<Segment>], limit: LogPosition) -> &[Arc<Segment>] {
    &segments[..segments.partition_point(|segment| segment.base_offset() <= limit.segment_base)]
}
