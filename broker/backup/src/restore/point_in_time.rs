//! Finds a partition's end offset at a point in time between two backups.
//!
//! The earlier backup is restored completely, regardless of timestamps, because it has records that were compacted or
//! deleted since. The later backup contributes the batches before the first one with a later timestamp. The range is
//! then extended to the last marker of a transaction that was decided by the target time.
//!
//! If a producer has dated that first batch ahead, records after it may be from before the target time too. The log cannot tell this
//! from old events that arrived late, so the state at that time is unknown.

use client::MAX_DECOMPRESSED_BYTES;
use storage::record_batch::{Records, TimestampType};
use tables::COMMIT_HEADER;

use super::range::{MarkersAfterCutoff, RestoreRange, UndoneCommits};
use crate::manifest::PartitionBackup;
use crate::{Error, Store};

/// How far timestamps may be out of order because the clocks of producers differ.
const MAX_CLOCK_SKEW_MS: i64 = 5_000;

impl RestoreRange {
    /// Extends the range up to `until_ms` from a later backup of the same log. Returns the first added offset whose
    /// record is missing, if any.
    pub(super) async fn extend_to_time(
        &mut self,
        store: &Store,
        later: &PartitionBackup,
        until_ms: i64,
    ) -> Result<Option<i64>, Error> {
        let from = self.end;
        let new = later.pieces.iter().filter(|segment| segment.end > from);
        self.segments.extend(new.cloned());
        self.max_end = from.max(later.end);
        self.optional_from = None;
        self.leader_epoch = self.leader_epoch.max(later.leader_epoch);
        let below = std::mem::take(&mut self.undone.offsets);
        self.undone = UndoneCommits {
            later: Some(MarkersAfterCutoff { until_ms, from, below }),
            offsets: later.undone.clone(),
        };
        let end = self.first_offset_after(store, from, until_ms).await?;
        self.end = self.end_including_markers(store, end, until_ms).await?;
        self.first_missing_offset(store, from).await
    }

    /// Whether the range ends at a batch that may be dated ahead of its append: it is newer than the later backup, which was taken at
    /// `taken_ms`, or a record from before `until_ms` follows. The topic accepts timestamps up to `max_ahead_ms` in the future.
    pub(super) async fn ends_at_future_timestamp(
        &self,
        store: &Store,
        (until_ms, taken_ms): (i64, i64),
        max_ahead_ms: i64,
    ) -> Result<bool, Error> {
        let from = self.undone.later.as_ref().map_or(self.end, |later| later.from);
        let from = self.first_offset_after(store, from, until_ms).await?;
        let (mut reader, mut first) = (self.read(store, from, self.max_end), None);
        while let Some(batches) = reader.next().await? {
            for batch in batches.iter().filter(|batch| batch.header.record_count > 0) {
                let (newest_ms, attributes) = (batch.header.max_timestamp, batch.header.attributes);
                let is_brokers_time =
                    attributes.is_control() || attributes.timestamp_type() == TimestampType::LogAppendTime;
                let earliest_append_ms = newest_ms.saturating_sub(if is_brokers_time { 0 } else { max_ahead_ms });
                let first_ms = *first.get_or_insert(newest_ms);
                if earliest_append_ms > until_ms {
                    return Ok(false);
                }
                if first_ms.saturating_sub(taken_ms) > MAX_CLOCK_SKEW_MS {
                    return Ok(true);
                }
                let corrupt = |error| self.corrupt_at(batch.header.base_offset, error);
                for record in Records::new(&batch.bytes, MAX_DECOMPRESSED_BYTES).map_err(corrupt)? {
                    let record = record.map_err(corrupt)?;
                    // The rows of a table transaction have the time of its decision, which restores them.
                    if (0..=until_ms).contains(&record.timestamp)
                        && (MAX_CLOCK_SKEW_MS + 1..=max_ahead_ms).contains(&first_ms.saturating_sub(record.timestamp))
                        && record.offset >= self.end
                        && !attributes.is_control()
                        && record.headers.iter().all(|header| header.key != COMMIT_HEADER)
                    {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    async fn first_offset_after(&self, store: &Store, from: i64, until_ms: i64) -> Result<i64, Error> {
        for segment in self
            .segments
            .iter()
            .filter(|it| it.end > from && it.newest_ms > until_ms)
        {
            let batches = store.read_batches(&self.path(segment), segment).await?;
            let mut headers = batches.iter().map(|batch| batch.header);
            if let Some(later) = headers.find(|it| it.next_offset() > from && it.max_timestamp > until_ms) {
                return Ok(later.base_offset.max(from));
            }
        }
        Ok(self.max_end)
    }

    async fn end_including_markers(&self, store: &Store, end: i64, until_ms: i64) -> Result<i64, Error> {
        let mut later = self.segments.iter().filter(|segment| segment.end > end);
        let Some(segment) = later.rfind(|segment| segment.marker_ms.is_some_and(|ms| ms <= until_ms)) else {
            return Ok(end);
        };
        let batches = store.read_batches(&self.path(segment), segment).await?;
        let mut headers = batches.iter().map(|batch| batch.header);
        let last = headers.rfind(|it| it.attributes.is_control() && it.max_timestamp <= until_ms);
        Ok(last.map_or(end, |marker| marker.next_offset().max(end)))
    }

    async fn first_missing_offset(&self, store: &Store, mut position: i64) -> Result<Option<i64>, Error> {
        for segment in &self.segments {
            if position >= self.end || segment.end <= position {
                continue;
            }
            if segment.base > position {
                break;
            }
            if !segment.has_no_offset_gaps() {
                for batch in store.read_batches(&self.path(segment), segment).await? {
                    if batch.header.next_offset() <= position {
                        continue;
                    }
                    if batch.has_offset_gap_from(position) {
                        return Ok(Some(position).filter(|hole| *hole < self.end));
                    }
                    position = batch.header.next_offset();
                }
            }
            position = segment.end;
        }
        Ok(Some(position).filter(|hole| *hole < self.end))
    }
}
