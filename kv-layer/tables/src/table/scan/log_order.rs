//! Scans a table by reading its log once, front to back, and keeping the records whose offsets are in the keydir.
//!
//! The scan holds the segment files that existed before it read the keydir, so compaction neither waits for it nor removes a record
//! that it needs. The order matters:
//!
//! 1. Take the segments. Compaction has removed from them only records that a stable record replaces.
//! 2. Apply all stable records. Now the keydir names no removed record, unless the key's tombstone was removed too.
//! 3. Collect the keydir's offsets, shard by shard, while writes continue. Each key contributes one.
//! 4. Add the segments that were started meanwhile. If compaction may have reached those, start again.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use model::unavailable::CORRUPT;
use model::{Error, Result};
use storage::compression::Codec;
use storage::disk::read_exact_at;
use storage::log::Segment;
use storage::record_batch::{BatchHeader, HEADER_LEN, KeyedRecords, verify_crc};

use crate::store::{EXPIRES_HEADER, LiveOffsets, RowBlock, RowRef, decompress_records, parse_expiry, unavailable};
use crate::table::Table;

/// Small batches are read this many bytes at a time, which fits the processor's cache.
const READ_BYTES: usize = if cfg!(test) { 400 } else { 256 << 10 };
/// A batch of at least this size is read by itself, and not at all if it has no row.
const LARGE_BATCH_BYTES: usize = READ_BYTES / 2;
/// How many bytes of earlier reads are kept for reuse while the caller still has their rows.
const MAX_REUSABLE_BUFFER_BYTES: usize = 8 << 20;
/// The maximum number of times that a scan restarts because compaction has overtaken it.
const MAX_SCAN_RESTARTS: usize = 16;

pub(super) struct LogOrderReader {
    segments: VecDeque<PinnedSegment>,
    /// The position of the next batch in the first segment, and the offset after the previous batch.
    position: u64,
    next_offset: i64,
    /// The bytes from `position` on that have been read already.
    buffer: Bytes,
    /// The buffers of the latest reads, oldest first. Reusing one saves clearing it and faulting its pages in.
    recent: VecDeque<Bytes>,
    /// The lowest offset that is still wanted, or `i64::MAX`.
    wanted: i64,
    remaining: LiveOffsets,
}

/// The committed part of a segment.
struct PinnedSegment {
    segment: Arc<Segment>,
    size: u64,
    end_offset: i64,
}

impl LogOrderReader {
    pub(super) fn new(table: &Table) -> Result<Self> {
        for _ in 0..MAX_SCAN_RESTARTS {
            let mut segments = Vec::clone(&table.reader.segments());
            table.apply_to(table.reader.committed())?;
            let mut live = table.keydir.live_offsets(table.applied_offset());
            #[cfg(test)]
            crate::planted::run_interleaving_hook();
            let (committed, current) = (table.reader.high_watermark(), table.reader.segments());
            table.check_log_intact()?;
            // Compaction replaces segments from the oldest on, so those after an unchanged one are unchanged.
            let is_last = |segment: &Arc<Segment>| segments.last().is_some_and(|last| Arc::ptr_eq(last, segment));
            let Some(last) = current.iter().rposition(is_last) else {
                continue;
            };
            segments.extend_from_slice(&current[last + 1..]);

            segments.retain(|segment| segment.base_offset() <= committed.segment_base);
            let pin = |(number, segment): (usize, &Arc<Segment>)| {
                // `len` reopens the file if its descriptor was closed. Do that now, before compaction can delete the
                // file.
                segment.file().len().map_err(unavailable)?;
                let next = segments.get(number + 1);
                Ok(PinnedSegment {
                    segment: segment.clone(),
                    size: segment.size().min(next.map_or(committed.position, |_| u64::MAX)),
                    end_offset: next.map_or(committed.offset, |next| next.base_offset()),
                })
            };
            return Ok(LogOrderReader {
                segments: segments.iter().enumerate().map(pin).collect::<Result<_>>()?,
                position: 0,
                next_offset: 0,
                buffer: Bytes::new(),
                recent: VecDeque::new(),
                wanted: live.next().unwrap_or(i64::MAX),
                remaining: live,
            });
        }
        Err(Error::Unavailable(format!(
            "{} was compacted too often while a scan was starting: retry",
            table.partition
        )))
    }

    /// The rows of one compressed batch, or of the uncompressed batches of one read.
    pub(super) fn next_block(&mut self, table: &Table, with_expired: bool) -> Result<Option<RowBlock>> {
        while let Some(pinned) = self.segments.front() {
            let is_needed = self.position > 0 || self.wanted < pinned.end_offset;
            if is_needed && self.position < pinned.size {
                return self.read_block(table, with_expired).map(Some);
            }
            self.skip_compacted_offsets(table, pinned.end_offset)?;
            self.segments.pop_front();
            (self.position, self.buffer) = (0, Bytes::new());
        }
        Ok(None)
    }

    fn read_block(&mut self, table: &Table, with_expired: bool) -> Result<RowBlock> {
        if self.buffer.len() < HEADER_LEN {
            self.fill_buffer(table, HEADER_LEN)?;
        }
        let first = self.parse_batch_header(table, 0)?;
        if self.buffer.len() < first.size() {
            match first.size() >= LARGE_BATCH_BYTES {
                true if self.wanted >= first.next_offset() => {
                    self.position += first.size() as u64;
                    (self.next_offset, self.buffer) = (first.next_offset(), Bytes::new());
                    return Ok(RowBlock::default());
                }
                true => self.fill_buffer(table, first.size() + HEADER_LEN)?,
                false => self.fill_buffer(table, READ_BYTES)?,
            }
        }

        let buffer = self.buffer.clone();
        let (mut block, mut at) = (RowBlock::default(), 0);
        while at + HEADER_LEN <= buffer.len() {
            let header = self.parse_batch_header(table, at)?;
            let Some(batch) = buffer.get(at..at + header.size()) else {
                break;
            };
            let has_rows = self.wanted < header.next_offset();
            let is_compressed = header.attributes.codec() != Ok(Codec::None);
            if has_rows && is_compressed && block.len() > 0 {
                break;
            }
            if has_rows {
                verify_crc(batch, &header).map_err(|error| self.report_corruption(table, error))?;
                let expired = match with_expired || table.expiries.ttl_ms().is_none() {
                    true => Vec::new(),
                    false => table.expired_offsets(&buffer.slice_ref(batch))?,
                };
                let is_visible = |row: &RowRef<'_>| {
                    with_expired || !table.is_expired(row.expiry_ms) && expired.binary_search(&row.offset).is_err()
                };
                if is_compressed {
                    let records = Bytes::from(decompress_records(&header, batch, table.max_decompressed)?);
                    block = RowBlock::with_buffer(&records, expected_rows(&header));
                    self.collect_batch_rows(table, &header, &records, is_visible, &mut block)?;
                } else {
                    if block.len() == 0 {
                        block = RowBlock::with_buffer(&buffer, expected_rows(&header));
                    }
                    self.collect_batch_rows(table, &header, &batch[HEADER_LEN..], is_visible, &mut block)?;
                }
            }
            (at, self.next_offset) = (at + header.size(), header.next_offset());
            if has_rows && is_compressed {
                break;
            }
        }
        (self.position, self.buffer) = (self.position + at as u64, buffer.slice(at..));
        Ok(block)
    }

    /// Adds the wanted records of a batch to `block`.
    fn collect_batch_rows(
        &mut self,
        table: &Table,
        header: &BatchHeader,
        records: &[u8],
        is_visible: impl Fn(&RowRef<'_>) -> bool,
        block: &mut RowBlock,
    ) -> Result<()> {
        for record in KeyedRecords::new(header, records) {
            let record = record.map_err(unavailable)?;
            let offset = header.base_offset + i64::from(record.offset_delta);
            if self.wanted < offset {
                self.skip_compacted_offsets(table, offset)?;
            }
            if self.wanted != offset {
                continue;
            }
            self.wanted = self.remaining.next().unwrap_or(i64::MAX);
            let (Some(key), Some(value)) = (record.key, record.value) else {
                return Err(self.report_corruption(table, format!("the record at offset {offset} is not a row")));
            };
            let row = RowRef {
                key,
                value,
                offset,
                expiry_ms: parse_expiry(record.header(EXPIRES_HEADER)),
            };
            if is_visible(&row) {
                block.push(row);
            }
        }
        Ok(())
    }

    /// Skips the wanted offsets below `end`, which the log does not have. Their keys were deleted, and compaction removed the
    /// tombstones before the table had applied them.
    #[cold]
    fn skip_compacted_offsets(&mut self, table: &Table, end: i64) -> Result<()> {
        let segment = &self.segments[0].segment;
        let is_complete = |offset: i64| segment.cleaned().is_none() && offset >= segment.base_offset();
        while self.wanted < end {
            // A corrupt header can hide a record from the scan, but not from a verified read.
            if is_complete(self.wanted)
                || self.wanted >= table.reader.start_offset() && table.row_at(self.wanted)?.is_some()
            {
                return Err(self.report_corruption(table, format!("offset {} is missing", self.wanted)));
            }
            self.wanted = self.remaining.next().unwrap_or(i64::MAX);
        }
        Ok(())
    }

    /// The batch header at byte `at` of the buffer. Its offset and length are not covered by the CRC, so they are checked here.
    fn parse_batch_header(&self, table: &Table, at: usize) -> Result<BatchHeader> {
        let header = BatchHeader::parse(&self.buffer[at..]).map_err(|error| self.report_corruption(table, error))?;
        let pinned = &self.segments[0];
        let fits = self.position + (at + header.size()) as u64 <= pinned.size;
        let expected = self.next_offset.max(pinned.segment.base_offset());
        let has_gap = header.base_offset > expected && pinned.segment.cleaned().is_none();
        if !fits || has_gap || header.base_offset < expected || header.next_offset() > pinned.end_offset {
            return Err(self.report_corruption(table, "a batch has an invalid offset or length"));
        }
        Ok(header)
    }

    /// Reads `len` bytes from `position`, or the rest of the segment.
    fn fill_buffer(&mut self, table: &Table, len: usize) -> Result<()> {
        let len = (self.segments[0].size - self.position).min(len as u64) as usize;
        let mut bytes = self.unused_buffer();
        bytes.resize(len.max(bytes.len()), 0);
        read_exact_at(&**self.segments[0].segment.file(), &mut bytes[..len], self.position).map_err(unavailable)?;
        let range = self.position..self.position + len as u64;
        table
            .reader
            .verify_stamps(&self.segments[0].segment, range)
            .map_err(unavailable)?;
        let bytes = bytes.freeze();
        self.buffer = bytes.slice(..len);
        self.recent.push_back(bytes);
        Ok(())
    }

    /// The latest buffer that no block refers to, or a new one.
    fn unused_buffer(&mut self) -> BytesMut {
        self.buffer = Bytes::new();
        let index = self.recent.iter().rposition(Bytes::is_unique);
        let unused = index.and_then(|index| self.recent.remove(index));
        while self.recent.iter().map(Bytes::len).sum::<usize>() > MAX_REUSABLE_BUFFER_BYTES {
            self.recent.pop_front();
        }
        unused.map(BytesMut::from).unwrap_or_default()
    }

    /// Reports corruption to the log, which then verifies the segment and has the replica repaired.
    #[cold]
    fn report_corruption(&self, table: &Table, reason: impl std::fmt::Display) -> Error {
        let offset = self.next_offset.max(self.segments[0].segment.base_offset());
        table
            .reader
            .report_suspect(self.segments[0].segment.base_offset(), &reason.to_string());
        unavailable(format!("{}{CORRUPT} at offset {offset}: {reason}", table.partition))
    }
}

/// A capacity for a batch's rows. The header's count is not trusted with an allocation.
fn expected_rows(header: &BatchHeader) -> usize {
    header.record_count.clamp(0, 4_096) as usize
}

impl Table {
    /// The offsets of a batch's records that have expired, by `kv.ttl.ms` or by their own header.
    fn expired_offsets(&self, batch: &Bytes) -> Result<Vec<i64>> {
        let mut expired = Vec::new();
        for record in self.records(batch)? {
            let record = record?;
            if self.is_record_expired(&record) {
                expired.push(record.offset);
            }
        }
        Ok(expired)
    }
}
