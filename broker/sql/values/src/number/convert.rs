//! Text and binary formats and casts of numbers, booleans and OIDs.

use num_bigint::{BigInt, Sign};

use super::arithmetic::Rounding;
use super::numeric::{MAX_SCALE, Numeric, pow10};
use super::{float, float_format, integer, trim};
use crate::Type::{Bool, Float4, Float8, Int4, Int8, Oid};
use crate::{Error, Result, Session, Type, Value};

/// The sign field of `numeric`'s binary format.
const NEGATIVE_SIGN_CODE: u16 = 0x4000;
const NON_FINITE_SIGN_CODES: [(u16, Numeric); 3] = [
    (0xC000, Numeric::NAN),
    (0xD000, Numeric::infinity(false)),
    (0xF000, Numeric::infinity(true)),
];

pub(crate) fn from_text(of: Type, text: &str, session: &Session) -> Result<Value> {
    Ok(match of {
        Bool => parse_bool(text).ok_or_else(|| Error::syntax(of, text))?.into(),
        Float4 | Float8 => float_format::parse(text, of)?.into(),
        Type::Numeric => Numeric::parse(text)?.into(),
        _ if of.is_integer() || of == Oid => integer::parse(text, of)?.into(),
        _ if text == "-" => 0.into(),
        _ if !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit()) => integer::parse(text, Oid)?.into(),
        _ => session.objects.oid(of, text)?.into(),
    })
}

pub(crate) fn to_text(of: Type, value: &Value, session: &Session) -> Result<String> {
    Ok(match of {
        Bool => if value.bool() { "t" } else { "f" }.to_owned(),
        Float4 | Float8 => float_format::format_float(value.float(), of, session.objects.options().extra_float_digits),
        Type::Numeric => value.numeric().to_string(),
        _ if of.is_integer() || of == Oid => value.int().to_string(),
        _ if value.int() == 0 => "-".to_owned(),
        _ => (session.objects.name(of, value.int())).unwrap_or_else(|| value.int().to_string()),
    })
}

pub(crate) fn from_binary(of: Type, bytes: &[u8], _: &Session) -> Result<Value> {
    let invalid = || Error::new("22P03", format!("incorrect binary data format for type {of}"));
    if of == Type::Numeric {
        return Ok(read_numeric(bytes).ok_or_else(invalid)?.into());
    } else if bytes.len() != of.length() as usize {
        return Err(invalid());
    }
    let bits = bytes.iter().fold(0, |bits, byte| (bits << 8) | u64::from(*byte));
    Ok(match of {
        Bool => (bits != 0).into(),
        Float4 => float_format::normalize_nan(f32::from_bits(bits as u32).into()).into(),
        Float8 => float_format::normalize_nan(f64::from_bits(bits)).into(),
        _ => integer::wrap(bits.cast_signed(), of).into(),
    })
}

pub(crate) fn to_binary(of: Type, value: &Value, _: &Session, out: &mut Vec<u8>) -> Result<()> {
    match of {
        Bool => out.push(value.bool().into()),
        Float4 => out.extend((value.float() as f32).to_be_bytes()),
        Float8 => out.extend(value.float().to_be_bytes()),
        Type::Numeric => write_numeric(value.numeric(), out),
        _ => out.extend(&value.int().to_be_bytes()[8 - of.length() as usize..]),
    }
    Ok(())
}

pub(crate) fn cast(value: &Value, from: Type, to: Type) -> Result<Value> {
    Ok(match (value, to) {
        (Value::Bool(truth), _) => i64::from(*truth).into(),
        (Value::Int(number), Bool) => (*number != 0).into(),
        (Value::Int(number), Float4) => f64::from(*number as f32).into(),
        (Value::Int(number), Float8) => (*number as f64).into(),
        (Value::Int(number), Type::Numeric) => Numeric::from(*number).into(),
        (Value::Int(number), _) if (to.is_oid() && from != Int8) || (from.is_oid() && to == Int4) => {
            integer::wrap(*number, to).into()
        }
        (Value::Int(number), _) => integer::check_range(Some(*number), to)?.into(),
        (Value::Float(number), Float4) => float::checked_value(*number, to, number.is_infinite(), *number == 0.0)?,
        (Value::Float(number), Float8) => (*number).into(),
        (Value::Float(number), Type::Numeric) => {
            let decimals = if from == Float4 { 5 } else { 14 };
            Numeric::parse(&format!("{number:.decimals$e}"))?.trim_scale().into()
        }
        (Value::Float(number), _) => {
            integer::check_range(num_traits::ToPrimitive::to_i64(&number.round_ties_even()), to)?.into()
        }
        (_, Float4 | Float8) => value.numeric().to_float(to)?.into(),
        _ => value.numeric().to_integer(to)?.into(),
    })
}

/// Rounds a value to fit `numeric(precision, scale)`.
pub(crate) fn apply_modifiers(value: &Value, modifiers: &[i64]) -> Result<Value> {
    let (precision, scale) = match *modifiers {
        [precision @ 1..=1000] => (precision, 0),
        [precision @ 1..=1000, scale @ -1000..=1000] => (precision, scale),
        _ => {
            let message = "NUMERIC precision must be between 1 and 1000, and scale between -1000 and 1000";
            return Err(Error::invalid(message));
        }
    };
    let rounded = value.numeric().round(scale, Rounding::Nearest);
    if rounded.is_nan() || rounded.sign() == 0 || (rounded.is_finite() && rounded.exponent() < precision - scale) {
        return Ok(rounded.into());
    }
    Err(Error::new("22003", "numeric field overflow"))
}

impl Numeric {
    /// The nearest `real` or `double precision`.
    pub fn to_float(&self, of: Type) -> Result<f64> {
        match self.0 {
            // Both operands are exact, so the quotient is rounded once.
            super::numeric::Repr::Small(unscaled, scale @ ..=18)
                if of == Float8 && unscaled.unsigned_abs() < 1 << 53 =>
            {
                Ok(unscaled as i64 as f64 / 10i64.pow(scale) as f64)
            }
            _ => float_format::parse(&self.to_string(), of),
        }
    }
}

fn parse_bool(text: &str) -> Option<bool> {
    let word = trim(text).to_ascii_lowercase();
    let abbreviates = |words: [&str; 4]| words.iter().any(|it| it.starts_with(&word));
    let is_true = abbreviates(["true", "yes", "on", "1"]);
    (is_true != abbreviates(["false", "no", "off", "0"])).then_some(is_true)
}

/// The format is 16-bit words: digit count, position of the first digit, sign, scale, and the digits in base 10,000.
fn write_numeric(number: &Numeric, out: &mut Vec<u8>) {
    if let Some((sign, _)) = NON_FINITE_SIGN_CODES.iter().find(|it| it.1 == *number) {
        let scale = if number.is_nan() { 0 } else { 32 };
        return out.extend([0, 0, *sign, scale].into_iter().flat_map(u16::to_be_bytes));
    }
    let (exponent, digits) = (number.exponent(), number.digits());
    let padded = "0".repeat(3 - exponent.rem_euclid(4) as usize) + &digits;
    let groups = padded.trim_end_matches('0').as_bytes().chunks(4);
    let sign = if number.sign() < 0 { NEGATIVE_SIGN_CODE } else { 0 };
    let header = [
        groups.len() as u16,
        exponent.div_euclid(4) as u16,
        sign,
        number.scale() as u16,
    ];
    let group = |digits: &[u8]| {
        (0..4).fold(0, |sum, at| {
            sum * 10 + digits.get(at).map_or(0, |it| u16::from(it - b'0'))
        })
    };
    out.extend(header.into_iter().chain(groups.map(group)).flat_map(u16::to_be_bytes));
}

fn read_numeric(bytes: &[u8]) -> Option<Numeric> {
    let words: Vec<_> = bytes.as_chunks().0.iter().map(|it| u16::from_be_bytes(*it)).collect();
    let (&[count, weight, sign, scale], groups) = words.split_first_chunk()?;
    if bytes.len() != 8 + 2 * usize::from(count) || u32::from(scale) > MAX_SCALE || groups.iter().any(|it| *it > 9999) {
        return None;
    }
    let sign = match sign {
        0 => Sign::Plus,
        NEGATIVE_SIGN_CODE => Sign::Minus,
        _ => return NON_FINITE_SIGN_CODES.into_iter().find(|it| it.0 == sign).map(|it| it.1),
    };
    let digits: Vec<_> = groups
        .iter()
        .flat_map(|it| [(it / 100) as u8, (it % 100) as u8])
        .collect();
    let unscaled = BigInt::from_radix_be(sign, &digits, 100)?;
    let shift = i64::from(scale) + 4 * (i64::from(weight.cast_signed()) + 1 - i64::from(count));
    let unscaled = unscaled * pow10(shift.max(0)) / pow10((-shift).max(0));
    Some(Numeric::from_big(unscaled, scale.into()))
}
