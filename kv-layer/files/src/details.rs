//! What a row's record has besides its key, fields and expiry time. Every format stores it as JSON, in the column
//! [`DETAILS`].

use serde::{Deserialize, Serialize};

use crate::columns::{self, DETAILS};
use crate::error::quoted;

/// The parts of a record that a copy needs in order to equal it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Details {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<Header>,
    /// The record's timestamp, if the row expires by `kv.ttl.ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<i64>,
    /// The table's `kv.ttl.ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<i64>,
    /// The table's `kv.key`, if it stores a number in binary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The stored value, if the row's fields were decoded from it with a schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoded: Option<Base64>,
    /// The id of the schema that it was read with, which supplies the defaults of later fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reader: Option<i32>,
}

/// A record header. Its value is null if it has neither form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<Base64>,
}

/// Bytes that are base64 in JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Base64(pub Vec<u8>);

impl Details {
    /// Parses [`crate::Row::details`].
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        match json {
            [] => Ok(Details::default()),
            _ => serde_json::from_slice(json).map_err(|problem| {
                let json = quoted(json);
                format!("{DETAILS} contains {json}, which no export has written ({problem}): restore or empty it")
            }),
        }
    }

    /// The inverse of [`Details::parse`].
    pub fn to_json(&self) -> Vec<u8> {
        match *self == Details::default() {
            true => Vec::new(),
            false => serde_json::to_vec(self).expect("the details have only strings and numbers"),
        }
    }

    /// Whether the row has expired in a table with this `kv.ttl.ms`. A record without a timestamp never does.
    pub fn has_expired(&self, ttl_ms: Option<i64>, now_ms: i64) -> bool {
        let times = self.timestamp.zip(ttl_ms);
        times.is_some_and(|(written_ms, ttl_ms)| written_ms >= 0 && written_ms.saturating_add(ttl_ms) <= now_ms)
    }
}

/// Whether a key belongs to an element or marker of a Redis collection, which expires with its head row.
pub fn is_exempt_from_ttl(key: &[u8]) -> bool {
    key.starts_with(b"\0c:weir:") || key.starts_with(b"\0m:weir:")
}

impl Header {
    /// Kafka's protocol defines the key as UTF-8.
    pub fn new(key: &[u8], value: Option<&[u8]>) -> Self {
        let text = value.and_then(|value| str::from_utf8(value).ok());
        Header {
            key: String::from_utf8_lossy(key).into_owned(),
            value: text.map(str::to_owned),
            value_base64: value.filter(|_| text.is_none()).map(|value| Base64(value.to_vec())),
        }
    }

    pub fn value(&self) -> Option<&[u8]> {
        let binary = self.value_base64.as_ref().map(|it| &it.0[..]);
        self.value.as_deref().map(str::as_bytes).or(binary)
    }
}

impl TryFrom<String> for Base64 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        columns::from_base64(&text).map(Base64).ok_or("invalid base64")
    }
}

impl From<Base64> for String {
    fn from(bytes: Base64) -> Self {
        columns::to_base64(&bytes.0)
    }
}
