//! Look-ups in a segment, by offset, position and time.
//!
//! Invariant: an index entry is used only if the batch it points to matches. Otherwise the index is rebuilt from the
//! batch headers, so a corrupt index costs time but never gives a wrong result. The check needs no extra I/O, because
//! the scan starts at that batch anyway.

use std::io;
use std::sync::atomic::Ordering;

use super::error::LogError;
use super::files::LogFiles;
use super::header_walk::{HeaderWalk, Step};
use super::segment::{LiveIndex, SealedIndex, Segment};
use crate::offset_index::{OffsetEntry, OffsetIndexView};
use crate::time_index::{TimeEntry, TimeIndexView};

/// One lookup in the existing index and one after a rebuild. After that, the segment is scanned from its start.
const INDEX_LOOKUP_ATTEMPTS: usize = 2;

impl Segment {
    /// A walk to byte `end` that begins at or before the batch that holds `offset`.
    pub(super) fn walk_to(&self, files: &LogFiles, offset: i64, end: u64) -> Result<HeaderWalk, LogError> {
        let walk = self.walk_from_entry(files, |offsets| offsets.entry_at_or_before(offset))?;
        Ok(walk.with_end(end))
    }

    /// The last indexed batch boundary at or before `position`; 0 without one.
    pub(super) fn boundary_at_or_before(&self, files: &LogFiles, position: u64) -> Result<u64, LogError> {
        let position = position.min(u64::from(u32::MAX)) as u32;
        let walk = self.walk_from_entry(files, |offsets| offsets.boundary(position))?;
        Ok(walk.position())
    }

    /// An offset at or before the first record whose timestamp is at least `timestamp`.
    pub(super) fn offset_before_time(&self, files: &LogFiles, timestamp: i64) -> Result<i64, LogError> {
        for _ in 0..INDEX_LOOKUP_ATTEMPTS {
            let rebuilds = self.rebuilds.load(Ordering::Acquire);
            let Some(entry) = self.time_entry(files, |times| times.entry_at_or_before(timestamp))? else {
                break;
            };
            if self.matches_time_entry(&mut self.walk_to(files, entry.offset, self.size())?, files, entry)? {
                return Ok(entry.offset);
            }
            self.rebuild_invalid_index(files, rebuilds)?;
        }
        Ok(self.base_offset())
    }

    /// Starts a walk at the index entry that `select` finds, or at the start of the segment if there is no valid entry.
    fn walk_from_entry(
        &self,
        files: &LogFiles,
        select: impl Fn(OffsetIndexView<'_>) -> Option<OffsetEntry>,
    ) -> Result<HeaderWalk, LogError> {
        for _ in 0..INDEX_LOOKUP_ATTEMPTS {
            let rebuilds = self.rebuilds.load(Ordering::Acquire);
            let Some(entry) = self.offset_entry(files, &select)? else {
                break;
            };
            let mut walk = HeaderWalk::new(self.file().clone(), u64::from(entry.position), self.size());
            let step = walk.peek().map_err(files.error("read", self.base_offset()))?;
            if matches!(step, Step::Batch { header, .. } if header.last_offset() == entry.offset) {
                return Ok(walk);
            }
            self.rebuild_invalid_index(files, rebuilds)?;
        }
        Ok(HeaderWalk::new(self.file().clone(), 0, self.size()))
    }

    /// Whether the batch that `walk` finds at the entry's offset matches the entry.
    pub(super) fn matches_time_entry(
        &self,
        walk: &mut HeaderWalk,
        files: &LogFiles,
        entry: TimeEntry,
    ) -> Result<bool, LogError> {
        while let Step::Batch { header, .. } = walk.step().map_err(files.error("read", self.base_offset()))? {
            if header.last_offset() >= entry.offset {
                return Ok(header.last_offset() == entry.offset && header.max_timestamp == entry.timestamp);
            }
        }
        Ok(false)
    }

    fn offset_entry(
        &self,
        files: &LogFiles,
        select: impl Fn(OffsetIndexView<'_>) -> Option<OffsetEntry>,
    ) -> Result<Option<OffsetEntry>, LogError> {
        self.lookup(
            files,
            |live| select(live.offsets.view()),
            |index| index.offset_entry(self.base_offset(), &select),
            |rebuilt, entry| u64::from(entry.position) < rebuilt.segment_size,
        )
    }

    fn time_entry(
        &self,
        files: &LogFiles,
        select: impl Fn(TimeIndexView<'_>) -> Option<TimeEntry>,
    ) -> Result<Option<TimeEntry>, LogError> {
        self.lookup(
            files,
            |live| select(live.times.view()),
            |index| index.time_entry(self.base_offset(), &select),
            |rebuilt, entry| entry.offset < rebuilt.next_offset,
        )
    }

    /// Runs a lookup on the live or the sealed indexes. If the live index was found invalid, its rebuilt copy serves the entries
    /// that it `covers`. Entries appended after the rebuild are valid, and exist only in the live index.
    fn lookup<T: Copy>(
        &self,
        files: &LogFiles,
        in_live: impl Fn(&LiveIndex) -> Option<T>,
        in_sealed: impl Fn(&SealedIndex) -> io::Result<Option<T>>,
        covers: impl Fn(&SealedIndex, T) -> bool,
    ) -> Result<Option<T>, LogError> {
        let io = files.error("read the index of", self.base_offset());
        if let Some(live) = &*self.live.read() {
            return match (in_live(live), self.rebuilt_index()) {
                (Some(entry), Some(rebuilt)) if covers(&rebuilt, entry) => in_sealed(&rebuilt).map_err(io),
                (entry, _) => Ok(entry),
            };
        }
        if let Ok(found) = in_sealed(&*self.sealed_index(files)?) {
            return Ok(found);
        }
        // After a read error (a deleted file or a bad sector), reopen the files and retry.
        self.unload_sealed_index();
        in_sealed(&*self.sealed_index(files)?).map_err(io)
    }
}
