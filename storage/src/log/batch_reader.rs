//! Reads and verifies the batches of a sealed segment sequentially, in large chunks.
//!
//! Invariant: each returned batch is complete, has a valid CRC, and continues the previous batch's offsets. Only
//! compacted segments may have gaps.

use std::sync::Arc;

use super::error::{Corruption, LogError};
use super::reader::{LogPosition, LogReader};
use super::recovery::read_batch;
use super::segment::Segment;
use crate::disk::read_exact_at;
use crate::record_batch::{BatchHeader, HEADER_LEN, prefix, verify_crc};

/// A cursor over the batches of one segment.
#[derive(Debug)]
pub(crate) struct BatchReader {
    segment: Arc<Segment>,
    /// Base offset of the next segment.
    end_offset: i64,
    cursor: BatchCursor,
    position: u64,
    chunk: Vec<u8>,
    chunk_start: u64,
    chunk_len: usize,
}

/// The next item of a scan.
#[derive(Debug)]
pub(crate) enum NextBatch<'a> {
    /// A verified batch.
    Batch { header: BatchHeader, bytes: &'a [u8] },
    /// The segment ended as expected.
    End,
    /// Corrupt data, and the end of the valid batches.
    Corrupt(Corruption, LogPosition),
}

impl<'a> NextBatch<'a> {
    /// The batch, or `None` at the end of the segment. Corruption is returned as an error and recorded as
    /// [suspected](LogReader::suspected).
    pub(super) fn or_report_corruption(
        self,
        reader: &LogReader,
        segment: &Segment,
    ) -> Result<Option<(BatchHeader, &'a [u8])>, LogError> {
        match self {
            NextBatch::Batch { header, bytes } => Ok(Some((header, bytes))),
            NextBatch::End => Ok(None),
            NextBatch::Corrupt(found, at) => {
                Err(reader.report_corruption(segment, at.position, at.offset, found.reason))
            }
        }
    }
}

impl BatchReader {
    /// Reads a segment from its start, `chunk` bytes at a time. `end_offset` is the next segment's base offset.
    pub(crate) fn from_start(segment: Arc<Segment>, end_offset: i64, chunk: usize) -> Self {
        BatchReader {
            cursor: BatchCursor::at_start(&segment),
            segment,
            end_offset,
            position: 0,
            chunk: vec![0; chunk.max(HEADER_LEN)],
            chunk_start: 0,
            chunk_len: 0,
        }
    }

    /// Starts at or before the batch that contains `offset`.
    pub(crate) fn from_offset(
        reader: &LogReader,
        segment: Arc<Segment>,
        offset: i64,
        end_offset: i64,
        chunk: usize,
    ) -> Result<Self, LogError> {
        let position = match offset > segment.base_offset() {
            true => segment.walk_to(reader.files(), offset, segment.size())?.position(),
            false => 0,
        };
        let mut batches = BatchReader::from_start(segment, end_offset, chunk);
        if position > 0 {
            batches.position = position;
            batches.cursor.offset_known = false;
            batches.cursor.is_partial = true;
        }
        Ok(batches)
    }

    /// Starts at the batch at byte `position`. The caller must validate that batch's offset.
    pub(super) fn from_position(segment: Arc<Segment>, position: u64, end_offset: i64, chunk: usize) -> Self {
        let mut batches = BatchReader::from_start(segment, end_offset, chunk);
        batches.position = position;
        batches.cursor.offset_known = false;
        batches
    }

    /// The byte at which the next batch begins.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch. Invalid data is reread from the device before it is reported as corrupt. A scan that
    /// started mid-segment first restarts from the segment's beginning, returning earlier batches too, to find the true
    /// end of the valid data.
    pub(crate) fn next(&mut self, reader: &LogReader) -> Result<NextBatch<'_>, LogError> {
        if self.position >= self.segment.size() {
            return match self.cursor.check_segment_end(&self.segment, self.end_offset) {
                None => Ok(NextBatch::End),
                Some(_) if self.restart_partial_scan() => self.next(reader),
                Some(reason) => Ok(self.corrupt_batch(reader, None, reason)),
            };
        }
        let checked = self.load_batch(reader)?.and_then(|(header, from)| {
            verify_crc(&self.chunk[from..], &header).map_err(|error| error.to_string())?;
            self.cursor
                .check_header(&self.segment, reader, &header, self.end_offset)?;
            Ok((header, from))
        });
        let (header, from) = match checked {
            Ok(loaded) => loaded,
            Err(_) if self.restart_partial_scan() => return self.next(reader),
            Err(reason) => return self.confirm_corruption(reader, reason),
        };
        self.cursor.advance(&header);
        self.position += header.size() as u64;
        Ok(NextBatch::Batch {
            header,
            bytes: &self.chunk[from..from + header.size()],
        })
    }

    /// Restarts a scan that began mid-segment from the beginning, and returns whether it did.
    fn restart_partial_scan(&mut self) -> bool {
        let is_partial = self.cursor.is_partial;
        if is_partial {
            *self = BatchReader::from_start(self.segment.clone(), self.end_offset, self.chunk.len());
        }
        is_partial
    }

    /// Loads the current batch into `chunk`, and returns its header and its index there.
    fn load_batch(&mut self, reader: &LogReader) -> Result<Result<(BatchHeader, usize), String>, LogError> {
        let left = self.segment.size() - self.position;
        let mut wanted = HEADER_LEN;
        loop {
            if left < wanted as u64 {
                return Ok(Err(format!(
                    "a batch of {wanted} bytes starts with only {left} bytes left"
                )));
            }
            let is_loaded = self.position >= self.chunk_start
                && self.position + wanted as u64 <= self.chunk_start + self.chunk_len as u64;
            if !is_loaded {
                if self.chunk.len() < wanted {
                    self.chunk.resize(wanted, 0);
                }
                let len = left.min(self.chunk.len() as u64) as usize;
                read_exact_at(&**self.segment.file(), &mut self.chunk[..len], self.position)
                    .map_err(reader.files.error("read", self.segment.base_offset()))?;
                self.chunk_start = self.position;
                self.chunk_len = len;
            }
            let from = (self.position - self.chunk_start) as usize;
            let header = match BatchHeader::parse(&self.chunk[from..from + HEADER_LEN]) {
                Ok(header) => header,
                Err(error) => return Ok(Err(error.to_string())),
            };
            if header.size() <= self.chunk_len - from {
                return Ok(Ok((header, from)));
            }
            wanted = header.size();
        }
    }

    fn confirm_corruption(&mut self, reader: &LogReader, reason: String) -> Result<NextBatch<'_>, LogError> {
        let io = reader.files.error("read", self.segment.base_offset());
        let reread = read_batch(&self.segment, self.position, true).map_err(io)?.ok();
        let check = |header| {
            self.cursor
                .check_header(&self.segment, reader, &header, self.end_offset)
        };
        if reread.map(check) == Some(Ok(())) {
            let error = std::io::Error::other(format!("repeated reads return different data: {reason}"));
            return Err(io(error));
        }
        Ok(self.corrupt_batch(reader, reread, reason))
    }

    fn corrupt_batch(&self, reader: &LogReader, bad_header: Option<BatchHeader>, reason: String) -> NextBatch<'static> {
        let end = self.segment.position_at(self.cursor.offset, self.position);
        let end = bad_header.map_or(end, |header| self.cursor.end_of_valid_batches(&header, end));
        NextBatch::Corrupt(reader.files.corruption(end, reason), end)
    }
}

/// Validates the sequence of offsets and epochs during a scan of a sealed segment.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BatchCursor {
    /// The offset after the last batch.
    pub(super) offset: i64,
    /// Running CRC32C of each batch's offset, length and epoch.
    stamps: u32,
    /// False if the scan has just started mid-segment, at an unknown offset.
    offset_known: bool,
    /// The scan began mid-segment, so `stamps` cannot be verified.
    is_partial: bool,
    /// If an offset gap preceded the last batch: the start of the gap and that batch's size.
    after_gap: Option<(i64, u64)>,
}

impl BatchCursor {
    pub(super) fn at_start(segment: &Segment) -> Self {
        BatchCursor {
            is_partial: false,
            ..BatchCursor::at(segment.base_offset())
        }
    }

    /// Starts mid-segment, expecting `offset` next.
    pub(super) fn at(offset: i64) -> Self {
        BatchCursor {
            offset,
            stamps: 0,
            offset_known: true,
            is_partial: true,
            after_gap: None,
        }
    }

    /// Checks that `header` has valid offsets and the right epoch for the next batch.
    pub(super) fn check_header(
        &self,
        segment: &Segment,
        reader: &LogReader,
        header: &BatchHeader,
        end_offset: i64,
    ) -> Result<(), String> {
        let found = header.base_offset;
        if header.last_offset_delta < 0 {
            return Err("its last offset is below its base offset".to_string());
        }
        if segment.cleaned().is_some() {
            if found < self.offset || header.next_offset() > end_offset {
                let (from, to) = (self.offset, end_offset);
                return Err(format!(
                    "found offsets {found} to {}, expected offsets between {from} and {}",
                    header.last_offset(),
                    to - 1
                ));
            }
        } else if found != self.offset && self.offset_known {
            return Err(format!("found offset {found}, expected {}", self.offset));
        }
        // The CRC does not cover the epoch, so compare it with the leader epoch cache.
        match reader.epoch_of(found).filter(|&known| known != header.leader_epoch) {
            Some(known) => Err(format!("found epoch {}, expected {known}", header.leader_epoch)),
            None => Ok(()),
        }
    }

    /// Advances past a batch without checking it.
    pub(super) fn advance(&mut self, header: &BatchHeader) {
        let stamp = prefix(header.base_offset, header.batch_length, header.leader_epoch);
        self.stamps = crc32c::crc32c_append(self.stamps, &stamp);
        self.after_gap =
            (self.offset_known && header.base_offset > self.offset).then_some((self.offset, header.size() as u64));
        self.offset = header.next_offset();
        self.offset_known = true;
    }

    /// The end of the valid batches if `header`, at `at`, failed the check. If it overlaps a previous batch that
    /// followed a gap, that batch is excluded too, since its offset may be the corrupt one.
    pub(super) fn end_of_valid_batches(&self, header: &BatchHeader, at: LogPosition) -> LogPosition {
        let previous = self.after_gap.filter(|_| header.base_offset < self.offset);
        previous.map_or(at, |(offset, size)| LogPosition {
            offset,
            position: at.position - size,
            ..at
        })
    }

    /// Checks that the segment may end here, and returns the reason if not.
    pub(super) fn check_segment_end(&self, segment: &Segment, end_offset: i64) -> Option<String> {
        match segment.cleaned() {
            Some(cleaned) if !self.is_partial && !cleaned.accepts_stamps(self.stamps) => {
                Some("its offsets or epochs differ from those that the cleaner wrote".to_string())
            }
            Some(_) => None,
            None if self.offset != end_offset => {
                Some(format!("it ends at offset {}, expected {end_offset}", self.offset))
            }
            None => None,
        }
    }

    /// CRC32C of the offset, length and epoch of all batches so far.
    pub(super) fn prefix_checksum(&self) -> u32 {
        self.stamps
    }
}
