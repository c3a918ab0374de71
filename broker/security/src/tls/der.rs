//! Minimal DER tag-length-value handling, for raw bytes that the parser crates do not expose.

pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
/// `[0]`, constructed.
pub(super) const CONTEXT_0: u8 = 0xa0;

#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    /// The full encoding, including tag and length.
    pub encoded: &'a [u8],
}

/// Parses the first value in `bytes`.
pub(super) fn parse_first(bytes: &[u8]) -> Option<Value<'_>> {
    let (&[tag, short], rest) = bytes.split_first_chunk()?;
    let (length, rest) = match short {
        0..=0x7f => (usize::from(short), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(short & 0x7f))?;
            (digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let content = rest.get(..length)?;
    let encoded = &bytes[..bytes.len() - rest.len() + length];
    Some(Value { tag, content, encoded })
}

/// Parses `bytes` as consecutive values.
pub(super) fn parse_all(mut bytes: &[u8]) -> Option<Vec<Value<'_>>> {
    let mut values = Vec::new();
    while !bytes.is_empty() {
        let value = parse_first(bytes)?;
        bytes = &bytes[value.encoded.len()..];
        values.push(value);
    }
    Some(values)
}

/// Parses `bytes` as exactly `N` values.
pub(super) fn parse_exactly<const N: usize>(bytes: &[u8]) -> Option<[Value<'_>; N]> {
    parse_all(bytes)?.try_into().ok()
}

/// Encodes a value whose content is the concatenation of `parts`.
pub(super) fn encode_value(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits = content.len().to_be_bytes();
    let digits = &digits[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ 0..0x80 => [&[tag, short as u8], &content[..]].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8], digits, &content].concat(),
    }
}
