//! Flattens Connect's keys into the text keys of tables.

use std::borrow::Cow;

use model::json;

use super::{Envelope, UnwrapError, decode};
use crate::mapper::join_key_parts;

pub(super) fn flatten(key: &[u8]) -> Result<Cow<'_, [u8]>, UnwrapError> {
    let envelope = matches!(key, [b'{' | b'"', ..]).then(|| Envelope::parse(key));
    let Some(Envelope { schema, payload }) = envelope.flatten() else {
        return Ok(Cow::Borrowed(key));
    };
    let decoded = decode(schema, payload)?;
    let fields = match json::members(&decoded) {
        Some(fields) => fields.into_iter().map(|(_, value)| key_part_text(value)).collect(),
        None => key_part_text(&decoded).map(|text| vec![text]),
    }?;
    if fields.is_empty() {
        return Err(UnwrapError::NullKey);
    }
    Ok(Cow::Owned(join_key_parts(&fields).into_owned().into_bytes()))
}

/// A string's contents, or the JSON text of another value. Null is refused, because it would collide with the string `null`.
fn key_part_text(value: &str) -> Result<Cow<'_, str>, UnwrapError> {
    match value {
        "null" => Err(UnwrapError::NullKey),
        _ => Ok(json::string_lossy(value).unwrap_or(Cow::Borrowed(value))),
    }
}
