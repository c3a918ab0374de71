//! Text and binary formats and casts of strings, `bytea` and `uuid`.
//!
//! A `"char"` is one byte. It is held as the character with that code, which keeps the order; zero is the empty string.

use super::encoding::{from_escaped, from_hex, validate_utf8};
use super::take_chars;
use crate::Type::{Bpchar, Bytea, Char, Name, Uuid};
use crate::{Error, Result, Session, Type, Value};

const MAX_NAME_BYTES: usize = 63;
const MAX_DECLARED_LENGTH: i64 = 10_485_760;

pub(crate) fn from_text(of: Type, text: &str, _: &Session) -> Result<Value> {
    Ok(match of {
        Bytea => (text.strip_prefix("\\x").map_or_else(|| from_escaped(text), from_hex)?).into(),
        Uuid => uuid(&parse_uuid(text).ok_or_else(|| Error::syntax(of, text))?),
        Name => text[..text.floor_char_boundary(MAX_NAME_BYTES)].into(),
        Char => match *text.as_bytes() {
            [b'\\', high @ b'0'..=b'7', middle @ b'0'..=b'7', low @ b'0'..=b'7'] => {
                from_byte(((high & 3) << 6) | ((middle & 7) << 3) | (low & 7))
            }
            _ => from_byte(text.bytes().next().unwrap_or(0)),
        },
        _ => text.into(),
    })
}

pub(crate) fn to_text(of: Type, value: &Value, _: &Session) -> Result<String> {
    Ok(match of {
        Bytea => format!("\\x{}", hex::encode(value.bytes())),
        Char if !value.text().is_ascii() => format!("\\{:o}", to_byte(value)),
        _ => value.text().to_owned(),
    })
}

pub(crate) fn from_binary(of: Type, bytes: &[u8], _: &Session) -> Result<Value> {
    match (of, bytes.len()) {
        (Bytea, _) => Ok(bytes.to_vec().into()),
        (Char, 1) => Ok(from_byte(bytes[0])),
        (Uuid, 16) => Ok(uuid(bytes)),
        (Char | Uuid, _) => Err(Error::new(
            "22P03",
            format!("incorrect binary data format for type {of}"),
        )),
        (Name, length) if length > MAX_NAME_BYTES => Err(Error::new("42622", "identifier too long")),
        _ => Ok(validate_utf8(bytes)?.into()),
    }
}

pub(crate) fn to_binary(of: Type, value: &Value, _: &Session, out: &mut Vec<u8>) -> Result<()> {
    match of {
        Bytea => out.extend(value.bytes()),
        Char => out.push(to_byte(value)),
        Uuid => out.extend(parse_uuid(value.text()).ok_or_else(|| Error::syntax(of, value.text()))?),
        _ => out.extend(value.text().as_bytes()),
    }
    Ok(())
}

/// Casts between `"char"` and `integer`.
pub(crate) fn cast(value: &Value, from: Type, _: Type) -> Result<Value> {
    if from == Char {
        return Ok(i64::from(to_byte(value).cast_signed()).into());
    }
    let byte = i8::try_from(value.int()).map_err(|_| Error::out_of_range(Char))?;
    Ok(from_byte(byte.cast_unsigned()))
}

/// `varchar(n)` truncates; `character(n)` also pads with spaces.
pub(crate) fn apply_modifiers(value: &Value, to: Type, modifiers: &[i64], session: &Session) -> Result<Value> {
    let &[length @ 1..=MAX_DECLARED_LENGTH] = modifiers else {
        let message = format!("length for type {to} must be between 1 and {MAX_DECLARED_LENGTH}");
        return Err(Error::invalid(message));
    };
    let kept = take_chars(value.text(), length);
    let padding = if to == Bpchar {
        length as usize - kept.chars().count()
    } else {
        0
    };
    session.check_size(padding)?;
    Ok((kept.to_owned() + &" ".repeat(padding)).into())
}

pub(super) fn uuid(bytes: &[u8]) -> Value {
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&bytes[range]));
    groups.join("-").into()
}

/// Braces are optional, and so is a hyphen after any group of four digits.
fn parse_uuid(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix('{').map_or(Some(text), |it| it.strip_suffix('}'))?;
    let is_groups =
        |it: &str| !it.is_empty() && it.len().is_multiple_of(4) && it.bytes().all(|it| it.is_ascii_hexdigit());
    let bytes = from_hex(&digits.replace('-', "")).ok()?;
    (bytes.len() == 16 && digits.split('-').all(is_groups)).then_some(bytes)
}

fn from_byte(byte: u8) -> Value {
    String::from_iter((byte != 0).then_some(char::from(byte))).into()
}

fn to_byte(value: &Value) -> u8 {
    value.text().chars().next().map_or(0, |it| it as u8)
}
