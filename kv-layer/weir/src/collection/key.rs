//! The [`Row`] trait, and the conversion of key fields to and from key text.

use model::{Error, Index, KeyFields, KeyFormat, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Fields;
use super::key_type::key_type;
use super::version::Converted;

/// The row type of a collection. Implemented by `#[derive(Collection)]` for a struct with a `#[key]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a row type",
    note = "add `#[derive(weir::Collection)]` to `{Self}`, and `#[key]` to its key field"
)]
pub trait Row: Fields + Serialize + DeserializeOwned + Send + Sync {
    /// The key as methods take it: `&str` for a `String` field, otherwise the field's type. A composite key is a tuple.
    type Key<'a>;

    /// The topic that holds the rows.
    const TOPIC: &'static str;

    #[doc(hidden)]
    const KEY: &'static [KeyField];

    /// The schema version, from the `version` attribute.
    #[doc(hidden)]
    const STORED_VERSION: u32 = 1;

    /// The conversion from the previous version, from the `from` attribute.
    #[doc(hidden)]
    const FROM_OLDER: Option<Convert<Self>> = None;

    /// The hook named by the `before_write` attribute.
    #[doc(hidden)]
    const BEFORE_WRITE: Option<Tidy<Self>> = None;

    /// The secondary indexes that the type declares.
    #[doc(hidden)]
    fn indexes() -> Vec<Index> {
        Vec::new()
    }

    #[doc(hidden)]
    fn key(&self) -> KeyText;

    #[doc(hidden)]
    fn key_of(key: Self::Key<'_>) -> KeyText;
}

/// Converts the key and value of a row stored in an older schema version.
pub type Convert<T> = fn(&[u8], &[u8]) -> Result<Converted<T>>;

/// A `before_write` hook, which normalizes or rejects a row.
pub type Tidy<T> = fn(&mut T) -> Result<()>;

/// Describes how one key field is stored.
#[derive(Debug, Clone, Copy)]
pub struct KeyField {
    /// The serialized name, followed by its aliases.
    names: &'static [&'static str],
    value: fn(String) -> Value,
    /// Whether the field is a string even if it looks like a number.
    is_text: fn() -> bool,
    /// The field's type name in `kv.key`.
    pub(super) key_type: fn() -> &'static str,
}

pub(super) fn key_fields<T: Row>() -> KeyFields {
    KeyFields::new(T::KEY.iter().map(|field| (field.name(), (field.is_text)())))
}

impl KeyField {
    /// Describes a field of type `T`. `names` must not be empty.
    pub const fn new<T: Serialize + DeserializeOwned>(names: &'static [&'static str]) -> Self {
        assert!(!names.is_empty(), "a field has a name");
        KeyField {
            names,
            value: text_to_json::<T>,
            is_text: || text_to_json::<T>("0".to_owned()).is_string(),
            key_type: key_type::<T>,
        }
    }

    pub(super) fn name(&self) -> &'static str {
        self.names[0]
    }

    /// Converts the field's text in a key to its JSON value.
    pub(super) fn value_of(&self, text: String) -> Value {
        (self.value)(text)
    }

    /// Sets the field in a stored row from its text in the record's key.
    pub(super) fn insert_into(&self, row: &mut serde_json::Map<String, Value>, text: String) {
        // Remove the aliases too, or serde would see a duplicate field.
        for name in self.names {
            row.remove(*name);
        }
        row.insert(self.name().to_owned(), (self.value)(text));
    }
}

/// Converts key text to the JSON that `T` deserializes from. A string is tried first, because `42` is also a valid
/// `String`.
fn text_to_json<T: DeserializeOwned>(text: String) -> Value {
    let as_text = Value::String(text);
    if T::deserialize(&as_text).is_ok() {
        return as_text;
    }
    let scalar = as_text.as_str().and_then(|text| serde_json::from_str(text).ok());
    scalar
        .filter(|value: &Value| value.is_number() || value.is_boolean())
        .unwrap_or(as_text)
}

/// Builds the text of a key from its fields.
#[derive(Debug, Default)]
pub struct KeyText(Vec<Result<String>>);

impl KeyText {
    /// Appends a field.
    pub fn and(mut self, field: impl Serialize) -> Self {
        self.0.push(field_text(&field));
        self
    }

    /// Returns the key: a single field unchanged, or several joined by `/`.
    pub(crate) fn into_key_bytes(self) -> Result<Vec<u8>> {
        let mut fields = self.0.into_iter().collect::<Result<Vec<_>>>()?;
        match fields.as_mut_slice() {
            [one] => Ok(std::mem::take(one).into_bytes()),
            several => {
                let several: Vec<_> = several.iter().map(String::as_str).collect();
                string_key_format(several.len())?.join(&several)
            }
        }
    }
}

/// Formats a key field: a string without quotes, any other scalar as JSON.
pub(super) fn field_text(field: &impl Serialize) -> Result<String> {
    let to_error = |error| Error::invalid(format!("cannot serialize the key: {error}"));
    let json = serde_json::to_string(field).map_err(to_error)?;
    match json.as_bytes() {
        [b'"', ..] => serde_json::from_str(&json).map_err(to_error),
        [b'{' | b'[' | b'n', ..] => Err(Error::invalid(format!(
            "a key must be a string, number or boolean, not {json}"
        ))),
        _ => Ok(json),
    }
}

/// Splits a key into its fields.
pub(super) fn split(key: &[u8], fields: usize) -> Result<Vec<String>> {
    string_key_format(fields)?.split(key)
}

/// A key format of only strings. The Rust types interpret the contents.
fn string_key_format(fields: usize) -> Result<KeyFormat> {
    vec!["string"; fields].join("/").parse()
}
