//! The JSON scanner that tables, SQL and the file formats share. It validates and splits JSON in place and builds no tree, so numbers
//! and strings keep their original text.

mod finder;
mod masks;
mod number;
mod scanner;
mod text;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

pub use finder::FieldFinder;
pub use number::{DECIMAL_DIGITS, EXACT, Number, PRESERVED_DIGITS, has_digits_of};
pub use scanner::Scanner;
use serde_json::value::RawValue;
pub use text::{Text, push_text};

use crate::Error;

/// Whether `value` is a valid row of a JSON table.
pub fn is_object(value: &[u8]) -> bool {
    is_utf_8(value) && each_field(value, |_, _| {}).is_some()
}

/// Whether `bytes` are valid UTF-8. Most input is ASCII, which is faster to check.
#[inline]
pub fn is_utf_8(bytes: &[u8]) -> bool {
    bytes.is_ascii() || str::from_utf8(bytes).is_ok()
}

/// Whether `text` is exactly one JSON value. The encoding is not checked.
pub fn is_value(text: &[u8]) -> bool {
    let mut scanner = Scanner::new(text);
    scanner.value().and_then(|_| scanner.end()).is_some()
}

/// Calls `visit` with the name and value of each field of a row. Returns `None` if the row turns out not to be an object. The encoding
/// is not checked.
pub fn each_field<'a>(object: &'a [u8], visit: impl FnMut(Text<'a>, &'a [u8])) -> Option<()> {
    scan_object(object, true, visit)
}

/// Like [`each_field`], for a row that is known to be UTF-8.
pub fn each_member<'a>(object: &'a str, mut visit: impl FnMut(Text<'a>, &'a str)) -> Option<()> {
    each_field(object.as_bytes(), |name, value| visit(name, substring(object, value)))
}

/// The names and values of an object, in order. Unlike [`each_field`], it rejects names with control characters or unpaired surrogates.
pub fn members(object: &str) -> Option<Vec<(Cow<'_, str>, &str)>> {
    let mut members = Vec::new();
    scan_object(object.as_bytes(), false, |name, value| {
        members.push(name.to_str().map(|name| (name, substring(object, value))));
    })?;
    members.into_iter().collect()
}

/// The fields of a row that a path or a column can name, in order: those without an unpaired surrogate in their name.
pub(crate) fn named_fields(row: &str) -> Option<Vec<(Cow<'_, str>, &str)>> {
    let mut fields = Vec::new();
    each_member(row, |name, value| {
        fields.extend(name.to_str().map(|name| (name, value)))
    })?;
    Some(fields)
}

/// Appends a valid row as JSON that any parser reads. A table accepts raw control characters in top-level names, which JSON forbids.
#[inline]
pub(crate) fn push_row(row: &[u8], out: &mut Vec<u8>) {
    // Without a branch, the test is vectorized.
    match row.iter().fold(false, |found, byte| found | (*byte < b' ')) {
        false => out.extend_from_slice(row),
        true => push_escaping_controls(row, out),
    }
}

fn push_escaping_controls(row: &[u8], out: &mut Vec<u8>) {
    let (mut in_string, mut is_escaped) = (false, false);
    for &byte in row {
        match byte {
            ..b' ' if in_string => text::escape(byte, out),
            _ => out.push(byte),
        }
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
    }
}

/// The elements of an array, or `None` if `array` is not one.
pub fn elements(array: &str) -> Option<Vec<&str>> {
    let (mut scanner, mut elements) = (Scanner::new(array.as_bytes()), Vec::new());
    let mut has_more = scanner.open(b'[', b']')?;
    while has_more {
        elements.push(substring(array, scanner.value()?));
        has_more = scanner.has_next(b']')?;
    }
    scanner.end().map(|()| elements)
}

/// The contents of a valid JSON value that is a string. An unpaired surrogate becomes three U+FFFD; saved indexes depend on that.
pub fn string_lossy(value: &str) -> Option<Cow<'_, str>> {
    let contents = value.strip_prefix('"')?.strip_suffix('"')?;
    if !contents.contains('\\') {
        return Some(Cow::Borrowed(contents));
    }
    let (text, mut buffer) = (Text::of(value.as_bytes())?, Vec::with_capacity(contents.len()));
    Some(String::from_utf8_lossy(text.unescaped(&mut buffer)).into_owned().into())
}

/// The error for a document that was rejected as an object. The scanner keeps no details, so this parses it again.
pub(crate) fn not_an_object(what: &str, json: &[u8]) -> Error {
    let reason = match serde_json::from_slice::<&RawValue>(json) {
        Err(error) => format!(": {error}"),
        Ok(value) if value.get().starts_with('{') => ": invalid character in a field name".to_owned(),
        Ok(_) => String::new(),
    };
    Error::invalid(format!("{what} is not a JSON object{reason}"))
}

#[inline(always)]
fn scan_object<'a>(object: &'a [u8], is_row: bool, mut visit: impl FnMut(Text<'a>, &'a [u8])) -> Option<()> {
    let mut scanner = Scanner::new(object);
    let mut has_more = scanner.open(b'{', b'}')?;
    while has_more {
        visit(scanner.name(is_row)?, scanner.value()?);
        has_more = scanner.has_next(b'}')?;
    }
    scanner.end()
}

/// Converts a subslice of `document` to `&str` without validating UTF-8 again.
#[inline]
fn substring<'a>(document: &'a str, value: &[u8]) -> &'a str {
    let start = value.as_ptr().addr() - document.as_ptr().addr();
    &document[start..start + value.len()]
}
