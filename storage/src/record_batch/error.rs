//! Batch validation errors and the Kafka errors they map to.

use thiserror::Error;

use crate::compression::CompressionError;

/// The Kafka error for a rejected batch. The protocol layer maps it to a numeric code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorClass {
    /// `CORRUPT_MESSAGE` (2): the batch is corrupt. Clients retry.
    CorruptMessage,
    /// `MESSAGE_TOO_LARGE` (10): clients split the batch if it has several records.
    MessageTooLarge,
    /// `RECORD_LIST_TOO_LARGE` (18): larger than a segment.
    RecordListTooLarge,
    /// `INVALID_TIMESTAMP` (32).
    InvalidTimestamp,
    /// `UNSUPPORTED_COMPRESSION_TYPE` (76).
    UnsupportedCompressionType,
    /// `INVALID_RECORD` (87): the batch is intact but invalid. Clients do not retry.
    InvalidRecord,
}

/// A record that caused its batch to be rejected (KIP-467; `record_errors` in Produce v8 and later).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordRejection {
    /// Index of the record in the batch.
    pub index: i32,
    /// A human-readable reason.
    pub message: String,
}

/// Why a batch is malformed or cannot be appended.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    #[error("expected exactly one record batch, but the {found} bytes contain no complete batch")]
    NoBatch { found: usize },
    #[error("expected exactly one record batch, but found several")]
    SeveralBatches,
    /// The declared length is smaller than a header.
    #[error("the batch length is {found}, but the minimum is {least}")]
    InvalidLength {
        /// The declared length, in bytes after the length field.
        found: i32,
        /// The minimum valid length.
        least: i32,
    },
    /// The bytes end before the batch does.
    #[error("the batch is truncated: expected {expected} bytes, found {found}")]
    Truncated {
        /// The batch's size by its header.
        expected: usize,
        found: usize,
    },
    /// A message format before v2, which Kafka no longer accepts.
    #[error("message format v{magic} is not supported, only v2 is")]
    OldMagic {
        /// 0 or 1.
        magic: i8,
    },
    #[error("unknown magic byte {magic}, expected 2")]
    UnknownMagic { magic: i8 },
    #[error("the batch is corrupt: its CRC32C is {computed:08x}, but its header has {stored:08x}")]
    CrcMismatch { stored: u32, computed: u32 },
    /// The base offset is not 0. A producer numbers its records from 0, and the log assigns their offsets.
    #[error("the base offset of a produced batch must be 0, but is {found}")]
    BaseOffset { found: i64 },
    /// Larger than `max.message.bytes`.
    #[error("the batch has {size} bytes, which exceeds max.message.bytes ({limit})")]
    TooLarge {
        /// The batch's size, in bytes.
        size: usize,
        /// The topic's limit.
        limit: usize,
    },
    /// Larger than `segment.bytes`.
    #[error("the batch has {size} bytes, which exceeds segment.bytes ({limit})")]
    LargerThanSegment {
        /// The batch's size, in bytes.
        size: usize,
        /// The topic's limit.
        limit: usize,
    },
    /// An undefined codec id. Kafka returns `UNKNOWN_SERVER_ERROR`; Weir returns the more specific error.
    #[error("unknown compression codec {id}")]
    UnknownCodec { id: u8 },
    /// zstd needs Produce v7 (KIP-110).
    #[error("zstd requires a newer version of the Produce request")]
    ZstdNotAllowed,
    /// The record count is not positive, or does not match the last offset delta.
    #[error("the batch declares {record_count} records and a last offset delta of {last_offset_delta}")]
    InvalidCount { record_count: i32, last_offset_delta: i32 },
    /// Only brokers write control records.
    #[error("clients may not write control records")]
    Control,
    /// The batch has a producer id but a negative sequence number.
    #[error("the batch of producer {producer_id} has the invalid sequence number {base_sequence}")]
    InvalidSequence { producer_id: i64, base_sequence: i32 },
    /// A record cannot be parsed.
    #[error("record {index} is malformed: {reason}")]
    MalformedRecord {
        /// Index of the record in the batch.
        index: i32,
        reason: &'static str,
    },
    /// Bytes remain after the declared number of records.
    #[error("the batch has trailing bytes after its {record_count} records")]
    TrailingBytes { record_count: i32 },
    /// The offset deltas of a compressed batch are not consecutive.
    #[error("the record offsets in the compressed batch are not consecutive")]
    OffsetsInCompressed,
    /// Compression or decompression failed, or exceeded the size limit.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// Some records violate the topic's key or timestamp settings.
    #[error("{total} records failed validation; the first: {}", .rejections.first().map_or("", |r| &r.message))]
    Rejected {
        /// Whether any record was rejected for its timestamp.
        timestamp: bool,
        /// Number of rejected records.
        total: u64,
        /// The first [`super::MAX_REJECTIONS`] rejected records.
        rejections: Vec<RecordRejection>,
    },
    /// A batch cannot be built: no records, or 2 GiB of them.
    #[error("cannot build a batch of {record_count} records in {size} bytes")]
    NotABatch {
        record_count: usize,
        /// Total size of the records in bytes.
        size: usize,
    },
}

impl BatchError {
    /// Whether this is a request-level error, detected before the log is accessed: the data is not exactly one batch in
    /// a format that the request allows (Kafka: `ProduceRequest.validateRecords`).
    pub fn is_of_request(&self) -> bool {
        matches!(
            self,
            Self::NoBatch { .. } | Self::SeveralBatches | Self::OldMagic { .. } | Self::ZstdNotAllowed
        )
    }

    /// The corresponding Kafka error.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::InvalidLength { .. }
            | Self::Truncated { .. }
            | Self::UnknownMagic { .. }
            | Self::CrcMismatch { .. } => ErrorClass::CorruptMessage,
            Self::TooLarge { .. } | Self::Compression(CompressionError::TooLarge { .. }) => ErrorClass::MessageTooLarge,
            Self::LargerThanSegment { .. } => ErrorClass::RecordListTooLarge,
            Self::UnknownCodec { .. } | Self::ZstdNotAllowed => ErrorClass::UnsupportedCompressionType,
            Self::Rejected { timestamp: true, .. } => ErrorClass::InvalidTimestamp,
            Self::NoBatch { .. }
            | Self::SeveralBatches
            | Self::OldMagic { .. }
            | Self::BaseOffset { .. }
            | Self::InvalidCount { .. }
            | Self::Control
            | Self::InvalidSequence { .. }
            | Self::MalformedRecord { .. }
            | Self::TrailingBytes { .. }
            | Self::OffsetsInCompressed
            | Self::Compression(_)
            | Self::Rejected { timestamp: false, .. }
            | Self::NotABatch { .. } => ErrorClass::InvalidRecord,
        }
    }

    /// The individually rejected records, if any.
    pub fn rejections(&self) -> &[RecordRejection] {
        match self {
            Self::Rejected { rejections, .. } => rejections,
            _ => &[],
        }
    }
}
