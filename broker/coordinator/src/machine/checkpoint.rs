//! A snapshot of a state machine's committed state, so that startup replays only the later records.
//!
//! ```text
//! "WGCP" · version u16 1 · applied offset i64 · record count u64
//! records: record offset i64 · key length u32 · key · value length u32 · value
//! CRC32C u32 of all the above
//! ```
//!
//! The records are those that a full compaction of the log would leave. All numbers are big-endian. A malformed
//! checkpoint is rejected, and the whole log is replayed instead.

use bytes::BufMut;
use thiserror::Error;
use weir_wire::{DecodeError, Reader};

const MAGIC: &[u8; 4] = b"WGCP";
const VERSION: i16 = 1;
/// Byte position of the record count.
const RECORD_COUNT_POSITION: usize = 14;
const CRC_BYTES: usize = 4;

/// Why a checkpoint cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CheckpointError {
    /// The checksum does not match.
    #[error("checkpoint checksum is {found:#010x}, expected {expected:#010x}")]
    Checksum {
        /// The stored checksum.
        found: u32,
        /// The computed checksum.
        expected: u32,
    },
    /// Too short, or not a checkpoint.
    #[error("not a coordinator checkpoint")]
    NotACheckpoint,
    /// Written by another version of this program.
    #[error("unknown checkpoint version {0}")]
    Version(i16),
    /// A record cannot be decoded.
    #[error(transparent)]
    Record(#[from] DecodeError),
}

/// Encodes a checkpoint.
#[derive(Debug)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
    count: u64,
}

impl Writer {
    /// Starts a checkpoint of the state at this applied offset.
    pub(crate) fn new(applied: i64) -> Self {
        let mut bytes = Vec::new();
        bytes.put_slice(MAGIC);
        bytes.put_i16(VERSION);
        bytes.put_i64(applied);
        bytes.put_u64(0);
        Writer { bytes, count: 0 }
    }

    /// Adds a record. Pass −1 if its offset is irrelevant.
    pub(crate) fn put(&mut self, record_offset: i64, key: &[u8], value: &[u8]) {
        self.count += 1;
        self.bytes.put_i64(record_offset);
        for part in [key, value] {
            let length = u32::try_from(part.len()).expect("a record is smaller than a frame");
            self.bytes.put_u32(length);
            self.bytes.put_slice(part);
        }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        let Writer { mut bytes, count } = self;
        bytes[RECORD_COUNT_POSITION..RECORD_COUNT_POSITION + size_of::<u64>()].copy_from_slice(&count.to_be_bytes());
        bytes.put_u32(crc32c::crc32c(&bytes));
        bytes
    }
}

/// Gives each record of a checkpoint to `replay`, with its offset, and returns the applied offset.
pub(crate) fn read(
    checkpoint: &[u8],
    mut replay: impl FnMut(i64, &[u8], &[u8]) -> Result<(), DecodeError>,
) -> Result<i64, CheckpointError> {
    let (body, crc) = checkpoint
        .split_last_chunk::<CRC_BYTES>()
        .ok_or(CheckpointError::NotACheckpoint)?;
    let mut reader = Reader::new(body, false);
    if reader.take(MAGIC.len())? != MAGIC {
        return Err(CheckpointError::NotACheckpoint);
    }
    let (found, expected) = (u32::from_be_bytes(*crc), crc32c::crc32c(body));
    if found != expected {
        return Err(CheckpointError::Checksum { found, expected });
    }
    let version = reader.i16()?;
    if version != VERSION {
        return Err(CheckpointError::Version(version));
    }
    let applied = reader.i64()?;
    for _ in 0..reader.i64()? {
        let record_offset = reader.i64()?;
        let key = reader.bytes()?;
        let value = reader.bytes()?;
        replay(record_offset, key, value)?;
    }
    Ok(applied)
}
