//! The reading half of a log: shared, lock-free but for moments, never in the way of the writer.
//!
//! Invariant: a read never returns bytes at or above the position it is given as its limit (the high watermark for
//! consumers), at or above a known damage, or of a batch that is not whole.

mod by_time;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::{Mutex, RwLock};

pub use by_time::TimestampedOffset;

use super::batch_reader::{BatchReader, NextBatch};
use super::error::{Corruption, LogError};
use super::files::{LOG, LogFiles};
use super::header_walk::{HeaderWalk, Step};
use super::io_failures::IoFailures;
use super::read_checks::Checks;
use super::segment::Segment;
use crate::disk::{DiskFile, read_exact_at};
use crate::journal::{EpochStart, SyncedMark};
use crate::leader_epochs::LeaderEpochs;
use crate::record_batch::{BatchHeader, HEADER_LEN};
use crate::txn_index::Aborted;

/// A place between two batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogPosition {
    /// The offset of the batch that begins here.
    pub offset: i64,
    /// The segment.
    pub segment_base: i64,
    /// The byte in the segment.
    pub position: u64,
}

impl From<SyncedMark> for LogPosition {
    fn from(mark: SyncedMark) -> Self {
        LogPosition {
            offset: mark.next_offset,
            segment_base: mark.segment_base,
            position: mark.position,
        }
    }
}

impl LogPosition {
    /// The journal's mark for a log that is synced up to here, with `last_index` as its last Raft index.
    pub fn synced_mark(self, last_index: u64) -> SyncedMark {
        SyncedMark {
            segment_base: self.segment_base,
            position: self.position,
            next_offset: self.offset,
            last_index,
        }
    }

    /// The start of the segment with this base offset.
    pub const fn segment_start(base: i64) -> Self {
        LogPosition {
            offset: base,
            segment_base: base,
            position: 0,
        }
    }
}

/// The byte of a place that is known by its offset alone: who reads up to there looks it up.
const UNPLACED: u64 = u64::MAX;

/// How far consumers see, as of one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Watermarks {
    /// The high watermark: what lies below is committed.
    pub committed: LogPosition,
    /// The last stable offset: each transaction below has a marker that is committed. As a limit for reads only.
    pub stable: LogPosition,
}

/// Bytes of whole batches, to be sent as they are.
#[derive(Debug, Clone)]
pub struct Slice {
    /// The segment's file.
    pub file: Arc<dyn DiskFile>,
    /// The first byte.
    pub position: u64,
    /// How many.
    pub len: u64,
}

/// Bytes behind an index entry in which the end of a fetch is looked for. More than an index leaves between two entries by
/// default, and the largest batches by default.
const WALKED_AHEAD: usize = 2 << 20;

/// Bytes that are walked through without a look into the index: some two reads.
const WALKED_AT_ONCE: u64 = 8 << 10;

/// Bytes that are read at once to be verified.
const VERIFIED_AT_ONCE: u64 = 256 << 10;

/// Bytes after a cached one that are assumed to be cached too.
const READ_AHEAD: u64 = 64 << 10;

/// What a fetch finds.
#[derive(Debug, Clone)]
pub struct Fetched {
    /// The batches.
    pub slice: Slice,
    /// How many bytes there are in the segment from the first batch on, below the limit.
    pub available: u64,
    /// Whether the limit lies in a later segment.
    pub is_older: bool,
    /// The aborted transactions that the batches may be part of, where they were asked for ([`LogReader::fetch_stable`]).
    pub aborted: Vec<Aborted>,
    /// The offset behind the batches, where that was seen on the way.
    pub(super) next_offset: Option<i64>,
    /// Where the first batch begins.
    pub(super) start: LogPosition,
}

impl Slice {
    /// The bytes, copied out.
    pub fn read(&self) -> std::io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len as usize];
        read_exact_at(&*self.file, &mut bytes, self.position)?;
        Ok(bytes)
    }
}

/// What a reader took for damage, and nobody has verified yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suspected {
    /// What it met.
    pub damage: Corruption,
    /// Where.
    pub at: LogPosition,
}

/// The reading half of a log.
#[derive(Debug)]
pub struct LogReader {
    pub(super) files: LogFiles,
    pub(super) segments: ArcSwap<Vec<Arc<Segment>>>,
    pub(super) start: AtomicI64,
    pub(super) end: RwLock<LogPosition>,
    pub(super) watermarks: RwLock<Watermarks>,
    pub(super) has_aborts: AtomicBool,
    pub(super) is_in_transaction: AtomicBool,
    pub(super) has_unstable: AtomicBool,
    /// The high watermark's offset, for who asks at each read. Changes with it.
    pub(super) committed: AtomicI64,
    pub(super) epochs: RwLock<LeaderEpochs>,
    pub(super) damage: ArcSwapOption<Corruption>,
    pub(super) suspected: ArcSwapOption<Suspected>,
    /// Why the log could not be opened: nothing of it can be read then.
    pub(super) unavailable: OnceLock<String>,
    pub(super) refused: IoFailures,
    /// The content of the file `verified-offset`, once it was read.
    pub(super) verified_below: Mutex<Option<i64>>,
}

impl LogReader {
    /// The log start offset: the first that can be read.
    pub fn start_offset(&self) -> i64 {
        self.start.load(Ordering::Acquire)
    }

    /// The log end offset: the one that the next record gets.
    pub fn end_offset(&self) -> i64 {
        self.end.read().offset
    }

    /// The end of what is written.
    pub fn end(&self) -> LogPosition {
        *self.end.read()
    }

    /// The end of what is committed: consumers see what is below.
    pub fn high_watermark(&self) -> LogPosition {
        self.watermarks.read().committed
    }

    /// The high watermark and the last stable offset.
    pub fn watermarks(&self) -> Watermarks {
        *self.watermarks.read()
    }

    /// Whether the last stable offset lies below the high watermark, for who asks at each read.
    pub fn has_unstable(&self) -> bool {
        self.has_unstable.load(Ordering::Acquire)
    }

    /// Whether a transaction is open at the log's end: what is appended now is not stable before that has ended.
    pub fn is_in_transaction(&self) -> bool {
        self.is_in_transaction.load(Ordering::Acquire)
    }

    pub(super) fn set_watermarks(&self, new: Watermarks) {
        let mut watermarks = self.watermarks.write();
        *watermarks = new;
        self.has_unstable
            .store(new.stable.offset < new.committed.offset, Ordering::Release);
        self.committed.store(new.committed.offset, Ordering::Release);
    }

    /// A limit for reads at an offset between two batches.
    pub fn unplaced(&self, offset: i64) -> LogPosition {
        let segments = self.segments.load();
        segments[super::read_committed::place_of(&segments, offset)].place(offset, UNPLACED)
    }

    /// The offset of [`Self::high_watermark`].
    pub fn committed(&self) -> i64 {
        self.committed.load(Ordering::Acquire)
    }

    /// The damage that was found, if any.
    pub fn damage(&self) -> Option<Arc<Corruption>> {
        self.damage.load_full()
    }

    pub(super) fn damage_in(&self, segment: &Segment) -> Option<Arc<Corruption>> {
        self.damage().filter(|it| it.file == file_name(&self.files, segment))
    }

    /// What a reader took for damage. Others read on until it is verified ([`super::Scrub::of_segment`]): it may have raced with
    /// a cut, and what is cached may differ from what is on the disk.
    pub fn suspected(&self) -> Option<Arc<Suspected>> {
        self.suspected.load_full()
    }

    /// That was verified, whatever came of it.
    pub fn settle_suspicion(&self) {
        self.suspected.store(None);
    }

    /// Notes damage found by whoever read there; the lowest stays.
    pub fn set_damage(&self, damage: Corruption) {
        let worse = self
            .damage
            .load()
            .as_ref()
            .is_none_or(|known| damage.offset < known.offset);
        if worse {
            self.damage.store(Some(Arc::new(damage)));
        }
    }

    /// An error if this stands for a log that could not be opened.
    pub fn check_available(&self) -> Result<(), LogError> {
        match self.unavailable.get() {
            Some(reason) => Err(LogError::Unavailable {
                dir: self.files.dir.clone(),
                reason: reason.clone(),
            }),
            None => Ok(()),
        }
    }

    /// An error if what is at `offset` lies at or behind a known damage, or the log could not be opened.
    pub fn check_damage(&self, offset: i64) -> Result<(), LogError> {
        self.check_available()?;
        match self.damage.load().as_deref() {
            Some(damage) if offset >= damage.offset => Err(LogError::Damaged(damage.clone())),
            _ => Ok(()),
        }
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.segments.load().iter().map(|segment| segment.size()).sum()
    }

    /// The segments, oldest first; the last is the active one.
    pub fn segments(&self) -> Arc<Vec<Arc<Segment>>> {
        self.segments.load_full()
    }

    /// The base offset of the first segment that the cleaner has not written. Below it offsets may have gaps, from it on
    /// they have none.
    pub fn first_uncleaned(&self) -> i64 {
        let segments = self.segments.load();
        let place = segments.partition_point(|segment| segment.cleaned().is_some());
        segments[place.min(segments.len() - 1)].base_offset()
    }

    /// The partition's directory and its disk.
    pub fn files(&self) -> &LogFiles {
        &self.files
    }

    /// Whether [`Self::read`] may have to wait for the disk: then it is not for a thread that serves others.
    pub fn may_wait(&self, from: i64) -> bool {
        self.may_wait_for(from, 0)
    }

    /// The same for [`Self::fetch_checked`], which reads the headers of `max_bytes`.
    #[doc(hidden)]
    pub fn may_wait_for(&self, from: i64, max_bytes: u64) -> bool {
        if from >= self.high_watermark().offset {
            return false;
        }
        let segments = self.segments.load();
        let place = segments.partition_point(|segment| segment.base_offset() <= from).max(1) - 1;
        let segment = &segments[place];
        let Some(position) = segment.position_in_memory(from).filter(|_| !segment.is_unverified()) else {
            return true;
        };
        let there = segment.size().saturating_sub(position);
        let is_cold = |at: u64, len: u64| len > 0 && !segment.file().is_resident(at, len as usize).unwrap_or(false);
        // The last pages may be being written, and then seem not to be cached.
        let ahead = there.min(max_bytes).saturating_sub(READ_AHEAD);
        // A read at the end of a compacted segment continues in the next.
        let is_unchecked = |it: &Arc<Segment>| it.cleaned().is_some() && it.stamp_marks.get().is_none();
        segments[place..].iter().take(2).any(is_unchecked)
            || is_cold(position, there.min(HEADER_LEN as u64))
            || is_cold(position + ahead, ahead.min(1))
    }

    /// Whole batches from the one that holds `from` on: at most `max_bytes`, but always the first batch whole, and
    /// nothing at or above `limit`. `None` when `from` is at the limit, or between it and the log's end.
    pub fn read(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Slice>, LogError> {
        let fetched = self.fetch(from, limit, max_bytes)?;
        Ok(fetched.map(|fetched| fetched.slice))
    }

    /// The batch that holds `offset`, for another replica: one that lags gets what was deleted, too, as long as it lies there, for
    /// the rest comes behind it.
    pub fn read_for_replica(&self, offset: i64) -> Result<Option<Slice>, LogError> {
        self.check_available()?;
        let fetched = self.fetch_in(&self.segments.load(), offset, self.end(), 1, Checks::Nothing)?;
        Ok(fetched.map(|fetched| fetched.slice))
    }

    /// As [`Self::read`], with what more there is.
    pub fn fetch(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Fetched>, LogError> {
        self.fetch_among(&self.segments.load(), from, limit, max_bytes, Checks::Nothing)
    }

    /// As [`Self::fetch`], but each batch is read and verified first: see [`Self::suspected`].
    pub fn fetch_verified(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Fetched>, LogError> {
        let segments = self.segments();
        let fetched = self.fetch_among(&segments, from, limit, max_bytes, Checks::Start)?;
        if let Some(fetched) = &fetched {
            self.verify_slice(&segments, &fetched.slice, from)?;
        }
        Ok(fetched)
    }

    /// Returns the offset after the batches.
    pub(super) fn verify_slice(&self, segments: &[Arc<Segment>], slice: &Slice, from: i64) -> Result<i64, LogError> {
        let Slice { file, position, len } = slice;
        let place = segments.iter().rposition(|it| Arc::ptr_eq(it.file(), file));
        let place = place.expect("it was found in one of them");
        let end_offset = segments.get(place + 1).map_or(i64::MAX, |next| next.base_offset());
        let (segment, chunk) = (&segments[place], VERIFIED_AT_ONCE.min(*len) as usize);
        let mut batches = BatchReader::at(segment.clone(), *position, end_offset, chunk);
        let mut next = end_offset;
        while batches.position() < position + len {
            match batches.next(self)? {
                NextBatch::Batch { header, .. } => next = header.next_offset(),
                NextBatch::End => break,
                NextBatch::Damaged(Corruption { reason, .. }, at) => {
                    return Err(self.met_damage(segment, at.position, at.offset.max(from), reason));
                }
            }
        }
        Ok(next)
    }

    /// The segments are taken first: those of before a removal can still be read, and the start moves before they go.
    pub(super) fn fetch_among(
        &self,
        segments: &[Arc<Segment>],
        from: i64,
        limit: LogPosition,
        max_bytes: u64,
        checks: Checks,
    ) -> Result<Option<Fetched>, LogError> {
        self.check_available()?;
        let start = self.start_offset();
        if from >= start {
            self.check_damage(from)?;
        }
        if from < start || (from > limit.offset && from > self.end_offset()) {
            return Err(LogError::OutOfRange {
                offset: from,
                start,
                end: limit.offset.max(self.end_offset()),
            });
        }
        self.fetch_in(segments, from, limit, max_bytes, checks)
    }

    fn fetch_in(
        &self,
        segments: &[Arc<Segment>],
        from: i64,
        limit: LogPosition,
        max_bytes: u64,
        checks: Checks,
    ) -> Result<Option<Fetched>, LogError> {
        if from >= limit.offset {
            return Ok(None);
        }
        let first = segments.partition_point(|segment| segment.base_offset() <= from).max(1) - 1;
        for segment in &segments[first..] {
            if segment.base_offset() > limit.segment_base {
                break;
            }
            if segment.is_unverified() {
                self.verify_adopted(segment)?;
            }
            let mut end = self.segment_end(segment, limit)?;
            let mut is_damaged = false;
            if let Some(damage) = self.damage_in(segment) {
                end = end.min(damage.position);
                is_damaged = true;
            }
            let mut walk = self.walk_to(segment, from, end)?;
            let (position, header) = match self.find(segment, from, &mut walk)? {
                Some(found) => found,
                None if is_damaged => break,
                None if checks == Checks::Nothing => continue,
                None => {
                    self.verify_gap(segment, end, from..limit.offset)?;
                    continue;
                }
            };
            let first_end = position + header.size() as u64;
            let reach = position.saturating_add(max_bytes);
            let is_limit = end == limit.position && segment.base_offset() == limit.segment_base;
            let (to, next) = if checks == Checks::Stamps && segment.cleaned().is_none() {
                let (to, next) = self.verify_sequence(segment, &header, position..end, reach)?;
                (to, Some(next))
            } else if reach >= end {
                (end, is_limit.then_some(limit.offset))
            } else if reach > first_end {
                self.last_boundary(segment, walk, header.next_offset(), reach)?
            } else {
                (first_end, Some(header.next_offset()))
            };
            debug_assert!(to <= end, "a reader that may see up to byte {end} would see up to {to}");
            if checks != Checks::Nothing {
                self.verify_gap(segment, position, from..header.base_offset)?;
                self.verify_stamps(segment, position..to)?;
            }
            // A header that the disk has changed may say anything.
            if let Some(next) = next
                && next <= self.high_watermark().offset
            {
                segment.bookmarks.note(next, to);
            }
            let slice = Slice {
                file: segment.file().clone(),
                position,
                len: to - position,
            };
            return Ok(Some(Fetched {
                slice,
                available: end - position,
                is_older: segment.base_offset() < limit.segment_base,
                aborted: Vec::new(),
                next_offset: next,
                start: segment.place(header.base_offset, position),
            }));
        }
        Ok(None)
    }

    /// The last end of a batch of `segment` at or before byte `reach`, and the offset behind it, where that is known. The walk
    /// is at such an end, and `next` is the offset behind that.
    fn last_boundary(
        &self,
        segment: &Segment,
        mut walk: HeaderWalk,
        next: i64,
        reach: u64,
    ) -> Result<(u64, Option<i64>), LogError> {
        let known = walk.position();
        let mut next = Some(next);
        if reach - known > WALKED_AT_ONCE {
            let indexed = self.noting(segment, segment.boundary_at_or_before(&self.files, reach))?;
            if indexed > known {
                walk = HeaderWalk::new(segment.file().clone(), indexed, segment.size());
                next = None;
            }
        }
        let mut walk = walk.until(segment.size());
        let from = walk.position();
        // Who reads here must not wait for the disk: then it is a little less.
        let ahead = (reach.saturating_sub(from) as usize).min(WALKED_AHEAD);
        let is_resident = || segment.file().is_resident(from, ahead).unwrap_or(false);
        // A page that is just being written to seems not to be there.
        if ahead < HEADER_LEN || !(is_resident() || is_resident() || is_resident()) {
            return Ok((from, next));
        }
        let end_of_walk = from + ahead as u64;
        let mut last = from;
        // Between two entries of the index there are few batches, unless they are large.
        while last + HEADER_LEN as u64 <= end_of_walk
            && let Step::Batch { position, header } = walk.step().map_err(|error| self.read_error(segment, error))?
        {
            let end = position + header.size() as u64;
            if end > reach {
                break;
            }
            last = end;
            next = Some(header.next_offset());
        }
        Ok((last, next))
    }

    /// A walk to byte `end` that begins at or before the batch that holds `offset`.
    fn walk_to(&self, segment: &Segment, offset: i64, end: u64) -> Result<HeaderWalk, LogError> {
        match segment.bookmarks.position_of(offset) {
            Some(position) if position < end => Ok(HeaderWalk::new(segment.file().clone(), position, end)),
            _ => self.noting(segment, segment.walk_to(&self.files, offset, end)),
        }
    }

    /// The next batch of a walk whose last offset is at least `offset`. Where offsets have no gaps it has `offset`, and those
    /// passed on the way follow each other: an offset lies outside the batch's CRC, and nothing else tells that one is wrong.
    fn find(
        &self,
        segment: &Segment,
        offset: i64,
        walk: &mut HeaderWalk,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let has_gaps = segment.cleaned().is_some();
        let offset = offset.max(segment.base_offset());
        // A reader that stopped there was told that this is the next offset.
        let is_next = segment.bookmarks.position_of(offset) == Some(walk.position());
        let mut expected = is_next.then_some(offset);
        if walk.position() == 0 && !has_gaps {
            expected = Some(segment.base_offset());
        }
        loop {
            match walk.step().map_err(|error| self.read_error(segment, error))? {
                Step::Batch { position, header } => {
                    let is_found = header.last_offset() >= offset;
                    let is_misplaced = expected.is_some_and(|expected| expected != header.base_offset);
                    if !has_gaps && (is_misplaced || is_found && header.base_offset > offset) {
                        let belongs = expected.unwrap_or(offset);
                        let reason = format!("found offset {}, expected {belongs}", header.base_offset);
                        return Err(self.met_damage(segment, position, belongs, reason));
                    }
                    if is_found {
                        return Ok(Some((position, header)));
                    }
                    expected = Some(header.next_offset());
                }
                Step::End => return Ok(None),
                Step::Bad { position, reason } => {
                    return Err(self.met_damage(segment, position, expected.unwrap_or(offset), reason));
                }
            }
        }
    }

    /// Where `epoch` ends (OffsetForLeaderEpoch): the largest epoch at most as large, and its end offset.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        self.epochs.read().end_offset_for(epoch, self.end_offset())
    }

    /// The epoch in which the record at `offset` was written, as far as the epochs' starts tell.
    pub fn epoch_of(&self, offset: i64) -> Option<i32> {
        self.epochs.read().epoch_for_offset(offset)
    }

    /// Where the epochs began that have batches below an offset.
    pub fn epoch_starts(&self, below: i64) -> Vec<EpochStart> {
        let epochs = self.epochs.read();
        let begun = epochs.entries().iter().filter(|entry| entry.start_offset < below);
        let starts = begun.map(|entry| EpochStart {
            term: entry.epoch.max(0) as u64,
            start: entry.start_offset,
        });
        starts.collect()
    }

    /// The newest epoch, which may have no batch yet.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.epochs.read().latest().map(|latest| latest.epoch)
    }

    /// Forgets indexes that nobody used since the last call.
    pub fn release_idle_indexes(&self) {
        for segment in self.segments.load().iter() {
            segment.release_idle_indexes();
        }
    }

    /// Where a segment ends for who reads below `limit`. A limit that was taken before the cleaner replaced the segment that
    /// it lies in, or right behind, still says by its offset what lies below it.
    fn segment_end(&self, segment: &Segment, limit: LogPosition) -> Result<u64, LogError> {
        let is_unplaced = limit.position == UNPLACED && segment.base_offset() == limit.segment_base;
        if is_unplaced || segment.cleaned().is_some() {
            if segment
                .cleaned()
                .is_some_and(|cleaned| limit.offset >= cleaned.end_offset)
            {
                return Ok(segment.size());
            }
            let mut walk = self.noting(segment, segment.walk_to(&self.files, limit.offset, segment.size()))?;
            loop {
                match walk.peek().map_err(|error| self.read_error(segment, error))? {
                    Step::Batch { header, .. } if header.last_offset() < limit.offset => {
                        walk.step().map_err(|error| self.read_error(segment, error))?;
                    }
                    _ => return Ok(walk.position()),
                }
            }
        }
        Ok(match segment.base_offset() == limit.segment_base {
            true => limit.position,
            false => segment.size(),
        })
    }

    /// Passes a result on, and notes it where headers of a segment could not be read.
    fn noting<T>(&self, segment: &Segment, result: Result<T, LogError>) -> Result<T, LogError> {
        result.inspect_err(|error| {
            if let LogError::Io { .. } = error {
                self.note_headers(segment.file(), segment.size(), error);
            }
        })
    }

    pub(super) fn read_error(&self, segment: &Segment, error: std::io::Error) -> LogError {
        let error = LogError::io("read", self.files.path(segment.base_offset(), LOG), error);
        self.note_headers(segment.file(), segment.size(), &error);
        error
    }

    /// Who has read the batch at this offset finds it damaged: see [`Self::suspected`].
    pub fn doubt(&self, offset: i64, reason: &str) {
        let segments = self.segments();
        let after = segments.partition_point(|segment| segment.base_offset() <= offset);
        if let Some(segment) = after.checked_sub(1).map(|place| &segments[place]) {
            self.corrupt_segment(segment, offset, reason.to_owned());
        }
    }

    /// An error to the caller alone, for now: see [`Self::suspected`].
    pub(super) fn met_damage(&self, segment: &Segment, position: u64, offset: i64, reason: String) -> LogError {
        let error = self.found_damage(segment, position, offset, reason);
        if let LogError::Damaged(damage) = &error
            && self.suspected.load().is_none()
        {
            tracing::warn!(%damage, "a read found possible corruption; rereading from disk to verify");
            self.suspected.store(Some(Arc::new(Suspected {
                damage: damage.clone(),
                at: segment.place(offset, position),
            })));
        }
        error
    }

    fn found_damage(&self, segment: &Segment, position: u64, offset: i64, reason: String) -> LogError {
        let path = self.files.path(segment.base_offset(), LOG);
        LogError::Damaged(Corruption::new(&path, position, offset, reason))
    }
}

fn file_name(files: &LogFiles, segment: &Segment) -> String {
    super::files::display_name(&files.path(segment.base_offset(), LOG))
}
