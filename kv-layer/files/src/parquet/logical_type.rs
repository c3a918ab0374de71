//! The logical types of Parquet columns, and their conversion to JSON.

use std::ops::Range;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use model::columns::Scalar;
use model::json::EXACT;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::schema::types::Type;

use super::column_reader::RawValue;
use crate::json::{self, push_text};

const DAY_SECONDS: i128 = 86_400;
const NANOS_PER_SECOND: i128 = 1_000_000_000;
/// The Julian day of 1970-01-01.
const JULIAN_1970: i128 = 2_440_588;
/// Limits on a decimal's scale and size.
const MAX_DECIMAL_SCALE: usize = 100;
const MAX_DECIMAL_BYTES: usize = 64;

/// The logical type of a column, as far as it affects the JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueType {
    /// Numbers and booleans.
    Plain,
    /// Floats whose integral values are written without `.0`.
    TrimmedFloat,
    Unsigned,
    Float16,
    Decimal {
        scale: usize,
    },
    Date,
    /// A time of day.
    Time {
        per_second: i128,
    },
    Timestamp {
        per_second: i128,
        is_utc: bool,
    },
    /// A timestamp that is written as milliseconds since the Unix epoch.
    Milliseconds {
        per_second: i128,
    },
    Interval,
    Uuid,
    Text,
    Json,
    Binary,
}

impl ValueType {
    /// Falls back to the converted type, because older writers set no logical type.
    pub(super) fn of(column: &Type) -> Self {
        use ConvertedType as Old;
        let per_second = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 1_000,
            TimeUnit::MICROS => 1_000_000,
            TimeUnit::NANOS => NANOS_PER_SECOND,
        };
        let moment = |per_second, is_utc| ValueType::Timestamp { per_second, is_utc };
        let time = |per_second| ValueType::Time { per_second };
        let info = column.get_basic_info();
        match (
            info.logical_type_ref(),
            info.converted_type(),
            column.get_physical_type(),
        ) {
            (Some(LogicalType::Timestamp(it)), ..) => moment(per_second(&it.unit), it.is_adjusted_to_u_t_c),
            (Some(LogicalType::Time(it)), ..) => time(per_second(&it.unit)),
            (Some(LogicalType::Uuid), ..) => ValueType::Uuid,
            (Some(LogicalType::Float16), ..) => ValueType::Float16,
            (_, Old::TIMESTAMP_MILLIS, _) => moment(1_000, true),
            (_, Old::TIMESTAMP_MICROS, _) => moment(1_000_000, true),
            (_, Old::TIME_MILLIS, _) => time(1_000),
            (_, Old::TIME_MICROS, _) => time(1_000_000),
            (_, Old::DATE, _) => ValueType::Date,
            (_, Old::DECIMAL, _) => ValueType::Decimal {
                scale: column.get_scale().try_into().unwrap_or(0),
            },
            (_, Old::UINT_8 | Old::UINT_16 | Old::UINT_32 | Old::UINT_64, _) => ValueType::Unsigned,
            (_, Old::UTF8 | Old::ENUM, _) => ValueType::Text,
            (_, Old::JSON, _) => ValueType::Json,
            (_, Old::INTERVAL, _) => ValueType::Interval,
            (.., Physical::INT96) => moment(NANOS_PER_SECOND, true),
            (.., Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY) => ValueType::Binary,
            _ => ValueType::Plain,
        }
    }

    /// The type to declare for the JSON of a column. A column of the null type has none.
    pub(super) fn scalar_of(column: &Type) -> Option<Scalar> {
        use ConvertedType as Old;
        let (info, digits) = (column.get_basic_info(), |per_second: i128| {
            Some(per_second.ilog10() as u8)
        });
        Some(
            match (ValueType::of(column), info.converted_type(), column.get_physical_type()) {
                _ if matches!(info.logical_type_ref(), Some(LogicalType::Unknown)) => return None,
                (ValueType::Decimal { scale }, ..) => {
                    Scalar::Numeric(Some((column.get_precision().try_into().ok()?, scale as u32)))
                }
                (ValueType::Date, ..) => Scalar::Date,
                (ValueType::Time { per_second }, ..) => Scalar::Time(digits(per_second)),
                (ValueType::Timestamp { per_second, is_utc }, ..) if is_utc => Scalar::TimestampTz(digits(per_second)),
                (ValueType::Timestamp { per_second, .. }, ..) => Scalar::Timestamp(digits(per_second)),
                (ValueType::Uuid, ..) => Scalar::Uuid,
                (ValueType::Text, ..) => Scalar::Text,
                (ValueType::Json | ValueType::Interval, ..) => Scalar::Jsonb,
                (ValueType::Binary, ..) => Scalar::Bytea,
                (ValueType::Float16, ..) | (.., Physical::FLOAT) => Scalar::Real,
                (.., Physical::DOUBLE) => Scalar::Double,
                (.., Physical::BOOLEAN) => Scalar::Boolean,
                (_, Old::INT_8 | Old::UINT_8 | Old::INT_16, _) => Scalar::SmallInt,
                (_, Old::UINT_64, _) => Scalar::Numeric(Some((20, 0))),
                (_, Old::UINT_32, _) | (.., Physical::INT64) => Scalar::BigInt,
                _ => Scalar::Integer,
            },
        )
    }

    /// Writes a value as JSON. The error describes why the value is invalid.
    pub(super) fn write(self, value: RawValue<'_>, out: &mut Vec<u8>) -> Result<(), &'static str> {
        let mut put = |text: String| out.extend_from_slice(text.as_bytes());
        match (self, value) {
            (_, RawValue::Bool(bool)) => put(bool.to_string()),
            (ValueType::TrimmedFloat, RawValue::Double(float))
                if float.fract() == 0.0 && float.abs() <= EXACT as f64 =>
            {
                put(float.to_string())
            }
            (_, RawValue::Double(float)) => put(float_to_json(float)),
            (_, RawValue::Float(float)) => put(float_to_json(float)),
            (ValueType::Unsigned, RawValue::Int32(int)) => put(int.cast_unsigned().to_string()),
            (ValueType::Unsigned, RawValue::Int64(int)) => put(int.cast_unsigned().to_string()),
            (_, RawValue::Int32(int)) => put(self.int_to_json(int.into())?),
            (_, RawValue::Int64(int)) => put(self.int_to_json(int.into())?),
            (_, RawValue::Int96(int)) => {
                let part = |index: usize| i128::from(int.data()[index]);
                put(self.int_to_json(
                    (part(2) - JULIAN_1970) * DAY_SECONDS * NANOS_PER_SECOND + (part(1) << 32 | part(0)),
                )?);
            }
            (ValueType::Text, RawValue::Bytes(bytes)) => {
                push_text(
                    str::from_utf8(bytes).map_err(|_| "is not valid UTF-8: write the column as binary")?,
                    out,
                );
            }
            (ValueType::Json, RawValue::Bytes(bytes)) if json::is_value(bytes) => out.extend_from_slice(bytes),
            (ValueType::Json, RawValue::Bytes(_)) => return Err("is not valid JSON: write the column as text"),
            (_, RawValue::Bytes(bytes)) => put(self.bytes_to_json(bytes)?),
        }
        Ok(())
    }

    fn int_to_json(self, int: i128) -> Result<String, &'static str> {
        Ok(match self {
            ValueType::Decimal { scale } => format_decimal(&int.to_be_bytes(), scale)?,
            ValueType::Date => format!("\"{}\"", format_date(int)),
            ValueType::Time { per_second } => format!("\"{}\"", format_time_of_day(int, per_second)),
            ValueType::Timestamp { per_second, is_utc } => {
                let (day, zone) = (DAY_SECONDS * per_second, if is_utc { "Z" } else { "" });
                format!(
                    "\"{}T{}{zone}\"",
                    format_date(int.div_euclid(day)),
                    format_time_of_day(int.rem_euclid(day), per_second)
                )
            }
            ValueType::Milliseconds { per_second } => (int * 1000 / per_second).to_string(),
            _ => int.to_string(),
        })
    }

    fn bytes_to_json(self, bytes: &[u8]) -> Result<String, &'static str> {
        Ok(match (self, bytes, bytes.as_chunks::<4>()) {
            (ValueType::Decimal { scale }, ..) => format_decimal(bytes, scale)?,
            (ValueType::Float16, [low, high], _) => float_to_json(f16_to_f32(u16::from_le_bytes([*low, *high]))),
            (ValueType::Interval, _, ([months, days, ms], [])) => {
                let [months, days, ms] = [months, days, ms].map(|part| u32::from_le_bytes(*part));
                format!("{{\"months\":{months},\"days\":{days},\"milliseconds\":{ms}}}")
            }
            (ValueType::Uuid, _, ([_, _, _, _], [])) => {
                let parts = [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&bytes[part]));
                format!("\"{}\"", parts.join("-"))
            }
            _ => format!("\"{}\"", BASE64_STANDARD.encode(bytes)),
        })
    }
}

/// The digits after the point in the JSON of a number or time.
pub(super) fn fraction_of(json: &[u8]) -> Option<Range<usize>> {
    let start = json.iter().position(|byte| *byte == b'.')? + 1;
    Some(start..start + json[start..].iter().take_while(|it| it.is_ascii_digit()).count())
}

/// Removes or adds trailing zeros, so that the number or time at `start` has as few digits as `min_digits` allows.
pub(super) fn trim_fraction(out: &mut Vec<u8>, start: usize, min_digits: Option<u8>) {
    let Some(min_digits) = min_digits else { return };
    let Some(fraction) = fraction_of(&out[start..]) else {
        return;
    };
    let (first, end) = (start + fraction.start, start + fraction.end);
    let kept = out[first..end]
        .iter()
        .rposition(|it| *it != b'0')
        .map_or(0, |at| at + 1);
    let zeros = usize::from(min_digits).saturating_sub(kept);
    let from = if kept + zeros == 0 { first - 1 } else { first + kept };
    out.splice(from..end, std::iter::repeat_n(b'0', zeros));
}

/// JSON has only finite numbers, so the others become strings.
fn float_to_json(float: impl Into<f64> + std::fmt::Debug + Copy) -> String {
    match float.into() {
        f64::INFINITY => "\"Infinity\"".to_owned(),
        f64::NEG_INFINITY => "\"-Infinity\"".to_owned(),
        wide if wide.is_nan() => "\"NaN\"".to_owned(),
        _ => format!("{float:?}"),
    }
}

/// Decodes a half-precision float: a sign bit, 5 exponent bits and 10 fraction bits.
fn f16_to_f32(bits: u16) -> f32 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 0x1f), f32::from(bits & 0x3ff));
    let size = match exponent {
        0 => fraction * 2f32.powi(-24),
        0x1f if fraction == 0.0 => f32::INFINITY,
        0x1f => f32::NAN,
        _ => (1024.0 + fraction) * 2f32.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}

/// Formats a big-endian two's complement integer exactly, with `scale` digits after the decimal point.
fn format_decimal(bytes: &[u8], scale: usize) -> Result<String, &'static str> {
    if bytes.len() > MAX_DECIMAL_BYTES || scale > MAX_DECIMAL_SCALE {
        return Err("is a decimal with too many digits: write the column as text");
    }
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    // Least significant digit first. A negative number's magnitude is its inverted bits plus one.
    let mut digits = vec![0u8; scale + 1];
    let steps = bytes
        .iter()
        .map(|byte| (256, u32::from(if is_negative { !byte } else { *byte })));
    for (factor, mut carry) in steps.chain([(1, u32::from(is_negative))]) {
        for digit in &mut digits {
            carry += u32::from(*digit) * factor;
            (*digit, carry) = ((carry % 10) as u8, carry / 10);
        }
        while carry > 0 {
            digits.push((carry % 10) as u8);
            carry /= 10;
        }
    }
    let mut text: String = digits.iter().rev().map(|digit| char::from(b'0' + digit)).collect();
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    Ok(if is_negative { format!("-{text}") } else { text })
}

/// Formats the date `days` after 1970-01-01. Supports any year by using the calendar's 400-year cycle.
fn format_date(days: i128) -> String {
    const CYCLE_DAYS: i128 = 146_097;
    let within = jiff::SignedDuration::from_hours(24 * days.rem_euclid(CYCLE_DAYS) as i64);
    let date = jiff::civil::date(1970, 1, 1).saturating_add(within);
    let year = i128::from(date.year()) + 400 * days.div_euclid(CYCLE_DAYS);
    format!("{year:04}-{:02}-{:02}", date.month(), date.day())
}

/// Formats a time of day with a fixed width, so that times sort correctly as strings.
fn format_time_of_day(time: i128, per_second: i128) -> String {
    let (seconds, fraction, digits) = (time / per_second, time % per_second, per_second.ilog10() as usize);
    format!(
        "{:02}:{:02}:{:02}.{fraction:0digits$}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn formats_timestamps_before_1970_and_far_in_future() {
        let moment = |int| {
            ValueType::Timestamp {
                per_second: 1000,
                is_utc: true,
            }
            .int_to_json(int)
            .unwrap()
        };
        assert_eq!(moment(-1), "\"1969-12-31T23:59:59.999Z\"");
        assert_eq!(moment(1_709_210_096_007), "\"2024-02-29T12:34:56.007Z\"");
        assert_eq!(moment(253_402_300_799_000), "\"9999-12-31T23:59:59.000Z\"");
        assert_eq!(format_date(-719_162), "0001-01-01");
        assert_eq!([0x3c00, 0xc100, 0x7c00].map(f16_to_f32), [1.0, -2.5, f32::INFINITY]);
    }

    proptest! {
        #[test]
        fn decimals_keep_full_precision(int in any::<i128>(), less in 0u32..128) {
            let int = int >> less;
            prop_assert_eq!(format_decimal(&int.to_be_bytes(), 0).unwrap(), int.to_string());
            let (sign, size) = (if int < 0 { "-" } else { "" }, int.unsigned_abs());
            prop_assert_eq!(format_decimal(&int.to_be_bytes(), 3).unwrap(), format!("{sign}{}.{:03}", size / 1000, size % 1000));
        }
    }
}
