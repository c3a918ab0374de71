//! Decides which local records are due for upload, and paces their upload. [`RemoteEndState`] makes the segments.
//!
//! Invariant: only records below the last stable offset are uploaded, and only after this replica has synced the markers that made
//! them stable. With `write.caching`, a power cut can take what is merely committed.

use std::sync::Arc;

use storage::log::{Segment as LocalSegment, waited_ms};
use storage::planted::Bug;
use tiered_storage::{Manifest, RemoteEndState, Segment, Upload, UploadableRange, Writer};

use super::TaskError;
use super::leader::Task;

/// A round begins no further segment after this long, so that a slow link commits its progress.
const ROUND_TIME_LIMIT_MS: u64 = 60_000;

impl Task<'_> {
    /// Returns the records that are due for upload, and updates the partition's upload lag.
    pub(super) fn find_uploadable_range(&mut self) -> Result<Option<UploadableRange>, TaskError> {
        let (reader, pointer) = (self.partition.reader().clone(), self.partition.remote_pointer());
        let from = self.partition.start_offset().max(pointer.map_or(0, |it| it.end()));
        // Read the watermarks first, so that the segments contain the markers of all stable records.
        let (marks, segments) = (reader.watermarks(), reader.segments());
        let mut stable = marks.stable.offset;
        if Bug::RemoteUploadAboveWatermark.is_planted() {
            stable = reader.end_offset();
        } else if Bug::RemoteUploadOfOpenTransaction.is_planted() {
            stable = marks.committed.offset;
        }
        let (end, due_end) = match self.rules.is_enabled && !self.rules.is_copy_disabled {
            true => {
                let (end, due_end) = self.due_end_offsets(&segments, from, stable)?;
                match self.is_upload_urgent(from, stable) {
                    true => (stable, due_end.max(stable)),
                    false => (end, due_end),
                }
            }
            false => (from, from),
        };
        assert!(
            end <= from.max(marks.stable.offset),
            "records above the last stable offset were chosen for upload"
        );
        self.leader
            .progress
            .lock()
            .record_due_offsets(from..due_end, self.now_ms());
        // A compacted log's first upload must come from one leader. Until then each replica compacts on its own, so
        // segments from two replicas could keep a value but lack its tombstone.
        let is_indivisible = self.partition.settings().log.compact
            && pointer.is_some_and(|it| !it.has_uploaded)
            && !Bug::RemoteFirstUploadPartial.is_planted();
        Ok((end > from).then(|| UploadableRange {
            end: if is_indivisible { stable } else { end },
            committed: marks.committed.offset,
            is_indivisible,
            segments,
        }))
    }

    /// Whether to upload all stable records now, regardless of timestamps and segment boundaries. True if a replica's
    /// disk is full, or the records have waited for `segment.ms` plus the copy lag. In a compacted topic,
    /// `max.compaction.lag.ms` also limits the wait, because only uploaded records are compacted.
    fn is_upload_urgent(&mut self, from: i64, stable: i64) -> bool {
        let (log, now_ms) = (self.partition.settings().log.clone(), self.now_ms());
        self.leader.pending.take_if(|(offset, _)| *offset <= from);
        let since_ms = self.leader.pending.get_or_insert((stable, now_ms)).1;
        let mut max_wait_ms = match self.rules.copy_lag_ms {
            ..0 if self.rules.copy_lag_bytes > 0 => i64::MAX,
            lag_ms => log.segment_ms.saturating_add(lag_ms.max(0)),
        };
        if log.compact {
            max_wait_ms = max_wait_ms.min(log.compaction.max_lag_ms);
        }
        let needs_space =
            self.node.space.of_partition(&self.partition).is_full() || self.partition.peer_disks.is_any_full();
        needs_space || (now_ms - since_ms) as i64 >= max_wait_ms
    }

    /// Returns two end offsets: that of the closed segments that are due and stable, and that of all due segments. An
    /// open transaction blocks the segments in between, which still count as upload lag. An idle active segment counts
    /// as closed without being rolled.
    fn due_end_offsets(&self, segments: &[Arc<LocalSegment>], from: i64, stable: i64) -> Result<(i64, i64), TaskError> {
        let (reader, now_ms) = (self.partition.reader(), self.node.segments.stable_wall_ms());
        // Timestamps alone cannot show idleness: a backfill of old records would be uploaded in small pieces.
        let unchanged_ms = self.leader.progress.lock().record_stable_offset(stable, self.now_ms());
        let is_idle = unchanged_ms >= self.tiering.settings().interval_ms / 2;
        let (mut end, mut bytes_after) = (from, segments.iter().map(|it| it.size()).sum::<u64>());
        let mut stable_end = from;
        for (index, segment) in segments.iter().enumerate() {
            bytes_after = bytes_after.saturating_sub(segment.size());
            let next = segments.get(index + 1).map(|next| next.base_offset());
            let segment_end = next.unwrap_or(stable);
            if segment_end <= end {
                continue;
            }
            let newest_ms = segment.newest(reader.files())?.map_or(-1, |(timestamp, _)| timestamp);
            let is_due = self.rules.is_upload_due(waited_ms(newest_ms, now_ms), bytes_after)
                && (next.is_some()
                    || (is_idle && segment.base_offset() < stable && self.is_active_segment_overdue(now_ms)?));
            if !is_due {
                break;
            }
            end = segment_end;
            if end <= stable {
                stable_end = end;
            }
        }
        Ok((stable_end, end))
    }

    fn is_active_segment_overdue(&self, now_ms: i64) -> Result<bool, TaskError> {
        let max_idle_ms = self.rules.local_retention_ms;
        let is_overdue = self
            .partition
            .with_replica(|replica| replica.with_log(|log| log.is_active_segment_overdue(now_ms, max_idle_ms)));
        Ok(is_overdue.ok_or(TaskError::Deposed)?? || self.rules.local_retention_bytes == 0)
    }

    /// Uploads segments in parallel, and adds them to the manifest. After an error, the segments before the first
    /// failure are still added, unless the range is indivisible.
    pub(super) async fn upload(
        &self,
        writer: &Writer,
        manifest: &mut Manifest,
        due: &UploadableRange,
    ) -> Result<(), TaskError> {
        self.await_durable(due.committed).await?;
        let mut started = Vec::new();
        let mut outcome = self.start_uploads(writer, manifest, due, &mut started).await;
        let mut uploaded = Vec::new();
        for (segment, end, upload) in started {
            if !Bug::RemoteManifestBeforeSegments.is_planted()
                && let Err(error) = upload.finish().await
                && !Bug::RemoteFailedPutCounts.is_planted()
            {
                outcome = Err(error.into());
                break;
            }
            uploaded.push((segment, end));
        }
        if due.is_indivisible && outcome.is_err() {
            return outcome;
        }
        for (segment, end) in uploaded {
            end.append_to(manifest, segment);
        }
        outcome
    }

    async fn await_durable(&self, offset: i64) -> Result<(), TaskError> {
        let durable_end = || self.partition.with_replica(|replica| Ok(replica.durable_end()))?;
        while durable_end().ok_or(TaskError::Deposed)?.offset < offset && !Bug::RemoteUploadUnsynced.is_planted() {
            self.node.flusher.sync_segments(&self.partition);
            self.sleep_and_check_leading().await?;
        }
        Ok(())
    }

    async fn start_uploads(
        &self,
        writer: &Writer,
        manifest: &Manifest,
        due: &UploadableRange,
        started: &mut Vec<(Segment, RemoteEndState, Upload)>,
    ) -> Result<(), TaskError> {
        let mut end = RemoteEndState::of(manifest);
        let (mut bytes, until_ms) = (0, self.now_ms() + ROUND_TIME_LIMIT_MS);
        let is_compacted = self.partition.settings().log.compact;
        while end.offset < due.end {
            let slot = writer.slot().await;
            self.check_leading()?;
            let is_full = bytes >= self.tiering.settings().round_bytes || (bytes > 0 && self.now_ms() > until_ms);
            if (is_full && !due.is_indivisible) || started.iter_mut().any(|(.., upload)| upload.has_failed()) {
                break;
            }
            let wall_ms = self.node.clock().wall_ms();
            let (segment, object) = end.build_segment(self.partition.reader(), writer, due, is_compacted, wall_ms)?;
            bytes += segment.extent.bytes;
            started.push((segment, end.clone(), writer.upload(slot, &segment, object).await));
        }
        Ok(())
    }
}
