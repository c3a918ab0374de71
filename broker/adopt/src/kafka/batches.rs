//! The batches of one file, one after the other.

use std::fs::File;
use std::io::{BufReader, Read};
use std::ops::Range;
use std::path::Path;

use storage::record_batch::{BatchHeader, HEADER_LEN, verify_crc};

use crate::error::{reading, unfit};
use crate::{Error, Result};

const BUFFER_BYTES: u64 = 256 << 10;
/// The least that a message of format 0 says of its length.
const SHORTEST_OLD: i32 = 14;

/// A file that is being read.
pub(crate) struct Batches<'a> {
    path: &'a Path,
    file: BufReader<File>,
    size: u64,
    /// Where the next batch begins, and the offsets that are left for it.
    pub(crate) position: u64,
    offsets: Range<i64>,
    batch: Vec<u8>,
}

impl<'a> Batches<'a> {
    /// Of the first `size` bytes, in which these offsets may lie.
    pub(crate) fn open(path: &'a Path, size: u64, offsets: Range<i64>) -> Result<Self> {
        let file = File::open(path).map_err(reading(path))?;
        Ok(Batches {
            path,
            file: BufReader::with_capacity(size.min(BUFFER_BYTES) as usize, file),
            size,
            position: 0,
            offsets,
            batch: Vec::new(),
        })
    }

    /// The next one, verified.
    pub(crate) fn next(&mut self) -> Result<Option<(BatchHeader, &[u8])>> {
        let Some(header) = self.header()? else { return Ok(None) };
        self.batch.resize(header.size(), 0);
        let read = self.file.read_exact(&mut self.batch[HEADER_LEN..]);
        read.map_err(reading(self.path))?;
        verify_crc(&self.batch, &header).map_err(|problem| self.damaged(problem))?;
        self.pass(&header);
        Ok(Some((header, &self.batch)))
    }

    /// The next one's header; its records are not looked at.
    pub(crate) fn skip(&mut self) -> Result<Option<BatchHeader>> {
        let Some(header) = self.header()? else { return Ok(None) };
        let skipped = self.file.seek_relative((header.size() - HEADER_LEN) as i64);
        skipped.map_err(reading(self.path))?;
        self.pass(&header);
        Ok(Some(header))
    }

    /// Reads the first header, and no more than that.
    pub(crate) fn first_header(mut self) -> Result<Option<BatchHeader>> {
        self.file = BufReader::with_capacity(0, self.file.into_inner());
        self.header()
    }

    fn header(&mut self) -> Result<Option<BatchHeader>> {
        let left = self.size - self.position;
        if left == 0 {
            return Ok(None);
        }
        self.batch.resize(left.min(HEADER_LEN as u64) as usize, 0);
        self.file.read_exact(&mut self.batch).map_err(reading(self.path))?;
        if is_old(&self.batch) {
            let advice = "contains messages in a format older than Kafka 0.11, which Weir does not support: let them expire, or copy \
                the topic to a new one";
            return Err(unfit(self.path, advice));
        }
        let header = BatchHeader::parse(&self.batch).map_err(|problem| self.damaged(problem))?;
        if header.size() as u64 > left {
            return Err(self.damaged("the file ends in the middle of a batch"));
        }
        let (first, last) = (header.base_offset, header.last_offset());
        match first <= last && self.offsets.contains(&first) && self.offsets.contains(&last) {
            true => Ok(Some(header)),
            false => Err(self.damaged(format!("offsets {first} to {last} are outside the segment's range"))),
        }
    }

    fn pass(&mut self, header: &BatchHeader) {
        self.position += header.size() as u64;
        self.offsets.start = header.next_offset();
    }

    pub(crate) fn damaged(&self, reason: impl ToString) -> Error {
        Error::Damaged {
            path: self.path.to_owned(),
            position: self.position,
            reason: reason.to_string(),
        }
    }
}

/// In all formats the length stands behind the offset, and the format's number at byte 16.
fn is_old(bytes: &[u8]) -> bool {
    let length = bytes.get(8..).and_then(<[u8]>::first_chunk);
    matches!(bytes.get(16), Some(0 | 1)) && length.is_some_and(|length| i32::from_be_bytes(*length) >= SHORTEST_OLD)
}
