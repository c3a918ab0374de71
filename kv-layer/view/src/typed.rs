//! Reads the fields of a version-2 aggregate by their declared types. A value that does not fit is read as undeclared.

use jiff::Timestamp;
use model::columns::bigdecimal::num_bigint::Sign;
use model::columns::{BigDecimal, ColumnType, Datum, Scalar};

use crate::varint::put_int;

/// How a sum is shown: one of these, or else as a decimal with at least this scale. The greatest of its inputs' applies.
pub(crate) const UNTYPED_STYLE: i64 = -2;
pub(crate) const FLOAT_STYLE: i64 = -1;
const MICROS_PER_DAY: i64 = 86_400_000_000;

/// The first byte of a sort key. As in PostgreSQL, NaN is the greatest number.
enum Class {
    NegativeInfinity,
    Negative,
    Zero,
    Positive,
    Infinity,
    NotANumber,
    Other,
}

/// Numbers of every type are read as unconstrained decimals, so that the source can widen its columns.
fn read(json: &str, ty: Option<ColumnType>) -> Option<Datum<'_>> {
    let number = || match json {
        // Debezium's spelling with `decimal.handling.mode=string`.
        r#""POSITIVE_INFINITY""# => Some(Datum::Float(f64::INFINITY)),
        r#""NEGATIVE_INFINITY""# => Some(Datum::Float(f64::NEG_INFINITY)),
        _ => Scalar::Numeric(None).read(json),
    };
    let declared = match ty.filter(|ty| !ty.is_array).map(|ty| ty.scalar) {
        None | Some(Scalar::Json | Scalar::Jsonb) => None,
        Some(scalar) if scalar.is_number() => number(),
        Some(Scalar::Varchar(_) | Scalar::Char(_)) => Scalar::Text.read(json),
        Some(scalar) => scalar.read(json),
    };
    declared.or_else(|| number().filter(|_| !json.starts_with('"')))
}

/// The input of a sum: its style, and a decimal's text, `NaN`, `inf` or `-inf`. `None` if the value is not a number.
pub(crate) fn addend(json: &str, ty: Option<ColumnType>) -> Option<Vec<u8>> {
    let (ty, mut input) = (
        ty.filter(|ty| ty.scalar.is_number()),
        Vec::with_capacity(json.len() + 2),
    );
    let style = match ty.map(|ty| ty.scalar) {
        None => UNTYPED_STYLE,
        Some(Scalar::Real | Scalar::Double) => FLOAT_STYLE,
        Some(Scalar::Numeric(Some((_, scale)))) => scale.into(),
        Some(_) => 0,
    };
    put_int(&mut input, style);
    match json.parse().map(Datum::Int).ok().or_else(|| read(json, ty))? {
        Datum::Float(float) => input.extend(float.to_string().bytes()),
        _ => input.extend(model::json::string_lossy(json).as_deref().unwrap_or(json).bytes()),
    }
    Some(input)
}

/// The input of a minimum or maximum: a sort key, a zero byte and the JSON value. `None` if the value has no order.
pub(crate) fn sortable(json: &str, ty: Option<ColumnType>) -> Option<Vec<u8>> {
    let other = |bytes: &[u8]| [&[Class::Other as u8], bytes].concat();
    let mut key = match read(json, ty)? {
        Datum::Decimal(decimal) => decimal_sort_key(&decimal),
        Datum::Float(f64::INFINITY) => vec![Class::Infinity as u8],
        Datum::Float(f64::NEG_INFINITY) => vec![Class::NegativeInfinity as u8],
        Datum::Float(_) => vec![Class::NotANumber as u8],
        Datum::Bool(bool) => other(&[bool.into()]),
        Datum::Uuid(bytes) => other(&bytes),
        Datum::Date(days) => other(&(i64::from(days).saturating_mul(MICROS_PER_DAY) ^ i64::MIN).to_be_bytes()),
        Datum::Time(micros) | Datum::Timestamp(micros) => other(&(micros ^ i64::MIN).to_be_bytes()),
        Datum::Interval { months, days, micros } => {
            let days = i128::from(months) * 30 + i128::from(days);
            other(&((days * i128::from(MICROS_PER_DAY) + i128::from(micros)) ^ i128::MIN).to_be_bytes())
        }
        // UTF-8 has no byte 255, and the zero byte must sort first.
        Datum::Text(text) => other(&Vec::from_iter(text.bytes().map(|byte| byte + 1))),
        _ => return None,
    };
    key.push(0);
    // As in version 1, an untyped or floating-point 1.0 is shown as 1.
    let is_verbatim = ty.is_some_and(|ty| !matches!(ty.scalar, Scalar::Real | Scalar::Double));
    let whole = json.trim_end_matches('0').strip_suffix('.').filter(|_| !is_verbatim);
    key.extend_from_slice(whole.unwrap_or(json).as_bytes());
    Some(key)
}

/// The JSON value in a result of [`sortable`].
pub(crate) fn sorted_value(input: &[u8]) -> &[u8] {
    input.rsplit(|byte| *byte == 0).next().unwrap_or_default()
}

/// One JSON spelling for all equal values of a type. `None` if the value is grouped as without a type.
pub(crate) fn canonical(json: &str, ty: ColumnType) -> Option<String> {
    let utc = |micros| Timestamp::from_microsecond(micros).ok();
    let civil = |micros| Some(jiff::tz::Offset::UTC.to_datetime(utc(micros)?));
    let text = match read(json, Some(ty))? {
        Datum::Decimal(decimal) => return Some(decimal.normalized().to_plain_string()),
        Datum::Bool(bool) => return Some(bool.to_string()),
        Datum::Date(days) => civil(i64::from(days).checked_mul(MICROS_PER_DAY)?)?.date().to_string(),
        Datum::Time(micros) if micros < MICROS_PER_DAY => civil(micros)?.time().to_string(),
        Datum::Timestamp(micros) if matches!(ty.scalar, Scalar::Timestamp(_)) => civil(micros)?.to_string(),
        Datum::Timestamp(micros) => utc(micros)?.to_string(),
        Datum::Uuid(bytes) => {
            let hex = format!("{:032x}", u128::from_be_bytes(bytes));
            [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-")
        }
        _ => return None,
    };
    Some(format!("\"{text}\""))
}

/// The class, the exponent and the significant digits. All but the class are inverted for a negative number.
fn decimal_sort_key(decimal: &BigDecimal) -> Vec<u8> {
    let (unscaled, scale) = decimal.as_bigint_and_scale();
    let (class, mask) = match unscaled.sign() {
        Sign::NoSign => return vec![Class::Zero as u8],
        Sign::Minus => (Class::Negative, 0xff),
        Sign::Plus => (Class::Positive, 0),
    };
    let digits = unscaled.magnitude().to_string();
    let exponent = i16::try_from(digits.len() as i64 - scale).expect("parse_decimal limits digits and exponent");
    let exponent = (exponent ^ i16::MIN).to_be_bytes().into_iter();
    let magnitude = exponent.chain(digits.trim_end_matches('0').bytes()).chain([0]);
    Vec::from_iter([class as u8].into_iter().chain(magnitude.map(|byte| byte ^ mask)))
}
