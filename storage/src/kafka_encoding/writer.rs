//! Writes primitive types.

use bytes::{BufMut, BytesMut};
use uuid::Uuid;

use super::MAX_STRING_LEN;

/// Appends fields to a message.
#[derive(Debug)]
pub struct Writer {
    pub bytes: BytesMut,
    flexible: bool,
}

impl Writer {
    /// Appends to `bytes`. `flexible`: compact types and tagged fields (KIP-482).
    #[inline]
    pub fn new(bytes: BytesMut, flexible: bool) -> Self {
        Self { bytes, flexible }
    }

    #[inline]
    pub fn i8(&mut self, value: i8) {
        self.bytes.put_i8(value);
    }

    /// A big-endian 16-bit integer.
    #[inline]
    pub fn i16(&mut self, value: i16) {
        self.bytes.put_i16(value);
    }

    /// A big-endian 32-bit integer.
    #[inline]
    pub fn i32(&mut self, value: i32) {
        self.bytes.put_i32(value);
    }

    /// A big-endian 64-bit integer.
    #[inline]
    pub fn i64(&mut self, value: i64) {
        self.bytes.put_i64(value);
    }

    /// A UUID: 16 bytes.
    #[inline]
    pub fn uuid(&mut self, value: Uuid) {
        self.bytes.put_slice(value.as_bytes());
    }

    /// An unsigned varint.
    #[inline]
    pub fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.bytes.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.put_u8(value as u8);
    }

    /// The length of bytes, or the count of an array; the caller has checked that it is below `i32::MAX`.
    #[inline]
    pub fn length(&mut self, length: usize) {
        debug_assert!(length < i32::MAX as usize);
        if self.flexible {
            self.unsigned_varint(length as u32 + 1);
        } else {
            self.bytes.put_i32(length as i32);
        }
    }

    /// Writes bytes with their length.
    pub fn byte_array(&mut self, value: &[u8]) {
        self.length(value.len());
        self.bytes.put_slice(value);
    }

    /// Writes an array; `write` encodes one element.
    pub fn array<I>(&mut self, items: I, mut write: impl FnMut(&mut Self, I::Item))
    where
        I: IntoIterator<IntoIter: ExactSizeIterator>,
    {
        let items = items.into_iter();
        self.length(items.len());
        items.for_each(|item| write(self, item));
    }

    /// Writes an array of structures, and ends each with an empty tagged field section.
    pub fn structures<I>(&mut self, items: I, mut write: impl FnMut(&mut Self, I::Item))
    where
        I: IntoIterator<IntoIter: ExactSizeIterator>,
    {
        self.array(items, |out, item| {
            write(out, item);
            out.no_tagged_fields();
        });
    }

    pub fn i32_array(&mut self, values: &[i32]) {
        self.array(values.iter().copied(), Self::i32);
    }

    /// Writes a null array.
    #[inline]
    pub fn null_array(&mut self) {
        if self.flexible {
            self.bytes.put_u8(0);
        } else {
            self.bytes.put_i32(-1);
        }
    }

    /// Writes a string, truncated at a character boundary to the protocol's maximum of 32,767 bytes.
    #[inline]
    pub fn string(&mut self, value: &str) {
        let end = value.floor_char_boundary(MAX_STRING_LEN);
        if self.flexible {
            self.unsigned_varint(end as u32 + 1);
        } else {
            self.bytes.put_i16(end as i16);
        }
        self.bytes.put_slice(&value.as_bytes()[..end]);
    }

    /// A string or null.
    #[inline]
    pub fn nullable_string(&mut self, value: Option<&str>) {
        match value {
            Some(value) => self.string(value),
            None if self.flexible => self.bytes.put_u8(0),
            None => self.bytes.put_i16(-1),
        }
    }

    /// Writes a structure's tagged fields, if the version is flexible.
    pub fn tagged_fields(&mut self, fields: &std::collections::BTreeMap<i32, bytes::Bytes>) {
        if !self.flexible {
            return;
        }
        self.unsigned_varint(fields.len() as u32);
        for (tag, content) in fields {
            self.unsigned_varint(*tag as u32);
            self.unsigned_varint(content.len() as u32);
            self.bytes.extend_from_slice(content);
        }
    }

    /// Writes a tagged field section with exactly one field. The version must be flexible.
    pub fn single_tagged_field(&mut self, tag: u32, write: impl FnOnce(&mut Self)) {
        self.unsigned_varint(1);
        self.tagged_field(tag, write);
    }

    /// Writes one field of a tagged field section whose count the caller has written.
    pub fn tagged_field(&mut self, tag: u32, write: impl FnOnce(&mut Self)) {
        let mut field = Writer::new(BytesMut::new(), true);
        write(&mut field);
        self.unsigned_varint(tag);
        self.unsigned_varint(field.bytes.len() as u32);
        self.bytes.put_slice(&field.bytes);
    }

    /// Writes an empty tagged field section, if the version is flexible.
    #[inline]
    pub fn no_tagged_fields(&mut self) {
        if self.flexible {
            self.bytes.put_u8(0);
        }
    }
}
