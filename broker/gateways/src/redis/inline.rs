//! Inline commands: one per line, with arguments separated by spaces and optionally quoted.

use bytes::Bytes;

use super::parse::Malformed;

/// The words of a line. What may be a part of an HTTP request ends the connection: else its body would be taken for commands.
pub(super) fn words(line: &[u8]) -> Result<Vec<Bytes>, Malformed> {
    let (mut words, mut rest) = (Vec::new(), line.trim_ascii());
    let mut plain = rest.split(u8::is_ascii_whitespace);
    let first = plain.next().unwrap_or_default();
    if first.eq_ignore_ascii_case(b"post") || first.contains(&b':') || plain.any(|word| word.starts_with(b"HTTP/")) {
        return Err(Malformed::Http);
    }
    while let [first, others @ ..] = rest {
        let (word, behind) = match first {
            b'"' | b'\'' => quoted(*first, others).ok_or(Malformed::Line)?,
            _ => {
                let (word, behind) = rest.split_at(rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len()));
                (word.to_vec(), behind)
            }
        };
        words.push(word.into());
        rest = behind.trim_ascii_start();
    }
    Ok(words)
}

/// The word up to a quote, and what is behind that.
fn quoted(quote: u8, mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (mut word, escapes) = (Vec::new(), quote == b'"');
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    loop {
        let (byte, len) = match rest {
            [] => return None,
            [first, behind @ ..] if *first == quote => {
                return behind
                    .first()
                    .is_none_or(u8::is_ascii_whitespace)
                    .then_some((word, behind));
            }
            [b'\\', b'x', high, low, ..] if escapes && digit(high).and(digit(low)).is_some() => {
                (digit(high)? << 4 | digit(low)?, 4)
            }
            [b'\\', b'n', ..] if escapes => (b'\n', 2),
            [b'\\', b'r', ..] if escapes => (b'\r', 2),
            [b'\\', b't', ..] if escapes => (b'\t', 2),
            [b'\\', meant, ..] if escapes || *meant == quote => (*meant, 2),
            [first, ..] => (*first, 1),
        };
        word.push(byte);
        rest = &rest[len..];
    }
}
