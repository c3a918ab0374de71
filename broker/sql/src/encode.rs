//! Encodes result rows as JSON, or as PostgreSQL `DataRow` messages in text or binary format.

use std::borrow::Cow;
use std::io::Write;

use bytes::BufMut;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::execution::memory_pool::MemoryReservation;
use values::{Session, Type, Value};

use crate::execute::arrays;
use crate::{Fault, Result};

/// The encoding of result rows.
#[derive(Debug, Clone)]
pub(crate) enum RowFormat {
    /// Each row is a JSON array preceded by a comma.
    Json,
    /// Each row is a `DataRow`. The flags select binary format as in `Bind`: none (all text), one for all columns, or
    /// one per column.
    Postgres(Vec<bool>),
}

/// Whether column `index` is binary, given flags as in [`RowFormat::Postgres`].
pub(crate) fn is_binary(formats: &[bool], index: usize) -> bool {
    formats.get(index).or(formats.first()) == Some(&true)
}

/// One value of a result: a [`Value`], or an array and a row in it.
pub(crate) trait Cell {
    fn is_null(&self) -> bool;
    fn value(&self, of: Type) -> Result<Cow<'_, Value>>;
    /// `None` unless the value is stored as text.
    fn as_text(&self) -> Option<&str>;
    fn integer(&self) -> i64;
}

impl Cell for (&ArrayRef, usize) {
    fn is_null(&self) -> bool {
        self.0.is_null(self.1)
    }

    fn value(&self, of: Type) -> Result<Cow<'_, Value>> {
        arrays::get(self.0, of, self.1).map(Cow::Owned)
    }

    fn as_text(&self) -> Option<&str> {
        matches!(self.0.data_type(), DataType::Utf8).then(|| self.0.as_string::<i32>().value(self.1))
    }

    fn integer(&self) -> i64 {
        self.0.as_primitive::<Int64Type>().value(self.1)
    }
}

impl Cell for &Value {
    fn is_null(&self) -> bool {
        Value::is_null(self)
    }

    fn value(&self, _: Type) -> Result<Cow<'_, Value>> {
        Ok(Cow::Borrowed(*self))
    }

    fn as_text(&self) -> Option<&str> {
        matches!(self, Value::Text(_)).then(|| self.text())
    }

    fn integer(&self) -> i64 {
        self.int()
    }
}

/// Writes the rows of one result.
pub(crate) struct Encoder<'a> {
    pub(crate) types: &'a [Type],
    pub(crate) format: &'a RowFormat,
    pub(crate) session: &'a Session,
}

impl Encoder<'_> {
    /// Encodes one row. Reserves memory for `out` after each value, because many columns can share one long value.
    pub(crate) fn write(
        &self,
        row: impl Iterator<Item = impl Cell>,
        out: &mut Vec<u8>,
        memory: &MemoryReservation,
    ) -> Result<()> {
        let reserve = |out: &Vec<u8>| match out.len() > memory.size() {
            true => memory.try_resize(out.capacity()),
            false => Ok(()),
        };
        let columns = row.zip(self.types).enumerate();
        let RowFormat::Postgres(formats) = self.format else {
            out.extend_from_slice(b",[");
            for (index, (cell, of)) in columns {
                out.extend((index > 0).then_some(b','));
                self.write_json_value(&cell, *of, out)?;
                reserve(out)?;
            }
            out.push(b']');
            return Ok(());
        };
        out.push(b'D');
        length_prefixed(out, 4, |out| {
            out.put_u16(self.types.len() as u16);
            for (index, (cell, of)) in columns {
                match (cell.is_null(), is_binary(formats, index)) {
                    (true, _) => out.put_i32(-1),
                    (false, true) => length_prefixed(out, 0, |out| {
                        Ok(values::to_binary(*of, &*cell.value(*of)?, self.session, out)?)
                    })?,
                    (false, false) => length_prefixed(out, 0, |out| self.write_text_value(&cell, *of, out))?,
                }
                reserve(out)?;
            }
            Ok(())
        })
    }

    fn write_text_value(&self, cell: &impl Cell, of: Type, out: &mut Vec<u8>) -> Result<()> {
        match cell.as_text() {
            Some(text) if of != Type::Char => out.extend_from_slice(text.as_bytes()),
            _ if of.is_integer() => write!(out, "{}", cell.integer())?,
            _ => out.extend_from_slice(values::to_text(of, &*cell.value(of)?, self.session)?.as_bytes()),
        }
        Ok(())
    }

    /// Writes finite numbers and booleans as native JSON values, and other types as strings.
    fn write_json_value(&self, cell: &impl Cell, of: Type, out: &mut Vec<u8>) -> Result<()> {
        let text = match cell.value(of)?.into_owned() {
            Value::Null => return Ok(write!(out, "null")?),
            Value::Bool(truth) => return Ok(write!(out, "{truth}")?),
            Value::Text(text) if of != Type::Char => text,
            value if matches!(of, Type::Timestamp | Type::TimestampTz) => {
                pad_fraction(values::to_iso(of, &value, self.session))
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

/// Pads fractional seconds to three or six digits, as the HTTP API returns them.
fn pad_fraction(mut timestamp: String) -> String {
    if let Some(point) = timestamp.find('.') {
        let digits = timestamp[point + 1..].bytes().take_while(u8::is_ascii_digit).count();
        timestamp.insert_str(point + 1 + digits, &"0".repeat(digits.next_multiple_of(3) - digits));
    }
    timestamp
}

/// Prefixes the output of `write` with its length plus `extra`, as a 32-bit integer.
fn length_prefixed(out: &mut Vec<u8>, extra: usize, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let at = out.len();
    out.put_i32(0);
    write(out)?;
    let length =
        i32::try_from(out.len() - at - 4 + extra).map_err(|_| Fault::TooLarge.because("a row exceeds 2 GiB"))?;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}
