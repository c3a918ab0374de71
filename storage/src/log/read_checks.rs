//! Verifies fetched batches. A mismatch fails the read and is recorded as [suspected](LogReader::suspected) corruption,
//! which starts the repair.
//!
//! A batch's CRC does not cover its *stamp*: base offset, length and leader epoch. In an uncompacted segment offsets
//! are contiguous, so each batch determines the next one's offset. A compacted segment has gaps, so the journal stores
//! one checksum of all its stamps. The first read verifies that, and caches intermediate values so that later reads
//! need only nearby headers.

use std::ops::Range;

use bytes::Bytes;

use super::batch_reader::BatchCursor;
use super::error::LogError;
use super::header_walk::HeaderWalk;
use super::reader::{Fetched, LogPosition, LogReader};
use super::segment::Segment;
use crate::record_batch::{BatchHeader, prefix, verify_crc};

/// Two [`ChecksumCheckpoint`]s are at least this many batches and bytes apart.
const MIN_BATCHES_PER_CHECKPOINT: usize = if cfg!(test) { 2 } else { 16 };
const MIN_BYTES_PER_CHECKPOINT: u64 = if cfg!(test) { 1 } else { 16 << 10 };

/// A batch boundary in a compacted segment, and the checksum of the stamps before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ChecksumCheckpoint {
    position: u64,
    checksum: u32,
}

impl ChecksumCheckpoint {
    fn advance(&mut self, header: &BatchHeader) {
        let stamp = prefix(header.base_offset, header.batch_length, header.leader_epoch);
        self.checksum = crc32c::crc32c_append(self.checksum, &stamp);
        self.position += header.size() as u64;
    }
}

/// How much of the fetched batches is verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum VerifyLevel {
    Nothing,
    /// Only that the first batch is the requested one. The caller verifies the rest.
    Start,
    /// Everything but the CRCs.
    Stamps,
}

impl LogReader {
    /// As [`Self::fetch`], but verifies what the receiver cannot: the offsets and epochs, and that no batch was skipped.
    pub fn fetch_checked(&self, from: i64, limit: LogPosition, max_bytes: u64) -> Result<Option<Fetched>, LogError> {
        self.fetch_in_range(&self.segments.load(), from, limit, max_bytes, VerifyLevel::Stamps)
    }

    /// As [`Self::fetch`], with a verified copy of the batches. `with_aborted` requires a stable `limit`.
    pub fn read_verified(
        &self,
        from: i64,
        limit: LogPosition,
        max_bytes: u64,
        with_aborted: bool,
    ) -> Result<Option<(Fetched, Bytes)>, LogError> {
        let segments = self.segments();
        let Some(mut fetched) = self.fetch_in_range(&segments, from, limit, max_bytes, VerifyLevel::Start)? else {
            return Ok(None);
        };
        let segment = &segments[super::read_committed::segment_index(&segments, fetched.start.segment_base)];
        let bytes = fetched.slice.read().map_err(|error| self.read_error(segment, error))?;
        let next = self.verify_batches(segment, fetched.start.position, fetched.start.offset, &bytes)?;
        if with_aborted {
            fetched.aborted = self.aborted_in_range(&segments, from, next.min(limit.offset))?;
        }
        Ok(Some((fetched, bytes.into())))
    }

    /// Verifies batches that were copied from `position`, where `offset` comes next. Returns the offset after them. A compacted segment
    /// also needs [`Self::verify_stamps`].
    pub fn verify_batches(&self, segment: &Segment, position: u64, offset: i64, bytes: &[u8]) -> Result<i64, LogError> {
        let (mut cursor, mut at) = (BatchCursor::at(offset), 0);
        while at < bytes.len() {
            let corrupt = |reason| self.report_corruption(segment, position + at as u64, cursor.offset, reason);
            let header = BatchHeader::parse(&bytes[at..]).map_err(|error| corrupt(error.to_string()))?;
            verify_crc(&bytes[at..], &header).map_err(|error| corrupt(error.to_string()))?;
            cursor.check_header(segment, self, &header, i64::MAX).map_err(corrupt)?;
            (cursor.offset, at) = (header.next_offset(), at + header.size());
        }
        Ok(cursor.offset)
    }

    /// If the segment is compacted, verifies the stamps of the batches that overlap a byte range.
    pub fn verify_stamps(&self, segment: &Segment, bytes: Range<u64>) -> Result<(), LogError> {
        self.verify_and_visit_headers(segment, bytes, |_, _| Ok(()))
    }

    /// Verifies the offsets and epochs of an uncompacted segment, from `first` to the last batch that ends by byte
    /// `reach`, and returns the position and offset after it. Reads sequentially, because an index lookup of `reach`
    /// would defeat read-ahead.
    pub(super) fn verify_offset_sequence(
        &self,
        segment: &Segment,
        first: &BatchHeader,
        bytes: Range<u64>,
        reach: u64,
        mut visit: impl FnMut(&BatchHeader),
    ) -> Result<(u64, i64), LogError> {
        self.verify_header(segment, bytes.start, first.base_offset, first)?;
        visit(first);
        let rest = bytes.start + first.size() as u64..reach.min(bytes.end);
        let mut walk = HeaderWalk::full_scan(segment.file().clone(), rest)
            .with_batch_size_hint(first)
            .with_data_end(bytes.end);
        let mut next = first.next_offset();
        while let Some((position, header)) = self.next_header(segment, &mut walk, next)? {
            self.verify_header(segment, position, next, &header)?;
            visit(&header);
            next = header.next_offset();
        }
        Ok((walk.position(), next))
    }

    /// Verifies the stamps in a byte range of any segment. The range begins at byte 0 or at an indexed batch.
    pub(super) fn verify_offsets(&self, segment: &Segment, bytes: Range<u64>) -> Result<(), LogError> {
        if segment.cleaned().is_some() {
            return self.verify_stamps(segment, bytes);
        }
        let mut next = (bytes.start == 0).then_some(segment.base_offset());
        self.visit_headers(segment, bytes, |position, header| {
            let offset = next.replace(header.next_offset()).unwrap_or(header.base_offset);
            self.verify_header(segment, position, offset, header)
        })
    }

    fn verify_header(
        &self,
        segment: &Segment,
        position: u64,
        offset: i64,
        header: &BatchHeader,
    ) -> Result<(), LogError> {
        let checked = BatchCursor::at(offset).check_header(segment, self, header, i64::MAX);
        checked.map_err(|reason| self.report_corruption(segment, position, offset, reason))
    }

    /// Verifies that a segment lacks `offsets`, which would be at byte `position`. A corrupt header can make a batch look like a gap.
    pub(super) fn verify_gap(&self, segment: &Segment, position: u64, offsets: Range<i64>) -> Result<(), LogError> {
        let first = offsets.start.max(segment.base_offset());
        if first >= offsets.end {
            return Ok(());
        }
        self.check_damage(first)?;
        let missing = || self.report_corrupt_segment(segment, first, format!("offset {first} is missing"));
        if segment.cleaned().is_none() {
            return Err(missing());
        }
        self.verify_and_visit_headers(segment, position.saturating_sub(1)..position + 1, |at, header| {
            let len = header.size() as u64;
            if header.base_offset < offsets.end && header.next_offset() > first {
                return Err(missing());
            }
            // Check the CRC of the batch before the gap, since nothing else protects its last offset.
            if at + len == position {
                let batch = segment.slice(at, len).read();
                let batch = batch.map_err(|error| self.read_error(segment, error))?;
                self.verify_batches(segment, at, header.base_offset, &batch)?;
            }
            Ok(())
        })
    }

    /// Like [`Self::verify_stamps`], and visits each header that is read, including some outside the range.
    pub(super) fn verify_and_visit_headers(
        &self,
        segment: &Segment,
        bytes: Range<u64>,
        mut visit: impl FnMut(u64, &BatchHeader) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        // After a quarantine the checksum may not match, and the batches before the corruption stay readable.
        if segment.cleaned().is_none() || self.corruption_in(segment).is_some() {
            return Ok(());
        }
        let checkpoints = self.checksum_checkpoints(segment)?;
        let mut checkpoint =
            checkpoints[checkpoints.partition_point(|checkpoint| checkpoint.position <= bytes.start) - 1];
        let end = checkpoints[checkpoints
            .partition_point(|checkpoint| checkpoint.position < bytes.end)
            .min(checkpoints.len() - 1)];
        self.visit_headers(segment, checkpoint.position..end.position, |position, header| {
            checkpoint.advance(header);
            visit(position, header)
        })?;
        match checkpoint == end {
            true => Ok(()),
            false => Err(self.report_checksum_mismatch(segment)),
        }
    }

    /// The checksum checkpoints of a compacted segment, including those at its start and end. The first call reads all
    /// batch headers of the segment.
    fn checksum_checkpoints<'s>(&self, segment: &'s Segment) -> Result<&'s [ChecksumCheckpoint], LogError> {
        let _guard = segment
            .checksum_checkpoints
            .get()
            .is_none()
            .then(|| segment.verifying.lock());
        if let Some(checkpoints) = segment.checksum_checkpoints.get() {
            return Ok(checkpoints);
        }
        let mut checkpoint = ChecksumCheckpoint::default();
        let (mut checkpoints, mut batches) = (vec![checkpoint], 0);
        self.visit_headers(segment, 0..segment.size(), |position, header| {
            if batches >= MIN_BATCHES_PER_CHECKPOINT
                && position >= checkpoints[checkpoints.len() - 1].position + MIN_BYTES_PER_CHECKPOINT
            {
                checkpoints.push(checkpoint);
                batches = 0;
            }
            checkpoint.advance(header);
            batches += 1;
            Ok(())
        })?;
        if !segment.cleaned().is_some_and(|c| c.accepts_stamps(checkpoint.checksum)) {
            return Err(self.report_checksum_mismatch(segment));
        }
        checkpoints.push(checkpoint);
        Ok(segment.checksum_checkpoints.get_or_init(|| checkpoints.into()))
    }

    pub(super) fn visit_headers(
        &self,
        segment: &Segment,
        bytes: Range<u64>,
        mut visit: impl FnMut(u64, &BatchHeader) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let mut walk = HeaderWalk::full_scan(segment.file().clone(), bytes);
        let mut offset = segment.base_offset();
        while let Some((position, header)) = self.next_header(segment, &mut walk, offset)? {
            visit(position, &header)?;
            offset = header.next_offset();
        }
        Ok(())
    }

    fn report_checksum_mismatch(&self, segment: &Segment) -> LogError {
        let reason = "its offsets or epochs differ from those that the cleaner wrote";
        self.report_corrupt_segment(segment, segment.base_offset(), reason.to_owned())
    }

    /// Reports corruption at an unknown position, so that the whole segment is verified.
    pub(super) fn report_corrupt_segment(&self, segment: &Segment, offset: i64, reason: String) -> LogError {
        self.report_corruption(segment, segment.size().saturating_sub(1), offset, reason)
    }
}
