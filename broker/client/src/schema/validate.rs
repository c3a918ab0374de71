//! Validates a message against its schema's steps, without decoding it.
//!
//! Lengths are read exactly as the codec reads them. The few encodings that the codec and Kafka interpret differently
//! are rejected, because the codec would then read counts that were never validated.

use super::plan::Step;
use crate::reader::DecodeError;

/// Checks that `bytes` start with a message that matches `steps` and has at most `max_fields` fields.
pub(super) fn walk(steps: &[Step], flexible: bool, bytes: &[u8], max_fields: usize) -> Result<(), DecodeError> {
    Validator {
        bytes,
        flexible,
        fields_left: max_fields,
        max_fields,
    }
    .steps(steps)
}

struct Validator<'a> {
    /// The unread input.
    bytes: &'a [u8],
    flexible: bool,
    fields_left: usize,
    max_fields: usize,
}

impl Validator<'_> {
    fn steps(&mut self, steps: &[Step]) -> Result<(), DecodeError> {
        for step in steps {
            match step {
                Step::Fixed { bytes, fields } => {
                    self.count_fields(*fields as usize)?;
                    self.skip(*bytes as usize)?;
                }
                Step::Bytes { is_short } => {
                    self.count_fields(2)?;
                    let length = self.length(*is_short)?;
                    self.skip(length.unwrap_or(0))?;
                }
                Step::Array { min_size, element } => {
                    self.count_fields(1)?;
                    self.array(*min_size as usize, element)?;
                }
                Step::Optional(inner) => match self.byte()? as i8 {
                    1 => self.steps(inner)?,
                    -1 => {}
                    other => return Err(DecodeError::NegativeLength(other.into())),
                },
                Step::Tags(known) => self.tags(known)?,
            }
        }
        Ok(())
    }

    fn array(&mut self, min_size: usize, element: &[Step]) -> Result<(), DecodeError> {
        let Some(count) = self.length(false)? else {
            return Ok(());
        };
        let limit = self.bytes.len() / min_size.max(1);
        if count > limit {
            return Err(DecodeError::TooManyElements { count, limit });
        }
        if let [Step::Fixed { bytes, fields }] = element {
            self.count_fields(count.saturating_mul(*fields as usize))?;
            return self.skip(count * *bytes as usize);
        }
        for _ in 0..count {
            self.steps(element)?;
        }
        Ok(())
    }

    fn tags(&mut self, known: &[(u32, Box<[Step]>)]) -> Result<(), DecodeError> {
        // Fast path: no tagged fields.
        if let [0, rest @ ..] = self.bytes {
            self.bytes = rest;
            return Ok(());
        }
        for _ in 0..self.varint()? {
            self.count_fields(3)?;
            let tag = self.varint()?;
            let length = self.varint()? as usize;
            let remaining = self.left_after(length)?;
            match known.iter().find(|(number, _)| *number == tag) {
                Some((_, steps)) => {
                    self.steps(steps)?;
                    // Decoders that know the tag parse the field, while others skip its length. Both must reach the
                    // same position.
                    if self.bytes.len() != remaining {
                        return Err(DecodeError::TagLength { tag, length });
                    }
                }
                None => self.skip(length)?,
            }
        }
        Ok(())
    }

    /// The length of a field or array; `None` for null.
    fn length(&mut self, is_short: bool) -> Result<Option<usize>, DecodeError> {
        let length = if self.flexible {
            i64::from(self.varint()?) - 1
        } else if is_short {
            i64::from(i16::from_be_bytes(self.take()?))
        } else {
            i64::from(i32::from_be_bytes(self.take()?))
        };
        match length {
            -1 => Ok(None),
            length => usize::try_from(length)
                .map(Some)
                .map_err(|_| DecodeError::NegativeLength(length as i32)),
        }
    }

    #[inline]
    fn varint(&mut self) -> Result<u32, DecodeError> {
        // Fast path: a single byte.
        if let [byte @ 0..0x80, rest @ ..] = self.bytes {
            self.bytes = rest;
            return Ok((*byte).into());
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.byte()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    fn count_fields(&mut self, fields: usize) -> Result<(), DecodeError> {
        let limit = self.max_fields;
        self.fields_left = (self.fields_left.checked_sub(fields)).ok_or(DecodeError::TooManyFields { limit })?;
        Ok(())
    }

    fn byte(&mut self) -> Result<u8, DecodeError> {
        self.take().map(|[byte]: [u8; 1]| byte)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let left = self.bytes.len();
        let (taken, rest) = (self.bytes.split_first_chunk()).ok_or(DecodeError::Truncated { needed: N, left })?;
        self.bytes = rest;
        Ok(*taken)
    }

    fn skip(&mut self, needed: usize) -> Result<(), DecodeError> {
        let left = self.bytes.len();
        self.bytes = self
            .bytes
            .get(needed..)
            .ok_or(DecodeError::Truncated { needed, left })?;
        Ok(())
    }

    /// The number of bytes that would remain after reading `needed` bytes.
    fn left_after(&self, needed: usize) -> Result<usize, DecodeError> {
        let left = self.bytes.len();
        left.checked_sub(needed).ok_or(DecodeError::Truncated { needed, left })
    }
}
