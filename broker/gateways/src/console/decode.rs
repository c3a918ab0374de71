//! From the bytes of a key, a value or a header to text for people.

use std::borrow::Cow;

use serde::Serialize;
use serde::de::IgnoredAny;

use super::envelope;
use super::request::ConsoleRequest;

/// Bytes of text that are shown of one value, at most.
pub(super) const MAX_SHOWN: usize = 2 << 20;

/// What kind of text bytes have become.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Form {
    Text,
    Json,
    /// Two digits for each byte.
    Hex,
}

/// Bytes as text.
#[derive(Debug)]
pub(super) struct Decoded<'a> {
    pub(super) form: Form,
    pub(super) text: Cow<'a, str>,
    /// How they were read, where the form does not say it: `schema 7`.
    pub(super) label: Option<String>,
}

/// What a page gets of them. JSON stays text on its way, so that numbers keep their digits and fields their order.
#[derive(Debug, Serialize)]
pub(super) struct Rendered {
    form: Form,
    text: String,
    label: Option<String>,
    /// Of the bytes that were decoded.
    bytes: usize,
    /// The text goes on.
    is_cut: bool,
    /// The data in a Connect or Debezium envelope.
    unwrapped: Option<Box<Rendered>>,
}

/// The one place where bytes get their meaning: for lists, searches and tables' rows alike.
pub(super) async fn decode<'a>(request: &ConsoleRequest, bytes: &'a [u8]) -> Decoded<'a> {
    // What only looks as if it had a schema is shown as the bytes that it is.
    if let Some((id, _)) = schemas::framed(bytes)
        && let Some(registry) = request.console.context.registry()
        && let Some(Ok(json)) = registry.json_of(bytes).await
    {
        return Decoded {
            form: Form::Json,
            text: json.into(),
            label: Some(format!("schema {id}")),
        };
    }
    let is_binary = |text: &str| {
        text.bytes()
            .any(|it| it.is_ascii_control() && !b"\t\n\r\x1b".contains(&it))
    };
    let (form, text) = match str::from_utf8(bytes) {
        Ok(text) if is_json(text) => (Form::Json, text.into()),
        Ok(text) if !is_binary(text) => (Form::Text, text.into()),
        _ => (Form::Hex, hex(bytes).into()),
    };
    Decoded {
        form,
        text,
        label: None,
    }
}

/// An object or a list: a number or a word is text as well. Reading it takes no stack, however deep it is.
fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .map(|it| char::from(b"0123456789abcdef"[usize::from(it)]))
        .collect()
}

impl Decoded<'_> {
    /// A copy of its first `most` bytes; it was made of so many `bytes`.
    pub(super) fn shown(&self, bytes: usize, most: usize) -> Rendered {
        let data = (self.form == Form::Json)
            .then(|| envelope::unwrap(&self.text))
            .flatten();
        let unwrapped = data.map(|(json, label)| {
            let data = Decoded {
                form: Form::Json,
                text: json.into(),
                label: Some(label.to_owned()),
            };
            Box::new(data.truncated(json.len(), most))
        });
        Rendered {
            unwrapped,
            ..self.truncated(bytes, most)
        }
    }

    fn truncated(&self, bytes: usize, most: usize) -> Rendered {
        let text = &self.text[..self.text.floor_char_boundary(most)];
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

/// Decodes bytes, and keeps the first `most` of the text.
pub(super) async fn show(request: &ConsoleRequest, bytes: &[u8], most: usize) -> Rendered {
    decode(request, bytes).await.shown(bytes.len(), most)
}
