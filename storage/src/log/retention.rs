//! Removes old segments: by age, by size, and those that lie wholly below the log start offset.
//!
//! A segment may be removed only after its successor's directory entry and journal anchor are durable. So
//! [`Log::expired_before`] first selects the segments, the owner then syncs, and [`Log::remove_before`] removes them.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use super::error::LogError;
use super::files::SNAPSHOT;
use super::{Log, Segment};
use crate::planted::Bug;
use crate::producer_state::ProducerStates;

/// Local retention limits of a tiered log, which replace `retention.ms` and `retention.bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalRetention {
    /// `local.retention.ms`; -1 is no limit.
    pub ms: i64,
    /// `local.retention.bytes`; -1 is no limit.
    pub bytes: i64,
    /// Only segments that end at or below this offset expire.
    pub uploaded_end: i64,
}

/// The age of `timestamp`, for deadlines that may safely fire early. A future timestamp counts as equally far in the
/// past, so it delays the work by at most twice the deadline.
pub fn waited_ms(timestamp: i64, now_ms: i64) -> i64 {
    now_ms.saturating_sub(timestamp).saturating_abs()
}

impl Log {
    /// Returns the base offset of the first segment to keep, if earlier ones exceed `retention.ms` or `retention.bytes`
    /// or lie below the log start offset. Only committed segments expire. A fully expired active segment is rolled so
    /// that it can be removed.
    /// A tiered log's `local` limits replace those of the configuration.
    pub fn expired_before(&mut self, now_ms: i64, local: Option<LocalRetention>) -> Result<Option<i64>, LogError> {
        if self.is_poisoned() {
            return Ok(None);
        }
        let expired = match local {
            Some(local) => self.count_expired_locally(now_ms, local)?,
            None if self.config.delete => self.count_expired_segments(now_ms)?,
            None => 0,
        };
        let mut expired = expired.max(self.count_segments_below_start());
        let segments = self.reader.segments.load_full();
        // On a full disk, the older segments must go first.
        if expired == segments.len() && self.write_tail().is_err() {
            expired -= 1;
        }
        if expired == segments.len() {
            self.roll(now_ms)?;
            // The owner journals the anchor now, not at the next append: the log will start there, so it must be a
            // committed entry.
            self.active.is_new = false;
        }
        let segments = self.reader.segments.load_full();
        Ok((expired > 0).then(|| segments[expired].base_offset()))
    }

    fn count_expired_segments(&self, now_ms: i64) -> Result<usize, LogError> {
        let segments = self.reader.segments.load_full();
        let mark = self.reader.high_watermark().offset;
        let mut excess = match self.config.retention_bytes {
            bytes if bytes < 0 => 0,
            bytes => self.reader.size().saturating_sub(bytes as u64),
        };
        let mut count = 0;
        for (position, segment) in segments.iter().enumerate() {
            let end = segments
                .get(position + 1)
                .map_or(self.reader.end().offset, |next| next.base_offset());
            let is_active = position + 1 == segments.len();
            if end > mark || (segment.size() == 0 && is_active) {
                break;
            }
            // A segment emptied by compaction always qualifies.
            let by_size = excess >= segment.size();
            if !by_size && !self.is_too_old(segment, now_ms)? {
                break;
            }
            excess = excess.saturating_sub(segment.size());
            count += 1;
            if Bug::RetentionDeletesActiveEnd.is_planted() {
                return Ok(segments.len() - usize::from(self.active.segment.size() == 0));
            }
        }
        Ok(count)
    }

    fn count_expired_locally(&self, now_ms: i64, local: LocalRetention) -> Result<usize, LogError> {
        let segments = self.reader.segments.load_full();
        let (start, committed) = (self.reader.start_offset(), self.reader.high_watermark().offset);
        if let Some((_, closed)) = segments.split_last() {
            for segment in closed {
                segment.closed_ms.fetch_min(now_ms, Ordering::Relaxed);
            }
        }
        let mut bytes_after = self.reader.size();
        for (index, segment) in segments.iter().enumerate() {
            let next = segments.get(index + 1);
            let end = next.map_or(self.reader.end().offset, |next| next.base_offset());
            bytes_after = bytes_after.saturating_sub(segment.size());
            let is_uploaded = end <= local.uploaded_end
                || (segment.base_offset() < local.uploaded_end && Bug::RemoteRemovalByBaseOffset.is_planted());
            let is_too_old = || -> Result<bool, LogError> {
                // Cap the timestamp at the time of sealing. A future timestamp would keep this segment, and all later
                // ones, on the disk.
                let newest = self
                    .retention_timestamp(segment)?
                    .min(segment.closed_ms.load(Ordering::Relaxed));
                Ok(now_ms.saturating_sub(newest) > local.ms)
            };
            let is_too_large = local.bytes >= 0 && bytes_after >= local.bytes as u64;
            let is_expired = end <= committed
                && (next.is_some() || segment.size() > 0)
                && (end <= start || (is_uploaded && (is_too_large || (local.ms >= 0 && is_too_old()?))));
            if !is_expired {
                return Ok(index);
            }
        }
        Ok(segments.len())
    }

    /// Whether the active segment has batches, and would be closed by now if rolling did not need an append: it is older than
    /// `segment.ms`, or its newest record is older than `max_idle_ms`, unless that is -1.
    pub fn is_active_segment_overdue(&self, now_ms: i64, max_idle_ms: i64) -> Result<bool, LogError> {
        let (active, segment) = (&self.active, &self.active.segment);
        let first_ms = active
            .first_timestamp
            .filter(|ms| *ms >= 0)
            .unwrap_or(active.created_ms);
        Ok(segment.size() > 0
            && (waited_ms(first_ms, now_ms) > self.config.segment_ms
                || (max_idle_ms >= 0 && waited_ms(self.retention_timestamp(segment)?, now_ms) > max_idle_ms)))
    }

    fn retention_timestamp(&self, segment: &Segment) -> Result<i64, LogError> {
        let newest = segment.newest(&self.files)?.map_or(-1, |(timestamp, _)| timestamp);
        Ok(if newest >= 0 { newest } else { self.active.created_ms })
    }

    fn is_too_old(&self, segment: &Segment, now_ms: i64) -> Result<bool, LogError> {
        if self.config.retention_ms < 0 {
            return Ok(false);
        }
        Ok(now_ms - self.retention_timestamp(segment)? > self.config.retention_ms)
    }

    /// Whether producer state would survive a crash without the segments below `base`, which requires a valid, durable
    /// snapshot in `base..=synced`. If there is none, the next flush writes one.
    pub fn remembers_producers(&mut self, base: i64, synced: i64) -> bool {
        self.has_snapshot(base, synced, i64::MIN)
    }

    /// Like [`Self::remembers_producers`], but every transaction that starts below `base` must also end before the
    /// snapshot. A committed marker may be unsynced, and the cleaner must not rely on one that a power loss could drop.
    pub fn remembers_outcomes(&mut self, base: i64, synced: i64) -> bool {
        self.has_snapshot(base, synced, base)
    }

    fn has_snapshot(&mut self, base: i64, synced: i64, none_open_below: i64) -> bool {
        let mut synced = synced.min(self.shared.durable_snapshot_offset());
        if !self.unstable.is_empty() {
            // An uncommitted snapshot can be removed by truncation, which may reopen a transaction whose batches are
            // deleted.
            synced = synced.min(self.reader.high_watermark().offset);
        }
        let txns_ended =
            |(producers, _): (ProducerStates, _)| producers.open_transactions().all(|first| first >= none_open_below);
        let is_usable =
            |&&offset: &&i64| (base..=synced).contains(&offset) && self.valid_snapshot(offset).is_some_and(txns_ended);
        let is_covered = self.producers.is_empty() || self.snapshots.iter().rev().any(|offset| is_usable(&offset));
        self.dirty.checkpoint_due |= !is_covered;
        is_covered
    }

    /// Removes the segments below the base offset `base`, and advances the log start offset to it. Files are only
    /// renamed, so that current reads can finish; the caller deletes the returned paths after `file.delete.delay.ms`.
    pub fn remove_before(&mut self, base: i64) -> Result<Vec<PathBuf>, LogError> {
        let files = self.files.clone();
        let Some(_guard) = files.hold() else {
            return Ok(Vec::new());
        };
        let segments = self.reader.segments.load_full();
        let (old, kept): (Vec<_>, Vec<_>) = segments
            .iter()
            .cloned()
            .partition(|segment| segment.base_offset() < base);
        assert!(
            kept.first().is_some_and(|first| first.base_offset() == base),
            "no segment has the base offset {base}"
        );
        self.store_start_offset(base.max(self.reader.start_offset()));
        if kept.len() == 1 {
            // The log now starts at this segment's journaled anchor, which the next append must not replace.
            self.active.is_new = false;
        }
        self.epochs_changed = true;
        self.swap_segments(kept);
        let mut to_delete = Vec::new();
        for segment in old {
            segment.disown_index_files();
            for suffix in segment.file_suffixes() {
                match files.rename_for_deletion(segment.base_offset(), suffix) {
                    Ok(path) => to_delete.extend(path),
                    Err(error) => {
                        // The log start has already advanced. The file is deleted later, or at the next startup.
                        tracing::warn!(%error, "cannot rename an expired file; it will be removed under its current name");
                        to_delete.push(files.path(segment.base_offset(), suffix));
                    }
                }
            }
        }
        while self.snapshots.first().is_some_and(|&oldest| oldest < base) {
            to_delete.push(self.files.path(self.snapshots.remove(0), SNAPSHOT));
        }
        Ok(to_delete)
    }
}
