//! Kafka's flexible encoding (KIP-482), as far as metadata records need it.
//!
//! Invariant: the reader allocates only for elements that are present in the input.

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;

use super::RecordError;

/// The maximum string length in bytes. Kafka's readers reject longer strings.
pub const MAX_STRING_LEN: usize = i16::MAX as usize;

/// Reads fields from the front of a slice.
pub(super) struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    pub(super) fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], RecordError> {
        let Some((front, rest)) = self.bytes.split_at_checked(count) else {
            return Err(RecordError::Truncated {
                needed: count,
                left: self.bytes.len(),
            });
        };
        self.bytes = rest;
        Ok(front)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordError> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    pub(super) fn bool(&mut self) -> Result<bool, RecordError> {
        Ok(self.i8()? != 0)
    }

    pub(super) fn bytes(&mut self) -> Result<Vec<u8>, RecordError> {
        let len = self.compact_length()?.ok_or(RecordError::UnexpectedNull)?;
        Ok(self.take(len)?.to_vec())
    }

    pub(super) fn uuid(&mut self) -> Result<Uuid, RecordError> {
        Ok(Uuid::from_bytes(self.array()?))
    }

    pub(super) fn unsigned_varint(&mut self) -> Result<u32, RecordError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            let bits = u32::from(byte & 0x7f);
            if shift == 28 && byte > 0x0f {
                return Err(RecordError::VarintTooLong);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(RecordError::VarintTooLong)
    }

    /// A compact length: stored plus one, 0 for null.
    fn compact_length(&mut self) -> Result<Option<usize>, RecordError> {
        Ok(self.unsigned_varint()?.checked_sub(1).map(|len| len as usize))
    }

    pub(super) fn string(&mut self) -> Result<String, RecordError> {
        self.nullable_string()?.ok_or(RecordError::UnexpectedNull)
    }

    fn strings(&mut self) -> Result<Vec<String>, RecordError> {
        self.struct_array(Self::string)
    }

    pub(super) fn nullable_string(&mut self) -> Result<Option<String>, RecordError> {
        let Some(len) = self.compact_length()? else {
            return Ok(None);
        };
        if len > MAX_STRING_LEN {
            return Err(RecordError::StringTooLong { len });
        }
        let text = std::str::from_utf8(self.take(len)?).map_err(|_| RecordError::NotUtf8)?;
        Ok(Some(text.to_owned()))
    }

    pub(super) fn i32_array(&mut self) -> Result<Vec<i32>, RecordError> {
        self.nullable_i32_array()?.ok_or(RecordError::UnexpectedNull)
    }

    pub(super) fn nullable_i32_array(&mut self) -> Result<Option<Vec<i32>>, RecordError> {
        let Some(count) = self.compact_length()? else {
            return Ok(None);
        };
        let bytes = self.take(count.saturating_mul(4))?;
        let (chunks, _) = bytes.as_chunks::<4>();
        Ok(Some(chunks.iter().map(|chunk| i32::from_be_bytes(*chunk)).collect()))
    }

    /// Skips an array of values of `size` bytes each.
    pub(super) fn skip_array_of(&mut self, size: usize) -> Result<(), RecordError> {
        let count = self.compact_length()?.ok_or(RecordError::UnexpectedNull)?;
        self.take(count.saturating_mul(size)).map(drop)
    }

    /// An array of structures, each read by `element`. An element is at least one byte, its tagged fields' count.
    pub(super) fn struct_array<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, RecordError>,
    ) -> Result<Vec<T>, RecordError> {
        let count = self.compact_length()?.ok_or(RecordError::UnexpectedNull)?;
        if count > self.remaining() {
            return Err(RecordError::Truncated {
                needed: count,
                left: self.remaining(),
            });
        }
        (0..count).map(|_| element(self)).collect()
    }

    /// The tagged fields at the end of a structure, each given to `field` with its tag.
    pub(super) fn tagged_fields(
        &mut self,
        mut field: impl FnMut(u32, &mut Reader<'a>) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        for _ in 0..self.unsigned_varint()? {
            let tag = self.unsigned_varint()?;
            let size = self.unsigned_varint()? as usize;
            field(tag, &mut Reader::new(self.take(size)?))?;
        }
        Ok(())
    }

    pub(super) fn skip_tagged_fields(&mut self) -> Result<(), RecordError> {
        self.tagged_fields(|_, _| Ok(()))
    }
}

/// Appends fields to a buffer.
#[derive(Default)]
pub(super) struct Writer {
    bytes: BytesMut,
}

impl Writer {
    pub(super) fn finish(self) -> Bytes {
        self.bytes.freeze()
    }

    pub(super) fn bool(&mut self, value: bool) {
        self.bytes.put_u8(u8::from(value));
    }

    pub(super) fn bytes(&mut self, value: &[u8]) {
        self.compact_length(value.len());
        self.bytes.put_slice(value);
    }

    pub(super) fn uuid(&mut self, value: Uuid) {
        self.bytes.put_slice(value.as_bytes());
    }

    pub(super) fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.bytes.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.put_u8(value as u8);
    }

    fn compact_length(&mut self, len: usize) {
        let stored = u32::try_from(len).ok().and_then(|len| len.checked_add(1));
        self.unsigned_varint(stored.expect("strings and replica lists are far below 4 Gi elements"));
    }

    pub(super) fn string(&mut self, value: &str) -> Result<(), RecordError> {
        if value.len() > MAX_STRING_LEN {
            return Err(RecordError::StringTooLong { len: value.len() });
        }
        self.bytes(value.as_bytes());
        Ok(())
    }

    pub(super) fn nullable_string(&mut self, value: Option<&str>) -> Result<(), RecordError> {
        match value {
            Some(value) => self.string(value),
            None => {
                self.unsigned_varint(0);
                Ok(())
            }
        }
    }

    pub(super) fn i32_array(&mut self, values: &[i32]) {
        self.compact_length(values.len());
        for value in values {
            self.bytes.put_i32(*value);
        }
    }

    /// An array of structures, each written by `element`.
    pub(super) fn struct_array<T>(
        &mut self,
        values: &[T],
        mut element: impl FnMut(&mut Self, &T) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        self.compact_length(values.len());
        values.iter().try_for_each(|value| element(self, value))
    }

    /// The tagged fields of a structure: pairs of tag and encoded value, in ascending order of tags.
    pub(super) fn tagged_fields(&mut self, fields: &[(u32, Bytes)]) {
        self.unsigned_varint(fields.len() as u32);
        for (tag, value) in fields {
            self.unsigned_varint(*tag);
            self.unsigned_varint(value.len() as u32);
            self.bytes.put_slice(value);
        }
    }

    pub(super) fn no_tagged_fields(&mut self) {
        self.unsigned_varint(0);
    }
}

/// The bytes that `write` produces.
pub(super) fn encoded(write: impl FnOnce(&mut Writer)) -> Bytes {
    let mut out = Writer::default();
    write(&mut out);
    out.finish()
}

/// Gives [`Reader`] and [`Writer`] a big-endian method for each type, named after it.
macro_rules! numbers {
    ($($number:ident),*) => {$(
        impl Reader<'_> {
            pub(super) fn $number(&mut self) -> Result<$number, RecordError> {
                Ok($number::from_be_bytes(self.array()?))
            }
        }

        impl Writer {
            pub(super) fn $number(&mut self, value: $number) {
                self.bytes.put_slice(&value.to_be_bytes());
            }
        }
    )*};
}

numbers!(i8, i16, u16, i32, i64, f64);

/// A type with one encoding in all records.
pub(super) trait Field: Sized {
    fn write(&self, out: &mut Writer) -> Result<(), RecordError>;
    fn read(input: &mut Reader<'_>) -> Result<Self, RecordError>;
}

macro_rules! fields {
    ($($kind:ty: $read:expr, |$out:ident, $value:ident| $write:expr;)*) => {$(
        impl Field for $kind {
            fn write(&self, $out: &mut Writer) -> Result<(), RecordError> {
                let $value = self;
                $write;
                Ok(())
            }

            fn read(input: &mut Reader<'_>) -> Result<Self, RecordError> {
                $read(input)
            }
        }
    )*};
}

fields! {
    i8: Reader::i8, |out, value| out.i8(*value);
    i16: Reader::i16, |out, value| out.i16(*value);
    i32: Reader::i32, |out, value| out.i32(*value);
    i64: Reader::i64, |out, value| out.i64(*value);
    f64: Reader::f64, |out, value| out.f64(*value);
    bool: Reader::bool, |out, value| out.bool(*value);
    Uuid: Reader::uuid, |out, value| out.uuid(*value);
    Vec<u8>: Reader::bytes, |out, value| out.bytes(value);
    String: Reader::string, |out, value| out.string(value)?;
    Option<String>: Reader::nullable_string, |out, value| out.nullable_string(value.as_deref())?;
    Vec<String>: Reader::strings, |out, value| out.struct_array(value, |out, it| out.string(it))?;
}

/// Implements `Body` for a record that has only version 0 and no tagged fields. List the fields in wire order.
macro_rules! impl_v0_body {
    ($record:ident, api_key = $api_key:literal: $($field:ident),*) => {
        impl $crate::record::Body for $record {
            const API_KEY: u32 = $api_key;
            const WRITE_VERSION: u32 = 0;
            const HIGHEST_VERSION: u32 = 0;

            fn write(&self, out: &mut $crate::record::Writer) -> Result<(), $crate::record::RecordError> {
                $($crate::record::wire::Field::write(&self.$field, out)?;)*
                out.no_tagged_fields();
                Ok(())
            }

            fn read(input: &mut $crate::record::Reader<'_>, _version: u32) -> Result<Self, $crate::record::RecordError> {
                let record = Self { $($field: $crate::record::wire::Field::read(input)?),* };
                input.skip_tagged_fields()?;
                Ok(record)
            }
        }
    };
}
pub(super) use impl_v0_body;
