//! Encodes replies in RESP2 or RESP3.

use std::borrow::Cow;
use std::ops::Range;

use crate::failure::is_unknown_outcome;
use crate::memory::{Charge, OUT_OF_MEMORY, SMALL, is_exhausted};
use crate::parse::reply::first_reply_len;
use crate::rows::Done;
use crate::score;

/// Maximum size of the reply to one command.
pub const MAX_BYTES: usize = 32 << 20;

/// A buffer of encoded replies.
#[derive(Debug, Default)]
pub struct Replies {
    bytes: Vec<u8>,
    charge: Charge,
    /// If false, no reply reports an unknown outcome, which saves the search for one.
    may_have_unknown_outcome: bool,
    /// Whether to encode RESP3, which adds maps, nulls and doubles.
    pub is_3: bool,
}

impl Replies {
    /// The encoded replies.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The size of the buffer in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the buffer is empty.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Fails if the reply that starts at byte `begin` is too large or exceeds the memory budget.
    pub fn check_length(&self, begin: usize) -> Done {
        self.charge.set(self.len());
        match self.len() - begin {
            len if len > MAX_BYTES => Err("ERR the reply would exceed 32 MiB; request less data".into()),
            len if len > SMALL && is_exhausted() => Err(OUT_OF_MEMORY.into()),
            _ => Ok(()),
        }
    }

    /// Discards everything after the first `len` bytes.
    pub fn truncate(&mut self, len: usize) {
        let removed = self.len().saturating_sub(len);
        self.bytes.truncate(len);
        if removed > SMALL {
            self.bytes = self.bytes.clone();
        }
        self.charge.set(self.len());
    }

    /// Empties the buffer, and frees it if it has grown large.
    pub fn clear(&mut self) {
        const MAX_RETAINED_BYTES: usize = 64 << 10;
        self.charge.set(0);
        self.may_have_unknown_outcome = false;
        match self.bytes.capacity() > MAX_RETAINED_BYTES {
            true => self.bytes = Vec::new(),
            false => self.bytes.clear(),
        }
    }

    /// Replaces a byte range with already encoded replies.
    pub fn replace(&mut self, range: Range<usize>, with: &[u8]) {
        self.may_have_unknown_outcome = true;
        self.bytes.splice(range, with.iter().copied());
    }

    /// Appends an already encoded reply.
    pub fn append(&mut self, reply: &[u8]) {
        self.may_have_unknown_outcome |= reply.strip_prefix(b"-").is_some_and(is_unknown_outcome);
        self.bytes.extend_from_slice(reply);
        self.charge.set(self.len());
    }

    /// Whether a reply reports an [unknown outcome](crate::failure).
    #[inline]
    pub fn has_unknown_outcome(&self) -> bool {
        self.may_have_unknown_outcome && self.find_unknown_outcome().is_some()
    }

    /// Removes the first reply that reports an unknown outcome, and all later ones. Returns its message.
    #[inline]
    pub fn cut_at_unknown_outcome(&mut self) -> Option<String> {
        let reply = self.may_have_unknown_outcome.then(|| self.find_unknown_outcome())??;
        let message = String::from_utf8_lossy(self.bytes[reply.start + 1..reply.end].trim_ascii_end()).into_owned();
        self.truncate(reply.start);
        Some(message)
    }

    fn find_unknown_outcome(&self) -> Option<Range<usize>> {
        let mut start = 0;
        loop {
            let end = start + first_reply_len(&self.bytes[start..])?;
            if self.bytes[start..end]
                .strip_prefix(b"-")
                .is_some_and(is_unknown_outcome)
            {
                return Some(start..end);
            }
            start = end;
        }
    }

    /// Appends `+OK`.
    pub fn ok(&mut self) {
        self.bytes.extend_from_slice(b"+OK\r\n");
    }

    /// Appends a simple string.
    pub fn simple(&mut self, text: &str) {
        self.write_line(b'+', text.as_bytes());
    }

    /// Appends an error. The first word of `text` is the error code.
    pub fn error(&mut self, text: &str) {
        let text: Cow<'_, str> = match text.contains(['\r', '\n']) {
            true => text.replace(['\r', '\n'], " ").into(),
            false => text.into(),
        };
        self.may_have_unknown_outcome |= is_unknown_outcome(text.as_bytes());
        self.write_line(b'-', text.as_bytes());
    }

    /// Appends an integer.
    pub fn number(&mut self, number: i64) {
        self.write_header(b':', number);
    }

    /// Appends a bulk string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.write_header(b'$', bytes.len() as i64);
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Appends a verbatim string, or a bulk string in RESP2.
    pub fn verbatim(&mut self, text: &str) {
        if !self.is_3 {
            return self.bulk(text.as_bytes());
        }
        self.write_header(b'=', text.len() as i64 + 4);
        self.bytes.extend_from_slice(b"txt:");
        self.bytes.extend_from_slice(text.as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Appends a null.
    pub fn null(&mut self) {
        self.bytes
            .extend_from_slice(if self.is_3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Appends a null array.
    pub fn null_array(&mut self) {
        self.bytes
            .extend_from_slice(if self.is_3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// Appends a bulk string, or a null for `None`.
    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// Starts an array of `len` elements.
    pub fn array(&mut self, len: usize) {
        self.write_header(b'*', len as i64);
    }

    /// Starts a set of `len` elements, or an array in RESP2.
    pub fn set(&mut self, len: usize) {
        self.write_header(if self.is_3 { b'~' } else { b'*' }, len as i64);
    }

    /// Starts a map of `len` pairs, or a flat array in RESP2.
    pub fn map(&mut self, len: usize) {
        match self.is_3 {
            true => self.write_header(b'%', len as i64),
            false => self.write_header(b'*', 2 * len as i64),
        }
    }

    /// Starts an out-of-band push message of `len` elements, or an array in RESP2.
    pub fn push(&mut self, len: usize) {
        self.write_header(if self.is_3 { b'>' } else { b'*' }, len as i64);
    }

    /// Starts an array of `len` members, with values if `are_pairs`. Call [`Replies::begin_pair`] before each member.
    pub(crate) fn begin_member_array(&mut self, len: usize, are_pairs: bool) {
        self.array(if are_pairs && !self.is_3 { 2 * len } else { len });
    }

    pub(crate) fn begin_pair(&mut self, is_pair: bool) {
        if is_pair && self.is_3 {
            self.array(2);
        }
    }

    /// Appends a double, or a bulk string in RESP2.
    pub(crate) fn score(&mut self, score: f64) {
        match self.is_3 {
            true => self.write_line(b',', score::format(score).as_bytes()),
            false => self.bulk(score::format(score).as_bytes()),
        }
    }

    fn write_line(&mut self, prefix: u8, text: &[u8]) {
        self.bytes.push(prefix);
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(b"\r\n");
    }

    fn write_header(&mut self, prefix: u8, number: i64) {
        self.bytes.push(prefix);
        // Fast path for single digits.
        if let Ok(digit @ 0..=9) = u8::try_from(number) {
            self.bytes.extend_from_slice(&[b'0' + digit, b'\r', b'\n']);
            return;
        }
        let mut digits = [0; 20];
        let (mut rest, mut at) = (number.unsigned_abs(), digits.len());
        while rest > 0 {
            at -= 1;
            digits[at] = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        if number < 0 {
            self.bytes.push(b'-');
        }
        self.bytes.extend_from_slice(&digits[at..]);
        self.bytes.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_resp2_and_resp3() {
        let write = |is_3| {
            let mut replies = Replies {
                is_3,
                ..Replies::default()
            };
            replies.null();
            replies.map(1);
            replies.bulk(b"a");
            replies.number(-9_223_372_036_854_775_808);
            replies.number(7);
            replies.set(12);
            replies.verbatim("x");
            replies.error("ERR a\r\nb");
            String::from_utf8(replies.bytes).unwrap()
        };
        assert_eq!(
            write(false),
            "$-1\r\n*2\r\n$1\r\na\r\n:-9223372036854775808\r\n:7\r\n*12\r\n$1\r\nx\r\n-ERR a  b\r\n"
        );
        assert_eq!(
            write(true),
            "_\r\n%1\r\n$1\r\na\r\n:-9223372036854775808\r\n:7\r\n~12\r\n=5\r\ntxt:x\r\n-ERR a  b\r\n"
        );
    }
}
