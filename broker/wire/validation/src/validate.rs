//! Validates a message against its schema's steps, without decoding it.
//!
//! Lengths are read exactly as the codec reads them. The few encodings that the codec and Kafka interpret differently
//! are rejected, because the codec would then read counts that were never validated.

use bytes::Buf;
use storage::kafka_encoding::{DecodeError, read_count, read_length, read_varint, remaining_after, skip};

use super::plan::ValidationStep;

/// Checks that `bytes` start with a message that matches `steps` and has at most `max_fields` fields.
pub(super) fn validate_body(
    steps: &[ValidationStep],
    flexible: bool,
    bytes: impl Buf,
    max_fields: usize,
    on_error_code: &mut dyn FnMut(i16),
) -> Result<(), DecodeError> {
    Validator {
        bytes,
        flexible,
        fields_left: max_fields,
        max_fields,
        on_error_code,
    }
    .validate_steps(steps)
}

struct Validator<'a, B> {
    /// The unread input.
    bytes: B,
    flexible: bool,
    fields_left: usize,
    max_fields: usize,
    on_error_code: &'a mut dyn FnMut(i16),
}

impl<B: Buf> Validator<'_, B> {
    fn validate_steps(&mut self, steps: &[ValidationStep]) -> Result<(), DecodeError> {
        for step in steps {
            match step {
                ValidationStep::Fixed { bytes, fields } => {
                    self.count_fields(*fields as usize)?;
                    skip(&mut self.bytes, *bytes as usize)?;
                }
                ValidationStep::ErrorCode => {
                    self.count_fields(1)?;
                    match self.bytes.try_get_i16()? {
                        0 => {}
                        code => (self.on_error_code)(code),
                    }
                }
                ValidationStep::Bytes { is_short } => {
                    self.count_fields(2)?;
                    let length = read_length(&mut self.bytes, self.flexible, *is_short)?;
                    skip(&mut self.bytes, length.unwrap_or(0))?;
                }
                ValidationStep::Array { min_size, element } => {
                    self.count_fields(1)?;
                    self.validate_array(*min_size as usize, element)?;
                }
                ValidationStep::Optional(inner) => match self.bytes.try_get_i8()? {
                    1 => self.validate_steps(inner)?,
                    -1 => {}
                    other => return Err(DecodeError::NegativeLength(other.into())),
                },
                ValidationStep::Tags(known) => self.validate_tagged_fields(known)?,
            }
        }
        Ok(())
    }

    fn validate_array(&mut self, min_size: usize, element: &[ValidationStep]) -> Result<(), DecodeError> {
        let Some(count) = read_count(&mut self.bytes, self.flexible, min_size)? else {
            return Ok(());
        };
        if let [ValidationStep::Fixed { bytes, fields }] = element {
            self.count_fields(count.saturating_mul(*fields as usize))?;
            return skip(&mut self.bytes, count * *bytes as usize);
        }
        for _ in 0..count {
            self.validate_steps(element)?;
        }
        Ok(())
    }

    fn validate_tagged_fields(&mut self, known: &[(u32, Box<[ValidationStep]>)]) -> Result<(), DecodeError> {
        // Fast path: no tagged fields.
        if let [0, ..] = self.bytes.chunk() {
            self.bytes.advance(1);
            return Ok(());
        }
        for _ in 0..read_varint(&mut self.bytes)? {
            self.count_fields(3)?;
            let tag = read_varint(&mut self.bytes)?;
            let length = read_varint(&mut self.bytes)? as usize;
            let remaining = remaining_after(&self.bytes, length)?;
            match known.iter().find(|(number, _)| *number == tag) {
                Some((_, steps)) => {
                    self.validate_steps(steps)?;
                    // Decoders that know the tag parse the field, while others skip its length. Both must reach the
                    // same position.
                    if self.bytes.remaining() != remaining {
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
