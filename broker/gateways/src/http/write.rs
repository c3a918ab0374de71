//! A row that is to be written, as requests with several of them say it.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use model::{End, Error, KvRow, Precondition, Result, Revision, Values};
use serde::Deserialize;
use serde_json::value::RawValue;
use tables::Once;

use super::request;

/// A key: text, or `{"base64": "…"}` where it is none.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "SaidKey")]
pub(super) struct Key(Bytes);

#[derive(Deserialize)]
#[serde(untagged)]
enum SaidKey {
    Text(String),
    Bytes { base64: String },
}

impl TryFrom<SaidKey> for Key {
    type Error = Error;

    fn try_from(said: SaidKey) -> Result<Self> {
        match said {
            SaidKey::Text(text) => Ok(Key(text.into())),
            SaidKey::Bytes { base64 } => decode(&base64).map(Key),
        }
    }
}

impl Key {
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<Key> for Bytes {
    fn from(key: Key) -> Self {
        key.0
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        String::from_utf8_lossy(&self.0).fmt(f)
    }
}

/// A row, and what becomes of it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Write {
    key: Key,
    put: Option<Box<RawValue>>,
    bytes: Option<String>,
    merge: Option<Box<RawValue>>,
    add: Option<i64>,
    #[serde(default)]
    touch: bool,
    #[serde(default)]
    delete: bool,
    only_if: Option<String>,
    ttl: Option<f64>,
    expires: Option<u64>,
}

/// What becomes of a row.
#[derive(Debug, Clone)]
pub(super) enum Change {
    /// It gets this value; none deletes it.
    Put(Option<Bytes>),
    /// These fields are merged into its value.
    Merge(Bytes),
    /// This is added to its number.
    Add(i64),
    /// It only gets another end.
    Touch,
}

impl Write {
    pub(super) fn key(&self) -> Bytes {
        self.key.0.clone()
    }

    /// Whether neither it nor its answer depends on what the row has.
    pub(super) fn is_blind(&self) -> bool {
        self.merge.is_none() && self.add.is_none() && !self.touch && self.only_if.is_none()
    }

    /// Whether its answer has the sum.
    pub(super) fn adds(&self) -> bool {
        self.add.is_some()
    }

    /// Whether it deletes the row if there is one, and asks nothing.
    pub(super) fn only_deletes(&self) -> bool {
        self.delete && self.only_if.is_none()
    }

    /// An id with all that it says.
    pub(super) fn said_to(&self, id: Once) -> Once {
        let add = self.add.map(i64::to_be_bytes);
        let (ttl, expires) = (self.ttl.map(f64::to_be_bytes), self.expires.map(u64::to_be_bytes));
        let said: [Option<&[u8]>; 8] = [
            self.put.as_ref().map(|value| value.get().as_bytes()),
            self.bytes.as_ref().map(String::as_bytes),
            self.merge.as_ref().map(|change| change.get().as_bytes()),
            add.as_ref().map(|by| &by[..]),
            self.touch.then_some(&b"touch"[..]),
            self.only_if.as_ref().map(String::as_bytes),
            ttl.as_ref().map(|seconds| &seconds[..]),
            expires.as_ref().map(|ms| &ms[..]),
        ];
        said.into_iter().fold(id, |id, said| id.saying(said.unwrap_or(b"-")))
    }

    /// What becomes of the row, in a table with these values.
    pub(super) fn change(&self, values: Values) -> Result<Change> {
        let json = |value: &RawValue| Bytes::copy_from_slice(value.get().as_bytes());
        let mut changes = Vec::new();
        if let Some(value) = &self.put {
            changes.push(Change::Put(Some(match values {
                Values::Json => json(value),
                Values::Bytes => {
                    let text = serde_json::from_str::<String>(value.get());
                    decode(&text.map_err(|_| {
                        Error::invalid(
                            "the values of this table are bytes (kv.value=bytes): 'put' takes them as base64",
                        )
                    })?)?
                }
            })));
        }
        if let Some(bytes) = &self.bytes {
            changes.push(Change::Put(Some(decode(bytes)?)));
        }
        changes.extend(self.merge.as_deref().map(|change| Change::Merge(json(change))));
        changes.extend(self.add.map(Change::Add));
        changes.extend(self.touch.then_some(Change::Touch));
        changes.extend(self.delete.then_some(Change::Put(None)));
        match (changes.pop(), changes.is_empty()) {
            (Some(change), true) => Ok(change),
            _ => Err(Error::invalid(format!(
                "row '{}' needs one of put, bytes, merge, add, touch and delete",
                self.key
            ))),
        }
    }

    pub(super) fn only_if(&self) -> Result<Precondition> {
        Ok(match self.only_if.as_deref() {
            None => Precondition::None,
            Some("absent") => Precondition::Absent,
            Some("present") => Precondition::Present,
            Some(text) => Precondition::At(text.parse::<Revision>().map_err(|_| {
                Error::invalid(format!(
                    "'only_if' is absent, present or a revision such as 0:41, not '{text}'"
                ))
            })?),
        })
    }

    /// When the row ends, if that is said.
    pub(super) fn end(&self) -> Result<Option<End>> {
        end(self.ttl, self.expires)
    }
}

/// When a row ends that has `ttl` seconds, or `expires` at a time in milliseconds since 1970.
pub(super) fn end(ttl: Option<f64>, expires: Option<u64>) -> Result<Option<End>> {
    match (ttl, expires) {
        (None, None) => Ok(None),
        (Some(seconds), None) => match request::after(seconds) {
            Some(end) => Ok(Some(end)),
            None => Err(Error::invalid(format!("'ttl' is a number of seconds, not {seconds}"))),
        },
        (None, Some(ms)) => Ok(Some(End::At(UNIX_EPOCH + Duration::from_millis(ms)))),
        (Some(_), Some(_)) => Err(Error::invalid("a row has 'ttl' or 'expires', not both")),
    }
}

impl Change {
    /// The value that the row gets, as it is now.
    pub(super) fn apply(&self, key: &[u8], row: Option<&KvRow>) -> Result<Option<Bytes>> {
        let there = || {
            row.ok_or_else(|| Error::NotFound {
                key: String::from_utf8_lossy(key).into_owned(),
            })
        };
        match self {
            Change::Put(value) => Ok(value.clone()),
            Change::Merge(change) => model::merge(&there()?.value, change).map(|value| Some(value.into())),
            Change::Add(by) => {
                let sum = tables::sum(key, row.map(|row| &*row.value), *by)?;
                Ok(Some(sum.to_string().into()))
            }
            Change::Touch => Ok(Some(there()?.value.clone())),
        }
    }
}

pub(super) fn decode(base64: &str) -> Result<Bytes> {
    let bytes = BASE64_STANDARD.decode(base64);
    bytes.map(Bytes::from).map_err(|_| {
        Error::invalid(format!(
            "'{}' is no base64",
            base64.chars().take(40).collect::<String>()
        ))
    })
}
