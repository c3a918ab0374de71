//! Truncates an uncommitted suffix of the log: a failed proposal, or entries that conflict with a new leader's.

use std::sync::Arc;

use super::error::{LogError, io_error};
use super::files::{LOG, SNAPSHOT, parse_name};
use super::header_walk::{HeaderWalk, Step};
use super::reader::LogPosition;
use super::segment::LiveIndex;
use super::{Log, Segment};

impl Log {
    /// Truncates the log at `to`, a batch boundary at or above the high watermark. The truncation is synced before any
    /// further write, so that a crash cannot bring old bytes back. If `to` is the end of a sealed segment, the next
    /// segment is kept, empty.
    ///
    /// The caller must first durably lower any synced mark above `to`. Otherwise recovery would report the missing data
    /// as corruption.
    pub fn truncate_to(&mut self, to: LogPosition) -> Result<(), LogError> {
        if to == self.reader.end() {
            // Only journal entries are truncated, but a flush in progress covers them and must be invalidated.
            *self.shared.lock_truncation_count() += 1;
            return Ok(());
        }
        self.check_poison()?;
        assert!(
            to.offset >= self.reader.high_watermark().offset,
            "truncation below the high watermark"
        );
        self.truncate_suffix(to)
            .inspect_err(|error| self.poison(error.to_string()))
    }

    fn truncate_suffix(&mut self, to: LogPosition) -> Result<(), LogError> {
        let shared = self.shared.clone();
        let mut truncations = shared.lock_truncation_count();
        *truncations += 1;
        let segments = self.reader.segments.load_full();
        let mut keep = segments.partition_point(|segment| segment.base_offset() <= to.segment_base);
        let mut to = to;
        if let Some(next) = segments.get(keep).filter(|next| next.base_offset() == to.offset) {
            keep += 1;
            to = next.position_at(to.offset, 0);
        }
        let segment = segments[keep - 1].clone();
        let was_active = keep == segments.len();
        self.truncate_aborts(to.offset)?;
        // Lower the log end first, so that no reader enters the truncated range.
        self.reader.end.set([to]);
        let resume = self.reopen_index(&segment, was_active, to)?;
        segment.set_size(to.position);
        self.reindex_from(&segment, resume)?;
        self.swap_segments(segments[..keep].to_vec());
        if self.reader.high_watermark().segment_base > to.segment_base {
            self.publish_watermarks(to);
        }
        // Remove data from newest to oldest, so that a crash leaves no gap.
        self.drop_segments(&segments[keep..])?;
        self.drop_snapshots_above(to.offset)?;
        self.files.sync_dirs()?;
        self.truncate_file(&segment, to.position)?;
        self.active.is_new = to.position == 0 && keep > 1;
        self.active.segment = segment;
        self.active.first_timestamp = self.first_timestamp()?;
        self.dirty.active = false;
        self.write_rebuilt_index()?;
        self.failed_write = None;
        // Keep an epoch that starts at `to`: it has its own journal entry, and a later epoch replaces it.
        self.reader.epochs.write().truncate_from_end(to.offset + 1);
        self.epochs_changed = true;
        if self.reader.has_aborts() {
            self.save_txn_indexes();
        }
        self.rebuild_producers(to.offset)
    }

    /// Loads the index of the new active segment up to `to`. Returns the byte position from which batches must be
    /// reindexed.
    fn reopen_index(&mut self, segment: &Segment, was_active: bool, to: LogPosition) -> Result<u64, LogError> {
        if was_active {
            let indexed = self.active.indexed;
            let kept = segment.with_live_index(|index| {
                index.truncate_to(to.offset);
                (index.offsets.len(), index.times.len(), index.replay_position())
            });
            let (offsets, times, resume) = kept.unwrap_or_default();
            self.active.indexed = (indexed.0.min(offsets), indexed.1.min(times));
            return Ok(resume);
        }
        segment.disown_index_files();
        let loaded = segment.load_index(&self.files, to.offset, to.position);
        self.activate_index(segment, loaded.unwrap_or_default())
    }

    /// Makes `loaded`, or else an empty index, the segment's live index. Returns the byte position from which batches must be
    /// reindexed.
    pub(super) fn activate_index(&mut self, segment: &Segment, loaded: Option<LiveIndex>) -> Result<u64, LogError> {
        let index = match loaded {
            Some(index) => index,
            None => {
                self.drop_index(segment.base_offset())?;
                LiveIndex::new(segment.base_offset())
            }
        };
        self.active.indexed = (index.offsets.len(), index.times.len());
        let resume = index.replay_position();
        segment.unseal(index);
        Ok(resume)
    }

    /// Removes segments, the newest first. The caller syncs the directory.
    pub(super) fn drop_segments(&self, segments: &[Arc<Segment>]) -> Result<(), LogError> {
        for segment in segments.iter().rev() {
            segment.disown_index_files();
            for suffix in segment.file_suffixes() {
                self.files.remove(&self.files.path(segment.base_offset(), suffix))?;
            }
        }
        Ok(())
    }

    /// Removes all producer snapshots above `offset`, including those that a flush was about to remove. The caller must
    /// sync the directory: a snapshot that reappeared would describe a divergent log.
    pub(super) fn drop_snapshots_above(&mut self, offset: i64) -> Result<(), LogError> {
        for entry in self.files.list()? {
            if matches!(parse_name(&entry.name), Some((end, SNAPSHOT)) if end > offset) {
                self.files.remove(&self.files.dir.join(&entry.name))?;
                self.dirty.checkpoint_due = true;
            }
        }
        self.snapshots.retain(|&end| end <= offset);
        self.shared.drop_snapshots_above(offset);
        Ok(())
    }

    /// Truncates and syncs a segment's file. What remains of its tail is left to the next flush, because the disk may be full.
    pub(super) fn truncate_file(&self, segment: &Segment, len: u64) -> Result<(), LogError> {
        let path = self.files.path(segment.base_offset(), LOG);
        segment.file().set_len(len).map_err(io_error("truncate", &path))?;
        segment.tail().stored().sync_data().map_err(io_error("sync", &path))
    }

    /// The maximum timestamp of the active segment's first batch.
    pub(super) fn first_timestamp(&self) -> Result<Option<i64>, LogError> {
        let segment = &self.active.segment;
        let path = self.files.path(segment.base_offset(), LOG);
        match HeaderWalk::new(segment.file().clone(), 0, segment.size()).step() {
            Ok(Step::Batch { header, .. }) => Ok(Some(header.max_timestamp)),
            Ok(_) => Ok(None),
            Err(error) => Err(LogError::io("read", path, error)),
        }
    }

    /// Adds the batches from byte `from` on to the segment's live index.
    fn reindex_from(&self, segment: &Segment, from: u64) -> Result<(), LogError> {
        let mut walk = HeaderWalk::new(segment.file().clone(), from, segment.size());
        let (base, interval) = (segment.base_offset(), self.config.index_interval_bytes);
        loop {
            match walk.step().map_err(self.files.error("read", base))? {
                Step::Batch { position, header } => {
                    segment.with_live_index(|index| index.add_batch(&header, position, interval));
                }
                Step::End => return Ok(()),
                Step::Bad { position, reason } => {
                    let at = segment.position_at(base, position);
                    return Err(LogError::Damaged(self.files.corruption(at, reason)));
                }
            }
        }
    }
}
