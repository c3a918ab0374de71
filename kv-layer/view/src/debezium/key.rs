//! Flattens Connect's keys into the text keys of tables.

use std::borrow::Cow;

use model::json;

use super::{UnwrapError, Unwrapper, mongodb};
use crate::mapper::join_key_parts;

impl Unwrapper {
    /// The key as a table stores it: `{"id":7}` becomes `7`, and `{"shop":"a/b","id":7}` becomes `a%2Fb/7`. A key that is neither a
    /// JSON object nor a JSON string, such as one from `StringConverter`, is unchanged.
    pub(crate) fn key<'k>(&self, key: &'k [u8]) -> Result<Cow<'k, [u8]>, UnwrapError> {
        let envelope = matches!(key, [b'{' | b'"', ..]).then(|| self.key_schemas.open(key));
        let Some(envelope) = envelope.flatten() else {
            return Ok(Cow::Borrowed(key));
        };
        let decoded = envelope.decode(envelope.payload)?;
        let Some(fields) = json::members(&decoded) else {
            return Ok(key_part_text(&decoded)?.into_owned().into_bytes().into());
        };
        if let [(name, id)] = &fields[..]
            && name == "id"
            && self.may_be_mongodb()
            && let Some(id) = mongodb::to_plain_json(id)
        {
            let text = json::string_lossy(&id).unwrap_or(Cow::Borrowed(&id));
            return Ok(text.into_owned().into_bytes().into());
        }
        if fields.is_empty() {
            return Err(UnwrapError::NullKey);
        }
        let parts = fields.iter().map(|(_, value)| key_part_text(value));
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        self.key_fields
            .get_or_init(|| fields.iter().map(|(name, _)| name.to_string()).collect());
        Ok(join_key_parts(&parts).into_owned().into_bytes().into())
    }
}

/// A string's contents, or the JSON text of another value. Null is refused, because it would collide with the string `null`.
fn key_part_text(value: &str) -> Result<Cow<'_, str>, UnwrapError> {
    match value {
        "null" => Err(UnwrapError::NullKey),
        _ => Ok(json::string_lossy(value).unwrap_or(Cow::Borrowed(value))),
    }
}
