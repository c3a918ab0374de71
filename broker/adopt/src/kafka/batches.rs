//! Reads the record batches of a file sequentially.

use std::fs::File;
use std::io::{BufReader, Read};
use std::ops::Range;
use std::path::Path;

use storage::record_batch::{BatchHeader, HEADER_LEN, verify_crc};

use crate::error::{read_error, unusable};
use crate::{Error, Result};

const BUFFER_BYTES: u64 = 256 << 10;
/// The minimum value of the length field in message format v0.
const MIN_LEGACY_LENGTH: i32 = 14;

pub(crate) struct BatchReader<'a> {
    path: &'a Path,
    file: BufReader<File>,
    size: u64,
    /// The byte position of the next batch, which must lie within `offsets`.
    pub(crate) position: u64,
    offsets: Range<i64>,
    batch: Vec<u8>,
}

impl<'a> BatchReader<'a> {
    /// Reads only the first `size` bytes. A batch outside `offsets` counts as corrupt.
    pub(crate) fn open(path: &'a Path, size: u64, offsets: Range<i64>) -> Result<Self> {
        let file = File::open(path).map_err(read_error(path))?;
        Ok(BatchReader {
            path,
            file: BufReader::with_capacity(size.min(BUFFER_BYTES) as usize, file),
            size,
            position: 0,
            offsets,
            batch: Vec::new(),
        })
    }

    /// Reads the next batch and verifies its CRC.
    pub(crate) fn next(&mut self) -> Result<Option<(BatchHeader, &[u8])>> {
        let Some(header) = self.read_header()? else {
            return Ok(None);
        };
        self.batch.resize(header.size(), 0);
        let read = self.file.read_exact(&mut self.batch[HEADER_LEN..]);
        read.map_err(read_error(self.path))?;
        verify_crc(&self.batch, &header).map_err(|error| self.corruption_error(error))?;
        self.advance(&header);
        Ok(Some((header, &self.batch)))
    }

    /// Reads the next batch's header and skips its records.
    pub(crate) fn skip(&mut self) -> Result<Option<BatchHeader>> {
        let Some(header) = self.read_header()? else {
            return Ok(None);
        };
        let skipped = self.file.seek_relative((header.size() - HEADER_LEN) as i64);
        skipped.map_err(read_error(self.path))?;
        self.advance(&header);
        Ok(Some(header))
    }

    /// Reads only the first header, without read-ahead.
    pub(crate) fn first_header(mut self) -> Result<Option<BatchHeader>> {
        self.file = BufReader::with_capacity(0, self.file.into_inner());
        self.read_header()
    }

    fn read_header(&mut self) -> Result<Option<BatchHeader>> {
        let left = self.size - self.position;
        if left == 0 {
            return Ok(None);
        }
        self.batch.resize(left.min(HEADER_LEN as u64) as usize, 0);
        self.file.read_exact(&mut self.batch).map_err(read_error(self.path))?;
        if is_legacy_format(&self.batch) {
            let advice = "contains messages in a format older than Kafka 0.11, which Weir does not support: let them expire, or copy \
                the topic to a new one";
            return Err(unusable(self.path, advice));
        }
        let header = BatchHeader::parse(&self.batch).map_err(|error| self.corruption_error(error))?;
        if header.size() as u64 > left {
            return Err(self.corruption_error("the file ends in the middle of a batch"));
        }
        let (first, last) = (header.base_offset, header.last_offset());
        match first <= last && self.offsets.contains(&first) && self.offsets.contains(&last) {
            true => Ok(Some(header)),
            false => Err(self.corruption_error(format!("offsets {first} to {last} are outside the segment's range"))),
        }
    }

    fn advance(&mut self, header: &BatchHeader) {
        self.position += header.size() as u64;
        self.offsets.start = header.next_offset();
    }

    pub(crate) fn corruption_error(&self, reason: impl ToString) -> Error {
        Error::Damaged {
            path: self.path.to_owned(),
            position: self.position,
            reason: reason.to_string(),
        }
    }
}

/// Detects message formats v0 and v1. In all formats the length follows the offset, and the magic byte is at position
/// 16.
fn is_legacy_format(bytes: &[u8]) -> bool {
    let length = bytes.get(8..).and_then(<[u8]>::first_chunk);
    matches!(bytes.get(16), Some(0 | 1))
        && length.is_some_and(|length| i32::from_be_bytes(*length) >= MIN_LEGACY_LENGTH)
}
