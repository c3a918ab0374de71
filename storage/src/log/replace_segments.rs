//! Writes cleaned segments, and swaps them in for the old ones.
//!
//! Invariant: a crash at any point leaves either the old segments or the new one. In order:
//! 1. The new files are written as `.cleaned`, and synced with their directory.
//! 2. [`Record::Cleaned`] is synced to the journal. This is the commit point: recovery removes the new files before it,
//!    and swaps them in after it.
//! 3. The old files are renamed for delayed deletion, and the new ones renamed into place, `.log` last
//!    ([`Log::replace`]). The directory is synced.
//! 4. [`Record::CleanedInPlace`] is synced before another `.cleaned` file is created.
//!
//! [`Record::Cleaned`]: crate::journal::Record::Cleaned
//! [`Record::CleanedInPlace`]: crate::journal::Record::CleanedInPlace

use std::path::PathBuf;
use std::sync::Arc;

use super::Log;
use super::batch_reader::BatchCursor;
use super::error::{LogError, io_error};
use super::files::{INDEX, LOG, LogFiles, SNAPSHOT, TIME_INDEX, TXN_INDEX};
use super::reader::LogPosition;
use super::segment::{LiveIndex, Segment, create_or_truncate};
use super::segment_txn_index::Aborts;
use crate::compaction::CleanError;
use crate::disk::{DiskFile, write_all_at};
use crate::journal::CleanedSegment;
use crate::planted::Bug;
use crate::record_batch::BatchHeader;
use crate::txn_index::{self, Aborted};
use crate::{offset_index, time_index};

/// The order in which a cleaned segment's files are renamed. The `.log` completes the swap. Most segments have no
/// `.txnindex`.
pub(super) const RENAME_ORDER: [&str; 4] = [TXN_INDEX, INDEX, TIME_INDEX, LOG];

/// The suffixes in [`RENAME_ORDER`] for which the segment has a file.
fn suffixes_to_rename(segment: &Segment) -> &'static [&'static str] {
    &RENAME_ORDER[usize::from(!segment.aborts.has_file())..]
}

/// A segment that is being written by the cleaner.
#[derive(Debug)]
pub(crate) struct CleanedWriter {
    files: LogFiles,
    base_offset: i64,
    file: Arc<dyn DiskFile>,
    /// Bytes in the file.
    written: u64,
    /// Bytes that are synced.
    synced: u64,
    /// Bytes between syncs. Bounds how long a shutdown waits for a sync in progress.
    sync_bytes: u64,
    /// Bytes passed to `add_batch`, including those not yet written.
    added: u64,
    index: LiveIndex,
    index_interval: u64,
    cursor: BatchCursor,
    aborted: Vec<Aborted>,
}

impl CleanedWriter {
    /// Creates the `.cleaned` segment file, or returns `None` if the directory was released. The journal must have
    /// durably recorded the previous swap as complete.
    pub(crate) fn create(
        files: &LogFiles,
        base_offset: i64,
        index_interval: u64,
        sync_bytes: u64,
    ) -> Result<Option<Self>, LogError> {
        let path = files.cleaned_path(base_offset, LOG);
        let Some(_guard) = files.hold() else { return Ok(None) };
        let file = create_or_truncate(&*files.disk, &path).map_err(io_error("create", &path))?;
        Ok(Some(CleanedWriter {
            files: files.clone(),
            base_offset,
            file,
            written: 0,
            synced: 0,
            sync_bytes,
            added: 0,
            index: LiveIndex::new(base_offset),
            index_interval,
            cursor: BatchCursor::default(),
            aborted: Vec::new(),
        }))
    }

    /// Indexes the next batch, which the caller writes later.
    pub(crate) fn add_batch(&mut self, header: &BatchHeader, bytes: &[u8]) {
        self.index.add_batch(header, self.added, self.index_interval);
        self.added += bytes.len() as u64;
        self.cursor.advance(header);
    }

    /// Adds an aborted transaction whose marker is the next batch.
    pub(crate) fn add_aborted(&mut self, aborted: Aborted) {
        self.aborted.push(aborted);
    }

    /// Writes the buffered batches and clears `out`.
    pub(crate) fn write(&mut self, out: &mut Vec<u8>) -> Result<(), LogError> {
        let path = || self.files.cleaned_path(self.base_offset, LOG);
        write_all_at(&*self.file, &[out], self.written).map_err(|error| LogError::io("write", path(), error))?;
        self.written += out.len() as u64;
        out.clear();
        if self.written - self.synced >= self.sync_bytes {
            self.sync()?;
        }
        Ok(())
    }

    /// Bytes of the indexes, which are written last.
    pub(crate) fn index_bytes(&self) -> u64 {
        let (offsets, times) = (self.index.offsets.len(), self.index.times.len());
        let aborted = self.aborted.len() * txn_index::ENTRY_SIZE;
        (offsets * offset_index::ENTRY_SIZE + (times + 1) * time_index::ENTRY_SIZE + aborted) as u64
    }

    fn sync(&mut self) -> Result<(), LogError> {
        if !Bug::CleanedWithoutSync.is_planted() {
            let path = || self.files.cleaned_path(self.base_offset, LOG);
            self.file
                .sync_data()
                .map_err(|error| LogError::io("sync", path(), error))?;
        }
        self.synced = self.written;
        Ok(())
    }

    /// Writes the indexes and syncs the files and directory. The segment replaces `old` and ends at `end_offset`.
    pub(crate) fn finish(mut self, old: Vec<Arc<Segment>>, end_offset: i64) -> Result<Replacement, CleanError> {
        self.index.push_time_entry();
        if let Err(error) = self.write_indexes().and_then(|()| self.sync()) {
            self.discard();
            return Err(error.into());
        }
        let cleaned = CleanedSegment {
            base_offset: self.base_offset,
            end_offset,
            size: self.written,
            stamps: self.cursor.prefix_checksum(),
        };
        let mut segment = Segment::sealed(self.base_offset, self.file.clone(), self.written, Some(cleaned));
        segment.aborts = Aborts::for_cleaned_segment(std::mem::take(&mut self.aborted));
        let replacement = Replacement {
            files: self.files.clone(),
            segment: Arc::new(segment),
            cleaned,
            old,
        };
        let held = self.files.hold().map(|_guard| self.files.sync_dirs());
        match held {
            Some(Ok(())) => Ok(replacement),
            Some(Err(error)) => Err(CleanError::DirectoryUnsynced(error)),
            None => Err(CleanError::Gone),
        }
    }

    fn write_indexes(&self) -> Result<(), LogError> {
        let (offsets, times) = self.index.encode();
        let Some(_guard) = self.files.hold() else {
            return Ok(());
        };
        let aborted = txn_index::encode(&self.aborted);
        let aborted = (!aborted.is_empty()).then_some((TXN_INDEX, &aborted));
        for (suffix, content) in [(INDEX, &offsets), (TIME_INDEX, &times)].into_iter().chain(aborted) {
            let path = self.files.cleaned_path(self.base_offset, suffix);
            let written = create_or_truncate(&*self.files.disk, &path).and_then(|file| {
                write_all_at(&*file, &[content], 0)?;
                file.sync_data()
            });
            written.map_err(io_error("write", &path))?;
        }
        Ok(())
    }

    /// Removes the `.cleaned` files.
    pub(crate) fn discard(&self) {
        remove_cleaned_files(&self.files, self.base_offset);
    }
}

/// Removes a segment's `.cleaned` files. The next startup removes any that remain.
fn remove_cleaned_files(files: &LogFiles, base_offset: i64) {
    let Some(_guard) = files.hold() else { return };
    for suffix in RENAME_ORDER {
        let path = files.cleaned_path(base_offset, suffix);
        if let Err(error) = files.remove(&path) {
            tracing::debug!(%error, "cannot remove the cleaner's unfinished files");
        }
    }
}

/// A cleaned segment, durable under its `.cleaned` name, that is ready to replace a run of old segments.
#[derive(Debug)]
pub struct Replacement {
    files: LogFiles,
    segment: Arc<Segment>,
    cleaned: CleanedSegment,
    old: Vec<Arc<Segment>>,
}

impl Replacement {
    /// The new segment.
    pub fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    /// The segments to be replaced.
    pub fn old(&self) -> &[Arc<Segment>] {
        &self.old
    }

    /// The description of the new segment for the journal.
    pub fn cleaned(&self) -> CleanedSegment {
        self.cleaned
    }

    /// Removes the new files. Allowed only before the replacement is journaled.
    pub fn discard(&self) {
        remove_cleaned_files(&self.files, self.cleaned.base_offset);
    }
}

impl Log {
    /// Base offset of the first uncompacted segment. The Raft log starts here or later.
    pub fn first_uncleaned(&self) -> i64 {
        self.reader.first_uncleaned()
    }

    /// Whether the old segments are still in the log and fully committed.
    pub fn can_replace(&self, replacement: &Replacement) -> bool {
        let segments = self.reader.segments.load();
        let (base_offset, end_offset) = (replacement.cleaned.base_offset, replacement.cleaned.end_offset);
        let first = segments.partition_point(|segment| segment.base_offset() < base_offset);
        let current = segments.get(first..first + replacement.old.len());
        let is_same =
            current.is_some_and(|current| current.iter().zip(&replacement.old).all(|(a, b)| Arc::ptr_eq(a, b)));
        let next = segments.get(first + replacement.old.len());
        is_same
            && !self.is_poisoned()
            && next.is_some_and(|next| next.base_offset() == end_offset)
            && self.reader.high_watermark().offset >= end_offset
    }

    /// Swaps in the new segment, whose journal record must be durable. The caller then syncs the directory, and removes
    /// the returned files after `file.delete.delay.ms`. After an error, reopening the log completes the swap.
    pub fn replace(&mut self, replacement: &Replacement) -> Result<Vec<PathBuf>, LogError> {
        let files = self.files.clone();
        let Some(_guard) = files.hold() else {
            return Ok(Vec::new());
        };
        let (base_offset, end_offset) = (replacement.cleaned.base_offset, replacement.cleaned.end_offset);
        let mark = self.reader.high_watermark().offset;
        assert!(
            end_offset <= mark,
            "a compacted segment ends at offset {end_offset}, above the high watermark {mark}"
        );
        let mut to_delete = Vec::new();
        for old in &replacement.old {
            old.disown_index_files();
            for suffix in suffixes_to_rename(old) {
                to_delete.extend(files.rename_for_deletion(old.base_offset(), suffix)?);
            }
        }
        for suffix in suffixes_to_rename(&replacement.segment) {
            files.rename_cleaned(base_offset, suffix)?;
        }
        let mut segments = (**self.reader.segments.load()).clone();
        let first = segments.partition_point(|segment| segment.base_offset() < base_offset);
        let new = std::iter::once(replacement.segment.clone());
        segments.splice(first..first + replacement.old.len(), new);
        debug_assert!(
            segments.get(first + 1).map(|next| next.base_offset()) == Some(end_offset),
            "a compacted segment does not end where the next segment begins"
        );
        let mut mark = self.reader.high_watermark();
        if (base_offset..end_offset).contains(&mark.segment_base) {
            assert!(
                mark.offset == end_offset,
                "a segment above the high watermark was cleaned"
            );
            mark = LogPosition::segment_start(end_offset);
        }
        self.publish_watermarks(mark);
        self.swap_segments(segments);
        // Existing snapshots describe the old transaction indexes, so recovery would have to rescan the new segment.
        self.dirty.checkpoint_due |= self.reader.has_aborts();
        // Replay from an older snapshot would miss the batches that compaction removed.
        let begin = self.first_uncleaned();
        while self.snapshots.first().is_some_and(|&oldest| oldest < begin) {
            to_delete.push(self.files.path(self.snapshots.remove(0), SNAPSHOT));
        }
        Ok(to_delete)
    }
}
