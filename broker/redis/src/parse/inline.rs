//! Inline commands: one per line, with arguments separated by spaces and optionally quoted.

use bytes::Bytes;

use super::Malformed;

/// Splits a line into arguments. Rejects lines that look like HTTP, because the request's body would otherwise run as
/// commands.
pub(super) fn split_args(line: &[u8]) -> Result<Vec<Bytes>, Malformed> {
    let (mut args, mut rest) = (Vec::new(), line.trim_ascii());
    let mut plain = rest.split(u8::is_ascii_whitespace);
    let first = plain.next().unwrap_or_default();
    if first.eq_ignore_ascii_case(b"post") || first.contains(&b':') || plain.any(|arg| arg.starts_with(b"HTTP/")) {
        return Err(Malformed::Http);
    }
    while let [first, others @ ..] = rest {
        let (arg, tail) = match first {
            b'"' | b'\'' => parse_quoted(*first, others).ok_or(Malformed::Line)?,
            _ => {
                let (arg, tail) = rest.split_at(rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len()));
                (arg.to_vec(), tail)
            }
        };
        args.push(arg.into());
        rest = tail.trim_ascii_start();
    }
    Ok(args)
}

/// Parses an argument up to the closing `quote`. Returns it unescaped, with the remaining input.
fn parse_quoted(quote: u8, mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (mut arg, escapes) = (Vec::new(), quote == b'"');
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    loop {
        let (byte, len) = match rest {
            [] => return None,
            [first, tail @ ..] if *first == quote => {
                return tail.first().is_none_or(u8::is_ascii_whitespace).then_some((arg, tail));
            }
            [b'\\', b'x', high, low, ..] if escapes && digit(high).and(digit(low)).is_some() => {
                (digit(high)? << 4 | digit(low)?, 4)
            }
            [b'\\', b'n', ..] if escapes => (b'\n', 2),
            [b'\\', b'r', ..] if escapes => (b'\r', 2),
            [b'\\', b't', ..] if escapes => (b'\t', 2),
            [b'\\', escaped, ..] if escapes || *escaped == quote => (*escaped, 2),
            [first, ..] => (*first, 1),
        };
        arg.push(byte);
        rest = &rest[len..];
    }
}
