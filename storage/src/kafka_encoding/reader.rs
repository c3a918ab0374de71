//! Reads primitive types from a slice.
//!
//! Invariant: never panics, and never allocates for a length or count that the input cannot hold.

use bytes::{Buf, TryGetError};
use uuid::Uuid;

use super::MAX_STRING_LEN;

/// Why a message or a record is malformed.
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
    #[error("a string of {0} bytes exceeds the maximum of {MAX_STRING_LEN}")]
    StringTooLong(usize),
    /// A record has a schema version that is not known.
    #[error("{record}: unknown version {version}")]
    UnknownVersion { record: &'static str, version: i16 },
    #[error("varint of more than 32 bits")]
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

impl From<TryGetError> for DecodeError {
    #[inline]
    fn from(error: TryGetError) -> Self {
        DecodeError::Truncated {
            needed: error.requested,
            left: error.available,
        }
    }
}

const UNEXPECTED_NULL: DecodeError = DecodeError::NegativeLength(-1);

/// Reads fields from the front of a slice.
#[derive(Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    flexible: bool,
}

macro_rules! numbers {
    ($($number:ident: $get:ident),*) => {$(
        /// Big-endian.
        #[inline]
        pub fn $number(&mut self) -> Result<$number, DecodeError> {
            Ok(self.bytes.$get()?)
        }
    )*};
}

impl<'a> Reader<'a> {
    /// `flexible` selects compact lengths and tagged fields (KIP-482).
    #[inline]
    pub fn new(bytes: &'a [u8], flexible: bool) -> Self {
        Self { bytes, flexible }
    }

    /// Reads the version of a coordinator's value, from 0 to `newest`, and selects its encoding. In each of their
    /// schemas, only the newest version is flexible.
    pub fn version(&mut self, record: &'static str, newest: i16) -> Result<i16, DecodeError> {
        let version = self.i16()?;
        if !(0..=newest).contains(&version) {
            return Err(DecodeError::UnknownVersion { record, version });
        }
        self.flexible = version == newest;
        Ok(version)
    }

    /// The unread input.
    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    #[inline]
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub fn take(&mut self, needed: usize) -> Result<&'a [u8], DecodeError> {
        let left = self.bytes.len();
        self.bytes
            .split_off(..needed)
            .ok_or(DecodeError::Truncated { needed, left })
    }

    numbers!(i8: try_get_i8, i16: try_get_i16, u16: try_get_u16, i32: try_get_i32, i64: try_get_i64, f64: try_get_f64);

    /// Any byte but 0 is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        Ok(Uuid::from_u128(self.bytes.try_get_u128()?))
    }

    #[inline]
    pub fn unsigned_varint(&mut self) -> Result<u32, DecodeError> {
        read_varint(&mut self.bytes)
    }

    /// A string or null, without checking that it is UTF-8.
    #[inline]
    pub fn nullable_string_bytes(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        match read_length(&mut self.bytes, self.flexible, true)? {
            Some(length) if length > MAX_STRING_LEN => Err(DecodeError::StringTooLong(length)),
            length => length.map(|length| self.take(length)).transpose(),
        }
    }

    pub fn nullable_string(&mut self) -> Result<Option<&'a str>, DecodeError> {
        let text = self.nullable_string_bytes()?.map(str::from_utf8);
        text.transpose().map_err(|_| DecodeError::NotUtf8)
    }

    pub fn string(&mut self) -> Result<&'a str, DecodeError> {
        self.nullable_string()?.ok_or(UNEXPECTED_NULL)
    }

    #[inline]
    pub fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        let length = read_length(&mut self.bytes, self.flexible, false)?;
        length.map(|length| self.take(length)).transpose()
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        self.nullable_bytes()?.ok_or(UNEXPECTED_NULL)
    }

    /// Reads a nullable array's length, and checks that as many elements of `min_size` bytes fit in the input.
    #[inline]
    pub fn nullable_count(&mut self, min_size: usize) -> Result<Option<usize>, DecodeError> {
        read_count(&mut self.bytes, self.flexible, min_size)
    }

    /// Like [`Reader::nullable_count`], but rejects null.
    #[inline]
    pub fn count(&mut self, min_size: usize) -> Result<usize, DecodeError> {
        self.nullable_count(min_size)?.ok_or(UNEXPECTED_NULL)
    }

    pub fn nullable_i32_array(&mut self) -> Result<Option<Vec<i32>>, DecodeError> {
        let Some(count) = self.nullable_count(4)? else {
            return Ok(None);
        };
        let (numbers, _) = self.take(4 * count)?.as_chunks::<4>();
        Ok(Some(numbers.iter().map(|it| i32::from_be_bytes(*it)).collect()))
    }

    pub fn i32_array(&mut self) -> Result<Vec<i32>, DecodeError> {
        self.nullable_i32_array()?.ok_or(UNEXPECTED_NULL)
    }

    /// Reads an array, treating null as empty.
    pub fn array<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        (0..self.nullable_count(1)?.unwrap_or(0)).map(|_| read(self)).collect()
    }

    /// Like [`Reader::array`], and skips the tagged fields that end each element.
    pub fn structures<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.array(|reader| {
            let item = read(reader)?;
            reader.skip_tagged_fields().map(|()| item)
        })
    }

    /// Passes each tagged field at the end of a structure to `visit`, which should ignore unknown tags. Does nothing in
    /// the non-flexible encoding.
    #[inline]
    pub fn tagged_fields(
        &mut self,
        mut visit: impl FnMut(u32, &mut Reader<'a>) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        // Each field consumes at least two bytes, so the input bounds this loop.
        for _ in 0..if self.flexible { self.unsigned_varint()? } else { 0 } {
            let (tag, length) = (self.unsigned_varint()?, self.unsigned_varint()? as usize);
            visit(tag, &mut Reader::new(self.take(length)?, true))?;
        }
        Ok(())
    }

    #[inline]
    pub fn skip_tagged_fields(&mut self) -> Result<(), DecodeError> {
        self.tagged_fields(|_, _| Ok(()))
    }

    /// Consumes all tagged fields and returns the one with tag `wanted`, if present.
    pub fn tagged_field(&mut self, wanted: u32) -> Result<Option<Reader<'a>>, DecodeError> {
        let mut found = None;
        self.tagged_fields(|tag, field| {
            if tag == wanted {
                found = Some(Reader::new(field.rest(), true));
            }
            Ok(())
        })?;
        Ok(found)
    }
}

// The functions below are shared with the validator of messages, whose input need not be contiguous.

/// Reads an unsigned varint of at most 32 bits.
#[inline]
pub fn read_varint(bytes: &mut impl Buf) -> Result<u32, DecodeError> {
    let mut value = 0;
    for shift in [0, 7, 14, 21] {
        let byte = bytes.try_get_u8()?;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    match bytes.try_get_u8()? {
        last @ ..0x10 => Ok(value | (u32::from(last) << 28)),
        _ => Err(DecodeError::VarintTooLong),
    }
}

/// Reads a length prefix; `None` means null. In non-flexible versions it is an i16 if `is_short`, else an i32.
#[inline]
pub fn read_length(bytes: &mut impl Buf, flexible: bool, is_short: bool) -> Result<Option<usize>, DecodeError> {
    let length = if flexible {
        i64::from(read_varint(bytes)?) - 1
    } else if is_short {
        bytes.try_get_i16()?.into()
    } else {
        bytes.try_get_i32()?.into()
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
pub fn read_count(bytes: &mut impl Buf, flexible: bool, min_size: usize) -> Result<Option<usize>, DecodeError> {
    let count = read_length(bytes, flexible, false)?;
    let limit = bytes.remaining() / min_size.max(1);
    match count {
        Some(count) if count > limit => Err(DecodeError::TooManyElements { count, limit }),
        _ => Ok(count),
    }
}

/// Skips `length` bytes, or fails if fewer remain.
#[inline]
pub fn skip(bytes: &mut impl Buf, length: usize) -> Result<(), DecodeError> {
    remaining_after(bytes, length).map(|_| bytes.advance(length))
}

/// The number of bytes that would remain after reading `needed` bytes.
#[inline]
pub fn remaining_after(bytes: &impl Buf, needed: usize) -> Result<usize, DecodeError> {
    let left = bytes.remaining();
    left.checked_sub(needed).ok_or(DecodeError::Truncated { needed, left })
}
