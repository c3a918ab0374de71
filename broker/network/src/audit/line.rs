//! Formats an audit event as a JSON line.
//!
//! Invariant: client-supplied text is escaped, so it cannot break out of its string, move a terminal's cursor, end the
//! line or change the text direction.

use std::fmt::Write;
use std::sync::Arc;

use jiff::Timestamp;

/// Longer string values are truncated.
const MAX_CHARACTERS: usize = 600;

/// A JSON object under construction.
pub(super) struct Line(String);

impl Line {
    pub(super) fn new(wall_ms: i64, event: &str) -> Self {
        let time = Timestamp::from_millisecond(wall_ms).unwrap_or_default();
        let mut line = Line(format!("{{\"time\":\"{time:.3}\""));
        line.add_string("event", event);
        line
    }

    pub(super) fn add_string(&mut self, name: &'static str, text: &str) {
        self.append_raw(format_args!(",\"{name}\":\""));
        for (count, character) in text.chars().enumerate() {
            match character {
                _ if count == MAX_CHARACTERS => {
                    self.0.push('…');
                    break;
                }
                '"' | '\\' => self.0.extend(['\\', character]),
                '\0'..='\x1f' | '\x7f'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    self.append_raw(format_args!("\\u{:04x}", u32::from(character)));
                }
                _ => self.0.push(character),
            }
        }
        self.0.push('"');
    }

    pub(super) fn add_optional_string(&mut self, name: &'static str, text: Option<&str>) {
        if let Some(text) = text {
            self.add_string(name, text);
        }
    }

    pub(super) fn add_number(&mut self, name: &'static str, number: u64) {
        self.append_raw(format_args!(",\"{name}\":{number}"));
    }

    pub(super) fn finish(mut self) -> Arc<str> {
        self.0.push('}');
        self.0.into()
    }

    fn append_raw(&mut self, text: std::fmt::Arguments<'_>) {
        self.0.write_fmt(text).expect("writing to a String cannot fail");
    }
}
