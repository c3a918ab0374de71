//! Rows as clients get them: as JSON, or as PostgreSQL's messages with values as text or binary.

use std::io::Write;
use std::sync::Arc;

use bytes::BufMut;
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    IntervalUnit, Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};
use datafusion::arrow::temporal_conversions::{as_datetime, as_datetime_with_timezone, as_time};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};

use crate::types::Type;
use crate::{Fault, Result, json};

/// Days from 1970 to 2000, where PostgreSQL begins to count.
pub(crate) const EPOCH_DAYS: i64 = 10_957;
pub(crate) const EPOCH_MICROS: i64 = EPOCH_DAYS * 86_400 * 1_000_000;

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

/// A batch whose rows are about to be written.
pub(crate) struct Encoder {
    columns: Vec<Values>,
}

/// A column, in the one layout that its type is written from.
struct Values {
    of: Type,
    array: ArrayRef,
    zone: Tz,
}

impl Encoder {
    pub(crate) fn new(batch: &RecordBatch, types: &[Type], zone: Tz) -> Result<Self> {
        let values = |(array, of): (&ArrayRef, &Type)| {
            let array = laid_out(array, *of)?;
            Ok(Values { of: *of, array, zone })
        };
        let columns = batch.columns().iter().zip(types).map(values).collect::<Result<_>>()?;
        Ok(Encoder { columns })
    }

    pub(crate) fn write(&self, row: usize, form: &RowFormat, out: &mut Vec<u8>) -> Result<()> {
        let written = match form {
            RowFormat::Json => self.json(row, out),
            RowFormat::Postgres(formats) => self.message(row, formats, out),
        };
        written
            .ok_or_else(|| Fault::Data.because("cannot encode the row: a time value or the row size is out of range"))
    }

    fn json(&self, row: usize, out: &mut Vec<u8>) -> Option<()> {
        out.extend_from_slice(b",[");
        for (place, values) in self.columns.iter().enumerate() {
            if place > 0 {
                out.push(b',');
            }
            values.json(row, out)?;
        }
        out.push(b']');
        Some(())
    }

    fn message(&self, row: usize, formats: &[bool], out: &mut Vec<u8>) -> Option<()> {
        out.push(b'D');
        sized(out, 4, |out| {
            out.put_u16(self.columns.len() as u16);
            for (place, values) in self.columns.iter().enumerate() {
                match (values.array.is_null(row), is_binary(formats, place)) {
                    (true, _) => out.put_i32(-1),
                    (false, true) => sized(out, 0, |out| values.binary(row, out))?,
                    (false, false) => sized(out, 0, |out| values.text(row, out))?,
                }
            }
            Some(())
        })
    }
}

/// Writes something behind its length, which counts so many bytes more.
fn sized(out: &mut Vec<u8>, more: usize, write: impl FnOnce(&mut Vec<u8>) -> Option<()>) -> Option<()> {
    let at = out.len();
    out.put_i32(0);
    write(out)?;
    let length = i32::try_from(out.len() - at - 4 + more).ok()?;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Some(())
}

fn laid_out(array: &ArrayRef, of: Type) -> Result<ArrayRef> {
    if array.data_type().is_nested() {
        let formatter = ArrayFormatter::try_new(array, &FormatOptions::default())?;
        let texts = (0..array.len()).map(|row| array.is_valid(row).then(|| formatter.value(row).try_to_string()));
        return Ok(Arc::new(
            texts.map(Option::transpose).collect::<Result<StringArray, _>>()?,
        ));
    }
    let layout = match of {
        Type::Bool => DataType::Boolean,
        Type::Bytes => DataType::Binary,
        Type::Int2 | Type::Int4 | Type::Int8 => DataType::Int64,
        Type::Float4 => DataType::Float32,
        Type::Float8 => DataType::Float64,
        Type::Numeric | Type::Text => DataType::Utf8,
        Type::Date => DataType::Date32,
        Type::Time => DataType::Time64(TimeUnit::Microsecond),
        Type::Timestamp | Type::TimestampTz => DataType::Timestamp(TimeUnit::Microsecond, None),
        Type::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
    };
    let strictly = CastOptions {
        safe: false,
        ..CastOptions::default()
    };
    Ok(cast_with_options(array, &layout, &strictly)?)
}

impl Values {
    fn json(&self, row: usize, out: &mut Vec<u8>) -> Option<()> {
        if self.array.is_null(row) {
            return write!(out, "null").ok();
        }
        match self.of {
            Type::Bool => write!(out, "{}", self.array.as_boolean().value(row)).ok(),
            Type::Int2 | Type::Int4 | Type::Int8 | Type::Numeric => self.text(row, out),
            Type::Float4 | Type::Float8 if self.float(row).is_finite() => self.text(row, out),
            Type::Text => serde_json::to_writer(out, self.array.as_string::<i32>().value(row)).ok(),
            Type::Timestamp => write!(out, "\"{}\"", self.time(row, "%Y-%m-%dT%H:%M:%S%.f")?).ok(),
            Type::TimestampTz => write!(out, "\"{}\"", self.time(row, "%Y-%m-%dT%H:%M:%S%.f%:z")?).ok(),
            _ => {
                let mut text = Vec::new();
                self.text(row, &mut text)?;
                serde_json::to_writer(out, &String::from_utf8_lossy(&text)).ok()
            }
        }
    }

    fn text(&self, row: usize, out: &mut Vec<u8>) -> Option<()> {
        let array = &self.array;
        let written = match self.of {
            Type::Bool => out.write_all(if array.as_boolean().value(row) { b"t" } else { b"f" }),
            Type::Bytes => write!(out, "{}", json::hex(array.as_binary::<i32>().value(row))),
            Type::Int2 | Type::Int4 | Type::Int8 => write!(out, "{}", array.as_primitive::<Int64Type>().value(row)),
            Type::Float4 | Type::Float8 => match self.float(row) {
                f64::INFINITY => write!(out, "Infinity"),
                f64::NEG_INFINITY => write!(out, "-Infinity"),
                number if self.of == Type::Float4 => write!(out, "{}", number as f32),
                number if number == 0.0 || (1e-5..1e15).contains(&number.abs()) => write!(out, "{number}"),
                number => write!(out, "{number:e}"),
            },
            Type::Numeric | Type::Text => out.write_all(array.as_string::<i32>().value(row).as_bytes()),
            Type::Date => {
                let days = array.as_primitive::<Date32Type>().value(row);
                write!(out, "{}", as_datetime::<Date32Type>(days.into())?.date())
            }
            Type::Time => {
                let micros = array.as_primitive::<Time64MicrosecondType>().value(row);
                write!(out, "{}", as_time::<Time64MicrosecondType>(micros)?)
            }
            Type::Timestamp => write!(out, "{}", self.time(row, "%Y-%m-%d %H:%M:%S%.f")?),
            Type::TimestampTz => {
                let time = self.time(row, "%Y-%m-%d %H:%M:%S%.f%:z")?;
                write!(out, "{}", time.strip_suffix(":00").unwrap_or(&time))
            }
            Type::Interval => write!(
                out,
                "{}",
                interval(array.as_primitive::<IntervalMonthDayNanoType>().value(row))
            ),
        };
        written.ok()
    }

    fn binary(&self, row: usize, out: &mut Vec<u8>) -> Option<()> {
        let array = &self.array;
        let whole = || array.as_primitive::<Int64Type>().value(row);
        match self.of {
            Type::Bool => out.push(array.as_boolean().value(row).into()),
            Type::Bytes => out.extend_from_slice(array.as_binary::<i32>().value(row)),
            Type::Int2 => out.put_i16(whole().try_into().ok()?),
            Type::Int4 => out.put_i32(whole().try_into().ok()?),
            Type::Int8 => out.put_i64(whole()),
            Type::Float4 => out.put_f32(self.float(row) as f32),
            Type::Float8 => out.put_f64(self.float(row)),
            Type::Numeric => numeric(array.as_string::<i32>().value(row), out)?,
            Type::Text => self.text(row, out)?,
            Type::Date => out.put_i32(
                array
                    .as_primitive::<Date32Type>()
                    .value(row)
                    .checked_sub(EPOCH_DAYS as i32)?,
            ),
            Type::Time => out.put_i64(array.as_primitive::<Time64MicrosecondType>().value(row)),
            Type::Timestamp | Type::TimestampTz => out.put_i64(self.micros(row).checked_sub(EPOCH_MICROS)?),
            Type::Interval => {
                let interval = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
                out.put_i64(interval.nanoseconds / 1_000);
                out.put_i32(interval.days);
                out.put_i32(interval.months);
            }
        }
        Some(())
    }

    fn float(&self, row: usize) -> f64 {
        match self.of {
            Type::Float4 => self.array.as_primitive::<Float32Type>().value(row).into(),
            _ => self.array.as_primitive::<Float64Type>().value(row),
        }
    }

    fn micros(&self, row: usize) -> i64 {
        self.array.as_primitive::<TimestampMicrosecondType>().value(row)
    }

    fn time(&self, row: usize, format: &str) -> Option<String> {
        let micros = self.micros(row);
        Some(match self.of {
            Type::Timestamp => as_datetime::<TimestampMicrosecondType>(micros)?
                .format(format)
                .to_string(),
            _ => {
                let time = as_datetime_with_timezone::<TimestampMicrosecondType>(micros, self.zone)?;
                time.format(format).to_string()
            }
        })
    }
}

fn interval(interval: IntervalMonthDayNano) -> String {
    let parts = [(interval.months, "mons"), (interval.days, "days")].into_iter();
    let parts = parts.filter(|(count, _)| *count != 0);
    let mut parts: Vec<_> = parts.map(|(count, unit)| format!("{count} {unit}")).collect();
    let micros = interval.nanoseconds.unsigned_abs() / 1_000;
    let (seconds, sign) = (micros / 1_000_000, if interval.nanoseconds < 0 { "-" } else { "" });
    let fraction = format!(".{:06}", micros % 1_000_000);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
    if micros > 0 || parts.is_empty() {
        parts.push(format!("{sign}{hours:02}:{minutes:02}:{:02}{fraction}", seconds % 60));
    }
    parts.join(" ")
}

/// A decimal number in groups of four digits, with the place of the first one.
fn numeric(text: &str, out: &mut Vec<u8>) -> Option<()> {
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let (before, behind) = (whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let digits = format!("{whole:0>before$}{fraction:0<behind$}");
    let groups = (0..digits.len())
        .step_by(4)
        .map(|at| digits.get(at..at + 4)?.parse().ok());
    let groups: Vec<u16> = groups.collect::<Option<_>>()?;
    let first = groups.iter().position(|group| *group != 0).unwrap_or(0);
    let end = groups.iter().rposition(|group| *group != 0).map_or(0, |last| last + 1);
    out.put_u16((end - first) as u16);
    out.put_i16((before / 4) as i16 - 1 - first as i16);
    out.put_u16(if text.starts_with('-') { 0x4000 } else { 0 });
    out.put_u16(fraction.len() as u16);
    groups[first..end].iter().for_each(|group| out.put_u16(*group));
    Some(())
}
