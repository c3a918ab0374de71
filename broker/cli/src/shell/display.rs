//! Prints the shell's results. Control characters are JSON-escaped, so that data cannot inject terminal escape
//! sequences.

use std::io::Write;

use crate::error::ToolError;

/// Prints a line, which must already be escaped.
pub(super) fn print(line: &str) -> Result<(), ToolError> {
    writeln!(std::io::stdout(), "{line}").map_err(ToolError::from_output)
}

/// Puts JSON on one line without changing its meaning.
pub(super) fn single_line_json(json: &str) -> String {
    // In JSON these characters occur only between tokens, never inside a string.
    escape_control_chars(&json.replace(['\n', '\r', '\t'], " "))
}

/// Formats a key as it would be typed: quoted unless it is a plain word.
pub(super) fn quote_if_needed(text: &str) -> String {
    let is_special = |letter: char| letter.is_whitespace() || letter.is_control() || matches!(letter, '"' | '\'' | ';');
    match text.is_empty() || text.contains(is_special) {
        true => escape_control_chars(&serde_json::Value::from(text).to_string()),
        false => text.to_owned(),
    }
}

/// Formats arbitrary bytes as text, with `\xNN` for invalid UTF-8.
pub(super) fn escape_bytes(bytes: &[u8]) -> String {
    let chunks = bytes.utf8_chunks();
    chunks
        .map(|chunk| escape_control_chars(chunk.valid()) + &chunk.invalid().escape_ascii().to_string())
        .collect()
}

/// Escapes an error message, which may quote row data, but keeps its line breaks.
pub(super) fn escape_message(text: &str) -> String {
    text.split('\n')
        .map(escape_control_chars)
        .collect::<Vec<_>>()
        .join("\n")
}

fn escape_control_chars(text: &str) -> String {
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
