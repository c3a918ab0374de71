//! JSON strings: escaping and unescaping.

use std::borrow::Cow;

use super::scanner::find_special_byte;
use super::{Scanner, is_utf_8};

/// The contents of a JSON string, still escaped. Its escapes are well formed.
#[derive(Debug, Clone, Copy)]
pub struct Text<'a> {
    raw: &'a [u8],
    /// Set if the string has neither escapes nor control characters.
    is_plain: bool,
}

impl<'a> Text<'a> {
    #[inline]
    pub(super) fn new(raw: &'a [u8], is_plain: bool) -> Self {
        Text { raw, is_plain }
    }

    /// Parses a JSON value as a string. Returns `None` for other types.
    pub fn of(value: &'a [u8]) -> Option<Self> {
        Scanner::new(value).text()
    }

    /// The unescaped bytes. JSON allows unpaired surrogates: each becomes three bytes that are not valid UTF-8 (WTF-8).
    #[inline]
    pub fn unescaped<'r>(self, buffer: &'r mut Vec<u8>) -> &'r [u8]
    where
        'a: 'r,
    {
        if self.is_plain {
            return self.raw;
        }
        buffer.clear();
        unescape(self.raw, buffer);
        buffer
    }

    /// The unescaped bytes, or `None` if the string has an unpaired surrogate.
    #[inline]
    pub fn read<'r>(self, buffer: &'r mut Vec<u8>) -> Option<&'r [u8]>
    where
        'a: 'r,
    {
        Some(self.unescaped(buffer)).filter(|bytes| self.is_plain || is_utf_8(bytes))
    }

    /// Like [`Text::unescaped`], but allocates if the string has escapes.
    pub fn to_bytes(self) -> Cow<'a, [u8]> {
        match self.is_plain {
            true => Cow::Borrowed(self.raw),
            false => Cow::Owned(self.unescaped(&mut Vec::new()).to_vec()),
        }
    }

    /// Like [`Text::read`], but allocates if the string has escapes.
    pub fn to_str(self) -> Option<Cow<'a, str>> {
        if self.is_plain {
            return str::from_utf8(self.raw).ok().map(Cow::Borrowed);
        }
        let mut bytes = Vec::with_capacity(self.raw.len());
        unescape(self.raw, &mut bytes);
        String::from_utf8(bytes).ok().map(Cow::Owned)
    }

    /// Whether the string has neither escapes nor control characters.
    pub fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Whether the string starts with `_`, or with an escape that might decode to it.
    pub fn may_start_with_underscore(&self) -> bool {
        matches!(self.raw, [b'_' | b'\\', ..])
    }

    /// Appends the string as JSON, including the quotes.
    #[inline]
    pub fn push_to(&self, out: &mut Vec<u8>) {
        out.push(b'"');
        match self.is_plain {
            true => out.extend_from_slice(self.raw),
            false => self.raw.iter().for_each(|byte| match byte {
                ..b' ' => escape(*byte, out),
                _ => out.push(*byte),
            }),
        }
        out.push(b'"');
    }
}

/// Appends `text` as a JSON string.
pub fn push_text(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    let mut rest = text.as_bytes();
    loop {
        let (plain, special) = rest.split_at(find_special_byte(rest, 0));
        out.extend_from_slice(plain);
        let [byte, tail @ ..] = special else { break };
        escape(*byte, out);
        rest = tail;
    }
    out.push(b'"');
}

pub(super) fn escape(byte: u8, out: &mut Vec<u8>) {
    match byte {
        b'"' | b'\\' => out.extend([b'\\', byte]),
        b'\n' => out.extend(b"\\n"),
        b'\r' => out.extend(b"\\r"),
        b'\t' => out.extend(b"\\t"),
        _ => out.extend(format!("\\u{byte:04x}").bytes()),
    }
}

fn unescape(mut raw: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = raw.iter().position(|byte| *byte == b'\\') {
        out.extend_from_slice(&raw[..at]);
        raw = &raw[at + unescape_first(&raw[at..], out)..];
    }
    out.extend_from_slice(raw);
}

/// Decodes the well-formed escape at the start of `bytes`, and returns its length.
fn unescape_first(bytes: &[u8], out: &mut Vec<u8>) -> usize {
    let unit = |at: usize| {
        let digits = bytes.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    match char::decode_utf16([0, 6].into_iter().map_while(unit)).next() {
        Some(Ok(letter)) => {
            out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            6 * letter.len_utf16()
        }
        Some(Err(error)) => {
            let unit = error.unpaired_surrogate();
            out.extend([0xed, 0x80 | (unit >> 6 & 0x3f) as u8, 0x80 | (unit & 0x3f) as u8]);
            6
        }
        None => {
            out.push(match bytes[1] {
                b'b' => 0x08,
                b'f' => 0x0c,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                byte => byte,
            });
            2
        }
    }
}
