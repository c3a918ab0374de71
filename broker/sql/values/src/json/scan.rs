//! Zero-copy traversal of valid JSON, and quoting and unquoting of JSON strings.

use std::borrow::Cow;

use model::json::{Scanner, string_lossy};

use super::syntax_error;
use crate::{Error, Result};

/// The kinds of values, in `jsonb`'s order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Null,
    String,
    Number,
    Boolean,
    Array,
    Object,
}

impl Kind {
    pub(super) fn of(json: &str) -> Self {
        match Scanner::new(json.as_bytes()).peek() {
            Some(b'n') => Kind::Null,
            Some(b'"') => Kind::String,
            Some(b't' | b'f') => Kind::Boolean,
            Some(b'[') => Kind::Array,
            Some(b'{') => Kind::Object,
            _ => Kind::Number,
        }
    }

    pub(super) fn name(self) -> &'static str {
        ["null", "string", "number", "boolean", "array", "object"][self as usize]
    }

    pub(super) fn is_scalar(self) -> bool {
        !matches!(self, Kind::Array | Kind::Object)
    }
}

/// Iterates over an object's quoted keys and values. Array elements have empty keys; a scalar has no children.
pub(super) fn children(json: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut scanner = Scanner::new(json.as_bytes());
    let is_object = scanner.peek() == Some(b'{');
    let (open, close) = if is_object { (b'{', b'}') } else { (b'[', b']') };
    let mut has_more = scanner.open(open, close) == Some(true);
    std::iter::from_fn(move || {
        has_more.then_some(())?;
        let mut key = "";
        if is_object {
            key = next_value(json, &mut scanner)?;
            scanner.word(b":")?;
        }
        let value = next_value(json, &mut scanner)?;
        has_more = scanner.has_next(close)?;
        Some((key, value))
    })
}

/// The values in an object or array.
pub(super) fn values(json: &str) -> impl Iterator<Item = &str> {
    children(json).map(|(_, value)| value)
}

/// The next value of a scanner over `json`, without a second UTF-8 validation.
#[inline]
pub(super) fn next_value<'a>(json: &'a str, scanner: &mut Scanner<'a>) -> Option<&'a str> {
    let value = scanner.value()?;
    let start = value.as_ptr().addr() - json.as_ptr().addr();
    json.get(start..start + value.len())
}

/// The inverse of [`children`], in `jsonb`'s format.
pub(super) fn build_container<'a>(kind: Kind, children: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let is_object = kind == Kind::Object;
    let mut out = String::from(if is_object { '{' } else { '[' });
    for (key, value) in children {
        let comma = if out.len() > 1 { ", " } else { "" };
        out.extend([comma, key, if is_object { ": " } else { "" }, value]);
    }
    out + if is_object { "}" } else { "]" }
}

/// The contents of a string that has passed [`check_escapes`]. Any other value stays as it is.
pub(super) fn unquote(json: &str) -> Cow<'_, str> {
    string_lossy(json).unwrap_or(Cow::Borrowed(json))
}

/// Appends a string with PostgreSQL's choice of escapes.
pub(super) fn quote(mut text: &str, out: &mut String) {
    out.push('"');
    while let Some(at) = text.bytes().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
        out.push_str(&text[..at]);
        match text.as_bytes()[at] {
            0x08 => out.push_str("\\b"),
            0x0c => out.push_str("\\f"),
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            byte @ ..b' ' => out.push_str(&format!("\\u{byte:04x}")),
            byte => out.extend(['\\', char::from(byte)]),
        }
        text = &text[at + 1..];
    }
    out.extend([text, "\""]);
}

/// Fails if a string in valid JSON cannot become `text`: it has `\u0000` or an unpaired surrogate.
pub(super) fn check_escapes(mut json: &str) -> Result<()> {
    let unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    while let Some(at) = json.find('\\') {
        json = &json[at..];
        let length = match unit(json) {
            Some(0) => return Err(Error::new("22P05", "unsupported Unicode escape sequence")),
            Some(0xd800..0xdc00) if matches!(unit(&json[6..]), Some(0xdc00..0xe000)) => 12,
            Some(0xd800..0xe000) => return Err(syntax_error()),
            _ => 2,
        };
        json = &json[length..];
    }
    Ok(())
}

/// A path element as an array index.
pub(super) fn parse_index(step: &str) -> Option<i64> {
    let digits = step.trim_start_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r']);
    digits.parse::<i32>().ok().map(i64::from)
}

/// Resolves an array index. A negative index counts from the end; returns `None` if it falls before the start.
pub(super) fn resolve_array_index(array: &str, index: i64) -> Option<usize> {
    let from_start = usize::try_from(index).ok();
    from_start.or_else(|| values(array).count().checked_add_signed(index as isize))
}
