//! The attribute bits of a batch.

use std::fmt;

use super::BatchError;
use crate::compression::Codec;

const CODEC_MASK: i16 = 0x07;
const LOG_APPEND_TIME: i16 = 0x08;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
const DELETE_HORIZON: i16 = 0x40;
/// All defined bits. As in Kafka, the others are cleared when the attributes are rewritten.
const KNOWN_BITS: i16 = 0x7f;

/// The meaning of a batch's timestamps (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The producer sets each record's timestamp.
    CreateTime,
    /// All records have the broker's append time, stored as the batch's max timestamp.
    LogAppendTime,
}

/// Bits 0–2 codec, 3 timestamp type, 4 transactional, 5 control, 6 delete horizon (KIP-98, KIP-534).
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Attributes(pub i16);

impl Attributes {
    /// How the records are compressed. Ids 5 to 7 have no meaning: [`BatchError::UnknownCodec`].
    pub fn codec(self) -> Result<Codec, BatchError> {
        let id = (self.0 & CODEC_MASK) as u8;
        Codec::from_id(id).ok_or(BatchError::UnknownCodec { id })
    }

    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Whether the records belong to a transaction.
    pub fn is_transactional(self) -> bool {
        self.0 & TRANSACTIONAL != 0
    }

    /// Whether this is a control batch, such as a transaction marker.
    pub fn is_control(self) -> bool {
        self.0 & CONTROL != 0
    }

    /// Whether the base timestamp is the time after which the cleaner may drop the batch's tombstones and markers.
    pub fn has_delete_horizon(self) -> bool {
        self.0 & DELETE_HORIZON != 0
    }

    pub fn with_codec(self, codec: Codec) -> Self {
        Self((self.0 & KNOWN_BITS & !CODEC_MASK) | i16::from(codec.id()))
    }

    pub fn with_timestamp_type(self, timestamp_type: TimestampType) -> Self {
        self.with_bit(LOG_APPEND_TIME, timestamp_type == TimestampType::LogAppendTime)
    }

    /// Sets the transactional bit.
    pub fn transactional(self) -> Self {
        self.with_bit(TRANSACTIONAL, true)
    }

    /// Sets the control bit.
    pub fn control(self) -> Self {
        self.with_bit(CONTROL, true)
    }

    /// Marks the base timestamp as the delete horizon.
    pub fn with_delete_horizon(self) -> Self {
        self.with_bit(DELETE_HORIZON, true)
    }

    pub fn without_delete_horizon(self) -> Self {
        self.with_bit(DELETE_HORIZON, false)
    }

    fn with_bit(self, bit: i16, set: bool) -> Self {
        Self((self.0 & KNOWN_BITS & !bit) | if set { bit } else { 0 })
    }
}

impl fmt::Debug for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Attributes({:#06x})", self.0)
    }
}
