//! The values of parameters, as tokens that take their places in a query. A value becomes one string, and is never read as SQL.

use bytes::Bytes;
use datafusion::arrow::datatypes::{Date32Type, Time64MicrosecondType, TimestampMicrosecondType};
use datafusion::arrow::temporal_conversions::{as_datetime, as_time};
use datafusion::sql::sqlparser::tokenizer::Token;

use super::wire::{Fields, utf8};
use crate::catalog::arrays;
use crate::encode::{EPOCH_DAYS, EPOCH_MICROS};
use crate::types::Type;
use crate::{Error, Fault, Result, json};

/// Types whose binary form is their text: name, json, unknown, char and varchar.
const TEXTS: [u32; 5] = [19, 114, 705, 1042, 1043];
const UUID: u32 = 2950;
/// Lists of varchar and of uuid.
const OTHER_ARRAYS: [u32; 2] = [1015, 2951];
/// Groups of four digits that a decimal number has on either side of its point, at most.
const MAX_GROUPS: i32 = 32;

/// A value of the type with this number. Where that is text or not said, its place in the query decides what it is.
pub(super) fn value(oid: u32, is_binary: bool, bytes: Option<Bytes>) -> Result<Vec<Token>> {
    let of = Type::by_oid(oid);
    let text = match bytes {
        None => return Ok(of.map_or_else(|| vec![Token::make_keyword("NULL")], null)),
        Some(bytes) if is_binary => text(oid, bytes)?,
        Some(bytes) => utf8(&bytes)?,
    };
    Ok(match (of, text.strip_prefix("\\x")) {
        (Some(Type::Bytes), Some(digits)) if digits.is_ascii() => vec![Token::HexStringLiteral(digits.to_owned())],
        (None | Some(Type::Text), _) => vec![Token::SingleQuotedString(text)],
        (Some(Type::Interval), _) => cast(Token::SingleQuotedString(in_words(&text)), Type::Interval),
        (Some(of), _) => cast(Token::SingleQuotedString(text), of),
    })
}

/// No value, of a type.
pub(crate) fn null(of: Type) -> Vec<Token> {
    cast(Token::make_keyword("NULL"), of)
}

fn cast(value: Token, to: Type) -> Vec<Token> {
    let mut tokens = vec![
        Token::make_keyword("CAST"),
        Token::LParen,
        value,
        Token::make_keyword("AS"),
    ];
    tokens.extend(to.facts().name.split(' ').map(Token::make_keyword));
    tokens.push(Token::RParen);
    tokens
}

/// An interval with its `1:02:03` in words, as the engine reads it.
fn in_words(interval: &str) -> String {
    let part = |part: &str| {
        let sign = if part.starts_with('-') { "-" } else { "" };
        let counts = part.trim_start_matches(['-', '+']).splitn(3, ':');
        let said = counts.zip(["hours", "minutes", "seconds"]);
        match part.contains(':') {
            true => said.map(|(count, unit)| format!("{sign}{count} {unit} ")).collect(),
            false => format!("{part} "),
        }
    };
    let words: String = interval.split(' ').map(part).collect();
    words.trim_end().to_owned()
}

/// The text of a binary value.
fn text(oid: u32, bytes: Bytes) -> Result<String> {
    let mut fields = Fields(bytes);
    if OTHER_ARRAYS.contains(&oid) || Type::ALL.iter().any(|it| it.facts().array == oid) {
        let (dimensions, _, of) = (fields.i32()?, fields.i32()?, fields.i32()? as u32);
        let count = match dimensions {
            0 => 0,
            1 => (fields.i32()?, fields.i32()?).0,
            _ => return Err(Fault::Unsupported.because("only one-dimensional arrays are supported")),
        };
        let elements = (0..count).map(|_| fields.value()?.map(|bytes| single(of, Fields(bytes))).transpose());
        return Ok(arrays::write(elements.collect::<Result<Vec<_>>>()?));
    }
    single(oid, fields)
}

fn single(oid: u32, mut fields: Fields) -> Result<String> {
    let timestamp = |micros: i64| as_datetime::<TimestampMicrosecondType>(micros.checked_add(EPOCH_MICROS)?);
    let of = match Type::by_oid(oid) {
        Some(of) => of,
        None if TEXTS.contains(&oid) => Type::Text,
        None if oid == UUID => {
            let it = format!("{:032x}", u128::from_be_bytes(fields.take()?));
            return Ok([&it[..8], &it[8..12], &it[12..16], &it[16..20], &it[20..]].join("-"));
        }
        None => return Err(Fault::Unsupported.because(format!("send parameters of type {oid} in text format"))),
    };
    Ok(match of {
        Type::Bool => (fields.take()? != [0]).to_string(),
        Type::Bytes => json::hex(&fields.0),
        Type::Int2 => i16::from_be_bytes(fields.take()?).to_string(),
        Type::Int4 => fields.i32()?.to_string(),
        Type::Int8 => fields.i64()?.to_string(),
        Type::Float4 => f32::from_be_bytes(fields.take()?).to_string(),
        Type::Float8 => f64::from_be_bytes(fields.take()?).to_string(),
        Type::Numeric => numeric(&mut fields)?,
        Type::Text => utf8(&fields.0)?,
        Type::Date => {
            let days = i32::try_from(i64::from(fields.i32()?) + EPOCH_DAYS).map_err(|_| beyond())?;
            as_datetime::<Date32Type>(days.into())
                .ok_or_else(beyond)?
                .date()
                .to_string()
        }
        Type::Time => as_time::<Time64MicrosecondType>(fields.i64()?)
            .ok_or_else(beyond)?
            .to_string(),
        Type::Timestamp => timestamp(fields.i64()?).ok_or_else(beyond)?.to_string(),
        Type::TimestampTz => format!("{}Z", timestamp(fields.i64()?).ok_or_else(beyond)?),
        Type::Interval => {
            let (micros, days, months) = (fields.i64()?, fields.i32()?, fields.i32()?);
            format!("{months} months {days} days {micros} microseconds")
        }
    })
}

fn numeric(fields: &mut Fields) -> Result<String> {
    let (count, weight) = (fields.u16()?, i32::from(fields.u16()? as i16));
    let (sign, _scale) = (fields.u16()?, fields.u16()?);
    let groups = (0..count).map(|_| fields.u16()).collect::<Result<Vec<_>>>()?;
    if sign & !0x4000 != 0 || weight > MAX_GROUPS {
        return Err(beyond());
    }
    let mut text = String::from(if sign == 0 { "0" } else { "-0" });
    let lowest = (weight + 1 - i32::from(count)).clamp(-MAX_GROUPS, 0);
    for power in (lowest..=weight.max(0)).rev() {
        let group = usize::try_from(weight - power).ok().and_then(|place| groups.get(place));
        text += &format!("{}{:04}", if power == -1 { "." } else { "" }, group.unwrap_or(&0));
    }
    Ok(text)
}

fn beyond() -> Error {
    Fault::Data.because("parameter value is out of range for its type")
}
