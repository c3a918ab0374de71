//! Conversions between bytes and text, and hashes.

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use md5::Md5;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use crate::Type::{Bytea, Name, Text, Uuid};
use crate::{Call, Error, Function, Result, Value};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);
/// The number of input bytes per line of base64 output.
const BASE64_LINE_INPUT_BYTES: usize = 57;
const SPACES: [char; 4] = [' ', '\t', '\n', '\r'];

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("encode", &[Bytea, Text], Text, encode),
    Function::new("decode", &[Text, Text], Bytea, decode),
    Function::new("convert_from", &[Bytea, Name], Text, |a, _| Ok(convert_from(a)?.into())),
    Function::new("convert_to", &[Text, Name], Bytea, convert_to),
    Function::new("md5", &[Text], Text, |a, _| Ok(hex::encode(Md5::digest(a[0].text())).into())),
    Function::new("md5", &[Bytea], Text, |a, _| Ok(hex::encode(Md5::digest(a[0].bytes())).into())),
    Function::new("sha224", &[Bytea], Bytea, |a, _| Ok(Sha224::digest(a[0].bytes()).to_vec().into())),
    Function::new("sha256", &[Bytea], Bytea, |a, _| Ok(Sha256::digest(a[0].bytes()).to_vec().into())),
    Function::new("sha384", &[Bytea], Bytea, |a, _| Ok(Sha384::digest(a[0].bytes()).to_vec().into())),
    Function::new("sha512", &[Bytea], Bytea, |a, _| Ok(Sha512::digest(a[0].bytes()).to_vec().into())),
    Function::new("gen_random_uuid", &[], Uuid, random_uuid).volatile(),
];

/// White space is allowed between bytes.
pub(super) fn from_hex(text: &str) -> Result<Vec<u8>> {
    let digit = |it: Option<char>| {
        let it = it.ok_or_else(|| Error::invalid("invalid hexadecimal data: odd number of digits"))?;
        (it.to_digit(16)).ok_or_else(|| Error::invalid(format!("invalid hexadecimal digit: \"{it}\"")))
    };
    let (mut chars, mut bytes) = (text.chars(), Vec::with_capacity(text.len() / 2));
    while let Some(high) = chars.find(|it| !SPACES.contains(it)) {
        bytes.push((digit(Some(high))? * 16 + digit(chars.next())?) as u8);
    }
    Ok(bytes)
}

pub(super) fn from_escaped(text: &str) -> Result<Vec<u8>> {
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::with_capacity(text.len()));
    loop {
        let (byte, length) = match *rest {
            [] => return Ok(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', ..] => {
                (((high & 3) << 6) | ((middle & 7) << 3) | (low & 7), 4)
            }
            [b'\\', ..] => return Err(Error::new("22P02", "invalid input syntax for type bytea")),
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

/// Validates UTF-8 and rejects NUL, which `text` cannot contain.
pub(super) fn validate_utf8(bytes: &[u8]) -> Result<&str> {
    let byte = match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => return Ok(text),
        Ok(_) => 0,
        Err(error) => bytes[error.valid_up_to()],
    };
    let message = format!("invalid byte sequence for encoding \"UTF8\": {byte:#04x}");
    Err(Error::new("22021", message))
}

fn encode(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (bytes, mut text) = (a[0].bytes(), String::new());
    match &*a[1].text().to_ascii_lowercase() {
        "hex" => text = hex::encode(bytes),
        "base64" => bytes.chunks(BASE64_LINE_INPUT_BYTES).for_each(|line| {
            BASE64.encode_string(line, &mut text);
            text.extend((line.len() == BASE64_LINE_INPUT_BYTES).then_some('\n'));
        }),
        "escape" => bytes.iter().for_each(|byte| match byte {
            0 | 128.. => text += &format!("\\{byte:03o}"),
            b'\\' => text += "\\\\",
            _ => text.push(char::from(*byte)),
        }),
        _ => return Err(unknown_format(&a[1])),
    }
    call.session.check_size(text.len())?;
    Ok(text.into())
}

fn decode(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let text = a[0].text();
    let bytes = match &*a[1].text().to_ascii_lowercase() {
        "hex" => from_hex(text),
        "escape" => from_escaped(text),
        "base64" => BASE64.decode(text.replace(SPACES, "")).map_err(|error| {
            match text.replace(SPACES, "").trim_end_matches('=').contains('=') {
                true => Error::unsupported("base64 data after padding"),
                false => Error::invalid(format!("invalid base64 sequence: {error}")),
            }
        }),
        _ => Err(unknown_format(&a[1])),
    };
    bytes.map(Value::Bytes)
}

fn unknown_format(name: &Value) -> Error {
    Error::invalid(format!("unrecognized encoding: \"{}\"", name.text()))
}

/// Whether an encoding is Latin-1 rather than UTF-8.
fn is_latin1(name: &Value) -> Result<bool> {
    let letters = name.text().replace(|it: char| !it.is_ascii_alphanumeric(), "");
    match &*letters.to_ascii_lowercase() {
        "utf8" | "unicode" | "sqlascii" => Ok(false),
        "latin1" | "iso88591" => Ok(true),
        _ => Err(Error::unsupported(format!("the encoding \"{}\"", name.text()))),
    }
}

fn convert_from(a: &[Value]) -> Result<String> {
    match a[0].bytes() {
        bytes if is_latin1(&a[1])? && !bytes.contains(&0) => Ok(bytes.iter().copied().map(char::from).collect()),
        bytes => validate_utf8(bytes).map(str::to_owned),
    }
}

fn convert_to(a: &[Value], _: &Call<'_>) -> Result<Value> {
    if !is_latin1(&a[1])? {
        return Ok(a[0].text().as_bytes().to_vec().into());
    }
    let missing = |it| {
        Error::new(
            "22P05",
            format!("character \"{it}\" has no equivalent in encoding \"LATIN1\""),
        )
    };
    let bytes = a[0].text().chars().map(|it| u8::try_from(it).map_err(|_| missing(it)));
    bytes.collect::<Result<_>>().map(Value::Bytes)
}

fn random_uuid(_: &[Value], _: &Call<'_>) -> Result<Value> {
    let mut bytes = rand::random::<u128>().to_be_bytes();
    // Version 4, variant 1.
    (bytes[6], bytes[8]) = ((bytes[6] & 0x0f) | 0x40, (bytes[8] & 0x3f) | 0x80);
    Ok(super::convert::uuid(&bytes))
}
