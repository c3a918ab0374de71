//! Prints the shell's results. Control characters are written as JSON escapes them, so no row can tell a terminal anything.

use std::io::Write;

use crate::error::ToolError;

/// Prints a line of what is safe.
pub(super) fn print(line: &str) -> Result<(), ToolError> {
    writeln!(std::io::stdout(), "{line}").map_err(ToolError::from_output)
}

/// JSON on one line; it says the same.
pub(super) fn json(json: &str) -> String {
    // These stand between its parts alone, never in a text.
    escaped(&json.replace(['\n', '\r', '\t'], " "))
}

/// A key as it is typed: in quotes, unless it is a plain word.
pub(super) fn word(text: &str) -> String {
    let is_odd = |letter: char| letter.is_whitespace() || letter.is_control() || matches!(letter, '"' | '\'' | ';');
    match text.is_empty() || text.contains(is_odd) {
        true => escaped(&serde_json::Value::from(text).to_string()),
        false => text.to_owned(),
    }
}

/// A value of any bytes: its text, with `\xNN` for what is none.
pub(super) fn bytes(bytes: &[u8]) -> String {
    let chunks = bytes.utf8_chunks();
    chunks
        .map(|chunk| escaped(chunk.valid()) + &chunk.invalid().escape_ascii().to_string())
        .collect()
}

/// An error, which may quote a row. It keeps its lines.
pub(super) fn message(text: &str) -> String {
    text.split('\n').map(escaped).collect::<Vec<_>>().join("\n")
}

fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\n' | '\r' | '\t' => safe.extend(letter.escape_default()),
            _ if letter.is_control() => safe.push_str(&format!("\\u{:04x}", u32::from(letter))),
            _ => safe.push(letter),
        }
    }
    safe
}
