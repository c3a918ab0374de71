//! Scans JSON without building a tree. Values are slices of the original text.

use std::borrow::Cow;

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

/// Converts bytes to text, so that distinct values stay distinct. Bytes that are invalid UTF-8 or contain NUL become `\x` and hex
/// digits, and so does text that is spelled like such a result.
pub(crate) fn text_or_hex(bytes: &[u8]) -> Cow<'_, str> {
    plain_text(bytes).map_or_else(|| format!("\\x{}", hex::encode(bytes)).into(), Cow::Borrowed)
}

/// The inverse of [`text_or_hex`].
pub(crate) fn bytes_of(text: &str) -> Vec<u8> {
    escaped_bytes(text).unwrap_or_else(|| text.into())
}

fn plain_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0') && escaped_bytes(text).is_none())
}

/// The bytes for which [`text_or_hex`] returns this text in hex format.
fn escaped_bytes(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("\\x")?;
    let is_lower_case = !digits.bytes().any(|digit| digit.is_ascii_uppercase());
    let bytes = hex::decode(digits).ok().filter(|_| is_lower_case);
    bytes.filter(|bytes| plain_text(bytes).is_none())
}
