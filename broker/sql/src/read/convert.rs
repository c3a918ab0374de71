//! Converts JSON values to the types of their columns.
//!
//! Invariant: [`ColumnType::read`] defines what a declared value means. The shortcuts here give the same result without allocating.
//! The exception is `char(n)`, whose excess blanks are dropped as in PostgreSQL.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::ArrayRef;
use model::columns::{ColumnType, Datum, Scalar, parse_iso_date};
use model::instant;
use model::json::{EXACT, Number, Scanner};
use values::{Interval, Numeric, Objects, Session, Type, Value, Zone};

use super::{FieldType, Kind};
use crate::execute::arrays::{self, Builder, POWERS_OF_TEN};
use crate::json;

/// Limits a `jsonb` value, which grows if its numbers have exponents.
const MAX_JSONB_GROWTH: usize = 16;
const MIN_JSONB_LIMIT_BYTES: usize = 4 << 10;

pub(super) fn sql_type(of: ColumnType) -> Type {
    let scalar = match of.scalar {
        Scalar::Boolean => &Type::Bool,
        Scalar::SmallInt => &Type::Int2,
        Scalar::Integer => &Type::Int4,
        Scalar::BigInt => &Type::Int8,
        Scalar::Real => &Type::Float4,
        Scalar::Double => &Type::Float8,
        Scalar::Numeric(_) => &Type::Numeric,
        Scalar::Text | Scalar::Opaque(_) => &Type::Text,
        Scalar::Varchar(_) => &Type::Varchar,
        Scalar::Char(_) => &Type::Bpchar,
        Scalar::Bytea => &Type::Bytea,
        Scalar::Uuid => &Type::Uuid,
        Scalar::Date => &Type::Date,
        Scalar::Time(_) => &Type::Time,
        Scalar::Timestamp(_) => &Type::Timestamp,
        Scalar::TimestampTz(_) => &Type::TimestampTz,
        Scalar::Interval => &Type::Interval,
        Scalar::Json => &Type::Json,
        Scalar::Jsonb => &Type::Jsonb,
    };
    if of.is_array { Type::Array(scalar) } else { *scalar }
}

/// Why a column could not be built.
pub(super) enum Failure {
    /// The value at this position does not fit the type.
    Mismatch(usize),
    TooLarge,
}

/// Builds a column of at most `max_bytes`. Padding and exponents can make it far larger than its input.
pub(super) fn build_array<'j>(
    of: FieldType,
    values: impl ExactSizeIterator<Item = Scanner<'j>>,
    max_bytes: usize,
) -> Result<ArrayRef, Failure> {
    let (mut builder, mut buffer) = (Builder::new(sql_type(of.column_type()), values.len()), Vec::new());
    for (at, value) in values.enumerate() {
        if push_directly(&mut builder, of, value.clone(), &mut buffer).is_some() {
            continue;
        }
        let json = json_text(value);
        match of {
            FieldType::Declared(of) if padding_bytes(of, json) > max_bytes => return Err(Failure::TooLarge),
            FieldType::Declared(of) => builder.push(&read_value(of, json).ok_or(Failure::Mismatch(at))?),
            FieldType::Inferred(kind) => push_inferred(&mut builder, kind, json).ok_or(Failure::Mismatch(at))?,
        }
        if builder.size() > max_bytes {
            return Err(Failure::TooLarge);
        }
    }
    Ok(builder.finish())
}

/// What [`build_array`] makes of one value, or `None` if it fails.
pub(super) fn build_value(of: FieldType, value: Scanner<'_>, max_bytes: usize) -> Option<Value> {
    match of {
        FieldType::Declared(of) if !of.is_array && !matches!(of.scalar, Scalar::Char(_)) => {
            let json = json_text(value);
            let decimal = || {
                let Scalar::Numeric(size) = of.scalar else { return None };
                let (unscaled, scale) = rescale(Number::of(json.trim_matches('"').as_bytes())?.unscaled()?, size)?;
                Some(Numeric::new(unscaled, scale).into())
            };
            decimal().or_else(|| read_value(of, json))
        }
        _ => arrays::get(
            &build_array(of, [value].into_iter(), max_bytes).ok()?,
            sql_type(of.column_type()),
            0,
        )
        .ok(),
    }
}

/// The text of the value at which `scanner` stands.
pub(super) fn json_text(mut scanner: Scanner<'_>) -> &str {
    scanner.value().and_then(|it| str::from_utf8(it).ok()).unwrap_or("null")
}

/// Returns `None` if the value does not fit the type.
pub(crate) fn read_value(of: ColumnType, json: &str) -> Option<Value> {
    let scalar = if let Scalar::Char(_) = of.scalar {
        Scalar::Text
    } else {
        of.scalar
    };
    to_value(of.scalar, ColumnType { scalar, ..of }.read(json)?)
}

/// Appends a value in one of the usual spellings. Returns `None` for all others, valid or not.
#[inline(always)]
fn push_directly(builder: &mut Builder, of: FieldType, mut value: Scanner<'_>, buffer: &mut Vec<u8>) -> Option<()> {
    let scalar = match of {
        FieldType::Declared(ColumnType { is_array: true, .. }) | FieldType::Inferred(Kind::Null | Kind::Nested) => {
            return None;
        }
        _ => of.column_type().scalar,
    };
    match (scalar, &mut *builder) {
        (Scalar::Boolean, Builder::Bool(column)) => column.append_value(value.bool()?),
        (Scalar::BigInt, Builder::Int(column)) => column.append_value(value.number()?.int()?),
        (Scalar::Integer, Builder::Int(column)) => {
            column.append_value(i32::try_from(value.number()?.int()?).ok()?.into())
        }
        (Scalar::Double, Builder::Float(column)) => {
            column.append_value(value.number()?.float().filter(|it| it.abs() < EXACT as f64)? + 0.0);
        }
        (Scalar::Numeric(size), _) => {
            let number = match (value.peek()?, of) {
                (b'"', FieldType::Declared(_)) => Number::of(value.text()?.unescaped(buffer))?,
                _ => value.number()?,
            };
            let (unscaled, scale) = rescale(number.unscaled()?, size)?;
            builder.push_decimal(unscaled, scale);
        }
        (Scalar::Date, Builder::Int(column)) => column.append_value(parse_iso_date(value.text()?.unescaped(buffer))?),
        (Scalar::Time(_) | Scalar::Timestamp(_) | Scalar::TimestampTz(_), Builder::Int(column)) => {
            column.append_value(match scalar.read_text(string(value, buffer)?)? {
                Datum::Time(micros) | Datum::Timestamp(micros) => micros,
                _ => return None,
            });
        }
        (Scalar::Text | Scalar::Varchar(None) | Scalar::Opaque(_), Builder::Text(column)) => {
            let fits = |text: &&str| !matches!(of, FieldType::Inferred(Kind::Text)) || !instant::is_instant(text);
            column.append_value(string(value, buffer).filter(fits)?);
        }
        (Scalar::Varchar(Some(length)), Builder::Text(column)) => {
            column.append_value(string(value, buffer).filter(|it| has_at_most(it, length))?);
        }
        (Scalar::Char(length @ ..256), _) => {
            builder.push_padded(
                string(value, buffer).filter(|it| has_at_most(it, length))?,
                length as usize,
            );
        }
        (Scalar::Uuid, Builder::Text(column)) => {
            column.append_value(string(value, buffer).filter(|it| is_canonical_uuid(it))?)
        }
        _ => return None,
    }
    Some(())
}

#[inline(always)]
fn string<'j: 'b, 'b>(mut value: Scanner<'j>, buffer: &'b mut Vec<u8>) -> Option<&'b str> {
    str::from_utf8(value.text()?.unescaped(buffer)).ok()
}

fn has_at_most(text: &str, characters: u32) -> bool {
    text.len() <= characters as usize || text.chars().count() <= characters as usize
}

fn is_canonical_uuid(text: &str) -> bool {
    let is_valid = |(at, byte)| match at {
        8 | 13 | 18 | 23 => byte == b'-',
        _ => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
    };
    text.len() == 36 && text.bytes().enumerate().all(is_valid)
}

/// Gives a decimal the scale of a `numeric(precision, scale)`, if it fits and that only appends zeros.
#[inline(always)]
fn rescale((unscaled, written): (i128, u32), size: Option<(u32, u32)>) -> Option<(i128, u32)> {
    let Some((precision, scale)) = size else {
        return Some((unscaled, written));
    };
    let zeros = scale.checked_sub(written)?;
    let max_digits = precision.min(i128::MAX.ilog10()).checked_sub(zeros)?;
    (unscaled.abs() < POWERS_OF_TEN[max_digits as usize]).then(|| (unscaled * POWERS_OF_TEN[zeros as usize], scale))
}

fn push_inferred(builder: &mut Builder, kind: Kind, json: &str) -> Option<()> {
    match (kind, &mut *builder) {
        _ if !kind.holds(json) => return None,
        _ if json == "null" => builder.push(&Value::Null),
        (Kind::Numeric, _) => builder.push(&Numeric::parse(json).ok()?.into()),
        (_, Builder::Int(column)) => column.append_value(json.parse().ok()?),
        (_, Builder::Text(column)) => column.append_option(json::text(json)),
        _ => return None,
    }
    Some(())
}

/// An upper bound on the blanks that a value gains.
fn padding_bytes(of: ColumnType, json: &str) -> usize {
    match of.scalar {
        Scalar::Char(length) if of.is_array => json.split(',').count().saturating_mul(length as usize),
        _ => 0,
    }
}

fn to_value(of: Scalar, datum: Datum<'_>) -> Option<Value> {
    Some(match (datum, of) {
        (Datum::Null, _) => Value::Null,
        (Datum::Bool(truth), _) => truth.into(),
        (Datum::Int(number) | Datum::Time(number) | Datum::Timestamp(number), _) => number.into(),
        (Datum::Float(special), Scalar::Numeric(_)) => Numeric::parse(&special.to_string()).ok()?.into(),
        // Sorting relies on scans that return no negative zero.
        (Datum::Float(number), _) => (number + 0.0).into(),
        (Datum::Decimal(number), _) => {
            let (digits, scale) = number.into_bigint_and_exponent();
            Numeric::parse(&format!("{digits}e-{scale}")).ok()?.into()
        }
        (Datum::Text(text), Scalar::Char(length)) => {
            let text = text.trim_end_matches(' ');
            let blanks = " ".repeat((length as usize).checked_sub(text.chars().count())?);
            (text.to_owned() + &blanks).into()
        }
        (Datum::Text(text), _) => text.into_owned().into(),
        (Datum::Bytes(bytes), _) => bytes.into(),
        (Datum::Uuid(bytes), _) => values::from_binary(Type::Uuid, &bytes, &DEFAULT_SESSION).ok()?,
        (Datum::Date(days), _) => date(days).into(),
        (Datum::Interval { months, days, micros }, _) => Interval { months, days, micros }.into(),
        (Datum::Json(text), Scalar::Jsonb) => {
            let session = Session {
                max_value_bytes: MIN_JSONB_LIMIT_BYTES + MAX_JSONB_GROWTH * text.len(),
                ..DEFAULT_SESSION.clone()
            };
            values::from_text(Type::Jsonb, text, &session).ok()?
        }
        (Datum::Json(text), _) => text.into(),
        (Datum::Array(elements), _) => {
            Value::Array(elements.into_iter().map(|it| to_value(of, it)).collect::<Option<_>>()?)
        }
    })
}

fn date(days: i32) -> i64 {
    match days {
        i32::MIN => i64::MIN,
        i32::MAX => i64::MAX,
        days => days.into(),
    }
}

/// Stored values mean the same in every session.
pub(crate) static DEFAULT_SESSION: LazyLock<Session> = LazyLock::new(|| Session {
    zone: Zone::parse("UTC").expect("UTC is a time zone"),
    now: 0,
    max_value_bytes: usize::MAX,
    objects: Arc::new(NoObjects),
});

struct NoObjects;

impl Objects for NoObjects {
    fn oid(&self, of: Type, _: &str) -> values::Result<i64> {
        Err(values::Error::unsupported(format!("a stored value of type {of}")))
    }

    fn name(&self, _: Type, _: i64) -> Option<String> {
        None
    }
}
