//! Looks into JSON without building a tree of it. A value is handed around as its text.

use std::borrow::Cow;
use std::fmt::Write;

/// Calls `each` with the name and the value of each field; whether the text was an object, to its end.
pub(crate) fn fields<'j>(object: &'j str, mut each: impl FnMut(&[u8], &'j str)) -> bool {
    let mut buffer = Vec::new();
    model::json::each_member(object, |name, value| each(name.unescaped(&mut buffer), value)).is_some()
}

/// The last field of an object that has this name.
pub(crate) fn child<'j>(object: &'j str, name: &str) -> Option<&'j str> {
    let mut found = None;
    let is_object = fields(object, |field, value| {
        if field == name.as_bytes() {
            found = Some(value);
        }
    });
    found.filter(|_| is_object)
}

/// A value as text: a string without its quotes and escapes, all else as it is written; nothing for `null`.
pub(crate) fn text(value: &str) -> Option<Cow<'_, str>> {
    model::json::string_lossy(value).or_else(|| (value != "null").then_some(Cow::Borrowed(value)))
}

/// Bytes as text; those that are none as `\x` and their digits, so that what differs stays different.
pub(crate) fn shown(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => Cow::Borrowed(text),
        _ => Cow::Owned(hex(bytes)),
    }
}

/// Bytes as PostgreSQL writes them.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::from("\\x"), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
