//! Scans JSON byte by byte. It accepts exactly what a table accepts as a row, but does not validate UTF-8.
//!
//! Every method skips leading white space, and returns `None` if the next token is not the expected one.

use super::{Number, Text};

const ONES: u64 = u64::from_le_bytes([1; 8]);
const HIGH_BITS: u64 = ONES << 7;

/// A position in a JSON document.
#[derive(Debug, Clone)]
pub struct Scanner<'a> {
    rest: &'a [u8],
}

impl<'a> Scanner<'a> {
    /// Starts at the beginning of `text`.
    #[inline]
    pub fn new(text: &'a [u8]) -> Self {
        Scanner { rest: text }
    }

    /// The next byte that is no space.
    #[inline(always)]
    pub fn peek(&mut self) -> Option<u8> {
        loop {
            match self.rest {
                [byte, ..] if *byte > b' ' => return Some(*byte),
                [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] => self.rest = rest,
                _ => return self.rest.first().copied(),
            }
        }
    }

    /// Nothing more follows.
    #[inline]
    pub fn end(&mut self) -> Option<()> {
        self.peek().is_none().then_some(())
    }

    /// Takes these bytes.
    #[inline(always)]
    pub fn word(&mut self, word: &[u8]) -> Option<()> {
        self.peek()?;
        self.rest = self.rest.strip_prefix(word)?;
        Some(())
    }

    /// Enters an object or a list, and says whether something is in it. An empty one is left again.
    #[inline(always)]
    pub fn open(&mut self, open: u8, close: u8) -> Option<bool> {
        self.word(&[open])?;
        Some(self.word(&[close]).is_none())
    }

    /// Behind a field or an element: whether another follows. If not, the object or list is left.
    #[inline(always)]
    pub fn has_next(&mut self, close: u8) -> Option<bool> {
        let byte = self.peek().filter(|byte| *byte == b',' || *byte == close)?;
        self.rest = &self.rest[1..];
        Some(byte == b',')
    }

    /// A field's name, and its colon. Tables let control characters pass in the names of the outermost object.
    #[inline(always)]
    pub fn name(&mut self, is_outermost: bool) -> Option<Text<'a>> {
        let name = self.quoted(is_outermost)?;
        self.word(b":").map(|()| name)
    }

    /// A text.
    #[inline(always)]
    pub fn text(&mut self) -> Option<Text<'a>> {
        self.quoted(false)
    }

    /// A number.
    #[inline(always)]
    pub fn number(&mut self) -> Option<Number<'a>> {
        self.peek()?;
        let number = Number::first(self.rest)?;
        self.rest = &self.rest[number.text.len()..];
        Some(number)
    }

    /// `true` or `false`.
    #[inline(always)]
    pub fn bool(&mut self) -> Option<bool> {
        match self.word(b"true") {
            Some(()) => Some(true),
            None => self.word(b"false").map(|()| false),
        }
    }

    /// Takes so many bytes if the next sixteen, the first lowest, have these bits under this mask. It skips no space.
    #[inline(always)]
    pub fn bits(&mut self, bits: u128, mask: u128, length: usize) -> Option<()> {
        let next = u128::from_le_bytes(*self.rest.first_chunk()?);
        (next & mask == bits).then(|| self.rest = &self.rest[length..])
    }

    /// Any value, however deep, as it is written.
    #[inline(always)]
    pub fn value(&mut self) -> Option<&'a [u8]> {
        let (first, begin) = (self.peek()?, self.clone());
        match first {
            b'"' => self.text().map(|_| self.since(&begin)),
            b'-' | b'0'..=b'9' => self.number().map(|number| number.text),
            _ => self.any_value(),
        }
    }

    fn any_value(&mut self) -> Option<&'a [u8]> {
        let begin = self.clone();
        let mut open = Open::default();
        loop {
            let mut has_more = match self.peek()? {
                b'{' => self.open(b'{', b'}')? && open.push(b'}'),
                b'[' => self.open(b'[', b']')? && open.push(b']'),
                b'"' => self.text().map(|_| false)?,
                b't' | b'f' => self.bool().map(|_| false)?,
                b'n' => self.word(b"null").map(|()| false)?,
                _ => self.number().map(|_| false)?,
            };
            while !has_more {
                let Some(close) = open.last() else {
                    return Some(self.since(&begin));
                };
                has_more = self.has_next(close)?;
                open.depth -= usize::from(!has_more);
            }
            if open.last() == Some(b'}') {
                self.name(false)?;
            }
        }
    }

    /// What was read since it stood there.
    #[inline]
    pub fn since(&self, earlier: &Self) -> &'a [u8] {
        &earlier.rest[..earlier.rest.len() - self.rest.len()]
    }

    #[inline(always)]
    fn quoted(&mut self, takes_controls: bool) -> Option<Text<'a>> {
        self.word(b"\"")?;
        let (bytes, mut at, mut is_plain) = (self.rest, 0, true);
        loop {
            at = next_special(bytes, at);
            at += match &bytes[at..] {
                [b'"', rest @ ..] => {
                    self.rest = rest;
                    return Some(Text::new(&bytes[..at], is_plain));
                }
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
                [b'\\', b'u', digits @ ..] if digits.get(..4)?.iter().all(u8::is_ascii_hexdigit) => 6,
                [..b' ', ..] if takes_controls => 1,
                _ => return None,
            };
            is_plain = false;
        }
    }
}

/// Where the next quote, backslash or control character stands, or the end. Eight bytes are looked at in one step.
#[inline(always)]
pub(super) fn next_special(bytes: &[u8], mut at: usize) -> usize {
    let below = |word: u64, byte: u8| word.wrapping_sub(ONES * u64::from(byte)) & !word;
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    while let Some(word) = bytes[at..].first_chunk() {
        let word = u64::from_le_bytes(*word);
        let found = (below(word, b' ') | equal(word, b'"') | equal(word, b'\\')) & HIGH_BITS;
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    let plain = bytes[at..]
        .iter()
        .take_while(|byte| !matches!(byte, ..b' ' | b'"' | b'\\'));
    at + plain.count()
}

/// What closes the objects and lists that are open. The usual few take no allocation.
#[derive(Default)]
struct Open {
    depth: usize,
    outer: [u8; 16],
    inner: Vec<u8>,
}

impl Open {
    /// Always true.
    fn push(&mut self, close: u8) -> bool {
        match self.depth.checked_sub(self.outer.len()) {
            None => self.outer[self.depth] = close,
            Some(inner) => {
                self.inner.truncate(inner);
                self.inner.push(close);
            }
        }
        self.depth += 1;
        true
    }

    fn last(&self) -> Option<u8> {
        let last = self.depth.checked_sub(1)?;
        let close = self.outer.get(last).or_else(|| self.inner.get(last - self.outer.len()));
        close.copied()
    }
}
