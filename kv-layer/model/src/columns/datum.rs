//! Reads a JSON value as a value of its column's type. Decimals and strings are never rounded or cut to fit.

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bigdecimal::{BigDecimal, ToPrimitive, Zero};

use super::{ColumnType, Scalar, time};
use crate::json;

/// The limit of a decimal's length and exponent, which bounds the cost of arithmetic.
const MAX_DECIMAL_DIGITS: usize = 16_383;

/// A typed value.
#[derive(Debug, Clone, PartialEq)]
pub enum Datum<'a> {
    /// `null`.
    Null,
    /// A `boolean`.
    Bool(bool),
    /// An integer of any width.
    Int(i64),
    /// A float, or a `numeric` that is NaN or infinite.
    Float(f64),
    /// A finite `numeric`. Its scale is the column's, or else the written one, and never negative.
    Decimal(BigDecimal),
    /// A string as it is stored: `char(n)` is not padded.
    Text(Cow<'a, str>),
    /// A `bytea`.
    Bytes(Vec<u8>),
    /// A `uuid`.
    Uuid([u8; 16]),
    /// Days since 1970. `i32::MIN` and `i32::MAX` are the infinities.
    Date(i32),
    /// Microseconds since midnight, up to 24:00.
    Time(i64),
    /// Microseconds since 1970 in UTC. `i64::MIN` and `i64::MAX` are the infinities.
    Timestamp(i64),
    /// An `interval`.
    Interval { months: i32, days: i32, micros: i64 },
    /// The text of a JSON value.
    Json(&'a str),
    /// The elements of an array.
    Array(Vec<Datum<'a>>),
}

impl ColumnType {
    /// Reads one valid JSON value that has no white space around it. Returns `None` if it does not fit the type.
    #[inline]
    pub fn read(self, json: &str) -> Option<Datum<'_>> {
        if !self.is_array || json == "null" {
            return self.scalar.read(json);
        }
        let elements = json::elements(json)?.into_iter().map(|it| self.scalar.read(it));
        elements.collect::<Option<_>>().map(Datum::Array)
    }
}

impl Scalar {
    /// Like [`ColumnType::read`]. A text column accepts numbers and booleans, so that a column can widen to it.
    pub fn read(self, json: &str) -> Option<Datum<'_>> {
        let ticks = |digits: Option<u8>| time::micros_of_ticks(json.parse().ok()?, digits.unwrap_or(3));
        match (json.as_bytes().first()?, self) {
            (b'n', _) => Some(Datum::Null),
            (_, Scalar::Json | Scalar::Jsonb) => Some(Datum::Json(json)),
            (b'"', _) => self.read_string(json::string_lossy(json)?),
            (b'[' | b'{', _) | (_, Scalar::Bytea | Scalar::Uuid) => None,
            (_, Scalar::Date) => time::checked_date(json.parse().ok()?).map(Datum::Date),
            (_, Scalar::Time(digits)) => time::checked_time(ticks(digits)?).map(Datum::Time),
            (_, Scalar::Timestamp(digits) | Scalar::TimestampTz(digits)) => {
                time::checked_timestamp(ticks(digits)?).map(Datum::Timestamp)
            }
            (_, Scalar::Interval) => json.parse().ok().map(|micros| Datum::Interval {
                months: 0,
                days: 0,
                micros,
            }),
            _ => self.read_string(json.into()),
        }
    }

    /// Reads unquoted text, such as a literal, a CSV cell or a part of a key.
    pub fn read_text(self, text: &str) -> Option<Datum<'_>> {
        match self {
            Scalar::Json | Scalar::Jsonb => json::is_value(text.as_bytes()).then(|| Datum::Json(text.trim())),
            _ => self.read_string(text.into()),
        }
    }

    fn read_string(self, text: Cow<'_, str>) -> Option<Datum<'_>> {
        Some(match self {
            Scalar::Boolean => Datum::Bool(parse_bool(&text)?),
            Scalar::SmallInt => Datum::Int(i16::try_from(parse_integer(&text)?).ok()?.into()),
            Scalar::Integer => Datum::Int(i32::try_from(parse_integer(&text)?).ok()?.into()),
            Scalar::BigInt => Datum::Int(parse_integer(&text)?),
            Scalar::Real => checked_float(text.parse::<f32>().ok()?.into(), &text)?,
            Scalar::Double => checked_float(text.parse().ok()?, &text)?,
            Scalar::Numeric(size) => parse_numeric(&text, size)?,
            Scalar::Varchar(Some(length)) | Scalar::Char(length) if is_longer(&text, length as usize) => return None,
            Scalar::Text | Scalar::Varchar(_) | Scalar::Char(_) | Scalar::Opaque(_) => Datum::Text(text),
            Scalar::Bytea => Datum::Bytes(match text.strip_prefix("\\x") {
                Some(digits) => hex::decode(digits).ok()?,
                None => BASE64_STANDARD.decode(&*text).ok()?,
            }),
            Scalar::Uuid => Datum::Uuid(hex::decode(text.replace('-', "")).ok()?.try_into().ok()?),
            Scalar::Date => Datum::Date(time::parse_date(&text)?),
            Scalar::Time(_) => Datum::Time(time::parse_time(&text)?),
            Scalar::Timestamp(_) | Scalar::TimestampTz(_) => Datum::Timestamp(time::parse_timestamp(&text)?),
            Scalar::Interval => time::parse_interval(&text)?,
            Scalar::Json | Scalar::Jsonb => unreachable!("the callers read JSON themselves"),
        })
    }
}

/// Parses a finite decimal, which may have an exponent. The result's scale is not negative.
pub fn parse_decimal(text: &str) -> Option<BigDecimal> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let mut mantissa = unsigned.bytes().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    if text.len() > MAX_DECIMAL_DIGITS || !mantissa.all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return None;
    }
    let decimal: BigDecimal = text.parse().ok()?;
    match decimal.fractional_digit_count() {
        scale if scale.unsigned_abs() > MAX_DECIMAL_DIGITS as u64 => None,
        ..0 => Some(decimal.with_scale(0)),
        _ => Some(decimal),
    }
}

fn parse_numeric(text: &str, size: Option<(u32, u32)>) -> Option<Datum<'static>> {
    let Some(decimal) = parse_decimal(text) else {
        let is_allowed = |float: &f64| float.is_nan() || (float.is_infinite() && size.is_none());
        return checked_float(text.parse().ok().filter(is_allowed)?, text);
    };
    let Some((precision, scale)) = size else {
        return Some(Datum::Decimal(decimal));
    };
    let scaled = decimal.with_scale(scale.into());
    (scaled == decimal && (scaled.is_zero() || scaled.digits() <= precision.into())).then_some(Datum::Decimal(scaled))
}

fn parse_integer(text: &str) -> Option<i64> {
    let from_decimal = || parse_decimal(text).filter(BigDecimal::is_integer)?.to_i64();
    text.parse().ok().or_else(from_decimal)
}

/// Rejects an infinity that results from overflow.
fn checked_float(float: f64, text: &str) -> Option<Datum<'static>> {
    (float.is_finite() || !text.bytes().any(|byte| byte.is_ascii_digit())).then_some(Datum::Float(float))
}

fn parse_bool(text: &str) -> Option<bool> {
    let is_any = |names: [&str; 3]| names.iter().any(|name| text.eq_ignore_ascii_case(name));
    let is_true = is_any(["true", "t", "1"]);
    (is_true || is_any(["false", "f", "0"])).then_some(is_true)
}

fn is_longer(text: &str, characters: usize) -> bool {
    text.len() > characters && text.chars().count() > characters
}
