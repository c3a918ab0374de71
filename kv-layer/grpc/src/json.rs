//! Requests as JSON. A client's own JSON stays as it was written, with the order of its fields and all digits.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::Result;
use crate::failure::invalid;

/// An object that is being written.
#[derive(Debug, Clone, Default)]
pub(crate) struct Object(String);

impl Object {
    pub(crate) fn with(self, name: &str, value: impl Serialize) -> Self {
        let json = serde_json::to_string(&value).expect("texts, numbers and their lists can be written");
        self.with_json(name, &json)
    }

    /// The same unless the text is empty, which in a message is how nothing is said.
    pub(crate) fn with_text(self, name: &str, text: &str) -> Self {
        if text.is_empty() { self } else { self.with(name, text) }
    }

    /// The same for a word that is only said where it is true.
    pub(crate) fn with_flag(self, name: &str, is_set: bool) -> Self {
        if is_set { self.with(name, true) } else { self }
    }

    /// `json` is one value: it was written here, or has passed [`checked`].
    pub(crate) fn with_json(mut self, name: &str, json: &str) -> Self {
        let comma = if self.0.is_empty() { "" } else { "," };
        self.0.extend([comma, "\"", name, "\":", json]);
        self
    }

    pub(crate) fn end(self) -> String {
        ["{", &self.0, "}"].concat()
    }
}

pub(crate) fn list(values: &[impl std::borrow::Borrow<str>]) -> String {
    ["[", &values.join(","), "]"].concat()
}

/// A key. Control characters would take six bytes each as text.
pub(crate) fn key(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if !text.contains(char::is_control) => serde_json::Value::from(text).to_string(),
        _ => Object::default().with("base64", BASE64_STANDARD.encode(key)).end(),
    }
}

/// A client's JSON, if it is one value. `field`: where it stands in its message.
pub(crate) fn checked<'t>(field: &str, text: &'t str) -> Result<&'t str> {
    let value = serde_json::from_str::<&RawValue>(text);
    let value = value.map_err(|error| invalid(&format!("{field} is no JSON: {error}")))?;
    Ok(value.get())
}
