//! Parsing, validation and encoding of batch headers.

use bytes::{Buf, BufMut, Bytes};

use super::{Attributes, BatchError, HEADER_LEN, LOG_OVERHEAD, PREFIX_LEN};

/// The magic byte of message format v2, the only supported format.
pub const MAGIC: i8 = 2;
/// Position of the magic byte, which is the same in all message formats.
pub(super) const MAGIC_AT: usize = 16;
pub(super) const CRC_AT: usize = 17;
/// The CRC covers everything from here.
pub(super) const ATTRIBUTES_AT: usize = 21;
pub(super) const MAX_TIMESTAMP_AT: usize = 35;
/// The batch length of a header without records.
pub(super) const MIN_BATCH_LENGTH: i32 = (HEADER_LEN - LOG_OVERHEAD) as i32;

/// The 61 bytes before a batch's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record. Producers send 0, and the log assigns it.
    pub base_offset: i64,
    /// Bytes after this field.
    pub batch_length: i32,
    /// The leader's epoch when it was appended.
    pub leader_epoch: i32,
    /// Always [`MAGIC`].
    pub magic: i8,
    /// CRC32C of everything from the attributes on.
    pub crc: u32,
    /// Codec, timestamp type and the other bits.
    pub attributes: Attributes,
    /// Offset of the last record relative to `base_offset`. Unchanged if compaction drops that record.
    pub last_offset_delta: i32,
    /// Base of the records' timestamp deltas, in ms since the epoch. Also the delete horizon if that attribute is set.
    pub base_timestamp: i64,
    /// Largest timestamp of the records, or the time of the append ([`super::TimestampType`]); −1 if there is none.
    pub max_timestamp: i64,
    /// −1 if the producer is not idempotent.
    pub producer_id: i64,
    /// −1 without a producer id.
    pub producer_epoch: i16,
    /// Sequence number of the first record, −1 without an id.
    pub base_sequence: i32,
    /// Records in the batch; compaction can leave none.
    pub record_count: i32,
}

impl BatchHeader {
    /// Reads a header: needs its 61 bytes, magic 2 and a batch length of at least 49. Neither the CRC nor anything that
    /// it covers is checked.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some((header, _)) = bytes.split_first_chunk::<HEADER_LEN>() else {
            return Err(BatchError::Truncated {
                expected: HEADER_LEN,
                found: bytes.len(),
            });
        };
        let mut fields = &header[..];
        let header = Self {
            base_offset: fields.get_i64(),
            batch_length: fields.get_i32(),
            leader_epoch: fields.get_i32(),
            magic: fields.get_i8(),
            crc: fields.get_u32(),
            attributes: Attributes(fields.get_i16()),
            last_offset_delta: fields.get_i32(),
            base_timestamp: fields.get_i64(),
            max_timestamp: fields.get_i64(),
            producer_id: fields.get_i64(),
            producer_epoch: fields.get_i16(),
            base_sequence: fields.get_i32(),
            record_count: fields.get_i32(),
        };
        check_magic(header.magic)?;
        if header.batch_length < MIN_BATCH_LENGTH {
            return Err(BatchError::InvalidLength {
                found: header.batch_length,
                least: MIN_BATCH_LENGTH,
            });
        }
        Ok(header)
    }

    /// Bytes of the whole batch.
    pub fn size(&self) -> usize {
        LOG_OVERHEAD + usize::try_from(self.batch_length).unwrap_or(0)
    }

    /// Offset of the last record.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// Offset of the record that would follow.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// Whether an idempotent or transactional producer wrote it.
    pub fn has_producer(&self) -> bool {
        self.producer_id >= 0
    }

    /// Whether this is a transactional data batch or a transaction marker.
    pub fn is_of_transaction(&self) -> bool {
        self.has_producer() && (self.attributes.is_transactional() || self.attributes.is_control())
    }

    /// Sequence number of the last record, wrapping after `i32::MAX`, or −1 if the batch has none.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return -1;
        }
        // Masking the sign bit wraps modulo 2³¹.
        self.base_sequence.wrapping_add(self.last_offset_delta) & i32::MAX
    }

    /// Builds a batch from this header and encoded records, computing the length and CRC.
    pub(super) fn with_records(self, records: &[u8]) -> Result<(Self, Bytes), BatchError> {
        let mut batch = [&[0; HEADER_LEN], records].concat();
        Ok((self.write_into(&mut batch)?, batch.into()))
    }

    fn encode(&self, mut out: &mut [u8]) {
        out.put_slice(&prefix(self.base_offset, self.batch_length, self.leader_epoch));
        out.put_i8(self.magic);
        out.put_u32(self.crc);
        out.put_i16(self.attributes.0);
        out.put_i32(self.last_offset_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.producer_id);
        out.put_i16(self.producer_epoch);
        out.put_i32(self.base_sequence);
        out.put_i32(self.record_count);
    }

    /// Writes this header into the space reserved before the records in `batch`, computing the length and CRC. Returns
    /// the final header.
    pub(crate) fn write_into(mut self, batch: &mut [u8]) -> Result<Self, BatchError> {
        let error = BatchError::NotABatch {
            record_count: self.record_count.unsigned_abs() as usize,
            size: batch.len(),
        };
        self.batch_length = i32::try_from(batch.len() - LOG_OVERHEAD).map_err(|_| error)?;
        self.encode(batch);
        self.crc = write_crc(batch);
        Ok(self)
    }
}

/// Rejects all message formats but v2.
pub(super) fn check_magic(magic: i8) -> Result<(), BatchError> {
    match magic {
        MAGIC => Ok(()),
        0 | 1 => Err(BatchError::OldMagic { magic }),
        _ => Err(BatchError::UnknownMagic { magic }),
    }
}

/// Checks the bytes of the batch at the front of `batch` against the CRC in its header.
pub fn verify_crc(batch: &[u8], header: &BatchHeader) -> Result<(), BatchError> {
    let size = header.size();
    let Some(covered) = batch.get(ATTRIBUTES_AT..size) else {
        return Err(BatchError::Truncated {
            expected: size,
            found: batch.len(),
        });
    };
    let computed = crc32c::crc32c(covered);
    if computed == header.crc {
        Ok(())
    } else {
        Err(BatchError::CrcMismatch {
            stored: header.crc,
            computed,
        })
    }
}

/// Writes the CRC of a whole batch into it.
pub(super) fn write_crc(batch: &mut [u8]) -> u32 {
    let crc = crc32c::crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..ATTRIBUTES_AT].copy_from_slice(&crc.to_be_bytes());
    crc
}

/// Encodes the leading fields of a batch, which the log assigns and the CRC does not cover.
pub fn prefix(base_offset: i64, batch_length: i32, leader_epoch: i32) -> [u8; PREFIX_LEN] {
    let mut prefix = [0; PREFIX_LEN];
    prefix[..8].copy_from_slice(&base_offset.to_be_bytes());
    prefix[8..12].copy_from_slice(&batch_length.to_be_bytes());
    prefix[12..].copy_from_slice(&leader_epoch.to_be_bytes());
    prefix
}
