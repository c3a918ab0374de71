//! Validates produced batches, in the order of Kafka's `ProduceRequest.validateRecords`,
//! `UnifiedLog.analyzeAndValidateRecords` and `LogValidator`.
//!
//! The result is one complete, readable batch that satisfies the topic's settings. It is copied only to change its
//! codec, set the append time, or correct its max timestamp or offsets.
//!
//! Deliberate deviations from Kafka:
//! - non-consecutive offset deltas in uncompressed batches are corrected; Kafka writes them unchanged, leaving an
//!   inconsistent log (both reject them in compressed batches);
//! - records in compressed batches must match their declared length, which Kafka leaves to the consumer;
//! - codec ids 5 to 7 and decompression failures get a specific error instead of `UNKNOWN_SERVER_ERROR`;
//! - at most [`MAX_REJECTIONS`](super::MAX_REJECTIONS) rejected records are listed.

use bytes::Bytes;

use super::header::{ATTRIBUTES_AT, MAGIC_AT, MAX_TIMESTAMP_AT, MIN_BATCH_LENGTH, check_magic, write_crc};
use super::record::read_record;
use super::records::{record_error, timestamp};
use super::scan::RecordValidator;
use super::source::{SliceSource, StreamSource};
use super::{
    Admitted, Attributes, BatchBuilder, BatchError, BatchHeader, HEADER_LEN, LOG_OVERHEAD, TimestampType, verify_crc,
};
use crate::compression::{Codec, Decompressor, compress, decompress};

/// The minimum length in any message format. It guarantees that the attributes field is present.
const MIN_LEGACY_LENGTH: i32 = 14;

/// How a topic's records are to be compressed (`compression.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicCompression {
    /// Keep the producer's codec.
    Producer,
    /// Recompress with this codec, unless the batch already uses it, at any level.
    Codec {
        /// The codec; [`Codec::None`] for `uncompressed`.
        kind: Codec,
        /// `compression.gzip.level` or its equivalent, as [`compress`] takes it.
        level: Option<i32>,
    },
}

/// The topic, broker and request settings against which a produced batch is validated.
#[derive(Clone, Debug)]
pub struct ProduceRules {
    /// `max.message.bytes`: the maximum batch size, both as received and as written.
    pub max_message_bytes: usize,
    /// `segment.bytes`, into which a batch must fit.
    pub segment_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub after_max_ms: i64,
    /// `compression.type` and level.
    pub compression: TopicCompression,
    /// Whether `cleanup.policy` holds `compact`: every record needs a key.
    pub compacted: bool,
    /// Whether the request's version allows zstd (Produce v7 on).
    pub zstd_allowed: bool,
    /// Maximum decompressed size of a batch's records.
    pub max_decompressed_bytes: usize,
}

impl Default for ProduceRules {
    /// Kafka's topic defaults, plus a 128 MiB decompression limit, which Kafka does not have.
    fn default() -> Self {
        Self {
            max_message_bytes: 1024 * 1024 + LOG_OVERHEAD,
            segment_bytes: 1024 * 1024 * 1024,
            timestamp_type: TimestampType::CreateTime,
            before_max_ms: i64::MAX,
            after_max_ms: 60 * 60 * 1000,
            compression: TopicCompression::Producer,
            compacted: false,
            zstd_allowed: true,
            max_decompressed_bytes: 128 * 1024 * 1024,
        }
    }
}

/// A validated batch, ready to append. The log assigns its base offset and leader epoch.
#[derive(Clone, Debug)]
pub struct ProducedBatch {
    /// The parsed header of `bytes`.
    pub header: BatchHeader,
    /// The whole batch. Shares the input buffer unless it was modified.
    pub bytes: Bytes,
    /// The condition for accepting the batch, if it is transactional.
    pub admitted: Admitted,
    /// The batch is acknowledged before it is committed (`acks=1`), so it must be in its file when the append returns.
    pub is_write_through: bool,
}

impl ProducedBatch {
    /// Wraps a batch with [`Admitted::IfOpen`].
    pub fn new(header: BatchHeader, bytes: Bytes) -> Self {
        ProducedBatch {
            header,
            bytes,
            admitted: Admitted::IfOpen,
            is_write_through: false,
        }
    }
}

/// Validates one partition's produced data and returns the batch to append. `now_ms` is the wall clock.
pub fn validate_produced(bytes: &Bytes, rules: &ProduceRules, now_ms: i64) -> Result<ProducedBatch, BatchError> {
    validate_produced_within(bytes, rules, usize::MAX, now_ms)
}

/// Like [`validate_produced`], and refuses a compressed batch with a record of more than `max_record_bytes`
/// (`max.decompressed.message.bytes`). As in Kafka, that limit does not apply to a batch that arrives uncompressed.
pub fn validate_produced_within(
    bytes: &Bytes,
    rules: &ProduceRules,
    max_record_bytes: usize,
    now_ms: i64,
) -> Result<ProducedBatch, BatchError> {
    let bytes = only_batch(bytes, rules.zstd_allowed)?;
    let header = check_header(&bytes, rules)?;
    let source = header.attributes.codec()?;
    let (target, level) = match rules.compression {
        TopicCompression::Producer => (source, None),
        TopicCompression::Codec { kind, level } => (kind, level),
    };

    let compressed = &bytes[HEADER_LEN..];
    let limit = rules.max_decompressed_bytes;
    let mut plain = (source == Codec::None).then(|| bytes.slice(HEADER_LEN..));
    if plain.is_none() && source != target {
        plain = Some(decompress(source, compressed, limit)?.into());
    }
    let max_record_bytes = if source == Codec::None {
        usize::MAX
    } else {
        max_record_bytes
    };
    let mut scan = RecordValidator::new(&header, rules, now_ms);
    match &plain {
        Some(records) => scan.read(SliceSource::new(records, 0), max_record_bytes)?,
        None => scan.read(
            StreamSource(Decompressor::new(source, compressed, limit)?),
            max_record_bytes,
        )?,
    }
    let scan = scan.finish()?;
    if !scan.sequential && source != Codec::None {
        return Err(BatchError::OffsetsInCompressed);
    }

    // A batch that claims `LogAppendTime` on a `CreateTime` topic was validated with that timestamp for all records, so
    // rewrite them with it.
    let rewrite = !scan.sequential || header.attributes.timestamp_type() == TimestampType::LogAppendTime;
    let update = HeaderUpdate {
        attributes: header.attributes.with_timestamp_type(rules.timestamp_type),
        max_timestamp: match rules.timestamp_type {
            TimestampType::CreateTime => scan.max_timestamp,
            TimestampType::LogAppendTime => now_ms,
        },
    };
    let produced = if source == target && !rewrite {
        update.apply(bytes, header)
    } else {
        let records = match plain {
            Some(records) => records,
            None => decompress(source, compressed, limit)?.into(),
        };
        let (header, records) = if rewrite {
            renumber_offsets(&header, &records)?
        } else {
            (header, records)
        };
        update.recompressed(header, &records, target, level)?
    };
    let (size, limit) = (produced.bytes.len(), rules.segment_bytes);
    check_message_size(size, rules)?;
    if size > limit {
        return Err(BatchError::LargerThanSegment { size, limit });
    }
    Ok(produced)
}

/// Checks the length and magic byte of the first batch. Kafka checks these first, for all partitions, and rejects the
/// whole request on failure.
pub fn check_front(bytes: &[u8]) -> Result<(), BatchError> {
    first_batch_size(bytes).map(|_| ())
}

/// Returns the single batch in `bytes`, ignoring a trailing partial batch as Kafka does. Errors do not depend on the
/// topic ([`BatchError::is_of_request`]).
pub fn only_batch(bytes: &Bytes, zstd_allowed: bool) -> Result<Bytes, BatchError> {
    let size = first_batch_size(bytes)?.ok_or(BatchError::NoBatch { found: bytes.len() })?;
    let attributes = [bytes[ATTRIBUTES_AT], bytes[ATTRIBUTES_AT + 1]];
    check_magic(bytes[MAGIC_AT] as i8)?;
    if !zstd_allowed && matches!(Attributes(i16::from_be_bytes(attributes)).codec(), Ok(Codec::Zstd)) {
        return Err(BatchError::ZstdNotAllowed);
    }
    if first_batch_size(&bytes[size..])?.is_some() {
        return Err(BatchError::SeveralBatches);
    }
    Ok(bytes.slice(..size))
}

/// Size of the first batch, or `None` if it is incomplete. A complete batch always includes the attributes field.
fn first_batch_size(bytes: &[u8]) -> Result<Option<usize>, BatchError> {
    let Some(length) = bytes.get(8..).and_then(|rest| rest.first_chunk()) else {
        return Ok(None);
    };
    let length = i32::from_be_bytes(*length);
    if length < MIN_LEGACY_LENGTH {
        return Err(BatchError::InvalidLength {
            found: length,
            least: MIN_BATCH_LENGTH,
        });
    }
    let Some(magic) = bytes.get(MAGIC_AT) else {
        return Ok(None);
    };
    if let Err(error @ BatchError::UnknownMagic { .. }) = check_magic(*magic as i8) {
        return Err(error);
    }
    let size = LOG_OVERHEAD + length.unsigned_abs() as usize;
    Ok((bytes.len() >= size).then_some(size))
}

fn check_header(batch: &[u8], rules: &ProduceRules) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::parse(batch);
    let base_offset = batch.first_chunk().map_or(0, |field| i64::from_be_bytes(*field));
    if base_offset != 0 {
        return Err(BatchError::BaseOffset { found: base_offset });
    }
    check_message_size(batch.len(), rules)?;
    let header = header.map_err(|error| match error {
        BatchError::Truncated { .. } => BatchError::InvalidLength {
            found: (batch.len() - LOG_OVERHEAD) as i32,
            least: MIN_BATCH_LENGTH,
        },
        error => error,
    })?;
    verify_crc(batch, &header)?;
    header.attributes.codec()?;
    let (record_count, last_offset_delta) = (header.record_count, header.last_offset_delta);
    if record_count <= 0 || last_offset_delta != record_count - 1 {
        return Err(BatchError::InvalidCount {
            record_count,
            last_offset_delta,
        });
    }
    if header.attributes.is_control() {
        return Err(BatchError::Control);
    }
    if header.has_producer() && header.base_sequence < 0 {
        return Err(BatchError::InvalidSequence {
            producer_id: header.producer_id,
            base_sequence: header.base_sequence,
        });
    }
    Ok(header)
}

fn check_message_size(size: usize, rules: &ProduceRules) -> Result<(), BatchError> {
    let limit = rules.max_message_bytes;
    match size > limit {
        true => Err(BatchError::TooLarge { size, limit }),
        false => Ok(()),
    }
}

/// The header fields that the broker sets.
struct HeaderUpdate {
    attributes: Attributes,
    max_timestamp: i64,
}

impl HeaderUpdate {
    /// Applies the fields to the original batch. Copies it and recomputes the CRC only if they differ.
    fn apply(self, bytes: Bytes, mut header: BatchHeader) -> ProducedBatch {
        let same_type = header.attributes.timestamp_type() == self.attributes.timestamp_type();
        if same_type && header.max_timestamp == self.max_timestamp {
            return ProducedBatch::new(header, bytes);
        }
        let mut batch = bytes.to_vec();
        batch[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&self.attributes.0.to_be_bytes());
        batch[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&self.max_timestamp.to_be_bytes());
        header.attributes = self.attributes;
        header.max_timestamp = self.max_timestamp;
        header.crc = write_crc(&mut batch);
        ProducedBatch::new(header, batch.into())
    }

    /// Builds a new batch with these fields, compressing `records` with `target`.
    fn recompressed(
        self,
        mut header: BatchHeader,
        records: &[u8],
        target: Codec,
        level: Option<i32>,
    ) -> Result<ProducedBatch, BatchError> {
        header.attributes = self.attributes.with_codec(target);
        header.max_timestamp = self.max_timestamp;
        let (header, bytes) = match target {
            Codec::None => header.with_records(records)?,
            codec => header.with_records(&compress(codec, level, records)?)?,
        };
        Ok(ProducedBatch::new(header, bytes))
    }
}

/// Re-encodes the records with consecutive offsets and their effective timestamps, and returns them with the updated
/// header.
fn renumber_offsets(header: &BatchHeader, records: &Bytes) -> Result<(BatchHeader, Bytes), BatchError> {
    let mut builder = BatchBuilder::new(Codec::None);
    let mut source = SliceSource::new(records, 0);
    for index in 0..header.record_count {
        let mut headers = Vec::new();
        let record = read_record(&mut source, |key, value| headers.push((key, value)))
            .map_err(|error| record_error(index, error))?;
        let timestamp = timestamp(header, record.timestamp_delta);
        builder.push_raw(timestamp, record.key, record.value, headers.iter().copied());
    }
    let (base_timestamp, records) = builder.into_records();
    Ok((
        BatchHeader {
            base_timestamp,
            ..*header
        },
        records,
    ))
}
