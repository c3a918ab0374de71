//! The syntax of a `.properties` file, as `java.util.Properties.load` reads it.
//!
//! Invariant: no input causes a panic. A duplicate key yields two entries, and the later entry wins.
//!
//! Deviation from Java, which always reads ISO 8859-1: the file is UTF-8 unless it has a byte-order mark. Other bytes are accepted in
//! comments only. Java writes them nowhere else, because it escapes keys and values.

use thiserror::Error;

use model::text_encoding::decode_lossy;

/// One `key=value`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The one-based line on which the entry starts.
    pub line: usize,
    pub key: String,
    /// The value, including trailing whitespace.
    pub value: String,
}

/// A syntax error in a properties file.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{problem}")]
pub struct BadSyntax {
    /// The one-based line on which the entry starts.
    pub line: usize,
    /// The error message, with advice.
    pub problem: &'static str,
}

const BAD_ESCAPE: &str = "\\u must be followed by four hexadecimal digits; write \\\\u for a literal backslash";
const NOT_UTF_8: &str = "invalid UTF-8: save the file as UTF-8, or write the character as \\uXXXX";
const BINARY: &str = "not a text file: expected a properties file in UTF-8";

/// Parses all entries in order, or returns the first syntax error.
pub fn parse(bytes: &[u8]) -> Result<Vec<Entry>, BadSyntax> {
    entries(bytes).into_iter().collect()
}

/// Parses all entries in order, continuing after syntax errors.
pub fn entries(bytes: &[u8]) -> Vec<Result<Entry, BadSyntax>> {
    let text = decode_lossy(bytes);
    if let Some(at) = text.find('\0') {
        let line = text[..at].matches('\n').count() + 1;
        return vec![Err(BadSyntax { line, problem: BINARY })];
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = text.split('\n').enumerate();
    let mut entries = Vec::new();
    while let Some((index, first)) = lines.next() {
        let first = first.trim_start_matches(is_space);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = first.to_owned();
        while ends_with_continuation(&logical) {
            logical.pop();
            let Some((_, next)) = lines.next() else { break };
            logical.push_str(next.trim_start_matches(is_space));
        }
        entries.push(parse_entry(index + 1, &logical));
    }
    entries
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

/// Whether the line ends with an unescaped backslash.
fn ends_with_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

fn parse_entry(line: usize, logical: &str) -> Result<Entry, BadSyntax> {
    if logical.contains(char::REPLACEMENT_CHARACTER) {
        let problem = NOT_UTF_8;
        return Err(BadSyntax { line, problem });
    }
    let key_end = find_key_end(logical);
    let (key, rest) = logical.split_at(key_end);
    let rest = rest.trim_start_matches(is_space);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    let value = rest.trim_start_matches(is_space);
    let text = |escaped| {
        unescape(escaped).ok_or(BadSyntax {
            line,
            problem: BAD_ESCAPE,
        })
    };
    Ok(Entry {
        line,
        key: text(key)?,
        value: text(value)?,
    })
}

/// The position of the first unescaped `=`, `:` or whitespace.
fn find_key_end(logical: &str) -> usize {
    let mut escaped = false;
    for (at, c) in logical.char_indices() {
        if !escaped && (is_space(c) || c == '=' || c == ':') {
            return at;
        }
        escaped = c == '\\' && !escaped;
    }
    logical.len()
}

fn unescape(text: &str) -> Option<String> {
    // Collect UTF-16 code units, because two `\u` escapes may form a surrogate pair.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let plain = if c != '\\' {
            c
        } else {
            match chars.next() {
                Some('u') => {
                    units.push(parse_utf16_escape(&mut chars)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
                None => break,
            }
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

fn parse_utf16_escape(chars: &mut std::str::Chars<'_>) -> Option<u16> {
    let mut unit = 0;
    for _ in 0..4 {
        let digit = chars.next()?.to_digit(16)?;
        unit = unit << 4 | u16::try_from(digit).ok()?;
    }
    Some(unit)
}
