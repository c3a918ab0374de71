//! A cursor over Kafka's primitive types that never reads past the end, for the records and checkpoints of all machines.

use thiserror::Error;

/// Why a record cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum RecordError {
    /// The record ends inside a field.
    #[error("{field}: {needed} bytes needed, {left} left")]
    Truncated {
        field: &'static str,
        needed: usize,
        left: usize,
    },
    /// A length or count is out of range.
    #[error("{field}: invalid length {length}")]
    Length { field: &'static str, length: i64 },
    /// A string that is not UTF-8.
    #[error("{field}: not UTF-8")]
    Utf8 { field: &'static str },
    /// A value in a schema version that is not known.
    #[error("{record}: unknown version {version}")]
    Version {
        /// The kind of record.
        record: &'static str,
        version: i16,
    },
}

/// Reads fields from the front of a slice.
pub(crate) struct Reader<'a> {
    bytes: &'a [u8],
    /// Compact lengths and tagged fields (KIP-482).
    flexible: bool,
}

impl<'a> Reader<'a> {
    /// Starts in the non-flexible encoding, which all keys use.
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, flexible: false }
    }

    /// Reads a value's version, from 0 to `newest`, and selects its encoding. In every schema, only the newest version
    /// is flexible.
    pub(crate) fn version(
        &mut self,
        field: &'static str,
        record: &'static str,
        newest: i16,
    ) -> Result<i16, RecordError> {
        let version = self.int16(field)?;
        if !(0..=newest).contains(&version) {
            return Err(RecordError::Version { record, version });
        }
        self.flexible = version == newest;
        Ok(version)
    }

    /// The next `needed` bytes.
    pub(crate) fn take(&mut self, field: &'static str, needed: usize) -> Result<&'a [u8], RecordError> {
        let left = self.bytes.len();
        let taken = self.bytes.split_off(..needed);
        taken.ok_or(RecordError::Truncated { field, needed, left })
    }

    fn take_fixed_bytes<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], RecordError> {
        Ok(self.take(field, N)?.try_into().expect("`take` returns N bytes"))
    }

    pub(crate) fn int16(&mut self, field: &'static str) -> Result<i16, RecordError> {
        Ok(i16::from_be_bytes(self.take_fixed_bytes(field)?))
    }

    pub(crate) fn int32(&mut self, field: &'static str) -> Result<i32, RecordError> {
        Ok(i32::from_be_bytes(self.take_fixed_bytes(field)?))
    }

    pub(crate) fn int64(&mut self, field: &'static str) -> Result<i64, RecordError> {
        Ok(i64::from_be_bytes(self.take_fixed_bytes(field)?))
    }

    pub(crate) fn uuid(&mut self, field: &'static str) -> Result<uuid::Uuid, RecordError> {
        Ok(uuid::Uuid::from_bytes(self.take_fixed_bytes(field)?))
    }

    pub(crate) fn string(&mut self, field: &'static str) -> Result<&'a str, RecordError> {
        self.nullable_string(field)?
            .ok_or(RecordError::Length { field, length: -1 })
    }

    pub(crate) fn nullable_string(&mut self, field: &'static str) -> Result<Option<&'a str>, RecordError> {
        let length = match self.flexible {
            true => self.length(field)?,
            false => self.int16(field)?.into(),
        };
        if length == -1 {
            return Ok(None);
        }
        let text = std::str::from_utf8(self.take_with_signed_length(field, length)?);
        text.map(Some).map_err(|_| RecordError::Utf8 { field })
    }

    pub(crate) fn bytes(&mut self, field: &'static str) -> Result<&'a [u8], RecordError> {
        let length = self.length(field)?;
        self.take_with_signed_length(field, length)
    }

    /// The unchecked length of bytes or of an array; −1 is null.
    pub(crate) fn length(&mut self, field: &'static str) -> Result<i64, RecordError> {
        match self.flexible {
            true => Ok(i64::from(self.unsigned_varint(field)?) - 1),
            false => self.int32(field).map(i64::from),
        }
    }

    fn take_with_signed_length(&mut self, field: &'static str, length: i64) -> Result<&'a [u8], RecordError> {
        let length = usize::try_from(length).map_err(|_| RecordError::Length { field, length })?;
        self.take(field, length)
    }

    /// An unsigned varint of at most 32 bits.
    pub(crate) fn unsigned_varint(&mut self, field: &'static str) -> Result<u32, RecordError> {
        let mut value = 0_i64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.take_fixed_bytes(field)?;
            value |= i64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| RecordError::Length { field, length: value });
            }
        }
        Err(RecordError::Length { field, length: value })
    }

    /// Passes each tagged field at the end of a flexible structure to `visit`, which should ignore unknown tags.
    pub(crate) fn tagged_fields(
        &mut self,
        mut visit: impl FnMut(u32, &'a [u8]) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.unsigned_varint("tagged fields")? {
            let tag = self.unsigned_varint("tag")?;
            let size = self.unsigned_varint("tag size")?;
            visit(tag, self.take("tagged field", size as usize)?)?;
        }
        Ok(())
    }

    /// Consumes the tagged fields, and returns tag 0 if present.
    pub(crate) fn tagged_field_zero(&mut self) -> Result<Option<Reader<'a>>, RecordError> {
        let mut first = None;
        self.tagged_fields(|tag, bytes| {
            if tag == 0 {
                first = Some(Reader { bytes, flexible: true });
            }
            Ok(())
        })?;
        Ok(first)
    }

    /// Reads an array, treating null as empty. Each item consumes at least one byte, so the input bounds the
    /// length.
    pub(crate) fn array<T>(
        &mut self,
        field: &'static str,
        mut item: impl FnMut(&mut Self) -> Result<T, RecordError>,
    ) -> Result<Vec<T>, RecordError> {
        (0..self.length(field)?).map(|_| item(self)).collect()
    }

    /// Reads an array of structures, and skips their tagged fields.
    pub(crate) fn struct_array<T>(
        &mut self,
        field: &'static str,
        mut item: impl FnMut(&mut Self) -> Result<T, RecordError>,
    ) -> Result<Vec<T>, RecordError> {
        self.array(field, |reader| {
            item(reader).and_then(|it| reader.tagged_field_zero().map(|_| it))
        })
    }
}
