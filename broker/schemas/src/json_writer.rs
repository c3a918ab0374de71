//! Builds JSON text while a value is decoded.

use std::fmt::{Display, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::ValidationError;
use crate::calendar::format_timestamp;
use crate::validation_error::Result;

/// Maximum size of one value's JSON.
const MAX_JSON_BYTES: usize = 64 << 20;

/// The JSON so far (`None` when only validating), and whether timestamps have a fixed number of digits.
pub(crate) struct JsonWriter(Option<String>, bool);

impl JsonWriter {
    pub(crate) fn enabled() -> Self {
        JsonWriter(Some(String::new()), false)
    }

    pub(crate) fn disabled() -> Self {
        JsonWriter(None, false)
    }

    /// Writes timestamps with a fixed number of digits, because tables compare and sort them as strings.
    pub(crate) fn with_sortable_timestamps() -> Self {
        JsonWriter(Some(String::new()), true)
    }

    /// Formats a timestamp. `unit` is its precision in nanoseconds.
    pub(crate) fn format_time(&self, nanoseconds: i128, unit: i128) -> String {
        format_timestamp(nanoseconds, self.1.then(|| 9 - unit.ilog10() as usize))
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, String::len)
    }

    /// Fails if the output exceeds the limit, since a small payload can expand into huge JSON.
    pub(crate) fn check_size(&self) -> Result<()> {
        match &self.0 {
            Some(text) if text.len() > MAX_JSON_BYTES => Err(ValidationError::TooCostly),
            _ => Ok(()),
        }
    }

    /// Appends text without quoting or escaping it.
    pub(crate) fn raw(&mut self, json: impl Display) {
        if let Some(text) = &mut self.0 {
            let _ = write!(text, "{json}");
        }
    }

    pub(crate) fn string(&mut self, string: &str) {
        if let Some(text) = &mut self.0 {
            text.push_str(&quoted(string));
        }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        if self.is_enabled() {
            self.string(&BASE64_STANDARD.encode(bytes));
        }
    }

    /// Writes NaN and the infinities as strings, because JSON has only finite numbers.
    pub(crate) fn float(&mut self, number: impl Into<f64> + std::fmt::Debug + Copy) {
        match number.into() {
            wide if wide.is_finite() => self.raw(format_args!("{number:?}")),
            wide if wide.is_nan() => self.string("NaN"),
            wide if wide > 0.0 => self.string("Infinity"),
            _ => self.string("-Infinity"),
        }
    }

    /// Call before each array element. Writes a comma if needed.
    pub(crate) fn begin_element(&mut self) {
        if let Some(text) = &mut self.0
            && !text.ends_with(['[', '{'])
        {
            text.push(',');
        }
    }

    /// Call before each member's value. Writes the separator and the name.
    pub(crate) fn begin_member(&mut self, name: &str) {
        self.begin_element();
        self.string(name);
        self.raw(':');
    }

    pub(crate) fn finish(self) -> String {
        self.0.unwrap_or_default()
    }
}

/// Returns `text` as a JSON string literal.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a string can be serialized")
}
