//! Rows as clients get them: as JSON, or as PostgreSQL's messages with values as text or binary.

use std::io::Write;

use bytes::BufMut;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::execution::memory_pool::MemoryReservation;
use values::{Session, Type, Value};

use crate::execute::arrays;
use crate::{Fault, Result};

/// The encoding of result rows.
#[derive(Debug, Clone)]
pub(crate) enum RowFormat {
    /// Each as a list, with a comma before it.
    Json,
    /// Each as a message. Which columns are binary: said of none, of all at once, or of each.
    Postgres(Vec<bool>),
}

/// Whether the value at a place is binary, by a list such as that of [`RowFormat::Postgres`].
pub(crate) fn is_binary(formats: &[bool], place: usize) -> bool {
    formats.get(place).or(formats.first()) == Some(&true)
}

/// Writes the rows of one result.
pub(crate) struct Encoder<'a> {
    pub(crate) types: &'a [Type],
    pub(crate) format: &'a RowFormat,
    pub(crate) session: &'a Session,
}

impl Encoder<'_> {
    /// Counts `out` after each value, because many columns can share one long value.
    pub(crate) fn write(
        &self,
        batch: &RecordBatch,
        row: usize,
        out: &mut Vec<u8>,
        memory: &MemoryReservation,
    ) -> Result<()> {
        let count = |out: &Vec<u8>| match out.len() > memory.size() {
            true => memory.try_resize(out.capacity()),
            false => Ok(()),
        };
        let columns = batch.columns().iter().zip(self.types).enumerate();
        let RowFormat::Postgres(formats) = self.format else {
            out.extend_from_slice(b",[");
            for (place, (array, of)) in columns {
                out.extend((place > 0).then_some(b','));
                self.json(array, *of, row, out)?;
                count(out)?;
            }
            out.push(b']');
            return Ok(());
        };
        out.push(b'D');
        sized(out, 4, |out| {
            out.put_u16(self.types.len() as u16);
            for (place, (array, of)) in columns {
                match (array.is_null(row), is_binary(formats, place)) {
                    (true, _) => out.put_i32(-1),
                    (false, true) => sized(out, 0, |out| {
                        Ok(values::to_binary(
                            *of,
                            &arrays::get(array, *of, row)?,
                            self.session,
                            out,
                        )?)
                    })?,
                    (false, false) => sized(out, 0, |out| self.text(array, *of, row, out))?,
                }
                count(out)?;
            }
            Ok(())
        })
    }

    fn text(&self, array: &ArrayRef, of: Type, row: usize, out: &mut Vec<u8>) -> Result<()> {
        match array.data_type() {
            DataType::Utf8 if of != Type::Char => out.extend_from_slice(array.as_string::<i32>().value(row).as_bytes()),
            _ if of.is_integer() => write!(out, "{}", array.as_primitive::<Int64Type>().value(row))?,
            _ => out.extend_from_slice(values::to_text(of, &arrays::get(array, of, row)?, self.session)?.as_bytes()),
        }
        Ok(())
    }

    /// Finite numbers and booleans are JSON's. All else is a string.
    fn json(&self, array: &ArrayRef, of: Type, row: usize, out: &mut Vec<u8>) -> Result<()> {
        let text = match arrays::get(array, of, row)? {
            Value::Null => return Ok(write!(out, "null")?),
            Value::Bool(truth) => return Ok(write!(out, "{truth}")?),
            Value::Text(text) if of != Type::Char => text,
            value if matches!(of, Type::Timestamp | Type::TimestampTz) => {
                with_whole_milliseconds(values::to_iso(of, &value, self.session))
            }
            value => values::to_text(of, &value, self.session)?,
        };
        let is_number = of.category() == 'N'
            && (of == Type::Oid || !of.is_oid())
            && text.ends_with(|last: char| last.is_ascii_digit());
        match is_number {
            true => out.extend_from_slice(text.as_bytes()),
            false => serde_json::to_writer(out, &text).map_err(std::io::Error::from)?,
        }
        Ok(())
    }
}

/// Over HTTP, a fraction of a second has three or six digits.
fn with_whole_milliseconds(mut timestamp: String) -> String {
    if let Some(point) = timestamp.find('.') {
        let digits = timestamp[point + 1..].bytes().take_while(u8::is_ascii_digit).count();
        timestamp.insert_str(point + 1 + digits, &"0".repeat(digits.next_multiple_of(3) - digits));
    }
    timestamp
}

/// Writes something after its length, which counts this many bytes more.
fn sized(out: &mut Vec<u8>, more: usize, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let at = out.len();
    out.put_i32(0);
    write(out)?;
    let length =
        i32::try_from(out.len() - at - 4 + more).map_err(|_| Fault::TooLarge.because("a row exceeds 2 GiB"))?;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}
