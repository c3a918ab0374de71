//! Writes in a batch or a transaction.
//!
//! A [`Write`] keeps what the client sent. It is validated late, because an invalid write of a batch fails alone, and because the
//! digest of an idempotency key is computed from the original text.

use std::borrow::Cow;
use std::ops::Not;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use model::{End, Error, KvRow, Precondition, Result, Values};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// A key in JSON: a string, or `{"base64": "…"}`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(try_from = "JsonKey", into = "JsonKey")]
pub struct Key(pub Bytes);

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum JsonKey {
    Text(String),
    Bytes { base64: String },
}

/// One unvalidated write. Do not reorder the fields: the output of
/// [`Transaction::to_json`](crate::Transaction::to_json) must not change.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Write {
    pub key: Key,
    /// The new value: a JSON object, or base64 if the table has `kv.value=bytes`.
    #[serde(default, deserialize_with = "json_payload", skip_serializing_if = "Option::is_none")]
    pub put: Option<Payload>,
    /// The new value as base64, for a table with either value format.
    #[serde(
        default,
        deserialize_with = "base64_payload",
        skip_serializing_if = "Option::is_none"
    )]
    pub bytes: Option<Payload>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub merge: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub add: Option<i64>,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub touch: bool,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub delete: bool,
    /// The precondition: `absent`, `present` or a revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
    /// The row's TTL in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<f64>,
    /// The row's expiry time in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<u64>,
    /// The table to write to. Set only in a transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

/// A value as the client sent it.
#[derive(Debug, Clone)]
pub enum Payload {
    Json(Box<RawValue>),
    Base64(String),
    Binary(Bytes),
}

/// A validated write.
#[derive(Debug, Clone)]
pub struct RowChange {
    pub key: Bytes,
    pub change: Change,
    pub only_if: Precondition,
    /// If absent, a put or touch clears the row's expiry, and a merge or add keeps it.
    pub end: Option<End>,
}

#[derive(Debug, Clone)]
pub enum Change {
    /// Sets the value; `None` deletes the row.
    Put(Option<Bytes>),
    /// A JSON merge patch.
    Merge(Bytes),
    /// Increments a counter.
    Add(i64),
    /// Changes only the expiry.
    Touch,
}

impl Write {
    /// Whether neither the write nor its result depends on the row's content.
    pub fn is_blind(&self) -> bool {
        self.merge.is_none() && self.add.is_none() && !self.touch && self.only_if.is_none()
    }

    pub(crate) fn size(&self) -> usize {
        let values = self.put.iter().chain(&self.bytes).map(|value| match value {
            Payload::Json(json) => json.get().len(),
            Payload::Base64(text) => text.len(),
            Payload::Binary(bytes) => bytes.len(),
        });
        let patch = self.merge.as_ref().map_or(0, |patch| patch.get().len());
        self.key.0.len() + values.sum::<usize>() + patch + 40
    }

    /// Folds the content into the digest of an idempotency key. Digests are stored in the log: never change this.
    pub fn digest<D>(&self, digest: D, feed: impl Fn(D, &[u8]) -> D) -> D {
        let (put, bytes) = (
            self.put.as_ref().map(Payload::text),
            self.bytes.as_ref().map(Payload::text),
        );
        let add = self.add.map(i64::to_be_bytes);
        let (ttl, expires) = (self.ttl.map(f64::to_be_bytes), self.expires.map(u64::to_be_bytes));
        let parts: [Option<&[u8]>; 8] = [
            put.as_deref().map(str::as_bytes),
            bytes.as_deref().map(str::as_bytes),
            self.merge.as_ref().map(|change| change.get().as_bytes()),
            add.as_ref().map(|by| &by[..]),
            self.touch.then_some(&b"touch"[..]),
            self.only_if.as_ref().map(String::as_bytes),
            ttl.as_ref().map(|seconds| &seconds[..]),
            expires.as_ref().map(|ms| &ms[..]),
        ];
        parts
            .into_iter()
            .fold(digest, |digest, part| feed(digest, part.unwrap_or(b"-")))
    }

    /// Validates the write for a table with this value format.
    pub fn validate(&self, values: Values) -> Result<RowChange> {
        let key = self.key.0.clone();
        let change = match (&self.put, &self.bytes, &self.merge, self.add, self.touch, self.delete) {
            (Some(value), None, None, None, false, false) => Change::Put(Some(value.to_stored(values)?)),
            (None, Some(bytes), None, None, false, false) => Change::Put(Some(bytes.to_stored(Values::Bytes)?)),
            (None, None, Some(patch), None, false, false) => {
                Change::Merge(Bytes::copy_from_slice(patch.get().as_bytes()))
            }
            (None, None, None, Some(by), false, false) => Change::Add(by),
            (None, None, None, None, true, false) => Change::Touch,
            (None, None, None, None, false, true) => Change::Put(None),
            _ => {
                let key = String::from_utf8_lossy(&key);
                let others = if self.topic.is_some() { "" } else { "bytes, touch, " };
                return Err(Error::invalid(format!(
                    "row '{key}' needs exactly one of put, {others}merge, add and delete"
                )));
            }
        };
        let only_if = match self.only_if.as_deref() {
            None => Precondition::None,
            Some("absent") => Precondition::Absent,
            Some("present") => Precondition::Present,
            Some(text) => Precondition::At(text.parse().map_err(|_| {
                Error::invalid(format!(
                    "'only_if' must be absent, present or a revision such as 0:41, not '{text}'"
                ))
            })?),
        };
        let end = match (self.ttl, self.expires) {
            (Some(_), Some(_)) => return Err(Error::invalid("'ttl' and 'expires' cannot be combined")),
            (Some(seconds), None) => Some(ttl(seconds)?),
            (None, ms) => ms.map(|ms| End::At(UNIX_EPOCH + Duration::from_millis(ms))),
        };
        Ok(RowChange {
            key,
            change,
            only_if,
            end,
        })
    }
}

impl RowChange {
    /// The new value and expiry, given the current row. Does not check the precondition.
    pub fn apply(&self, row: Option<&KvRow>) -> Result<Option<(Bytes, End)>> {
        let existing = || row.ok_or_else(|| Precondition::Present.refusal(&self.key, None));
        let kept = row.map_or(End::Never, End::of);
        let (value, end) = match &self.change {
            Change::Put(None) => return Ok(None),
            Change::Put(Some(value)) => (value.clone(), End::Never),
            Change::Merge(patch) => (model::merge(&existing()?.value, patch)?.into(), kept),
            Change::Add(by) => (
                model::sum(&self.key, row.map(|row| &*row.value), *by)?
                    .to_string()
                    .into(),
                kept,
            ),
            Change::Touch => (existing()?.value.clone(), End::Never),
        };
        Ok(Some((value, self.end.unwrap_or(end))))
    }
}

/// The expiry for a TTL in seconds.
pub fn ttl(seconds: f64) -> Result<End> {
    let ttl = Duration::try_from_secs_f64(seconds).ok().filter(|ttl| !ttl.is_zero());
    ttl.map(End::After)
        .ok_or_else(|| Error::invalid(format!("'ttl' must be a positive number of seconds, not {seconds}")))
}

impl Payload {
    fn to_stored(&self, values: Values) -> Result<Bytes> {
        match (self, values) {
            (Payload::Json(json), Values::Json) => Ok(Bytes::copy_from_slice(json.get().as_bytes())),
            (Payload::Json(json), Values::Bytes) => {
                decode_base64(&serde_json::from_str::<String>(json.get()).map_err(|_| {
                    Error::invalid("the values of this table are bytes (kv.value=bytes): 'put' must be a base64 string")
                })?)
            }
            (Payload::Base64(text), Values::Bytes) => decode_base64(text),
            (Payload::Binary(bytes), Values::Bytes) => Ok(bytes.clone()),
            (_, Values::Json) => Err(Error::invalid("the values of this table are JSON objects, not bytes")),
        }
    }

    fn text(&self) -> Cow<'_, str> {
        match self {
            Payload::Json(json) => json.get().into(),
            Payload::Base64(text) => text.into(),
            Payload::Binary(bytes) => BASE64_STANDARD.encode(bytes).into(),
        }
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Payload::Json(json) => json.serialize(out),
            _ => out.serialize_str(&self.text()),
        }
    }
}

fn json_payload<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Payload>, D::Error> {
    Ok(Option::deserialize(value)?.map(Payload::Json))
}

fn base64_payload<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Payload>, D::Error> {
    Ok(Option::deserialize(value)?.map(Payload::Base64))
}

impl TryFrom<JsonKey> for Key {
    type Error = Error;

    fn try_from(key: JsonKey) -> Result<Self> {
        match key {
            JsonKey::Text(text) => Ok(Key(text.into())),
            JsonKey::Bytes { base64 } => decode_base64(&base64).map(Key),
        }
    }
}

impl From<Key> for JsonKey {
    fn from(Key(key): Key) -> Self {
        match str::from_utf8(&key) {
            // As text, a control character would take six bytes.
            Ok(text) if !text.contains(char::is_control) => JsonKey::Text(text.to_owned()),
            _ => JsonKey::Bytes {
                base64: BASE64_STANDARD.encode(key),
            },
        }
    }
}

fn decode_base64(base64: &str) -> Result<Bytes> {
    let invalid = |_| Error::invalid(format!("'{base64:.40}' is not valid base64"));
    BASE64_STANDARD.decode(base64).map(Bytes::from).map_err(invalid)
}
