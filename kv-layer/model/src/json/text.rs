//! JSON strings: escaping and unescaping.

use std::borrow::Cow;

use super::Scanner;
use super::scanner::next_special;

/// The contents of a JSON string, still escaped. Its escapes are well formed.
#[derive(Debug, Clone, Copy)]
pub struct Text<'a> {
    written: &'a [u8],
    /// It has neither escapes nor control characters.
    is_plain: bool,
}

impl<'a> Text<'a> {
    #[inline]
    pub(super) fn new(written: &'a [u8], is_plain: bool) -> Self {
        Text { written, is_plain }
    }

    /// The text that a value is, if it is one.
    pub fn of(value: &'a [u8]) -> Option<Self> {
        Scanner::new(value).text()
    }

    /// What it says, in UTF-8. Nothing if it has half of a surrogate pair, which JSON allows and no text has.
    #[inline]
    pub fn read<'r>(&self, room: &'r mut Vec<u8>) -> Option<&'r [u8]>
    where
        'a: 'r,
    {
        if self.is_plain {
            return Some(self.written);
        }
        room.clear();
        unescape(self.written, room)?;
        Some(room)
    }

    /// The same where time matters less.
    pub fn to_str(self) -> Option<Cow<'a, str>> {
        if self.is_plain {
            return str::from_utf8(self.written).ok().map(Cow::Borrowed);
        }
        let mut bytes = Vec::new();
        unescape(self.written, &mut bytes)?;
        String::from_utf8(bytes).ok().map(Cow::Owned)
    }

    /// Whether it stands as it is said.
    pub fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Whether it may begin with `_`.
    pub fn may_start_with_underscore(&self) -> bool {
        matches!(self.written, [b'_' | b'\\', ..])
    }

    /// Writes it in its quotes.
    #[inline]
    pub fn push_to(&self, out: &mut Vec<u8>) {
        out.push(b'"');
        match self.is_plain {
            true => out.extend_from_slice(self.written),
            false => self.written.iter().for_each(|byte| match byte {
                ..b' ' => escape(*byte, out),
                _ => out.push(*byte),
            }),
        }
        out.push(b'"');
    }
}

/// Writes a text as JSON.
pub fn push_text(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    let mut rest = text.as_bytes();
    loop {
        let (plain, special) = rest.split_at(next_special(rest, 0));
        out.extend_from_slice(plain);
        let [byte, behind @ ..] = special else { break };
        escape(*byte, out);
        rest = behind;
    }
    out.push(b'"');
}

fn escape(byte: u8, out: &mut Vec<u8>) {
    match byte {
        b'"' | b'\\' => out.extend([b'\\', byte]),
        b'\n' => out.extend(b"\\n"),
        b'\r' => out.extend(b"\\r"),
        b'\t' => out.extend(b"\\t"),
        _ => out.extend(format!("\\u{byte:04x}").bytes()),
    }
}

fn unescape(mut written: &[u8], out: &mut Vec<u8>) -> Option<()> {
    while let Some(at) = written.iter().position(|byte| *byte == b'\\') {
        out.extend_from_slice(&written[..at]);
        let (letter, length) = escaped(&written[at..])?;
        out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        written = &written[at + length..];
    }
    out.extend_from_slice(written);
    Some(())
}

/// The character of the escape that some bytes begin with, and how long that is.
fn escaped(bytes: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = bytes.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    let letter = match bytes.get(1)? {
        b'u' => {
            let letter = char::decode_utf16([0, 6].into_iter().map_while(unit)).next()?.ok()?;
            return Some((letter, 6 * letter.len_utf16()));
        }
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        byte => char::from(*byte),
    };
    Some((letter, 2))
}
