//! The JSON bodies of the HTTP API.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use model::{End, Error, JsonRow, Precondition, QuerySnapshot, Result, Revision, Values};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// A TTL this long is treated as no expiry.
const MAX_TTL_SECS: f64 = 1e12;
/// The broker rejects a TTL of zero.
const MIN_TTL_SECS: f64 = 1e-9;

/// The body of `POST /kv/TABLE`. Without an operation, it creates the table.
#[derive(Default, Serialize)]
pub(super) struct TableBody<'a> {
    pub(super) values: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) keys: &'a str,
    pub(super) indexes: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) given: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) get: Option<Vec<Key<'a>>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) written: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) follower: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) as_of: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) group: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) confirm: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) writes: Option<Vec<Write<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) find: Option<Map<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) settings: Option<BTreeMap<&'a str, &'a str>>,
    #[serde(rename = "dropIndex", skip_serializing_if = "Option::is_none")]
    pub(super) drop_index: Option<String>,
}

/// The body of `POST /kv`: a transaction.
#[derive(Default, Serialize)]
pub(super) struct CommitBody<'a> {
    pub(super) reads: Vec<Read<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) searches: Vec<Map<String, Value>>,
    pub(super) writes: Vec<Write<'a>>,
}

#[derive(Serialize)]
pub(super) struct Read<'a> {
    pub(super) topic: &'a str,
    pub(super) key: Key<'a>,
    pub(super) revision: Option<String>,
}

#[derive(Default, Serialize)]
pub(super) struct Write<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    key: Key<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    put: Option<Cow<'a, RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    add: Option<i64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    touch: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    delete: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    only_if: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<u128>,
}

/// A key as a string, or as base64 if it is not UTF-8.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Key<'a> {
    Text(&'a str),
    Bytes { base64: String },
}

impl Default for Key<'_> {
    fn default() -> Self {
        Key::Text("")
    }
}

impl<'a> From<&'a [u8]> for Key<'a> {
    fn from(key: &'a [u8]) -> Self {
        match std::str::from_utf8(key) {
            Ok(text) => Key::Text(text),
            Err(_) => Key::Bytes {
                base64: BASE64_STANDARD.encode(key),
            },
        }
    }
}

impl<'a> Write<'a> {
    /// Sends a JSON value inline, and any other value as base64.
    pub(super) fn put(key: &'a [u8], value: &'a [u8], values: Values) -> Result<Self> {
        let mut write = Write {
            key: key.into(),
            ..Write::default()
        };
        match values {
            Values::Json => {
                let json = serde_json::from_slice(value).map_err(|error| Error::invalid(error.to_string()))?;
                write.put = Some(Cow::Borrowed(json));
            }
            Values::Bytes => write.bytes = Some(BASE64_STANDARD.encode(value)),
        }
        Ok(write)
    }

    /// Like `put`, for a transaction, which also sends base64 in the `put` field.
    pub(super) fn put_in_commit(key: &'a [u8], value: &'a [u8], values: Values) -> Result<Self> {
        let mut write = Write::put(key, value, values)?;
        if let Some(base64) = write.bytes.take() {
            let text = RawValue::from_string(format!("\"{base64}\""));
            write.put = Some(Cow::Owned(text.map_err(bad_response)?));
        }
        Ok(write)
    }

    pub(super) fn delete(key: &'a [u8]) -> Self {
        Write {
            key: key.into(),
            delete: true,
            ..Write::default()
        }
    }

    pub(super) fn add(key: &'a [u8], by: i64) -> Self {
        Write {
            key: key.into(),
            add: Some(by),
            ..Write::default()
        }
    }

    /// Changes only the row's expiry.
    pub(super) fn touch(key: &'a [u8]) -> Self {
        Write {
            key: key.into(),
            touch: true,
            ..Write::default()
        }
    }

    /// Names the table, for requests that span several.
    pub(super) fn in_topic(mut self, topic: &'a str) -> Self {
        self.topic = Some(topic);
        self
    }

    pub(super) fn only_if(mut self, only_if: Precondition) -> Self {
        self.only_if = match only_if {
            Precondition::None => None,
            Precondition::Absent => Some("absent".to_owned()),
            Precondition::Present => Some("present".to_owned()),
            Precondition::At(revision) => Some(revision.to_string()),
        };
        self
    }

    pub(super) fn expiry(mut self, end: End) -> Self {
        match end {
            End::Never => {}
            End::At(time) => self.expires = Some(since_1970(time).as_millis()),
            End::After(ttl) => self.ttl = Some(ttl.as_secs_f64().max(MIN_TTL_SECS)).filter(|ttl| *ttl < MAX_TTL_SECS),
        }
        self
    }
}

fn since_1970(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// The rows, in the order of the requested keys.
#[derive(Deserialize)]
pub(super) struct GetResponse<'a> {
    #[serde(borrow)]
    pub(super) rows: Vec<Option<JsonRow<'a>>>,
}

/// One page of query results.
#[derive(Deserialize)]
pub(super) struct Page<'a> {
    #[serde(borrow)]
    pub(super) rows: Vec<JsonRow<'a>>,
    pub(super) next: Option<String>,
    #[serde(default)]
    seen: Vec<String>,
    #[serde(default)]
    keys: String,
}

impl Page<'_> {
    /// The offsets up to which the query is guaranteed to have read. Present only if requested.
    pub(super) fn snapshot(&self) -> Result<QuerySnapshot> {
        let ends = self.seen.iter().map(|end| end.parse::<Revision>());
        Ok(QuerySnapshot {
            ends: ends.collect::<Result<_, _>>().map_err(bad_response)?,
            keys: self.keys.parse()?,
        })
    }
}

#[derive(Deserialize)]
pub(super) struct CreateResponse {
    pub(super) values: String,
}

#[derive(Deserialize)]
pub(super) struct DropIndexResponse {
    pub(super) dropped: bool,
}

#[derive(Deserialize)]
pub(super) struct BatchResponse {
    results: Vec<Map<String, Value>>,
}

/// The row's revision, and the new value of a counter.
pub(super) type WriteResult = (Option<Revision>, Option<i64>);

impl BatchResponse {
    pub(super) fn results(self) -> impl Iterator<Item = Result<WriteResult>> {
        self.results.into_iter().map(|result| {
            if result.contains_key("error") {
                let error = Error::from_json(&result);
                return Err(error.unwrap_or_else(|| bad_response("unknown error code")));
            }
            let revision = result.get("revision").and_then(Value::as_str);
            let revision = revision.map(str::parse::<Revision>).transpose().map_err(bad_response)?;
            Ok((revision, result.get("value").and_then(Value::as_i64)))
        })
    }
}

pub(super) fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T> {
    serde_json::from_slice(text).map_err(bad_response)
}

pub(super) fn bad_response(error: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("cannot parse the broker's response: {error}"))
}
