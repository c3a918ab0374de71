//! How the values of a declared type compare.
//!
//! Saved indexes contain these keys. If a key changes, so must the name of its collation.

use std::fmt;

use crate::columns::{Datum, Scalar};
use crate::condition::parse_value;
use crate::{Found, Number, json};

const MICROS_PER_DAY: i64 = 86_400_000_000;
const MICROSECOND_DIGITS: u8 = 6;
/// Makes every exponent of a decimal a positive number of five digits.
const EXPONENT_BIAS: usize = 50_000;

/// Maps a JSON value to a key that is equal for equal values and sorts as they do. Widths and precisions are ignored, so widening a
/// column keeps its indexes. Times hold the fractional digits that an integer counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Collation {
    Boolean,
    Number,
    Float,
    Decimal,
    Uuid,
    Date,
    Time(u8),
    Timestamp(u8),
    Interval,
}

impl Collation {
    /// `None` for the types that compare as they are stored.
    pub(super) fn of(scalar: Scalar) -> Option<Self> {
        Some(match scalar {
            Scalar::Boolean => Collation::Boolean,
            Scalar::SmallInt | Scalar::Integer | Scalar::BigInt => Collation::Number,
            Scalar::Real | Scalar::Double => Collation::Float,
            Scalar::Numeric(_) => Collation::Decimal,
            Scalar::Uuid => Collation::Uuid,
            Scalar::Date => Collation::Date,
            Scalar::Time(digits) => Collation::Time(digits.unwrap_or(3)),
            Scalar::Timestamp(digits) | Scalar::TimestampTz(digits) => Collation::Timestamp(digits.unwrap_or(3)),
            Scalar::Interval => Collation::Interval,
            _ => return None,
        })
    }

    /// The key of a field that was picked with this collation. `None` if the value or one of its elements does not fit.
    #[inline]
    pub(crate) fn key(self, picked: &Found<'_>) -> Option<Found<'static>> {
        match picked {
            Found::Text(json) => self.key_of_json(json),
            Found::List(elements) => elements
                .iter()
                .map(|it| self.key(it))
                .collect::<Option<_>>()
                .map(Found::List),
            _ => Some(Found::Null),
        }
    }

    /// Like [`Collation::key`], but also orders the values that do not fit. They sort after all keys, the empty string first.
    pub(crate) fn sort_key(self, picked: &Found<'_>) -> Found<'static> {
        self.key(picked).unwrap_or_else(|| match stored_value(picked) {
            Found::Text(text) => Found::Text(format!("~{text}").into()),
            scalar @ (Found::Bool(_) | Found::Number(_)) => {
                let encoded = crate::encode::entries(&scalar).concat();
                Found::Text([0x7f].into_iter().chain(encoded).map(char::from).collect())
            }
            other => other.into_sorted(),
        })
    }

    pub(super) fn key_of_json(self, json: &str) -> Option<Found<'static>> {
        let is_string = json.starts_with('"');
        let scalar = match self {
            Collation::Number if !is_string => return Number::parse(json).map(Found::Number),
            Collation::Number => match Number::parse(&json::string_lossy(json)?) {
                Some(number) => return Some(Found::Number(number)),
                None => Scalar::Double,
            },
            Collation::Float => Scalar::Double,
            Collation::Decimal => match PlainDecimal::of_json(json) {
                Some(decimal) => return Some(decimal.key()),
                None => Scalar::Numeric(None),
            },
            Collation::Boolean => Scalar::Boolean,
            Collation::Uuid => Scalar::Uuid,
            // A date can be compared with a timestamp.
            Collation::Date if is_string => Scalar::Timestamp(None),
            Collation::Date => Scalar::Date,
            Collation::Time(digits) => Scalar::Time(Some(digits)),
            Collation::Timestamp(digits) => Scalar::Timestamp(Some(digits)),
            Collation::Interval => Scalar::Interval,
        };
        // An operand cannot tell 1.0 from 1, so neither may a key.
        if !is_string
            && !matches!(self, Collation::Float | Collation::Decimal)
            && json.contains(['.', 'e', 'E'])
            && let Some(number) = Number::parse(json)
        {
            return self.key_of_json(&number.as_integer()?.to_string());
        }
        if let Collation::Time(digits) | Collation::Timestamp(digits) = self
            && digits > MICROSECOND_DIGITS
        {
            return nanoseconds(scalar, digits, json).map(integer_key);
        }
        self.key_of_datum(scalar.read(json)?)
    }

    pub(super) fn key_of_datum(self, datum: Datum<'_>) -> Option<Found<'static>> {
        Some(match datum {
            Datum::Bool(bool) => Found::Bool(bool),
            Datum::Float(float) if self != Collation::Decimal => Found::Number(Number::sort_key_of(float)),
            Datum::Float(float) if float.is_nan() => Found::Text("r".into()),
            Datum::Float(float) => Found::Text(if float < 0.0 { "m" } else { "q" }.into()),
            Datum::Decimal(decimal) => PlainDecimal::split(&decimal.to_plain_string()).key(),
            Datum::Uuid(bytes) => {
                let mut text = format!("{:032x}", u128::from_be_bytes(bytes));
                [20, 16, 12, 8].into_iter().for_each(|at| text.insert(at, '-'));
                Found::Text(text.into())
            }
            Datum::Date(days) => Found::Number(i64::from(days).checked_mul(MICROS_PER_DAY)?.into()),
            Datum::Time(micros) | Datum::Timestamp(micros) => Found::Number(micros.into()),
            // As in PostgreSQL, a month counts as 30 days.
            Datum::Interval { months, days, micros } => integer_key(
                (i128::from(months) * 30 + i128::from(days)) * i128::from(MICROS_PER_DAY) + i128::from(micros),
            ),
            _ => return None,
        })
    }
}

impl fmt::Display for Collation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Collation::Boolean => "boolean",
            Collation::Number => "number",
            Collation::Float => "float",
            Collation::Decimal => "decimal",
            Collation::Uuid => "uuid",
            Collation::Date => "date",
            Collation::Time(digits) => return write!(f, "time({digits})"),
            Collation::Timestamp(digits) => return write!(f, "timestamp({digits})"),
            Collation::Interval => "interval",
        })
    }
}

/// Converts a field that was picked with a collation to its value without one. Arrays become `Other`.
pub(crate) fn stored_value<'f>(picked: &'f Found<'_>) -> Found<'f> {
    match picked {
        Found::Text(json) => parse_value(json),
        Found::Null => Found::Null,
        _ => Found::Other,
    }
}

/// Reads a time with the digits that a [`Datum`] lacks.
fn nanoseconds(scalar: Scalar, digits: u8, json: &str) -> Option<i128> {
    if let Ok(ticks) = json.parse::<i64>() {
        return Some(i128::from(ticks) * 10_i128.pow(9_u32.saturating_sub(digits.into())));
    }
    let text = json::string_lossy(json)?;
    let (seconds, rest) = text.split_once('.').unwrap_or((&text, ""));
    let (fraction, zone) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    scalar.read_text(&text)?;
    match scalar.read_text(&[seconds, zone].concat())? {
        Datum::Time(micros) | Datum::Timestamp(micros) => {
            Some(i128::from(micros) * 1_000 + format!("{fraction:0<9.9}").parse::<i128>().ok()?)
        }
        _ => None,
    }
}

fn integer_key(integer: i128) -> Found<'static> {
    PlainDecimal::split(&integer.to_string()).key()
}

/// The digits of a decimal without an exponent. Most decimals are written this way, and need no big integer.
pub(crate) struct PlainDecimal<'t> {
    is_negative: bool,
    whole: &'t str,
    fraction: &'t str,
}

impl<'t> PlainDecimal<'t> {
    /// Accepts a number, quoted or not, whose digits fit an `i128`.
    pub(crate) fn of_json(json: &'t str) -> Option<Self> {
        let decimal = Self::split(json.trim_matches('"'));
        let is_plain = json.len() <= json::DECIMAL_DIGITS
            && !decimal.whole.is_empty()
            && decimal.digits().all(|it| it.is_ascii_digit());
        is_plain.then_some(decimal)
    }

    fn split(text: &'t str) -> Self {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        PlainDecimal {
            is_negative: unsigned.len() < text.len(),
            whole,
            fraction,
        }
    }

    fn digits(&self) -> impl DoubleEndedIterator<Item = u8> {
        self.whole.bytes().chain(self.fraction.bytes())
    }

    /// The value times 10^scale, and the scale.
    pub(crate) fn scaled(&self) -> (i128, u32) {
        let magnitude = self.digits().fold(0, |sum, digit| sum * 10 + i128::from(digit - b'0'));
        (
            if self.is_negative { -magnitude } else { magnitude },
            self.fraction.len() as u32,
        )
    }

    /// ```text
    /// -Infinity  m
    /// negative   n, the nines' complement of the exponent and the digits, ~
    /// zero       o
    /// positive   p, the biased exponent (5 digits), the significant digits
    /// Infinity   q
    /// NaN        r
    /// ```
    fn key(&self) -> Found<'static> {
        let Some(leading_zeros) = self.digits().position(|digit| digit != b'0') else {
            return Found::Text("o".into());
        };
        let trailing_zeros = self.digits().rev().take_while(|digit| *digit == b'0').count();
        let length = self.whole.len() + self.fraction.len() - leading_zeros - trailing_zeros;
        let exponent = EXPONENT_BIAS + self.whole.len() - leading_zeros;
        let exponent = [10_000, 1_000, 100, 10, 1].map(|unit| b'0' + (exponent / unit % 10) as u8);
        let mut key = String::with_capacity(length + 7);
        key.push(if self.is_negative { 'n' } else { 'p' });
        for digit in exponent
            .into_iter()
            .chain(self.digits().skip(leading_zeros).take(length))
        {
            key.push(char::from(if self.is_negative { b'0' + b'9' - digit } else { digit }));
        }
        key.extend(self.is_negative.then_some('~'));
        Found::Text(key.into())
    }
}
