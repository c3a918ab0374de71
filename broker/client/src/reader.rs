//! Reads the protocol's primitive types out of a frame.
//!
//! Invariant: never panics and never allocates for a length or count that the frame cannot hold. Strings and bytes are
//! slices of the frame, without copying.

use bytes::{Buf, Bytes};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

/// Why a message is malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The message ends before its last field.
    #[error("{needed} bytes expected where {left} are left")]
    Truncated {
        /// Size of the next field in bytes.
        needed: usize,
        /// Bytes remaining in the message.
        left: usize,
    },
    /// A length or count below zero where null is not allowed.
    #[error("negative length {0}")]
    NegativeLength(i32),
    /// An array length exceeds a limit, or cannot fit in the remaining bytes.
    #[error("{count} elements claimed, at most {limit} are possible")]
    TooManyElements {
        /// The declared length.
        count: usize,
        limit: usize,
    },
    /// The request exceeds the limit on the total number of fields.
    #[error("more than {limit} fields (fixed.request.fields)")]
    TooManyFields { limit: usize },
    /// A string that is not UTF-8.
    #[error("string is not UTF-8")]
    NotUtf8,
    /// A varint of more than five bytes.
    #[error("varint longer than five bytes")]
    VarintTooLong,
    /// A tagged field that does not end where its length says.
    #[error("the tagged field {tag} does not have the {length} bytes that it claims")]
    TagLength {
        tag: u32,
        /// The declared length.
        length: usize,
    },
    /// An error from the codec crate.
    #[error("{0}")]
    Codec(String),
}

/// Reads a message's fields sequentially.
#[derive(Debug)]
pub struct Reader<'a> {
    bytes: &'a mut Bytes,
    flexible: bool,
}

impl<'a> Reader<'a> {
    /// Reads from `bytes`, advancing it. `flexible`: compact types and tagged fields (KIP-482).
    pub fn new(bytes: &'a mut Bytes, flexible: bool) -> Self {
        Self { bytes, flexible }
    }

    /// Bytes not read yet.
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    fn ensure_remaining(&self, needed: usize) -> Result<(), DecodeError> {
        let left = self.bytes.len();
        if left < needed {
            Err(DecodeError::Truncated { needed, left })
        } else {
            Ok(())
        }
    }

    /// A boolean: any byte but 0 is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        self.ensure_remaining(1)?;
        Ok(self.bytes.get_u8() != 0)
    }

    /// An 8-bit integer.
    #[inline]
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.ensure_remaining(1)?;
        Ok(self.bytes.get_i8())
    }

    /// A big-endian 16-bit integer.
    #[inline]
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.ensure_remaining(2)?;
        Ok(self.bytes.get_i16())
    }

    /// A big-endian 32-bit integer.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.ensure_remaining(4)?;
        Ok(self.bytes.get_i32())
    }

    /// A big-endian 64-bit integer.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.ensure_remaining(8)?;
        Ok(self.bytes.get_i64())
    }

    /// A UUID: 16 bytes.
    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.ensure_remaining(16)?;
        let mut uuid = [0; 16];
        self.bytes.copy_to_slice(&mut uuid);
        Ok(Uuid::from_bytes(uuid))
    }

    /// An unsigned varint of at most 32 bits.
    #[inline]
    pub fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            self.ensure_remaining(1)?;
            let byte = self.bytes.get_u8();
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    /// Reads a length prefix; `None` means null. In non-flexible versions it is an i16 if `i16_length`, else an i32.
    #[inline]
    fn length(&mut self, i16_length: bool) -> Result<Option<usize>, DecodeError> {
        let length = if self.flexible {
            i64::from(self.unsigned_varint()?) - 1
        } else if i16_length {
            i64::from(self.i16()?)
        } else {
            i64::from(self.i32()?)
        };
        match length {
            -1 => Ok(None),
            length => usize::try_from(length)
                .map(Some)
                .map_err(|_| DecodeError::NegativeLength(length as i32)),
        }
    }

    /// A string or null.
    pub fn nullable_string(&mut self) -> Result<Option<StrBytes>, DecodeError> {
        let Some(length) = self.length(true)? else {
            return Ok(None);
        };
        self.ensure_remaining(length)?;
        StrBytes::from_utf8(self.bytes.split_to(length))
            .map(Some)
            .map_err(|_| DecodeError::NotUtf8)
    }

    pub fn string(&mut self) -> Result<StrBytes, DecodeError> {
        self.nullable_string()?.ok_or(DecodeError::NegativeLength(-1))
    }

    /// Bytes or null.
    #[inline]
    pub fn nullable_bytes(&mut self) -> Result<Option<Bytes>, DecodeError> {
        let Some(length) = self.length(false)? else {
            return Ok(None);
        };
        self.ensure_remaining(length)?;
        Ok(Some(self.bytes.split_to(length)))
    }

    /// Reads a nullable array's length, and checks that as many elements of `min_size` bytes fit in the frame.
    #[inline]
    pub fn nullable_count(&mut self, min_size: usize) -> Result<Option<usize>, DecodeError> {
        let Some(count) = self.length(false)? else {
            return Ok(None);
        };
        let limit = self.remaining() / min_size.max(1);
        if count > limit {
            return Err(DecodeError::TooManyElements { count, limit });
        }
        Ok(Some(count))
    }

    /// Like [`Reader::nullable_count`], but rejects null.
    #[inline]
    pub fn count(&mut self, min_size: usize) -> Result<usize, DecodeError> {
        self.nullable_count(min_size)?.ok_or(DecodeError::NegativeLength(-1))
    }

    /// Skips the tagged fields at the end of a structure. Does nothing in non-flexible versions.
    #[inline]
    pub fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        if !self.flexible {
            return Ok(());
        }
        // Each field consumes at least two bytes, so the frame size bounds this loop.
        for _ in 0..self.unsigned_varint()? {
            self.unsigned_varint()?;
            let length = self.unsigned_varint()? as usize;
            self.ensure_remaining(length)?;
            self.bytes.advance(length);
        }
        Ok(())
    }

    /// Consumes all tagged fields and returns the one with tag `wanted`, if present.
    pub fn tagged_field(&mut self, wanted: u32) -> Result<Option<Bytes>, DecodeError> {
        let mut found = None;
        for _ in 0..if self.flexible { self.unsigned_varint()? } else { 0 } {
            let (tag, length) = (self.unsigned_varint()?, self.unsigned_varint()? as usize);
            self.ensure_remaining(length)?;
            let field = self.bytes.split_to(length);
            if tag == wanted {
                found = Some(field);
            }
        }
        Ok(found)
    }
}
