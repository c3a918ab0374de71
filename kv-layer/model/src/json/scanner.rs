//! Scans JSON byte by byte. It accepts exactly what a table accepts as a row, but does not validate UTF-8.
//!
//! Every method skips leading white space, and returns `None` if the next token is not the expected one.

use super::{Number, Text};

const LOW_BIT_OF_EACH_BYTE: u64 = u64::from_le_bytes([1; 8]);
const HIGH_BIT_OF_EACH_BYTE: u64 = LOW_BIT_OF_EACH_BYTE << 7;
/// Strings longer than this are searched in blocks of this size.
const BLOCK_BYTES: usize = 32;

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

    /// Returns the next byte after any white space, without consuming it.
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

    /// Expects the end of the input.
    #[inline]
    pub fn end(&mut self) -> Option<()> {
        self.peek().is_none().then_some(())
    }

    /// Consumes exactly these bytes.
    #[inline(always)]
    pub fn word(&mut self, word: &[u8]) -> Option<()> {
        self.peek()?;
        self.rest = self.rest.strip_prefix(word)?;
        Some(())
    }

    /// Enters an object or array, and returns whether it has items. An empty one is consumed entirely.
    #[inline(always)]
    pub fn open(&mut self, open: u8, close: u8) -> Option<bool> {
        self.word(&[open])?;
        Some(self.word(&[close]).is_none())
    }

    /// Consumes the comma or closing bracket after an item, and returns whether another item follows.
    #[inline(always)]
    pub fn has_next(&mut self, close: u8) -> Option<bool> {
        let byte = self.peek().filter(|byte| *byte == b',' || *byte == close)?;
        self.rest = &self.rest[1..];
        Some(byte == b',')
    }

    /// Consumes a field name and its colon. Tables allow control characters in top-level names.
    #[inline(always)]
    pub fn name(&mut self, is_outermost: bool) -> Option<Text<'a>> {
        let name = self.scan_string(is_outermost)?;
        self.word(b":").map(|()| name)
    }

    /// Consumes a string.
    #[inline(always)]
    pub fn text(&mut self) -> Option<Text<'a>> {
        self.scan_string(false)
    }

    /// Consumes a number.
    #[inline(always)]
    pub fn number(&mut self) -> Option<Number<'a>> {
        self.peek()?;
        let number = Number::first(self.rest)?;
        self.rest = &self.rest[number.text.len()..];
        Some(number)
    }

    /// Consumes `true` or `false`.
    #[inline(always)]
    pub fn bool(&mut self) -> Option<bool> {
        match self.word(b"true") {
            Some(()) => Some(true),
            None => self.word(b"false").map(|()| false),
        }
    }

    /// Consumes `length` bytes if the next 16, read as little-endian and masked, equal `bits`. Does not skip white
    /// space.
    #[inline(always)]
    pub fn bits(&mut self, bits: u128, mask: u128, length: usize) -> Option<()> {
        let next = u128::from_le_bytes(*self.rest.first_chunk()?);
        (next & mask == bits).then(|| self.rest = &self.rest[length..])
    }

    /// Consumes a value of any depth, and returns its raw text.
    #[inline(always)]
    pub fn value(&mut self) -> Option<&'a [u8]> {
        let (first, begin) = (self.peek()?, self.clone());
        match first {
            b'"' => self.text().map(|_| self.since(&begin)),
            b'-' | b'0'..=b'9' => self.number().map(|number| number.text),
            _ => self.scan_any_value(),
        }
    }

    fn scan_any_value(&mut self) -> Option<&'a [u8]> {
        // A local copy stays in registers. `close` ends the innermost open container, and is 0 outside all of them.
        let (mut scanner, mut close, mut outer) = (self.clone(), 0, ByteStack::default());
        loop {
            let mut has_more = match scanner.peek()? {
                // `-` to `9`. The guard keeps numbers, which come in long arrays, out of the jump table.
                first if first.wrapping_sub(b'-') <= b'9' - b'-' => scanner.number().map(|_| false)?,
                open @ (b'{' | b'[') => {
                    let inner = if open == b'{' { b'}' } else { b']' };
                    let has_items = scanner.open(open, inner)?;
                    if has_items {
                        outer.push(std::mem::replace(&mut close, inner));
                    }
                    has_items
                }
                b'"' => scanner.text().map(|_| false)?,
                b't' | b'f' => scanner.bool().map(|_| false)?,
                _ => scanner.word(b"null").map(|()| false)?,
            };
            while !has_more {
                if close == 0 {
                    let begin = std::mem::replace(self, scanner);
                    return Some(self.since(&begin));
                }
                has_more = scanner.has_next(close)?;
                if !has_more {
                    close = outer.pop();
                }
            }
            if close == b'}' {
                scanner.name(false)?;
            }
        }
    }

    /// The input consumed since the position `earlier`.
    #[inline]
    pub fn since(&self, earlier: &Self) -> &'a [u8] {
        &earlier.rest[..earlier.rest.len() - self.rest.len()]
    }

    #[inline(always)]
    fn scan_string(&mut self, allow_controls: bool) -> Option<Text<'a>> {
        self.word(b"\"")?;
        let (bytes, mut at, mut is_plain) = (self.rest, 0, true);
        loop {
            at = find_special_byte(bytes, at);
            at += match &bytes[at..] {
                [b'"', rest @ ..] => {
                    self.rest = rest;
                    return Some(Text::new(&bytes[..at], is_plain));
                }
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
                [b'\\', b'u', digits @ ..] if digits.get(..4)?.iter().all(u8::is_ascii_hexdigit) => 6,
                [..b' ', ..] if allow_controls => 1,
                _ => return None,
            };
            is_plain = false;
        }
    }
}

/// The position of the next quote, backslash or control character, or the end of the input. Checks eight bytes at a
/// time.
#[inline(always)]
pub(super) fn find_special_byte(bytes: &[u8], start: usize) -> usize {
    let each = |byte: u8| LOW_BIT_OF_EACH_BYTE * u64::from(byte);
    let mut at = start;
    while let Some(word) = bytes[at..].first_chunk() {
        // A subtraction sets the high bit of an ASCII byte only if that byte, or an earlier one, is special.
        let word = u64::from_le_bytes(*word);
        let equal = |byte: u8| (word ^ each(byte)).wrapping_sub(LOW_BIT_OF_EACH_BYTE);
        let found = (word.wrapping_sub(each(b' ')) | equal(b'"') | equal(b'\\')) & !word & HIGH_BIT_OF_EACH_BYTE;
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
        if at - start == BLOCK_BYTES {
            at += plain_prefix_len(&bytes[at..]);
        }
    }
    at + bytes[at..].iter().take_while(|byte| !needs_escaping(**byte)).count()
}

/// The length of the leading blocks without a special byte. A block is tested without branches, so that the test is vectorized.
fn plain_prefix_len(bytes: &[u8]) -> usize {
    let is_plain = |block: &&[u8; BLOCK_BYTES]| !block.iter().fold(false, |found, byte| found | needs_escaping(*byte));
    BLOCK_BYTES * bytes.as_chunks().0.iter().take_while(is_plain).count()
}

#[inline(always)]
fn needs_escaping(byte: u8) -> bool {
    (byte < b' ') | (byte == b'"') | (byte == b'\\')
}

/// A stack that allocates only beyond 16 bytes.
#[derive(Default)]
struct ByteStack {
    depth: usize,
    inline: [u8; 16],
    spilled: Vec<u8>,
}

impl ByteStack {
    fn push(&mut self, byte: u8) {
        match self.inline.get_mut(self.depth) {
            Some(slot) => *slot = byte,
            None => self.spilled.push(byte),
        }
        self.depth += 1;
    }

    fn pop(&mut self) -> u8 {
        self.depth -= 1;
        self.spilled.pop().unwrap_or_else(|| self.inline[self.depth])
    }
}
