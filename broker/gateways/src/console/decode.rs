//! Renders the bytes of a key, value or header as readable text.

use std::borrow::Cow;

use serde::Serialize;
use serde::de::IgnoredAny;

use super::envelope;
use super::request::ConsoleRequest;

/// Maximum bytes of text displayed per value.
pub(super) const MAX_DISPLAY_BYTES: usize = 2 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum TextFormat {
    Text,
    Json,
    /// Two hex digits per byte.
    Hex,
}

#[derive(Debug)]
pub(super) struct Decoded<'a> {
    pub(super) form: TextFormat,
    pub(super) text: Cow<'a, str>,
    /// How the bytes were decoded, if `form` does not imply it, such as `schema 7`.
    pub(super) label: Option<String>,
}

/// Decoded text as sent to the browser. JSON is sent as a string to preserve number precision and field order.
#[derive(Debug, Serialize)]
pub(super) struct Rendered {
    form: TextFormat,
    text: String,
    label: Option<String>,
    /// Size of the original bytes.
    bytes: usize,
    /// Whether `text` was truncated.
    is_cut: bool,
    /// The data in a Connect or Debezium envelope.
    unwrapped: Option<Box<Rendered>>,
}

/// Decodes bytes for display. Record lists, searches and table rows all use this function.
pub(super) async fn decode<'a>(request: &ConsoleRequest, bytes: &'a [u8]) -> Decoded<'a> {
    // Bytes that look schema-framed but fail to decode are shown raw.
    if let Some((id, _)) = schemas::framed(bytes)
        && let Some(registry) = request.console.context.registry()
        && let Some(Ok(json)) = registry.json_of(bytes).await
    {
        return Decoded {
            form: TextFormat::Json,
            text: json.into(),
            label: Some(format!("schema {id}")),
        };
    }
    let is_binary = |text: &str| {
        text.bytes()
            .any(|it| it.is_ascii_control() && !b"\t\n\r\x1b".contains(&it))
    };
    let (form, text) = match str::from_utf8(bytes) {
        Ok(text) if is_json(text) => (TextFormat::Json, text.into()),
        Ok(text) if !is_binary(text) => (TextFormat::Text, text.into()),
        _ => (TextFormat::Hex, hex::encode(bytes).into()),
    };
    Decoded {
        form,
        text,
        label: None,
    }
}

/// Whether `text` is a JSON object or array; scalars count as plain text. Parsing is not recursive, so deep nesting is
/// safe.
fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

impl Decoded<'_> {
    /// Renders at most `max_len` bytes of the text. `bytes` is the size before decoding.
    pub(super) fn render(&self, bytes: usize, max_len: usize) -> Rendered {
        let data = (self.form == TextFormat::Json)
            .then(|| envelope::unwrap(&self.text))
            .flatten();
        let unwrapped = data.map(|(json, label)| {
            let data = Decoded {
                form: TextFormat::Json,
                text: json.into(),
                label: Some(label.to_owned()),
            };
            Box::new(data.truncated(json.len(), max_len))
        });
        Rendered {
            unwrapped,
            ..self.truncated(bytes, max_len)
        }
    }

    fn truncated(&self, bytes: usize, max_len: usize) -> Rendered {
        let text = &self.text[..self.text.floor_char_boundary(max_len)];
        Rendered {
            form: self.form,
            text: text.to_owned(),
            label: self.label.clone(),
            bytes,
            is_cut: text.len() < self.text.len(),
            unwrapped: None,
        }
    }
}

/// Decodes `bytes` and truncates the text to `max_len` bytes.
pub(super) async fn render(request: &ConsoleRequest, bytes: &[u8], max_len: usize) -> Rendered {
    decode(request, bytes).await.render(bytes.len(), max_len)
}
