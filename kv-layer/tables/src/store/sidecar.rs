//! Shared by the files that a table keeps next to its log (key lists, saved indexes): the log's fingerprint, and the checksum.

use bytes::{Buf, BufMut};
use model::{Error, Result};
use storage::disk::read_exact_at;
use storage::log::{LogFiles, LogReader, NewFile};
use storage::record_batch::{BatchHeader, HEADER_LEN};
use twox_hash::XxHash3_128;

use crate::store::unavailable;

/// The last batch of a log prefix, or all zeroes if there is none. Leader epoch and offset identify a batch and
/// everything before it: a log that still has the batch has the same prefix, apart from compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LastBatch {
    pub(crate) position: u64,
    pub(crate) offset: i64,
    pub(crate) epoch: i32,
    pub(crate) crc: u32,
}

impl LastBatch {
    pub(crate) const LEN: usize = 24;

    pub(crate) fn new(position: u64, header: &BatchHeader) -> Self {
        LastBatch {
            position,
            offset: header.base_offset,
            epoch: header.leader_epoch,
            crc: header.crc,
        }
    }

    /// The last committed batch of a log. `None` if the batch is unreadable, was removed by the cleaner, or begins
    /// before the log start offset.
    pub(crate) fn of(reader: &LogReader) -> Option<Self> {
        let last = Self::at_or_after(reader, reader.high_watermark().offset.checked_sub(1)?);
        last.filter(|last| last.is_committed_in_log(reader))
    }

    /// Whether the log has this batch among its committed ones, at any file position.
    pub(crate) fn is_committed_in_log(&self, reader: &LogReader) -> bool {
        Self::at_or_after(reader, self.offset).is_some_and(|there| {
            let position = self.position;
            Self { position, ..there } == *self
        })
    }

    /// The first committed batch that contains `offset` or a later one.
    fn at_or_after(reader: &LogReader, offset: i64) -> Option<Self> {
        let limit = reader.high_watermark();
        if !(reader.start_offset()..limit.offset).contains(&offset) {
            return None;
        }
        let slice = reader.read(offset, limit, 1).ok()??;
        let mut header = [0; HEADER_LEN];
        read_exact_at(&*slice.file, &mut header, slice.position).ok()?;
        Some(Self::new(slice.position, &BatchHeader::parse(&header).ok()?))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.position);
        out.put_i64_le(self.offset);
        out.put_i32_le(self.epoch);
        out.put_u32_le(self.crc);
    }

    /// `bytes` must be at least [`LastBatch::LEN`] long.
    pub(crate) fn decode(mut bytes: &[u8]) -> Self {
        LastBatch {
            position: bytes.get_u64_le(),
            offset: bytes.get_i64_le(),
            epoch: bytes.get_i32_le(),
            crc: bytes.get_u32_le(),
        }
    }
}

#[inline]
pub(crate) fn checksum(bytes: &[u8]) -> u64 {
    XxHash3_128::oneshot(bytes) as u64
}

/// Fails if fewer than `min_free_bytes` are free: scarce disk space is left to the log.
pub(crate) fn check_free_space(files: &LogFiles, min_free_bytes: u64) -> Result<()> {
    if files.disk.free_bytes(&files.dir).map_err(unavailable)? < min_free_bytes {
        return Err(Error::Full("the disk is nearly full".to_owned()));
    }
    Ok(())
}

/// Installs a new file if writing it has succeeded, and discards it otherwise.
pub(crate) fn finish_file<T>(new: NewFile, written: Result<T>) -> Result<T> {
    match written {
        Ok(_) => new.put_in_place().map_err(unavailable)?,
        Err(_) => new.discard(),
    }
    written
}
