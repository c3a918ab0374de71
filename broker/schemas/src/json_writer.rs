//! Builds JSON text while a value is decoded.

use std::fmt::{Display, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::ValidationError;
use crate::validation_error::Result;

/// Bytes of the JSON of one value, at most.
const MAX_SHOWN_BYTES: usize = 64 << 20;

/// The JSON so far (`None` when only validating), and whether timestamps have a fixed number of digits.
pub(crate) struct JsonWriter(Option<String>, bool);

impl JsonWriter {
    pub(crate) fn text() -> Self {
        JsonWriter(Some(String::new()), false)
    }

    pub(crate) fn nothing() -> Self {
        JsonWriter(None, false)
    }

    /// For a table, which compares and sorts moments as text.
    pub(crate) fn row() -> Self {
        JsonWriter(Some(String::new()), true)
    }

    /// A moment whose unit has so many nanoseconds.
    pub(crate) fn time(&self, at: jiff::Timestamp, unit: i128) -> String {
        let digits = 9 - unit.ilog10() as usize;
        match self.1 {
            true => format!("{at:.digits$}"),
            false => at.to_string(),
        }
    }

    pub(crate) fn is_wanted(&self) -> bool {
        self.0.is_some()
    }

    /// Refuses to go on where few bytes have become very many.
    pub(crate) fn check_size(&self) -> Result<()> {
        match &self.0 {
            Some(text) if text.len() > MAX_SHOWN_BYTES => Err(ValidationError::TooCostly),
            _ => Ok(()),
        }
    }

    /// What is JSON as it stands.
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
        if self.is_wanted() {
            self.string(&BASE64_STANDARD.encode(bytes));
        }
    }

    /// JSON has no numbers but finite ones: the others are text.
    pub(crate) fn float(&mut self, number: impl Into<f64> + std::fmt::Debug + Copy) {
        match number.into() {
            wide if wide.is_finite() => self.raw(format_args!("{number:?}")),
            wide if wide.is_nan() => self.string("NaN"),
            wide if wide > 0.0 => self.string("Infinity"),
            _ => self.string("-Infinity"),
        }
    }

    /// Comes before each element of a list.
    pub(crate) fn element(&mut self) {
        if let Some(text) = &mut self.0
            && !text.ends_with(['[', '{'])
        {
            text.push(',');
        }
    }

    /// Comes before each member of an object.
    pub(crate) fn member(&mut self, name: &str) {
        self.element();
        self.string(name);
        self.raw(':');
    }

    pub(crate) fn finish(self) -> String {
        self.0.unwrap_or_default()
    }
}

/// A string of JSON.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("any text has a form in JSON")
}

/// A moment, by its nanoseconds since 1970, if it lies in the years that have four digits.
pub(crate) fn moment(nanoseconds: i128) -> Option<jiff::Timestamp> {
    const BILLION: i128 = 1_000_000_000;
    let seconds = i64::try_from(nanoseconds / BILLION).ok()?;
    jiff::Timestamp::new(seconds, (nanoseconds % BILLION) as i32).ok()
}
