//! The JSON form of records, written by `weir consume --output json` and read by `weir produce --input json`.
//!
//! UTF-8 bytes are encoded as a string, other bytes as `{"base64": "…"}`, and null as null.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use storage::record_batch::{RecordHeader, TimestampType};

use crate::produce::Origin;
use client::produce::NewRecord;

/// Timestamps that are probably in seconds: the years 1973 to 5138, which as milliseconds would be 1970 to 1973.
const LIKELY_SECONDS_TIMESTAMPS: std::ops::Range<i64> = 100_000_000..100_000_000_000;

/// Bytes of a key, value or header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "a key, value or header must be a string, {\"base64\": \"…\"} or null"
)]
pub(super) enum Text {
    /// Valid UTF-8.
    Plain(String),
    /// Bytes that are not valid UTF-8.
    Encoded {
        /// In standard base64.
        base64: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Header {
    pub(super) name: Text,
    pub(super) value: Option<Text>,
}

/// A consumed record.
#[derive(Debug, Serialize)]
pub(super) struct RecordJson<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    /// The number of partitions of the topic, if the Java client would have put the key in another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) partition_count: Option<i32>,
    pub(super) offset: i64,
    /// ms since the epoch, −1 for none.
    pub(super) timestamp: i64,
    pub(super) timestamp_type: &'static str,
    pub(super) key: Option<Text>,
    pub(super) value: Option<Text>,
    pub(super) headers: Vec<Header>,
}

/// A record to produce. Its original offset is ignored. Unknown fields are rejected, because a
/// misspelled `value` would turn the record into a tombstone.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct NewRecordJson {
    #[serde(deserialize_with = "milliseconds")]
    timestamp: Option<i64>,
    key: Option<Text>,
    value: Option<Text>,
    headers: Vec<Header>,
    topic: Option<String>,
    partition: Option<u32>,
    partition_count: Option<u32>,
    #[serde(rename = "offset")]
    _offset: IgnoredAny,
    timestamp_type: Option<IgnoredAny>,
}

impl Header {
    pub(super) fn of(header: &RecordHeader) -> Self {
        Header {
            name: Text::of(&header.key),
            value: header.value.as_deref().map(Text::of),
        }
    }
}

impl Text {
    pub(super) fn of(bytes: &[u8]) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) => Text::Plain(text.to_owned()),
            Err(_) => Text::Encoded {
                base64: STANDARD.encode(bytes),
            },
        }
    }

    fn bytes(self) -> Result<Bytes, String> {
        match self {
            Text::Plain(text) => Ok(text.into_bytes().into()),
            Text::Encoded { base64 } => {
                let bytes = STANDARD
                    .decode(base64)
                    .map_err(|problem| format!("invalid base64: {problem}"))?;
                Ok(bytes.into())
            }
        }
    }
}

fn milliseconds<'de, D: serde::Deserializer<'de>>(source: D) -> Result<Option<i64>, D::Error> {
    let wrong = |_| serde::de::Error::custom("a timestamp must be an integer, in ms since 1970");
    Option::deserialize(source).map_err(wrong)
}

/// Parses one JSON record. The timestamp defaults to `now_ms`.
pub(super) fn parse(line: &[u8], now_ms: i64) -> Result<(NewRecord, Origin), String> {
    // Serde would also accept an array of the fields in order.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err("expected an object".to_owned());
    }
    let record: NewRecordJson = serde_json::from_slice(line).map_err(|problem| match problem.to_string() {
        // The user probably wants to send the object itself as the value.
        text if text.starts_with("unknown field") => {
            format!("{text}; to send each line as a value, omit --input json")
        }
        text => text,
    })?;
    // Only `weir consume` writes `timestamp_type`, and its timestamps are always in ms.
    let is_custom = record.timestamp_type.is_none();
    if let Some(time) = record
        .timestamp
        .filter(|time| is_custom && LIKELY_SECONDS_TIMESTAMPS.contains(time))
    {
        return Err(format!(
            "timestamps are in ms since 1970, so {time} would be in the 1970s: use {time}000 if it is in seconds"
        ));
    }
    let headers = record.headers.into_iter().map(|header| match header.name {
        Text::Plain(name) => Ok((name, header.value.map(Text::bytes).transpose()?)),
        Text::Encoded { .. } => Err("a header's name must be a string".to_owned()),
    });
    let origin = Origin {
        topic: record.topic.unwrap_or_default(),
        partition: record.partition,
        partition_count: record.partition_count,
    };
    let record = NewRecord {
        key: record.key.map(Text::bytes).transpose()?,
        value: record.value.map(Text::bytes).transpose()?,
        headers: headers.collect::<Result<_, String>>()?,
        partition: None,
        timestamp: record.timestamp.unwrap_or(now_ms),
    };
    Ok((record, origin))
}

pub(super) fn timestamp_type_name(kind: TimestampType) -> &'static str {
    match kind {
        TimestampType::CreateTime => "create",
        TimestampType::LogAppendTime => "append",
    }
}

#[cfg(test)]
mod tests {
    use super::{Header, RecordJson, Text, parse};

    #[test]
    fn records_round_trip_and_invalid_json_is_rejected() {
        let written = RecordJson {
            topic: "t",
            partition: 0,
            partition_count: Some(3),
            offset: 5,
            timestamp: 7,
            timestamp_type: "create",
            key: Some(Text::of(b"k")),
            value: Some(Text::of(b"\xff\0")),
            headers: vec![Header {
                name: Text::of(b"h"),
                value: None,
            }],
        };
        let (record, origin) = parse(&serde_json::to_vec(&written).unwrap(), 9).unwrap();
        assert_eq!((origin.partition, origin.partition_count), (Some(0), Some(3)));
        assert_eq!((record.key.as_deref(), record.timestamp), (Some(&b"k"[..]), 7));
        assert_eq!(record.value.as_deref(), Some(&b"\xff\0"[..]));
        assert_eq!(record.headers, [("h".to_owned(), None)]);
        let (least, _) = parse(b"{}", 9).unwrap();
        assert_eq!((least.key, least.value, least.timestamp), (None, None, 9));
        let said = |line: &str| parse(line.as_bytes(), 0).unwrap_err();
        assert!(said(r#"{"vlaue":"x"}"#).starts_with("unknown field `vlaue`, expected one of `timestamp`, `key`"));
        assert!(said(r#"{"headers":[{"name":"a","val":"x"}]}"#).starts_with("unknown field `val`"));
        assert!(said(r#"{"id":1}"#).ends_with("to send each line as a value, omit --input json"));
        assert!(said(r#"{"timestamp":1700000000}"#).contains("use 1700000000000 if it is in seconds"));
        assert!(said(r#"{"timestamp":"2026-01-31"}"#).starts_with("a timestamp must be an integer, in ms"));
        assert!(parse(br#"{"timestamp":1700000000,"timestamp_type":"create"}"#, 0).is_ok());
        assert_eq!(parse(br#"{"timestamp":null}"#, 5).unwrap().0.timestamp, 5);
        assert!(said(r#"{"value":{"a":1}}"#).starts_with("a key, value or header must be a string, "));
        assert!(
            said(r#"{"value":{"base64":"aGk=","name":"x"}}"#).starts_with("a key, value or header must be a string, ")
        );
        assert!(parse(b"[1]", 0).is_err() && parse(b"{\"key\":{\"base64\":\"?\"}}", 0).is_err());
    }
}
