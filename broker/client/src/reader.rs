//! Reads the protocol's primitive types out of a frame.
//!
//! Invariant: never panics and never allocates for a length or count that the frame cannot hold. Strings and bytes are
//! slices of the frame, without copying.

use bytes::{Buf, Bytes, TryGetError};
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
    fn take(&mut self, length: usize) -> Result<Bytes, DecodeError> {
        remaining_after(self.bytes, length)?;
        Ok(self.bytes.split_to(length))
    }

    /// A boolean: any byte but 0 is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    /// An 8-bit integer.
    #[inline]
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.bytes.try_get_i8().map_err(truncated)
    }

    /// A big-endian 16-bit integer.
    #[inline]
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.bytes.try_get_i16().map_err(truncated)
    }

    /// A big-endian 32-bit integer.
    #[inline]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.bytes.try_get_i32().map_err(truncated)
    }

    /// A big-endian 64-bit integer.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.bytes.try_get_i64().map_err(truncated)
    }

    /// A UUID: 16 bytes.
    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.bytes.try_get_u128().map(Uuid::from_u128).map_err(truncated)
    }

    /// An unsigned varint of at most 32 bits.
    #[inline]
    pub fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        read_varint(self.bytes)
    }

    /// A string or null.
    pub fn nullable_string(&mut self) -> Result<Option<StrBytes>, DecodeError> {
        let length = read_length(self.bytes, self.flexible, true)?;
        let read = |length| StrBytes::from_utf8(self.take(length)?).map_err(|_| DecodeError::NotUtf8);
        length.map(read).transpose()
    }

    pub fn string(&mut self) -> Result<StrBytes, DecodeError> {
        self.nullable_string()?.ok_or(DecodeError::NegativeLength(-1))
    }

    /// Bytes or null.
    #[inline]
    pub fn nullable_bytes(&mut self) -> Result<Option<Bytes>, DecodeError> {
        let length = read_length(self.bytes, self.flexible, false)?;
        length.map(|length| self.take(length)).transpose()
    }

    /// Reads a nullable array's length, and checks that as many elements of `min_size` bytes fit in the frame.
    #[inline]
    pub fn nullable_count(&mut self, min_size: usize) -> Result<Option<usize>, DecodeError> {
        read_count(self.bytes, self.flexible, min_size)
    }

    /// Like [`Reader::nullable_count`], but rejects null.
    #[inline]
    pub fn count(&mut self, min_size: usize) -> Result<usize, DecodeError> {
        self.nullable_count(min_size)?.ok_or(DecodeError::NegativeLength(-1))
    }

    /// Reads an array of structures of at least `min_size` bytes each, and skips their tagged fields.
    pub fn structures<T>(
        &mut self,
        min_size: usize,
        mut read: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        (0..self.count(min_size)?)
            .map(|_| read(self).and_then(|item| self.skip_tagged_fields().map(|()| item)))
            .collect()
    }

    /// Skips the tagged fields at the end of a structure. Does nothing in non-flexible versions.
    #[inline]
    pub fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        self.tagged_fields([]).map(|[]| ())
    }

    /// Consumes all tagged fields and returns the one with tag `wanted`, if present.
    pub fn tagged_field(&mut self, wanted: u32) -> Result<Option<Bytes>, DecodeError> {
        self.tagged_fields([wanted]).map(|[field]| field)
    }

    /// Like [`Reader::tagged_field`], for several tags.
    #[inline]
    pub fn tagged_fields<const N: usize>(&mut self, wanted: [u32; N]) -> Result<[Option<Bytes>; N], DecodeError> {
        let mut found = [const { None }; N];
        // Each field consumes at least two bytes, so the frame size bounds this loop.
        for _ in 0..if self.flexible { self.unsigned_varint()? } else { 0 } {
            let (tag, length) = (self.unsigned_varint()?, self.unsigned_varint()? as usize);
            match wanted.iter().position(|wanted| *wanted == tag) {
                Some(index) => found[index] = Some(self.take(length)?),
                None => skip(self.bytes, length)?,
            }
        }
        Ok(found)
    }
}

// The functions below are shared with the schema validator, which reads a plain slice.

#[inline]
pub(crate) fn read_varint(bytes: &mut impl Buf) -> Result<u32, DecodeError> {
    let mut value = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = bytes.try_get_u8().map_err(truncated)?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(DecodeError::VarintTooLong)
}

/// Reads a length prefix; `None` means null. In non-flexible versions it is an i16 if `is_short`, else an i32.
#[inline]
pub(crate) fn read_length(bytes: &mut impl Buf, flexible: bool, is_short: bool) -> Result<Option<usize>, DecodeError> {
    let length = if flexible {
        i64::from(read_varint(bytes)?) - 1
    } else if is_short {
        bytes.try_get_i16().map_err(truncated)?.into()
    } else {
        bytes.try_get_i32().map_err(truncated)?.into()
    };
    match length {
        -1 => Ok(None),
        length => usize::try_from(length)
            .map(Some)
            .map_err(|_| DecodeError::NegativeLength(length as i32)),
    }
}

/// See [`Reader::nullable_count`].
#[inline]
pub(crate) fn read_count(bytes: &mut impl Buf, flexible: bool, min_size: usize) -> Result<Option<usize>, DecodeError> {
    let count = read_length(bytes, flexible, false)?;
    let limit = bytes.remaining() / min_size.max(1);
    match count {
        Some(count) if count > limit => Err(DecodeError::TooManyElements { count, limit }),
        _ => Ok(count),
    }
}

#[inline]
pub(crate) fn skip(bytes: &mut impl Buf, length: usize) -> Result<(), DecodeError> {
    remaining_after(bytes, length).map(|_| bytes.advance(length))
}

/// The number of bytes that would remain after reading `needed` bytes.
#[inline]
pub(crate) fn remaining_after(bytes: &impl Buf, needed: usize) -> Result<usize, DecodeError> {
    let left = bytes.remaining();
    left.checked_sub(needed).ok_or(DecodeError::Truncated { needed, left })
}

#[inline]
pub(crate) fn truncated(error: TryGetError) -> DecodeError {
    DecodeError::Truncated {
        needed: error.requested,
        left: error.available,
    }
}
