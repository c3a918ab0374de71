//! A log segment: a file of batches and its two sparse indexes.
//!
//! Invariant: bytes below `size` are whole batches and are immutable while the segment is in the log. Truncation lowers
//! `size` first.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use parking_lot::{Mutex, RwLock};

use super::error::{LogError, io_error};
use super::files::{INDEX, LOG, LogFiles, TIME_INDEX, TXN_INDEX};
use super::header_walk::{HeaderWalk, Step};
use super::index_file::IndexFile;
use super::read_ahead::VerifiedRanges;
use super::read_checks::ChecksumCheckpoint;
use super::read_positions::ReadPositions;
use super::reader::{LogPosition, Slice};
use super::segment_txn_index::Aborts;
use super::tail::SegmentFile;
use crate::disk::{Disk, DiskFile, is_lost, read_exact_at};
use crate::journal::CleanedSegment;
use crate::offset_index::{self, OffsetIndexBuilder, OffsetIndexView};
use crate::record_batch::{BatchHeader, HEADER_LEN};
use crate::time_index::{self, TimeIndexBuilder, TimeIndexView};

/// A segment, shared by the writer and the readers.
#[derive(Debug)]
pub struct Segment {
    base_offset: i64,
    /// The same object as `tail`, as readers see it.
    file: Arc<dyn DiskFile>,
    tail: Arc<SegmentFile>,
    size: AtomicU64,
    /// The indexes while the segment is the active one.
    pub(super) live: RwLock<Option<LiveIndex>>,
    /// A sealed segment's indexes, loaded on first use. For the active segment, a rebuilt copy if `live` was found
    /// invalid.
    sealed: ArcSwapOption<SealedIndex>,
    /// Cached result of [`Segment::newest`] for a sealed segment.
    sealed_newest: Mutex<Option<MaxTimestamp>>,
    /// Whether `sealed` was used since the last [`Segment::release_idle_indexes`].
    used: AtomicBool,
    /// Serializes index rebuilds.
    rebuilding: Mutex<()>,
    /// Whether a reader may replace the index files: false while the segment is active, and after it is retired. Locked
    /// during replacement.
    owns_files: Mutex<bool>,
    /// Number of index rebuilds caused by invalid entries.
    pub(super) rebuilds: AtomicU64,
    /// The writer must rebuild `live` before writing it to disk.
    live_is_invalid: AtomicBool,
    /// The journal's record of this segment, if it is compacted.
    cleaned: Option<CleanedSegment>,
    /// The segment was adopted from Kafka unread, and is not known to be verified.
    pub(super) unverified: AtomicBool,
    /// Held while an adopted segment is verified or `checksum_checkpoints` is computed.
    pub(super) verifying: Mutex<()>,
    /// Set by the first read of a compacted segment.
    pub(super) checksum_checkpoints: OnceLock<Box<[ChecksumCheckpoint]>>,
    /// Wall-clock time at which local retention first saw the segment sealed.
    pub(super) closed_ms: AtomicI64,
    pub(super) read_positions: ReadPositions,
    pub(super) read_ahead: VerifiedRanges,
    pub(super) aborts: Aborts,
}

/// The largest timestamp in a segment and the last offset of the batch that has it; `None` without one.
type MaxTimestamp = Option<(i64, i64)>;

/// The in-memory indexes of the active segment.
#[derive(Debug)]
pub(super) struct LiveIndex {
    pub(super) offsets: OffsetIndexBuilder,
    pub(super) times: TimeIndexBuilder,
    /// Largest timestamp so far, with the last offset of the batch that has it; `None` without batches.
    pub(super) newest: MaxTimestamp,
    /// Bytes since the last entry.
    bytes_since_entry: u64,
}

#[derive(Debug)]
pub(super) struct SealedIndex {
    /// The segment size for which the indexes are valid.
    pub(super) segment_size: u64,
    /// Exclusive end offset covered by a rebuilt index; `i64::MAX` if loaded from files.
    pub(super) next_offset: i64,
    pub(super) offsets: IndexFile,
    pub(super) times: IndexFile,
    newest: MaxTimestamp,
}

impl LiveIndex {
    pub(super) fn new(base_offset: i64) -> Self {
        LiveIndex {
            offsets: OffsetIndexBuilder::new(base_offset),
            times: TimeIndexBuilder::new(base_offset),
            newest: None,
            bytes_since_entry: 0,
        }
    }

    /// Tracks the batch at `position`, adding an index entry after every `interval` bytes.
    pub(super) fn add_batch(&mut self, header: &BatchHeader, position: u64, interval: u64) {
        if self
            .newest
            .is_none_or(|(timestamp, _)| header.max_timestamp > timestamp)
        {
            self.newest = Some((header.max_timestamp, header.last_offset()));
        }
        if self.bytes_since_entry > interval {
            // The segment rolls before an entry can overflow. A failed push only lengthens scans.
            if self.offsets.push(header.last_offset(), position as u32).is_ok() {
                self.push_time_entry();
            }
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += header.size() as u64;
    }

    /// Puts the largest timestamp so far into the time index (at an offset entry, and when the segment is sealed).
    pub(super) fn push_time_entry(&mut self) {
        if let Some((timestamp, offset)) = self.newest {
            let _ = self.times.push(timestamp, offset);
        }
    }

    /// Drops entries at or after `offset`. The caller re-adds the batches from [`Self::replay_position`] on.
    pub(super) fn truncate_to(&mut self, offset: i64) {
        self.offsets.truncate_to(offset);
        self.times.truncate_to(offset);
        self.newest = self.times.last().map(|entry| (entry.timestamp, entry.offset));
        self.bytes_since_entry = 0;
    }

    /// The byte position from which batches must be replayed to restore `newest`. It follows the last time entry,
    /// because the offset index may reach further if only one of the files was written.
    pub(super) fn replay_position(&self) -> u64 {
        let covered = self.times.last().map(|last| self.offsets.lookup(last.offset));
        covered.map_or(0, u64::from)
    }

    /// Both indexes' bytes, in Kafka's format.
    pub(super) fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        (self.offsets.encode(), self.times.encode())
    }
}

impl Segment {
    pub(super) fn active(base_offset: i64, file: Arc<dyn DiskFile>, size: u64) -> Self {
        let segment = Segment {
            live: RwLock::new(Some(LiveIndex::new(base_offset))),
            owns_files: Mutex::new(false),
            ..Segment::sealed(base_offset, file, size, None)
        };
        segment.aborts.pin(true);
        segment
    }

    /// The [`LogPosition`] for `offset` at byte `position` of this segment.
    pub(super) fn position_at(&self, offset: i64, position: u64) -> LogPosition {
        LogPosition {
            offset,
            segment_base: self.base_offset,
            position,
        }
    }

    pub(super) fn slice(&self, position: u64, len: u64) -> Slice {
        let file = self.file.clone();
        Slice { file, position, len }
    }

    pub(super) fn sealed(
        base_offset: i64,
        file: Arc<dyn DiskFile>,
        size: u64,
        cleaned: Option<CleanedSegment>,
    ) -> Self {
        let tail = Arc::new(SegmentFile::new(file));
        Segment {
            base_offset,
            file: tail.clone(),
            tail,
            size: AtomicU64::new(size),
            live: RwLock::new(None),
            sealed: ArcSwapOption::empty(),
            sealed_newest: Mutex::new(None),
            used: AtomicBool::new(false),
            rebuilding: Mutex::new(()),
            owns_files: Mutex::new(true),
            rebuilds: AtomicU64::new(0),
            live_is_invalid: AtomicBool::new(false),
            cleaned,
            unverified: AtomicBool::new(cleaned.is_some_and(|c| c.stamps == CleanedSegment::UNKNOWN_STAMPS)),
            verifying: Mutex::new(()),
            checksum_checkpoints: OnceLock::new(),
            closed_ms: AtomicI64::new(i64::MAX),
            read_positions: ReadPositions::default(),
            read_ahead: VerifiedRanges::default(),
            aborts: Aborts::default(),
        }
    }

    /// The journal's record of this segment if it is compacted. Such a segment has offset gaps and precedes the Raft
    /// log.
    pub fn cleaned(&self) -> Option<CleanedSegment> {
        self.cleaned
    }

    /// The offset in the file name, a lower bound on the segment's offsets.
    pub fn base_offset(&self) -> i64 {
        self.base_offset
    }

    /// Bytes of whole batches.
    pub fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// The file of batches, including its tail.
    pub fn file(&self) -> &Arc<dyn DiskFile> {
        &self.file
    }

    pub(super) fn tail(&self) -> &Arc<SegmentFile> {
        &self.tail
    }

    pub(super) fn set_size(&self, size: u64) {
        if size < self.size.swap(size, Ordering::AcqRel) {
            self.read_positions.clear();
            self.read_ahead.clear();
        }
    }

    pub(super) fn with_live_index<T>(&self, f: impl FnOnce(&mut LiveIndex) -> T) -> Option<T> {
        self.live.write().as_mut().map(f)
    }

    /// Where a look-up of `offset` begins to read, if the index is in memory.
    pub(super) fn position_in_memory(&self, offset: i64) -> Option<u64> {
        let cached = self.read_positions.position_of(offset);
        if let Some(live) = &*self.live.read() {
            return Some(cached.unwrap_or_else(|| live.offsets.lookup(offset).into()));
        }
        // The index is needed even with a cached position, to find the end of the read.
        let size = self.size();
        let index = self.sealed.load();
        let index = index.as_ref().filter(|index| index.segment_size == size)?;
        cached.or_else(|| index.position_in_memory(self.base_offset, offset))
    }

    /// Seals the segment. Its indexes are now read from their files, which the caller must have written.
    pub(super) fn seal(&self) {
        self.aborts.pin(false);
        let live = self.live.write().take();
        let is_trusted = !self.live_is_invalid.load(Ordering::Acquire);
        *self.sealed_newest.lock() = live
            .filter(|_| is_trusted)
            .map(|live| discard_negative_timestamp(live.newest));
        *self.owns_files.lock() = true;
        self.live_is_invalid.store(false, Ordering::Release);
        self.sealed.store(None);
    }

    /// Makes the segment active again, as after a truncation.
    pub(super) fn unseal(&self, index: LiveIndex) {
        // Only the writer may modify the index files now.
        self.disown_index_files();
        self.aborts.pin(true);
        *self.sealed_newest.lock() = None;
        *self.live.write() = Some(index);
        self.live_is_invalid.store(false, Ordering::Release);
        self.sealed.store(None);
    }

    /// Stops readers from writing this segment's index files, whose names pass to the writer or another segment. Waits
    /// for a write in progress.
    pub(super) fn disown_index_files(&self) {
        *self.owns_files.lock() = false;
    }

    /// Whether the segment is sealed and still part of a log that has not released its directory.
    pub(super) fn owns_index_files(&self, files: &LogFiles) -> bool {
        let owns_files = *self.owns_files.lock();
        owns_files && !files.is_released()
    }

    /// The largest timestamp in the segment and the last offset of the batch that has it; `None` without batches.
    pub fn newest(&self, files: &LogFiles) -> Result<Option<(i64, i64)>, LogError> {
        if let Some(live) = &*self.live.read() {
            return Ok(live.newest);
        }
        if self.size() == 0 {
            return Ok(None);
        }
        if let Some(newest) = *self.sealed_newest.lock() {
            return Ok(newest);
        }
        let is_in_use = self.has_index_in_memory();
        let newest = self.sealed_index(files)?.newest;
        *self.sealed_newest.lock() = Some(newest);
        if !is_in_use {
            // Callers iterate over all segments, so do not keep the index loaded.
            self.sealed.store(None);
        }
        Ok(newest)
    }

    /// Whether the indexes of a sealed segment are in memory.
    pub(super) fn has_index_in_memory(&self) -> bool {
        self.sealed.load().is_some()
    }

    /// Unloads the indexes unless they were used since the last call.
    pub(super) fn release_idle_indexes(&self) {
        self.aborts.unload_entries_if_idle();
        self.read_ahead.clear();
        if !self.used.swap(false, Ordering::Relaxed) {
            self.sealed.store(None);
        }
    }

    /// The rebuilt index to use while the live index is invalid.
    pub(super) fn rebuilt_index(&self) -> Option<Arc<SealedIndex>> {
        if !self.live_is_invalid.load(Ordering::Acquire) {
            return None;
        }
        self.used.store(true, Ordering::Relaxed);
        self.sealed.load_full()
    }

    /// Rebuilds the indexes after an invalid entry, unless another thread has done so since `rebuilds` was read. The
    /// active segment gets an in-memory copy, because only the writer modifies `live`.
    pub(super) fn rebuild_invalid_index(&self, files: &LogFiles, rebuilds: u64) -> Result<(), LogError> {
        let _guard = self.rebuilding.lock();
        if self.rebuilds.load(Ordering::Acquire) != rebuilds {
            return Ok(());
        }
        let is_live = self.live.read().is_some();
        let index = self.rebuild_index(files, self.size())?;
        *self.sealed_newest.lock() = (!is_live).then_some(index.newest);
        self.sealed.store(Some(Arc::new(index)));
        self.live_is_invalid.store(is_live, Ordering::Release);
        self.rebuilds.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Rebuilds the live index if it was found invalid, and returns whether it did. Writer only.
    pub(super) fn repair_live_index(&self, interval: u64) -> io::Result<bool> {
        if !self.live_is_invalid.load(Ordering::Acquire) {
            return Ok(false);
        }
        let (index, (end, _)) = self.index_from_headers(self.size(), interval)?;
        let is_complete = end == self.size();
        if is_complete {
            self.unseal(index);
        }
        Ok(is_complete)
    }

    pub(super) fn sealed_index(&self, files: &LogFiles) -> Result<Arc<SealedIndex>, LogError> {
        self.used.store(true, Ordering::Relaxed);
        let size = self.size();
        if let Some(index) = self.sealed.load_full().filter(|index| index.segment_size == size) {
            return Ok(index);
        }
        let index = match self.read_index(files, size)? {
            Some(index) => index,
            None => {
                let _guard = self.rebuilding.lock();
                match self.read_index(files, size)? {
                    Some(index) => index,
                    None => self.rebuild_index(files, size)?,
                }
            }
        };
        let index = Arc::new(index);
        self.sealed.store(Some(index.clone()));
        Ok(index)
    }

    /// Drops the loaded indexes after a read error, so that the files are reopened.
    pub(super) fn unload_sealed_index(&self) {
        self.sealed.store(None);
    }

    /// Loads the index files. Returns `None` if one is missing, invalid or lost by the device. Other errors may be
    /// transient and are returned.
    fn read_index(&self, files: &LogFiles, segment_size: u64) -> Result<Option<SealedIndex>, LogError> {
        if !self.owns_index_files(files) {
            return Ok(None);
        }
        // An index has at most one entry per batch, and a batch is at least a header long.
        let max_entries = segment_size / HEADER_LEN as u64 + 1;
        let read = |suffix, entry_size: usize| {
            let path = files.path(self.base_offset, suffix);
            let read = || {
                let file = files.disk.open(&path)?;
                let len = file.len()?;
                if len > max_entries * entry_size as u64 {
                    return Ok(None);
                }
                let mut content = vec![0; len as usize];
                read_exact_at(&*file, &mut content, 0)?;
                Ok(Some((file, content)))
            };
            match read().or_else(|error| if is_lost(&error) { read() } else { Err(error) }) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
                Err(error) if is_lost(&error) => {
                    tracing::warn!(path = %path.display(), %error, "cannot read an index from disk");
                    Ok(None)
                }
                read => read.map_err(io_error("read", &path)),
            }
        };
        let Some((offsets_file, offsets)) = read(INDEX, offset_index::ENTRY_SIZE)? else {
            return Ok(None);
        };
        let Some((times_file, times)) = read(TIME_INDEX, time_index::ENTRY_SIZE)? else {
            return Ok(None);
        };
        let (Ok(offset_view), Ok(time_view)) = (
            OffsetIndexView::new(self.base_offset, &offsets),
            TimeIndexView::new(self.base_offset, &times),
        ) else {
            return Ok(None);
        };
        if offset_view.sanity_check(segment_size).is_err() || time_view.sanity_check(i64::MAX).is_err() {
            return Ok(None);
        }
        // Verify the largest timestamp, on which retention and lookups rely.
        let newest = time_view.last();
        let is_valid = match newest {
            Some(newest) => {
                let from = offset_view.lookup(newest.offset);
                let mut walk = HeaderWalk::new(self.file.clone(), u64::from(from), segment_size);
                // A time index that was truncated at an entry boundary still looks valid, so also check that the
                // segment's last batches have no larger timestamp.
                let tail = offset_view.last().map_or(0, |last| u64::from(last.position));
                self.matches_time_entry(&mut walk, files, newest)?
                    && !has_newer_batch(walk.skip_to(tail), newest.timestamp)
            }
            None => self.first_batch_lacks_timestamp(files, segment_size)?,
        };
        if !is_valid {
            return Ok(None);
        }
        Ok(Some(SealedIndex {
            segment_size,
            next_offset: i64::MAX,
            newest: newest.map(|entry| (entry.timestamp, entry.offset)),
            offsets: IndexFile::new(offsets_file, offsets, offset_index::ENTRY_SIZE),
            times: IndexFile::new(times_file, times, time_index::ENTRY_SIZE),
        }))
    }

    /// Whether the first batch has no timestamp. Otherwise an empty time index is one that was never written.
    fn first_batch_lacks_timestamp(&self, files: &LogFiles, segment_size: u64) -> Result<bool, LogError> {
        let step = HeaderWalk::new(self.file.clone(), 0, segment_size).step();
        let step = step.map_err(files.error("read", self.base_offset))?;
        Ok(!matches!(step, Step::Batch { header, .. } if header.max_timestamp >= 0))
    }

    /// Loads the index entries below `offset` and byte `end` for further appends. Returns `None` if a file is missing
    /// or invalid. The files must be known to be complete below `offset`.
    pub(super) fn load_index(&self, files: &LogFiles, offset: i64, end: u64) -> Result<Option<LiveIndex>, LogError> {
        let read = |suffix| files.read_rebuildable_file(&files.path(self.base_offset, suffix));
        let (Some(offsets), Some(times)) = (read(INDEX)?, read(TIME_INDEX)?) else {
            return Ok(None);
        };
        let Some(index) = self.entries_below(&offsets, &times, offset, end) else {
            return Ok(None);
        };
        if let Some(newest) = index.times.last() {
            let from = index.offsets.lookup(newest.offset);
            let mut walk = HeaderWalk::new(self.file.clone(), u64::from(from), end);
            if !self.matches_time_entry(&mut walk, files, newest)? {
                return Ok(None);
            }
        }
        let Some(last) = index.offsets.last() else {
            return Ok(Some(index));
        };
        // Validate the last entry, so that a bad index is not mistaken for log corruption.
        let step = HeaderWalk::new(self.file.clone(), u64::from(last.position), end).step();
        let step = step.map_err(files.error("read", self.base_offset))?;
        let begins_there = matches!(step, Step::Batch { header, .. } if header.last_offset() == last.offset);
        Ok(begins_there.then_some(index))
    }

    /// Decodes the entries of both indexes below `offset` and byte `end`. Returns `None` if they are invalid.
    fn entries_below(&self, offsets: &[u8], times: &[u8], offset: i64, end: u64) -> Option<LiveIndex> {
        let offsets = whole_entries(offsets, offset_index::ENTRY_SIZE);
        let times = whole_entries(times, time_index::ENTRY_SIZE);
        let mut index = LiveIndex::new(self.base_offset);
        let below = OffsetIndexView::new(self.base_offset, offsets).ok()?;
        for entry in below.iter().take_while(|entry| entry.offset < offset) {
            if u64::from(entry.position) >= end {
                return None;
            }
            index.offsets.push(entry.offset, entry.position).ok()?;
        }
        let below = TimeIndexView::new(self.base_offset, times).ok()?;
        for entry in below.iter().take_while(|entry| entry.offset < offset) {
            index.times.push(entry.timestamp, entry.offset).ok()?;
        }
        index.newest = index.times.last().map(|entry| (entry.timestamp, entry.offset));
        Some(index)
    }

    /// Rebuilds the indexes from the batch headers. The files are replaced atomically, and only if the scan reached the
    /// segment's end, because a truncated index could go undetected. A failed write only costs another rebuild.
    fn rebuild_index(&self, files: &LogFiles, segment_size: u64) -> Result<SealedIndex, LogError> {
        let built = self.index_from_headers(segment_size, REBUILD_INDEX_INTERVAL_BYTES);
        let (mut index, end) = built.map_err(files.error("read", self.base_offset))?;
        index.push_time_entry();
        let (offsets, times) = index.encode();
        if end.0 == segment_size {
            self.write_index_files(files, &offsets, &times);
        }
        Ok(SealedIndex {
            segment_size,
            next_offset: end.1,
            newest: discard_negative_timestamp(index.newest),
            offsets: IndexFile::InMemory(offsets),
            times: IndexFile::InMemory(times),
        })
    }

    /// Replaces the index files, unless the segment is active or retired, or the log has released its directory.
    fn write_index_files(&self, files: &LogFiles, offsets: &[u8], times: &[u8]) {
        let owns_files = self.owns_files.lock();
        if !*owns_files || files.is_released() {
            return;
        }
        let path = files.path(self.base_offset, LOG);
        // An installed or adopted segment starts without indexes, so do not warn.
        if self.cleaned().is_none() || files.disk.open(&files.path(self.base_offset, INDEX)).is_ok() {
            tracing::warn!(segment = %path.display(), "rebuilt the indexes of a segment");
        }
        for (suffix, content) in [(INDEX, offsets), (TIME_INDEX, times)] {
            let path = files.path(self.base_offset, suffix);
            if let Err(error) = files.put_in_place(&path, content)
                && !files.is_released()
            {
                tracing::warn!(path = %path.display(), %error, "cannot write a rebuilt index");
            }
        }
    }

    /// Replaces one of the segment's files, unless it is active or retired. Returns whether it did.
    pub(super) fn replace_file_if_owned(&self, files: &LogFiles, path: &Path, content: &[u8]) -> bool {
        let owns_files = self.owns_files.lock();
        *owns_files && files.put_in_place(path, content).is_ok()
    }

    /// Suffixes of the segment's files, `.log` first.
    pub(super) fn file_suffixes(&self) -> impl Iterator<Item = &'static str> + use<> {
        [LOG, INDEX, TIME_INDEX]
            .into_iter()
            .chain(self.aborts.has_file().then_some(TXN_INDEX))
    }

    /// Builds an index from the headers below byte `size`, and returns the position and offset where the scan ended.
    /// Corruption ends the scan silently; a read there will report it.
    fn index_from_headers(&self, size: u64, interval: u64) -> io::Result<(LiveIndex, (u64, i64))> {
        let mut index = LiveIndex::new(self.base_offset);
        let mut end = (0, self.base_offset);
        let mut walk = HeaderWalk::new(self.file.clone(), 0, size);
        while let Step::Batch { position, header } = walk.step()? {
            // Readers trust the offset of an indexed batch, so one that is out of sequence gets no entry.
            let is_misplaced = self.cleaned.is_none() && header.base_offset != end.1;
            index.add_batch(&header, position, if is_misplaced { u64::MAX } else { interval });
            end = (position + header.size() as u64, header.next_offset());
        }
        Ok((index, end))
    }
}

/// Whether a batch has a larger timestamp. Errors end the search: an unreadable tail must not prevent reads before it.
fn has_newer_batch(mut walk: HeaderWalk, timestamp: i64) -> bool {
    while let Ok(Step::Batch { header, .. }) = walk.step() {
        if header.max_timestamp > timestamp {
            return true;
        }
    }
    false
}

/// Treats a negative timestamp as none.
fn discard_negative_timestamp(newest: MaxTimestamp) -> MaxTimestamp {
    newest.filter(|&(timestamp, _)| timestamp >= 0)
}

/// Trims a partial last entry, which a crash can leave.
fn whole_entries(bytes: &[u8], entry: usize) -> &[u8] {
    &bytes[..bytes.len() - bytes.len() % entry]
}

/// Kafka's default `index.interval.bytes`.
const REBUILD_INDEX_INTERVAL_BYTES: u64 = 4096;

/// Creates an empty file, or truncates the one that a failed attempt left.
pub(super) fn create_or_truncate(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
    match disk.create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            let file = disk.open(path)?;
            file.set_len(0)?;
            Ok(file)
        }
        created => created,
    }
}
