//! Backslash escapes in delimiters and format strings.

/// Decodes the escapes `\n \r \t \0 \\ \xNN`.
pub(super) fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [byte, tail @ ..] = rest {
        let (byte, length) = if *byte == b'\\' {
            decode_escape(tail)?
        } else {
            (*byte, 0)
        };
        bytes.push(byte);
        rest = &tail[length..];
    }
    Ok(bytes)
}

/// Decodes one escape from the text after its backslash. Returns the byte and the length consumed.
pub(super) fn decode_escape(tail: &[u8]) -> Result<(u8, usize), String> {
    let byte = match tail.first() {
        Some(b'n') => b'\n',
        Some(b'r') => b'\r',
        Some(b't') => b'\t',
        Some(b'0') => 0,
        Some(b'\\') => b'\\',
        Some(b'x') => {
            let digits = tail.get(1..3).and_then(|digits| std::str::from_utf8(digits).ok());
            let value = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
            return value
                .map(|value| (value, 3))
                .ok_or_else(|| "\\x must be followed by two hexadecimal digits".to_owned());
        }
        Some(other) => {
            return Err(format!(
                "unknown escape \\{}; use \\\\ for a backslash",
                char::from(*other)
            ));
        }
        None => return Err("trailing backslash; use \\\\ for a literal one".to_owned()),
    };
    Ok((byte, 1))
}

/// Parses a delimiter, which must not be empty.
pub(super) fn parse_delimiter(text: &str) -> Result<Delimiter, String> {
    match unescape(text)? {
        bytes if bytes.is_empty() => Err("must not be empty".to_owned()),
        bytes => Ok(Delimiter(bytes)),
    }
}

/// Separates records, or a key from its value. Never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Delimiter(pub(super) Vec<u8>);

impl Delimiter {
    /// Returns the position of the first occurrence at or after `from`.
    pub(super) fn find(&self, bytes: &[u8], from: usize) -> Option<usize> {
        let (first, rest) = self.0.split_first()?;
        let mut at = from;
        loop {
            at += memchr::memchr(*first, bytes.get(at..)?)?;
            if bytes[at + 1..].starts_with(rest) {
                return Some(at);
            }
            at += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Delimiter, parse_delimiter, unescape};

    #[test]
    fn decodes_escapes_and_rejects_invalid_ones() {
        assert_eq!(
            unescape("a\\n\\r\\t\\0\\\\\\x1fö"),
            Ok(b"a\n\r\t\0\\\x1f\xc3\xb6".to_vec())
        );
        for wrong in ["\\", "\\q", "\\x1", "\\xzz", "\\xö"] {
            assert!(unescape(wrong).is_err(), "{wrong}");
        }
        assert!(parse_delimiter("").is_err());
    }

    #[test]
    fn finds_delimiter_from_position() {
        let find = |text: &str, bytes: &str, from| Delimiter(text.into()).find(bytes.as_bytes(), from);
        assert_eq!(find(",", "a,b,c", 2), Some(3));
        assert_eq!(find("ab", "aaab", 0), Some(2));
        assert_eq!(find("ab", "aaa", 0), None);
        assert_eq!((find("a", "", 0), find("a", "a", 2)), (None, None));
    }
}
