//! Looks into JSON without building a tree of it. A value is handed around as its text.

use std::borrow::Cow;
use std::fmt::{self, Write};

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Calls `each` with the name and the value of each field; whether the text was an object, to its end.
pub(crate) fn fields<'j>(object: &'j str, each: impl FnMut(&[u8], &'j str)) -> bool {
    let mut reader = serde_json::Deserializer::from_str(object);
    object.trim_start().starts_with('{') && reader.deserialize_map(Fields(each)).and_then(|()| reader.end()).is_ok()
}

/// The field of an object, the last one of its name, or the element of a list: below 0 counted from its end.
pub(crate) fn child<'j>(json: &'j str, name: &str) -> Option<&'j str> {
    if json.trim_start().starts_with('[') {
        let elements: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        let place: isize = name.parse().ok()?;
        let place = usize::try_from(place)
            .ok()
            .or(elements.len().checked_add_signed(place))?;
        return elements.get(place).copied().map(RawValue::get);
    }
    let mut found = None;
    let is_object = fields(json, |field, value| {
        if field == name.as_bytes() {
            found = Some(value);
        }
    });
    found.filter(|_| is_object)
}

/// A value as text: a string without its quotes and escapes, all else as it is written; nothing for `null`.
pub(crate) fn text(value: &str) -> Option<Cow<'_, str>> {
    match value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(plain) if !plain.contains('\\') => Some(Cow::Borrowed(plain)),
        Some(_) => {
            let Unescaped(bytes) = serde_json::from_str(value).ok()?;
            Some(Cow::Owned(String::from_utf8_lossy(&bytes).into_owned()))
        }
        None => (value != "null").then_some(Cow::Borrowed(value)),
    }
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

struct Fields<F>(F);

impl<'j, F: FnMut(&[u8], &'j str)> Visitor<'j> for Fields<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(mut self, mut fields: A) -> Result<(), A::Error> {
        while let Some(Unescaped(name)) = fields.next_key()? {
            let value: &'j RawValue = fields.next_value()?;
            (self.0)(&name, value.get());
        }
        Ok(())
    }
}

/// A string as bytes, for half a surrogate pair is allowed in JSON, and is no text.
struct Unescaped<'j>(Cow<'j, [u8]>);

impl<'j> Deserialize<'j> for Unescaped<'j> {
    fn deserialize<D: Deserializer<'j>>(string: D) -> Result<Self, D::Error> {
        string.deserialize_bytes(Unescaping)
    }
}

struct Unescaping;

impl<'j> Visitor<'j> for Unescaping {
    type Value = Unescaped<'j>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_borrowed_bytes<E>(self, bytes: &'j [u8]) -> Result<Self::Value, E> {
        Ok(Unescaped(Cow::Borrowed(bytes)))
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Self::Value, E> {
        Ok(Unescaped(Cow::Owned(bytes.to_vec())))
    }
}
