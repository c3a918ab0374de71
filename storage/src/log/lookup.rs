//! Look-ups in a segment, by offset, position and time.
//!
//! Invariant: an index entry is used only if the batch it points to matches. Otherwise the index is rebuilt from the
//! batch headers, so a corrupt index costs time but never gives a wrong result. The check needs no extra I/O, because
//! the scan starts at that batch anyway.

use std::io;
use std::sync::atomic::Ordering;

use super::error::LogError;
use super::files::{LOG, LogFiles};
use super::header_walk::{HeaderWalk, Step};
use super::segment::{SealedIndex, Segment};
use crate::offset_index::{OffsetEntry, OffsetIndexView};
use crate::time_index::{TimeEntry, TimeIndexView};

/// One lookup in the existing index and one after a rebuild. After that, the segment is scanned from its start.
const INDEX_LOOKUP_ATTEMPTS: usize = 2;

impl Segment {
    /// A walk to byte `end` that begins at or before the batch that holds `offset`.
    pub(super) fn walk_to(&self, files: &LogFiles, offset: i64, end: u64) -> Result<HeaderWalk, LogError> {
        for _ in 0..INDEX_LOOKUP_ATTEMPTS {
            let rebuilds = self.rebuilds.load(Ordering::Acquire);
            let Some(entry) = self.offset_entry(files, |offsets| offsets.entry_at_or_before(offset))? else {
                break;
            };
            if let Some(walk) = self.walk_from(files, entry)? {
                return Ok(walk.with_end(end));
            }
            self.rebuild_invalid_index(files, rebuilds)?;
        }
        Ok(HeaderWalk::new(self.file().clone(), 0, end))
    }

    /// The last indexed batch boundary at or before `position`; 0 without one.
    pub(super) fn boundary_at_or_before(&self, files: &LogFiles, position: u64) -> Result<u64, LogError> {
        let position = position.min(u64::from(u32::MAX)) as u32;
        for _ in 0..INDEX_LOOKUP_ATTEMPTS {
            let rebuilds = self.rebuilds.load(Ordering::Acquire);
            let Some(entry) = self.offset_entry(files, |offsets| offsets.boundary(position))? else {
                break;
            };
            if self.walk_from(files, entry)?.is_some() {
                return Ok(u64::from(entry.position));
            }
            self.rebuild_invalid_index(files, rebuilds)?;
        }
        Ok(0)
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

    /// Starts a walk at `entry`. Returns `None` if the batch there does not match the entry.
    fn walk_from(&self, files: &LogFiles, entry: OffsetEntry) -> Result<Option<HeaderWalk>, LogError> {
        let mut walk = HeaderWalk::new(self.file().clone(), u64::from(entry.position), self.size());
        let step = walk.peek();
        let step = step.map_err(|error| LogError::io("read", files.path(self.base_offset(), LOG), error))?;
        let is_valid = matches!(step, Step::Batch { header, .. } if header.last_offset() == entry.offset);
        Ok(is_valid.then_some(walk))
    }

    /// Whether the batch that `walk` finds at the entry's offset matches the entry.
    pub(super) fn matches_time_entry(
        &self,
        walk: &mut HeaderWalk,
        files: &LogFiles,
        entry: TimeEntry,
    ) -> Result<bool, LogError> {
        loop {
            let step = walk.step();
            match step.map_err(|error| LogError::io("read", files.path(self.base_offset(), LOG), error))? {
                Step::Batch { header, .. } if header.last_offset() >= entry.offset => {
                    return Ok(header.last_offset() == entry.offset && header.max_timestamp == entry.timestamp);
                }
                Step::Batch { .. } => {}
                Step::End | Step::Bad { .. } => return Ok(false),
            }
        }
    }

    fn offset_entry(
        &self,
        files: &LogFiles,
        select: impl Fn(OffsetIndexView<'_>) -> Option<OffsetEntry>,
    ) -> Result<Option<OffsetEntry>, LogError> {
        if let Some(live) = &*self.live.read() {
            let entry = select(live.offsets.view());
            // Entries appended after the rebuild are valid, and exist only in the live index.
            let rebuilt = self.rebuilt_index();
            let Some(rebuilt) =
                rebuilt.filter(|r| entry.is_some_and(|entry| u64::from(entry.position) < r.segment_size))
            else {
                return Ok(entry);
            };
            return self.lookup(files, &rebuilt, |index| index.offset_entry(self.base_offset(), &select));
        }
        self.lookup_sealed(files, |index| index.offset_entry(self.base_offset(), &select))
    }

    fn time_entry(
        &self,
        files: &LogFiles,
        select: impl Fn(TimeIndexView<'_>) -> Option<TimeEntry>,
    ) -> Result<Option<TimeEntry>, LogError> {
        if let Some(live) = &*self.live.read() {
            let entry = select(live.times.view());
            let rebuilt = self.rebuilt_index();
            let Some(rebuilt) = rebuilt.filter(|r| entry.is_some_and(|entry| entry.offset < r.next_offset)) else {
                return Ok(entry);
            };
            return self.lookup(files, &rebuilt, |index| index.time_entry(self.base_offset(), &select));
        }
        self.lookup_sealed(files, |index| index.time_entry(self.base_offset(), &select))
    }

    /// Runs a lookup on a sealed segment's indexes. After a read error (a deleted file or a bad sector), reopens them
    /// and retries.
    fn lookup_sealed<T>(
        &self,
        files: &LogFiles,
        lookup: impl Fn(&SealedIndex) -> io::Result<Option<T>>,
    ) -> Result<Option<T>, LogError> {
        if let Ok(found) = lookup(&*self.sealed_index(files)?) {
            return Ok(found);
        }
        self.unload_sealed_index();
        self.lookup(files, &*self.sealed_index(files)?, lookup)
    }

    fn lookup<T>(
        &self,
        files: &LogFiles,
        index: &SealedIndex,
        lookup: impl Fn(&SealedIndex) -> io::Result<Option<T>>,
    ) -> Result<Option<T>, LogError> {
        lookup(index).map_err(|error| LogError::io("read the index of", files.path(self.base_offset(), LOG), error))
    }
}
