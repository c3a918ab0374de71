//! The JSON form of rows and watch events in the HTTP API. Brokers, the `weir` crate and the command line share it.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{Change, Error, KvRow, Result, Revision, Values, WatchPlace, json, time};

/// A row in a response, or a deletion in a watch event.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JsonRow<'a> {
    #[serde(borrow)]
    key: Cow<'a, str>,
    /// Base64; present if the key is not UTF-8.
    key_bytes: Option<String>,
    #[serde(borrow)]
    revision: Cow<'a, str>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    written: Option<i64>,
    expires: Option<i64>,
    #[serde(default)]
    expired: bool,
}

impl<'a> JsonRow<'a> {
    /// Appends a row to `out`, with times in milliseconds since 1970.
    pub fn write(out: &mut Vec<u8>, row: &KvRow, written: Option<SystemTime>, values: Values) {
        // Writing to a vector cannot fail.
        let base64 = |bytes| Base64Display::new(bytes, &BASE64_STANDARD);
        let key = String::from_utf8_lossy(&row.key);
        out.extend_from_slice(b"{\"key\":");
        let _ = serde_json::to_writer(&mut *out, &key);
        if matches!(key, Cow::Owned(_)) {
            let _ = write!(out, ",\"keyBytes\":\"{}\"", base64(&row.key));
        }
        let _ = write!(out, ",\"revision\":\"{}\"", row.revision);
        for (name, time) in [("written", written), ("expires", row.expires)] {
            if let Some(age) = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()) {
                let _ = write!(out, ",\"{name}\":{}", age.as_millis());
            }
        }
        out.extend_from_slice(b",\"value\":");
        match values {
            Values::Json => json::push_row(&row.value, out),
            Values::Bytes => _ = write!(out, "\"{}\"", base64(&row.value)),
        }
        out.push(b'}');
    }

    /// Parses one row.
    pub fn parse(text: &'a [u8]) -> Result<Self> {
        serde_json::from_slice(text).map_err(malformed_response)
    }

    /// The key for display: invalid UTF-8 is replaced.
    pub fn key_text(&self) -> &str {
        &self.key
    }

    /// The value as it was sent: an object, or base64 in quotes.
    pub fn value_text(&self) -> &'a str {
        self.value.map_or("null", RawValue::get)
    }

    /// The value format of the row's table.
    pub fn values(&self) -> Values {
        match self.value_text().starts_with('"') {
            true => Values::Bytes,
            false => Values::Json,
        }
    }

    /// The time of the write, if it was requested.
    pub fn written(&self) -> Option<SystemTime> {
        self.written.map(time)
    }

    /// Decodes the row.
    pub fn row(&self) -> Result<KvRow> {
        let value = match self.values() {
            Values::Json => Bytes::copy_from_slice(self.value_text().as_bytes()),
            Values::Bytes => {
                decode_base64(&serde_json::from_str::<String>(self.value_text()).map_err(malformed_response)?)?
            }
        };
        let (key, revision) = self.key_and_revision()?;
        let expires = self.expires.map(time);
        Ok(KvRow {
            key,
            value,
            revision,
            expires,
        })
    }

    fn key_and_revision(&self) -> Result<(Bytes, Revision)> {
        let key = match &self.key_bytes {
            Some(base64) => decode_base64(base64)?,
            None => Bytes::copy_from_slice(self.key.as_bytes()),
        };
        Ok((key, self.revision.parse().map_err(malformed_response)?))
    }
}

/// A server-sent event of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchEvent {
    /// `None` in a heartbeat.
    pub change: Option<Change>,
    /// The position after the change.
    pub place: WatchPlace,
    /// The value format of a row that was put.
    pub values: Values,
}

impl WatchEvent {
    /// Parses the lines of one event. An `error` event gives the error that ended the watch.
    pub fn parse(event: &[u8]) -> Result<Self> {
        let field = |name: &[u8]| {
            let mut lines = event.split(|byte| *byte == b'\n');
            lines.find_map(|line| line.strip_prefix(name)).unwrap_or_default()
        };
        let name = field(b"event: ");
        if name == b"error" {
            let error = Error::from_json(&serde_json::from_slice(field(b"data: ")).map_err(malformed_response)?);
            return Err(error.unwrap_or_else(|| malformed_response("unknown error")));
        }
        let place = str::from_utf8(field(b"id: ")).map_err(malformed_response)?.parse()?;
        let (change, values) = match name {
            b"put" => {
                let row = JsonRow::parse(field(b"data: "))?;
                (Some(Change::Put(row.row()?)), row.values())
            }
            b"delete" => {
                let row = JsonRow::parse(field(b"data: "))?;
                let ((key, revision), expired) = (row.key_and_revision()?, row.expired);
                (Some(Change::Delete { key, revision, expired }), Values::default())
            }
            _ => ((name == b"restart").then_some(Change::Restart), Values::default()),
        };
        Ok(WatchEvent { change, place, values })
    }
}

fn decode_base64(base64: &str) -> Result<Bytes> {
    BASE64_STANDARD
        .decode(base64)
        .map(Bytes::from)
        .map_err(malformed_response)
}

fn malformed_response(error: impl Display) -> Error {
    Error::Unavailable(format!("cannot parse the broker's response: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_names_are_escaped() {
        let row = KvRow {
            key: "k".into(),
            value: "{\"\\\"\\\\\":1,\n\"a\tb\":2}".into(),
            revision: "1:41".parse().unwrap(),
            expires: None,
        };
        let mut text = Vec::new();
        JsonRow::write(&mut text, &row, None, Values::Json);
        assert_eq!(
            JsonRow::parse(&text).unwrap().value_text(),
            "{\"\\\"\\\\\":1,\n\"a\\tb\":2}"
        );
    }

    #[test]
    fn rows_round_trip() {
        for (key, value, values) in [
            (&b"a\"\n"[..], &br#"{"b": 1.10}"#[..], Values::Json),
            (b"\xff", b"\0\xff", Values::Bytes),
        ] {
            let row = KvRow {
                key: key.into(),
                value: value.into(),
                revision: "1:41".parse().unwrap(),
                expires: Some(time(9)),
            };
            let mut text = Vec::new();
            JsonRow::write(&mut text, &row, Some(time(7)), values);
            let read = JsonRow::parse(&text).unwrap();
            assert_eq!(
                (read.row(), read.written(), read.values()),
                (Ok(row), Some(time(7)), values)
            );
        }
    }
}
