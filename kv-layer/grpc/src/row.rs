//! Rows, from the HTTP door's answers.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use prost::Message;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::Result;
use crate::failure::unreadable;
use crate::frame::{Messages, PIECE_BYTES};
use crate::proto::row::Value;
use crate::proto::{FindReply, Row};

/// The most bytes that stand before a row in a list.
const BEFORE_ROW: usize = 6;
/// Of a reply's rows, unless one has more: with what stands before them they are a piece.
const REPLY_BYTES: usize = PIECE_BYTES - 1024;

/// A row as the HTTP door writes it, or its deletion.
#[derive(Deserialize)]
pub(crate) struct Told<'t> {
    key: String,
    /// The key, where it is no text.
    #[serde(rename = "keyBytes")]
    key_bytes: Option<&'t str>,
    revision: String,
    #[serde(borrow)]
    value: Option<&'t RawValue>,
    #[serde(default)]
    expires: u64,
    #[serde(default)]
    written: u64,
    /// Of a deletion: whether the row had ended.
    #[serde(default)]
    pub(crate) expired: bool,
}

impl Told<'_> {
    pub(crate) fn into_row(self) -> Result<Row> {
        let decode = |text: &str| BASE64_STANDARD.decode(text).map(Bytes::from).map_err(unreadable);
        // A value of JSON is an object, so a text is one of bytes.
        let value = self.value.map(|value| match value.get() {
            text if text.starts_with('"') => decode(text.trim_matches('"')).map(Value::Data),
            json => Ok(Value::Json(json.to_owned())),
        });
        Ok(Row {
            key: self.key_bytes.map_or_else(|| Ok(self.key.into()), decode)?,
            revision: self.revision,
            value: value.transpose()?,
            expires_ms: self.expires,
            written_ms: self.written,
        })
    }
}

/// What a row takes in a list.
pub(crate) fn bytes(row: &Row) -> usize {
    BEFORE_ROW + row.encoded_len()
}

/// Puts rows into replies, and gives those back that the last one is to have.
pub(crate) fn push_all_but_last(all: Vec<Row>, messages: &mut Messages) -> Vec<Row> {
    let (mut rows, mut taken) = (Vec::new(), 0);
    for row in all {
        if taken + bytes(&row) > REPLY_BYTES && !rows.is_empty() {
            messages.push(&reply(std::mem::take(&mut rows)));
            taken = 0;
        }
        taken += bytes(&row);
        rows.push(row);
    }
    rows
}

pub(crate) fn reply(rows: Vec<Row>) -> FindReply {
    FindReply {
        rows,
        ..FindReply::default()
    }
}
