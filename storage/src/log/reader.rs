//! The shared read side of a log. It holds locks only briefly, so reads do not stall the writer.
//!
//! Invariant: a read returns only whole batches, below its limit (the high watermark for consumers) and below any known
//! corruption.

mod by_time;
mod position;
mod published;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::{Mutex, RwLock};

pub use by_time::TimestampedOffset;
pub use position::{LogPosition, Watermarks};
pub(super) use published::Published;

use super::batch_reader::{BatchReader, NextBatch};
use super::error::{Corruption, LogError};
use super::files::{LOG, LogFiles};
use super::header_walk::{HeaderWalk, Step};
use super::io_failures::IoFailures;
use super::read_checks::VerifyLevel;
use super::read_committed::segment_index;
use super::segment::Segment;
use super::tail::RecentReads;
use crate::disk::{DiskFile, read_exact_at};
use crate::journal::EpochStart;
use crate::leader_epochs::LeaderEpochs;
use crate::record_batch::{BatchHeader, HEADER_LEN};
use crate::txn_index::Aborted;

/// Byte position of a [`LogPosition`] of which only the offset is known. Readers resolve it on demand.
const UNKNOWN_POSITION: u64 = u64::MAX;

/// A file range of whole batches, which can be sent unmodified.
#[derive(Debug, Clone)]
pub struct Slice {
    /// The segment's file.
    pub file: Arc<dyn DiskFile>,
    pub position: u64,
    pub len: u64,
}

/// Maximum bytes scanned after an index entry to find the end of a fetch. Exceeds the default index interval and
/// maximum batch size.
const MAX_BOUNDARY_SCAN: usize = 2 << 20;

/// Ranges up to this size, about two reads, are scanned without an index lookup.
const MAX_UNINDEXED_SCAN: u64 = 8 << 10;

/// Read size for verifying batches.
const VERIFY_CHUNK_BYTES: u64 = 256 << 10;

/// If a byte is in the page cache, this many bytes after it are assumed to be cached too.
const READ_AHEAD: u64 = 64 << 10;

/// The result of a fetch.
#[derive(Debug, Clone)]
pub struct Fetched {
    /// The batches.
    pub slice: Slice,
    /// Bytes in the segment from the first batch up to the limit.
    pub available: u64,
    /// Whether the limit lies in a later segment.
    pub is_older: bool,
    /// Aborted transactions that overlap the batches, if requested ([`LogReader::fetch_stable`]).
    pub aborted: Vec<Aborted>,
    pub(super) next_offset: Option<i64>,
    /// Where the first batch begins.
    pub(super) start: LogPosition,
    pub(super) record_count: u64,
    pub(super) has_valid_crcs: bool,
}

impl Fetched {
    /// The offset after the last batch, if known.
    pub fn next_offset(&self) -> Option<i64> {
        self.next_offset
    }

    /// The records in the batches. They are counted while their headers are verified, so only by [`LogReader::fetch_checked`],
    /// [`LogReader::fetch_verified`] and [`LogReader::fetch_stable`].
    pub fn record_count(&self) -> u64 {
        self.record_count
    }
}

impl Slice {
    /// The bytes, copied out.
    pub fn read(&self) -> std::io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len as usize];
        read_exact_at(&*self.file, &mut bytes, self.position)?;
        Ok(bytes)
    }
}

/// Possible corruption that a reader reported and that is not yet confirmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suspected {
    pub damage: Corruption,
    pub at: LogPosition,
}

/// The reading half of a log.
#[derive(Debug)]
pub struct LogReader {
    pub(super) files: LogFiles,
    pub(super) segments: ArcSwap<Vec<Arc<Segment>>>,
    pub(super) start: AtomicI64,
    pub(super) end: Published<1>,
    /// The high watermark and the last stable offset.
    pub(super) watermarks: Published<2>,
    pub(super) has_aborts: AtomicBool,
    pub(super) is_in_transaction: AtomicBool,
    pub(super) has_unstable: AtomicBool,
    pub(super) epochs: RwLock<LeaderEpochs>,
    pub(super) corruption: ArcSwapOption<Corruption>,
    /// Whether `corruption` is set, which is cheaper to load.
    pub(super) is_corrupt: AtomicBool,
    pub(super) suspected: ArcSwapOption<Suspected>,
    /// If set, why the log could not be opened. All reads then fail.
    pub(super) unavailable: OnceLock<String>,
    pub(super) io_failures: IoFailures,
    pub(super) recent_reads: RecentReads,
    /// Cached content of the `verified-offset` file.
    pub(super) verified_below: Mutex<Option<i64>>,
}

impl LogReader {
    /// The log start offset: the first that can be read.
    pub fn start_offset(&self) -> i64 {
        self.start.load(Ordering::Acquire)
    }

    /// The log end offset: the one that the next record gets.
    pub fn end_offset(&self) -> i64 {
        self.end().offset
    }

    /// The log end offset and its file position.
    pub fn end(&self) -> LogPosition {
        self.end.get()[0]
    }

    /// The end of the committed records, up to which consumers may read.
    pub fn high_watermark(&self) -> LogPosition {
        self.watermarks.get()[0]
    }

    /// The high watermark and the last stable offset.
    pub fn watermarks(&self) -> Watermarks {
        let [committed, stable] = self.watermarks.get();
        Watermarks { committed, stable }
    }

    /// Whether the last stable offset is below the high watermark. Lock-free.
    pub fn has_unstable(&self) -> bool {
        self.has_unstable.load(Ordering::Acquire)
    }

    /// Whether a transaction is open at the log end. If so, new records are not stable until it ends.
    pub fn is_in_transaction(&self) -> bool {
        self.is_in_transaction.load(Ordering::Acquire)
    }

    pub(super) fn set_watermarks(&self, new: Watermarks) {
        // The flag is set whenever a reader may find unstable records.
        let has_unstable = new.stable.offset < new.committed.offset;
        if has_unstable {
            self.has_unstable.store(true, Ordering::Release);
        }
        self.watermarks.set([new.committed, new.stable]);
        self.has_unstable.store(has_unstable, Ordering::Release);
    }

    /// A read limit at the batch boundary `offset`. Its byte position is resolved on use.
    pub fn unplaced(&self, offset: i64) -> LogPosition {
        let segments = self.segments.load();
        segments[segment_index(&segments, offset)].position_at(offset, UNKNOWN_POSITION)
    }

    /// The offset of [`Self::high_watermark`].
    pub fn committed(&self) -> i64 {
        self.high_watermark().offset
    }

    /// The confirmed corruption, if any.
    pub fn damage(&self) -> Option<Arc<Corruption>> {
        self.is_corrupt
            .load(Ordering::Acquire)
            .then(|| self.corruption.load_full())?
    }

    pub(super) fn corruption_in(&self, segment: &Segment) -> Option<Arc<Corruption>> {
        let path = || self.files.path(segment.base_offset(), LOG);
        self.damage().filter(|c| c.file == path().to_string_lossy())
    }

    /// Unconfirmed corruption reported by a reader. Reads continue until [`super::Scrub::of_segment`] confirms it: the
    /// reader may have raced with a truncation, or the page cache may differ from the disk.
    pub fn suspected(&self) -> Option<Arc<Suspected>> {
        self.suspected.load_full()
    }

    /// Clears the suspected corruption after it has been confirmed or refuted.
    pub fn settle_suspicion(&self) {
        self.suspected.store(None);
    }

    /// Records confirmed corruption, unless some is already known at a lower offset.
    pub fn set_damage(&self, damage: Corruption) {
        if self.damage().is_none_or(|known| damage.offset < known.offset) {
            self.corruption.store(Some(Arc::new(damage)));
            self.is_corrupt.store(true, Ordering::Release);
        }
    }

    /// Fails if this reader is a placeholder for a log that could not be opened.
    pub fn check_available(&self) -> Result<(), LogError> {
        match self.unavailable.get() {
            Some(reason) => Err(LogError::Unavailable {
                dir: self.files.dir.clone(),
                reason: reason.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Fails if `offset` is at or after known corruption, or if the log could not be opened.
    pub fn check_damage(&self, offset: i64) -> Result<(), LogError> {
        self.check_available()?;
        match self.damage() {
            Some(damage) if offset >= damage.offset => Err(LogError::Damaged(Corruption::clone(&damage))),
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

    /// Base offset of the first uncompacted segment. Offsets are contiguous from there on.
    pub fn first_uncleaned(&self) -> i64 {
        let segments = self.segments.load();
        let index = segments.partition_point(|segment| segment.cleaned().is_some());
        segments[index.min(segments.len() - 1)].base_offset()
    }

    /// The partition's directory and its disk.
    pub fn files(&self) -> &LogFiles {
        &self.files
    }

    /// Whether [`Self::read`] may block on the disk, and so should not run on a thread that serves other requests.
    pub fn may_wait(&self, from: i64) -> bool {
        self.may_wait_for(from, 0)
    }

    /// Like [`Self::may_wait`], for [`Self::fetch_checked`], which reads the headers in `max_bytes`.
    pub fn may_wait_for(&self, from: i64, max_bytes: u64) -> bool {
        if from >= self.committed() {
            return false;
        }
        let segments = self.segments.load();
        let index = segment_index(&segments, from);
        let segment = &segments[index];
        let Some(position) = segment.position_in_memory(from).filter(|_| !segment.is_unverified()) else {
            return true;
        };
        let remaining = segment.size().saturating_sub(position);
        let is_cold = |at: u64, len: u64| len > 0 && !segment.file().is_resident(at, len as usize).unwrap_or(false);
        // Skip the last pages: while being written, they can appear uncached.
        let ahead = remaining.min(max_bytes).saturating_sub(READ_AHEAD);
        // A read at the end of a compacted segment continues in the next.
        let is_unchecked = |s: &Arc<Segment>| s.cleaned().is_some() && s.checksum_checkpoints.get().is_none();
        segments[index..].iter().take(2).any(is_unchecked)
            || is_cold(position, remaining.min(HEADER_LEN as u64))
            || is_cold(position + ahead, ahead.min(1))
    }

    /// Reads whole batches, from the one containing `from` up to `limit` and `max_bytes`, but always at least one.
    /// Returns `None` if `from` is between the limit and the log end.
    pub fn read(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Slice>, LogError> {
        let fetched = self.fetch(from, limit, max_bytes)?;
        Ok(fetched.map(|fetched| fetched.slice))
    }

    /// Reads the batch containing `offset` for a follower. This works below the log start offset while the segment
    /// exists, because a lagging follower needs a contiguous log.
    pub fn read_for_replica(&self, offset: i64) -> Result<Option<Slice>, LogError> {
        self.check_available()?;
        let fetched = self.fetch_from_segments(&self.segments.load(), offset, self.end(), 1, VerifyLevel::Nothing)?;
        Ok(fetched.map(|fetched| fetched.slice))
    }

    /// Like [`Self::read`], but also reports how much more data is available.
    pub fn fetch(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Fetched>, LogError> {
        self.fetch_in_range(&self.segments.load(), from, limit, max_bytes, VerifyLevel::Nothing)
    }

    /// As [`Self::fetch`], but each batch is read and verified first: see [`Self::suspected`].
    pub fn fetch_verified(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Fetched>, LogError> {
        let segments = self.segments();
        let mut fetched = self.fetch_in_range(&segments, from, limit, max_bytes, VerifyLevel::Start)?;
        if let Some(fetched) = &mut fetched {
            self.verify_fetched(&segments, fetched, from)?;
        }
        Ok(fetched)
    }

    /// Reads and verifies the fetched batches, and sets their record count and the offset after them.
    pub(super) fn verify_fetched(
        &self,
        segments: &[Arc<Segment>],
        fetched: &mut Fetched,
        from: i64,
    ) -> Result<(), LogError> {
        if fetched.has_valid_crcs {
            return Ok(());
        }
        let Slice { file, position, len } = &fetched.slice;
        let index = segments.iter().rposition(|s| Arc::ptr_eq(s.file(), file));
        let index = index.expect("the slice comes from these segments");
        let end_offset = segments.get(index + 1).map_or(i64::MAX, |next| next.base_offset());
        let (segment, chunk) = (&segments[index], VERIFY_CHUNK_BYTES.min(*len) as usize);
        let mut batches = BatchReader::from_position(segment.clone(), *position, end_offset, chunk);
        let (mut next, mut records) = (end_offset, 0);
        while batches.position() < position + len {
            match batches.next(self)? {
                NextBatch::Batch { header, .. } => {
                    next = header.next_offset();
                    records += header.record_count.max(0) as u64;
                }
                NextBatch::End => break,
                NextBatch::Corrupt(Corruption { reason, .. }, at) => {
                    return Err(self.report_corruption(segment, at.position, at.offset.max(from), reason));
                }
            }
        }
        (fetched.next_offset, fetched.record_count, fetched.has_valid_crcs) = (Some(next), records, true);
        Ok(())
    }

    /// Load `segments` before calling: removed segments stay readable, and the log start offset advances before their
    /// removal.
    pub(super) fn fetch_in_range(
        &self,
        segments: &[Arc<Segment>],
        from: i64,
        limit: LogPosition,
        max_bytes: u64,
        checks: VerifyLevel,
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
        self.recent_reads.record();
        self.fetch_from_segments(segments, from, limit, max_bytes, checks)
    }

    fn fetch_from_segments(
        &self,
        segments: &[Arc<Segment>],
        from: i64,
        limit: LogPosition,
        max_bytes: u64,
        checks: VerifyLevel,
    ) -> Result<Option<Fetched>, LogError> {
        if from >= limit.offset {
            return Ok(None);
        }
        let first = segment_index(segments, from);
        if checks == VerifyLevel::Stamps
            && let Some(fetched) = self.fetch_from_tail(&segments[first], from, limit, max_bytes)
        {
            return Ok(Some(fetched));
        }
        for segment in &segments[first..] {
            if segment.base_offset() > limit.segment_base {
                break;
            }
            if segment.is_unverified() {
                self.verify_adopted(segment)?;
            }
            let mut end = self.segment_end(segment, limit)?;
            let mut is_corrupt = false;
            if let Some(damage) = self.corruption_in(segment) {
                end = end.min(damage.position);
                is_corrupt = true;
            }
            if let Some(fetched) = segment.take_read_ahead((from, max_bytes), limit, end) {
                return Ok(Some(fetched));
            }
            let mut walk = self.walk_to(segment, from, end)?;
            let (position, header) = match self.find_batch(segment, from, &mut walk)? {
                Some(found) => found,
                None if is_corrupt => break,
                None if checks == VerifyLevel::Nothing => continue,
                None => {
                    self.verify_gap(segment, end, from..limit.offset)?;
                    continue;
                }
            };
            let first_end = position + header.size() as u64;
            let reach = position.saturating_add(max_bytes);
            let is_limit = end == limit.position && segment.base_offset() == limit.segment_base;
            let mut record_count = 0;
            let mut count = |header: &BatchHeader| record_count += header.record_count.max(0) as u64;
            let (to, next) = if checks == VerifyLevel::Stamps && segment.cleaned().is_none() {
                let (to, next) = self.verify_offset_sequence(segment, &header, position..end, reach, &mut count)?;
                (to, Some(next))
            } else if reach >= end {
                (end, is_limit.then_some(limit.offset))
            } else if reach > first_end {
                self.last_batch_boundary(segment, walk, header.next_offset(), reach)?
            } else {
                (first_end, Some(header.next_offset()))
            };
            debug_assert!(to <= end, "a fetch ends at byte {to}, past its limit {end}");
            if checks != VerifyLevel::Nothing {
                self.verify_gap(segment, position, from..header.base_offset)?;
                let count_fetched = |at: u64, header: &BatchHeader| {
                    if (position..to).contains(&at) {
                        count(header);
                    }
                    Ok(())
                };
                // A quarantined segment has no valid checksum to verify against.
                if is_corrupt && segment.cleaned().is_some() {
                    self.visit_headers(segment, position..to, count_fetched)?;
                } else {
                    self.verify_and_visit_headers(segment, position..to, count_fetched)?;
                }
            }
            // A corrupt header can claim any offset.
            if let Some(next) = next
                && next <= self.high_watermark().offset
            {
                segment.read_positions.insert(next, to);
            }
            assert!(
                !segment.is_unverified(),
                "a fetch returns data of an unverified segment"
            );
            return Ok(Some(Fetched {
                slice: segment.slice(position, to - position),
                available: end - position,
                is_older: segment.base_offset() < limit.segment_base,
                aborted: Vec::new(),
                next_offset: next,
                record_count,
                has_valid_crcs: false,
                start: segment.position_at(header.base_offset, position),
            }));
        }
        Ok(None)
    }

    /// Finds the last batch boundary at or before byte `reach`, and its offset if known. `walk` is at a boundary with
    /// offset `next`.
    fn last_batch_boundary(
        &self,
        segment: &Segment,
        mut walk: HeaderWalk,
        next: i64,
        reach: u64,
    ) -> Result<(u64, Option<i64>), LogError> {
        let known = walk.position();
        let mut next = Some(next);
        if reach - known > MAX_UNINDEXED_SCAN {
            let indexed = self.track_io_error(segment, segment.boundary_at_or_before(&self.files, reach))?;
            if indexed > known {
                walk = HeaderWalk::new(segment.file().clone(), indexed, segment.size());
                next = None;
            }
        }
        let mut walk = walk.with_end(segment.size());
        let from = walk.position();
        // Return a little less data rather than block on the disk.
        let ahead = (reach.saturating_sub(from) as usize).min(MAX_BOUNDARY_SCAN);
        let is_resident = || segment.file().is_resident(from, ahead).unwrap_or(false);
        // Retry, because a page that is being written can appear uncached.
        if ahead < HEADER_LEN || !(is_resident() || is_resident() || is_resident()) {
            return Ok((from, next));
        }
        let end_of_walk = from + ahead as u64;
        let mut last = from;
        // This loop is short: there are few batches between two index entries.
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
        match segment.read_positions.position_of(offset) {
            Some(position) if position < end => Ok(HeaderWalk::new(segment.file().clone(), position, end)),
            _ => self.track_io_error(segment, segment.walk_to(&self.files, offset, end)),
        }
    }

    /// Advances `walk` to the first batch whose last offset is at least `offset`. In uncompacted segments, also checks
    /// that offsets are contiguous, since the CRC does not cover the base offset.
    fn find_batch(
        &self,
        segment: &Segment,
        offset: i64,
        walk: &mut HeaderWalk,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let has_gaps = segment.cleaned().is_some();
        let offset = offset.max(segment.base_offset());
        // A cached read position implies the offset of the batch there.
        let is_next = segment.read_positions.position_of(offset) == Some(walk.position());
        let mut expected = is_next.then_some(offset);
        if walk.position() == 0 && !has_gaps {
            expected = Some(segment.base_offset());
        }
        while let Some((position, header)) = self.next_header(segment, walk, expected.unwrap_or(offset))? {
            let is_found = header.last_offset() >= offset;
            let is_misplaced = expected.is_some_and(|expected| expected != header.base_offset);
            if !has_gaps && (is_misplaced || is_found && header.base_offset > offset) {
                let wanted = expected.unwrap_or(offset);
                let reason = format!("found offset {}, expected {wanted}", header.base_offset);
                return Err(self.report_corruption(segment, position, wanted, reason));
            }
            if is_found {
                return Ok(Some((position, header)));
            }
            expected = Some(header.next_offset());
        }
        Ok(None)
    }

    /// The position and header of the next batch, or `None` at the end. An invalid header is reported as corruption at `offset`.
    pub(super) fn next_header(
        &self,
        segment: &Segment,
        walk: &mut HeaderWalk,
        offset: i64,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        match walk.step().map_err(|error| self.read_error(segment, error))? {
            Step::Batch { position, header } => Ok(Some((position, header))),
            Step::End => Ok(None),
            Step::Bad { position, reason } => Err(self.report_corruption(segment, position, offset, reason)),
        }
    }

    /// Where `epoch` ends (OffsetForLeaderEpoch): the largest epoch at most as large, and its end offset.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        self.epochs.read().end_offset_for(epoch, self.end_offset())
    }

    /// The leader epoch of `offset`, according to the epoch cache.
    pub fn epoch_of(&self, offset: i64) -> Option<i32> {
        self.epochs.read().epoch_for_offset(offset)
    }

    /// The epochs that start below `below`, with their start offsets.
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

    /// Unloads indexes that have not been used since the last call.
    pub fn release_idle_indexes(&self) {
        for segment in self.segments.load().iter() {
            segment.release_idle_indexes();
        }
    }

    /// The byte position at which a read up to `limit` ends in `segment`. Compacted segments use only the limit's
    /// offset, because its position may predate the compaction.
    fn segment_end(&self, segment: &Segment, limit: LogPosition) -> Result<u64, LogError> {
        let is_unresolved = limit.position == UNKNOWN_POSITION && segment.base_offset() == limit.segment_base;
        if is_unresolved || segment.cleaned().is_some() {
            if segment
                .cleaned()
                .is_some_and(|cleaned| limit.offset >= cleaned.end_offset)
            {
                return Ok(segment.size());
            }
            let mut walk = self.track_io_error(segment, segment.walk_to(&self.files, limit.offset, segment.size()))?;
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

    /// Returns `result`, recording any I/O error as a failed header read.
    fn track_io_error<T>(&self, segment: &Segment, result: Result<T, LogError>) -> Result<T, LogError> {
        result.inspect_err(|error| {
            if let LogError::Io { .. } = error {
                self.record_header_error(segment.file(), segment.size(), error);
            }
        })
    }

    pub(super) fn read_error(&self, segment: &Segment, error: std::io::Error) -> LogError {
        let error = LogError::io("read", self.files.path(segment.base_offset(), LOG), error);
        self.record_header_error(segment.file(), segment.size(), &error);
        error
    }

    /// Reports that the batch at `offset` looks corrupt: see [`Self::suspected`].
    pub fn report_suspect(&self, offset: i64, reason: &str) {
        let segments = self.segments();
        let after = segments.partition_point(|segment| segment.base_offset() <= offset);
        if let Some(segment) = after.checked_sub(1).map(|index| &segments[index]) {
            self.report_corrupt_segment(segment, offset, reason.to_owned());
        }
    }

    /// Records suspected corruption and returns an error for this read only: see [`Self::suspected`].
    pub(super) fn report_corruption(&self, segment: &Segment, position: u64, offset: i64, reason: String) -> LogError {
        let at = segment.position_at(offset, position);
        let damage = self.files.corruption(at, reason);
        if self.suspected.load().is_none() {
            tracing::warn!(%damage, "a read found possible corruption; rereading from disk to verify");
            let damage = damage.clone();
            self.suspected.store(Some(Arc::new(Suspected { damage, at })));
        }
        LogError::Damaged(damage)
    }
}
