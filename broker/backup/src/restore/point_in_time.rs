//! Finds a partition's end offset at a point in time between two backups.
//!
//! The earlier backup is restored completely, regardless of timestamps, because it has records that were compacted or
//! deleted since. The later backup contributes the batches before the first one with a later timestamp. The range is
//! then extended to the last marker of a transaction that was decided by the target time.

use super::range::{MarkersAfterCutoff, RestoreRange, UndoneCommits};
use crate::manifest::PartitionBackup;
use crate::{Error, Store};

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
