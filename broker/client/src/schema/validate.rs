//! Validates a message against its schema's steps, without decoding it.
//!
//! Lengths are read exactly as the codec reads them. The few encodings that the codec and Kafka interpret differently
//! are rejected, because the codec would then read counts that were never validated.

use bytes::Buf;

use super::plan::Step;
use crate::reader::{DecodeError, read_count, read_length, read_varint, remaining_after, skip, truncated};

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
                    skip(&mut self.bytes, *bytes as usize)?;
                }
                Step::Bytes { is_short } => {
                    self.count_fields(2)?;
                    let length = read_length(&mut self.bytes, self.flexible, *is_short)?;
                    skip(&mut self.bytes, length.unwrap_or(0))?;
                }
                Step::Array { min_size, element } => {
                    self.count_fields(1)?;
                    self.array(*min_size as usize, element)?;
                }
                Step::Optional(inner) => match self.bytes.try_get_i8().map_err(truncated)? {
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
        let Some(count) = read_count(&mut self.bytes, self.flexible, min_size)? else {
            return Ok(());
        };
        if let [Step::Fixed { bytes, fields }] = element {
            self.count_fields(count.saturating_mul(*fields as usize))?;
            return skip(&mut self.bytes, count * *bytes as usize);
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
        for _ in 0..read_varint(&mut self.bytes)? {
            self.count_fields(3)?;
            let tag = read_varint(&mut self.bytes)?;
            let length = read_varint(&mut self.bytes)? as usize;
            let remaining = remaining_after(&self.bytes, length)?;
            match known.iter().find(|(number, _)| *number == tag) {
                Some((_, steps)) => {
                    self.steps(steps)?;
                    // Decoders that know the tag parse the field, while others skip its length. Both must reach the
                    // same position.
                    if self.bytes.len() != remaining {
                        return Err(DecodeError::TagLength { tag, length });
                    }
                }
                None => skip(&mut self.bytes, length)?,
            }
        }
        Ok(())
    }

    fn count_fields(&mut self, fields: usize) -> Result<(), DecodeError> {
        let limit = self.max_fields;
        self.fields_left = (self.fields_left.checked_sub(fields)).ok_or(DecodeError::TooManyFields { limit })?;
        Ok(())
    }
}
