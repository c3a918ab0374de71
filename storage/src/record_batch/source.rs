//! Byte sources for record parsing: a slice, or a streaming decompressor.

use crate::compression::{CompressionError, Decompressor};

/// Why a record cannot be read.
#[derive(Debug)]
pub(super) enum ReadError {
    Malformed(&'static str),
    Compression(CompressionError),
}

impl From<CompressionError> for ReadError {
    fn from(error: CompressionError) -> Self {
        Self::Compression(error)
    }
}

const TRUNCATED_RECORD: ReadError = ReadError::Malformed("the record is truncated");

/// A sequential source of encoded records.
pub(super) trait Source {
    /// The representation of a key or value: a slice, or `()` if it is skipped.
    type Field;
    fn byte(&mut self) -> Result<u8, ReadError>;
    fn take(&mut self, len: usize) -> Result<Self::Field, ReadError>;
    /// Bytes consumed so far.
    fn position(&self) -> usize;
    /// Whether nothing is left.
    fn at_end(&mut self) -> Result<bool, ReadError>;

    /// A zigzag number of at most 5 bytes. Bits beyond 32 are dropped, as Java does.
    #[inline(always)]
    fn varint(&mut self) -> Result<i32, ReadError> {
        let mut value = 0u32;
        for shift in (0..32).step_by(7) {
            let byte = self.byte()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((value >> 1) as i32 ^ -((value & 1) as i32));
            }
        }
        Err(ReadError::Malformed("a varint has more than 5 bytes"))
    }

    /// A zigzag number of at most 10 bytes. Bits beyond 64 are dropped, as Java does.
    #[inline(always)]
    fn varlong(&mut self) -> Result<i64, ReadError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
        }
        Err(ReadError::Malformed("a varlong has more than 10 bytes"))
    }
}

/// Records in memory; fields are slices of them.
pub(super) struct SliceSource<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> SliceSource<'a> {
    /// Reads from `position` on.
    #[inline]
    pub(super) fn new(bytes: &'a [u8], position: usize) -> Self {
        Self { bytes, position }
    }
}

impl<'a> Source for SliceSource<'a> {
    type Field = &'a [u8];

    #[inline(always)]
    fn byte(&mut self) -> Result<u8, ReadError> {
        let byte = *self.bytes.get(self.position).ok_or(TRUNCATED_RECORD)?;
        self.position += 1;
        Ok(byte)
    }

    #[inline(always)]
    fn take(&mut self, len: usize) -> Result<&'a [u8], ReadError> {
        let rest = self.bytes.get(self.position..).unwrap_or_default();
        let field = rest.get(..len).ok_or(TRUNCATED_RECORD)?;
        self.position += len;
        Ok(field)
    }

    #[inline]
    fn position(&self) -> usize {
        self.position
    }

    fn at_end(&mut self) -> Result<bool, ReadError> {
        Ok(self.position >= self.bytes.len())
    }
}

/// Decompresses records while they are read, and skips keys and values.
pub(super) struct StreamSource<'a>(pub(super) Decompressor<'a>);

impl Source for StreamSource<'_> {
    type Field = ();

    #[inline]
    fn byte(&mut self) -> Result<u8, ReadError> {
        let byte = *self.0.chunk()?.first().ok_or(TRUNCATED_RECORD)?;
        self.0.consume(1);
        Ok(byte)
    }

    fn take(&mut self, mut len: usize) -> Result<(), ReadError> {
        while len > 0 {
            let read = self.0.chunk()?.len().min(len);
            if read == 0 {
                return Err(TRUNCATED_RECORD);
            }
            self.0.consume(read);
            len -= read;
        }
        Ok(())
    }

    fn position(&self) -> usize {
        self.0.consumed()
    }

    fn at_end(&mut self) -> Result<bool, ReadError> {
        Ok(self.0.chunk()?.is_empty())
    }
}
