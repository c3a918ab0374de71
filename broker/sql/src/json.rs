//! Scans JSON without building a tree. Values are slices of the original text.

use std::borrow::Cow;
use std::fmt::Write;

/// Calls `each` with the name and value of each field. Returns whether the whole text is a JSON object.
pub(crate) fn for_each_field<'j>(object: &'j str, mut each: impl FnMut(&[u8], &'j str)) -> bool {
    let mut buffer = Vec::new();
    model::json::each_member(object, |name, value| each(name.unescaped(&mut buffer), value)).is_some()
}

/// Returns an object's field `name`. If the name occurs more than once, the last field wins.
pub(crate) fn get_field<'j>(object: &'j str, name: &str) -> Option<&'j str> {
    let mut found = None;
    let is_object = for_each_field(object, |field, value| {
        if field == name.as_bytes() {
            found = Some(value);
        }
    });
    found.filter(|_| is_object)
}

/// Converts a JSON value to text: a string is unquoted and unescaped, `null` is `None`, and other values are unchanged.
pub(crate) fn text(value: &str) -> Option<Cow<'_, str>> {
    model::json::string_lossy(value).or_else(|| (value != "null").then_some(Cow::Borrowed(value)))
}

/// Converts bytes to text. Bytes that are invalid UTF-8 or contain NUL become `\x` and hex digits, so that distinct
/// binary values stay distinct. Text that already has this form is not escaped, and can equal one of them.
pub(crate) fn text_or_hex(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => Cow::Borrowed(text),
        _ => Cow::Owned(hex(bytes)),
    }
}

/// Formats bytes in PostgreSQL's `bytea` hex format.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::from("\\x"), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
