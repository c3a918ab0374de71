//! What makes a struct the type of rows: its topic, and the text of its key.

use model::{Error, Index, KeyFields, KeyFormat, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Fields;
use super::key_type::part;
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

    /// What `version = 2` says.
    #[doc(hidden)]
    const STORED_VERSION: u32 = 1;

    /// What `from = UserV1` gives.
    #[doc(hidden)]
    const FROM_OLDER: Option<Convert<Self>> = None;

    /// What `before_write` names.
    #[doc(hidden)]
    const BEFORE_WRITE: Option<Tidy<Self>> = None;

    /// What rows are looked up by.
    #[doc(hidden)]
    fn indexes() -> Vec<Index> {
        Vec::new()
    }

    #[doc(hidden)]
    fn key(&self) -> KeyText;

    #[doc(hidden)]
    fn key_of(key: Self::Key<'_>) -> KeyText;
}

/// Makes a row of the key and the value of an older one.
pub type Convert<T> = fn(&[u8], &[u8]) -> Result<Converted<T>>;

/// Tidies a row that is about to be written, or refuses it.
pub type Tidy<T> = fn(&mut T) -> Result<()>;

/// A field of the key, in stored rows.
#[derive(Debug, Clone, Copy)]
pub struct KeyField {
    /// The name that is written, and behind it others that are read.
    names: &'static [&'static str],
    value: fn(String) -> Value,
    /// Whether it is text that can look like a number.
    is_text: fn() -> bool,
    /// What it is in the setting `kv.key`.
    pub(super) part: fn() -> &'static str,
}

/// The fields of the key.
pub(super) fn key_fields<T: Row>() -> KeyFields {
    KeyFields::new(T::KEY.iter().map(|field| (field.name(), (field.is_text)())))
}

impl KeyField {
    /// A field of the type `T` with these names, of which there is one at least.
    pub const fn new<T: Serialize + DeserializeOwned>(names: &'static [&'static str]) -> Self {
        assert!(!names.is_empty(), "a field has a name");
        KeyField {
            names,
            value: value::<T>,
            is_text: || value::<T>("0".to_owned()).is_string(),
            part: part::<T>,
        }
    }

    pub(super) fn name(&self) -> &'static str {
        self.names[0]
    }

    /// What a row has there, where this is its text in a key.
    pub(super) fn value_of(&self, text: String) -> Value {
        (self.value)(text)
    }

    /// Gives a stored row the field, under the name that is written, from the text that it has in the record's key.
    pub(super) fn complete(&self, row: &mut serde_json::Map<String, Value>, text: String) {
        // All go: under two names it would be there twice.
        for name in self.names {
            row.remove(*name);
        }
        row.insert(self.name().to_owned(), (self.value)(text));
    }
}

/// The JSON that a `T` is read from, where `text` is its text in a key. What reads a text gets one: `42` can be a
/// `String`, too.
fn value<T: DeserializeOwned>(text: String) -> Value {
    let as_text = Value::String(text);
    if T::deserialize(&as_text).is_ok() {
        return as_text;
    }
    let single = as_text.as_str().and_then(|text| serde_json::from_str(text).ok());
    single
        .filter(|value: &Value| value.is_number() || value.is_boolean())
        .unwrap_or(as_text)
}

/// The fields of a key on their way to its text.
#[derive(Debug, Default)]
pub struct KeyText(Vec<Result<String>>);

impl KeyText {
    /// Appends a field.
    pub fn and(mut self, field: impl Serialize) -> Self {
        self.0.push(text(&field));
        self
    }

    /// The key: one field as it is, several joined by `/`.
    pub(crate) fn text(self) -> Result<Vec<u8>> {
        let mut fields = self.0.into_iter().collect::<Result<Vec<_>>>()?;
        match fields.as_mut_slice() {
            [one] => Ok(std::mem::take(one).into_bytes()),
            several => {
                let several: Vec<_> = several.iter().map(String::as_str).collect();
                format(several.len())?.join(&several)
            }
        }
    }
}

/// A field of a key: text as it is, else what stands in a row's JSON.
pub(super) fn text(field: &impl Serialize) -> Result<String> {
    let refused = |error| Error::invalid(format!("cannot serialize the key: {error}"));
    let json = serde_json::to_string(field).map_err(refused)?;
    match json.as_bytes() {
        [b'"', ..] => serde_json::from_str(&json).map_err(refused),
        [b'{' | b'[' | b'n', ..] => Err(Error::invalid(format!(
            "a key must be a string, number or boolean, not {json}"
        ))),
        _ => Ok(json),
    }
}

/// The fields of a key's text.
pub(super) fn split(key: &[u8], fields: usize) -> Result<Vec<String>> {
    format(fields)?.split(key)
}

/// Any text in each field: what is in it, its type says.
fn format(fields: usize) -> Result<KeyFormat> {
    vec!["string"; fields].join("/").parse()
}
