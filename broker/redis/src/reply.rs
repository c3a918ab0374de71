//! Answers, as version 2 or 3 of the protocol writes them.

use std::borrow::Cow;

use crate::memory::{Charge, OUT_OF_MEMORY, SMALL, is_exhausted};
use crate::rows::Done;
use crate::score;

/// The most bytes of the answer to one command.
pub const MAX_BYTES: usize = 32 << 20;
// Released name.
pub use MAX_BYTES as MOST_BYTES;

/// Answers that are to be sent.
#[derive(Debug, Default)]
pub struct Replies {
    bytes: Vec<u8>,
    charge: Charge,
    /// Version 3, which has maps, nulls and numbers with a point.
    pub is_3: bool,
}

impl Replies {
    /// What there is to send.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// How many bytes there are.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Refuses an answer, from `begin` on, that is too long, or for which there is no memory.
    pub fn check_length(&self, begin: usize) -> Done {
        self.charge.set(self.len());
        match self.len() - begin {
            len if len > MAX_BYTES => Err("ERR the reply would exceed 32 MiB; request less data".into()),
            len if len > SMALL && is_exhausted() => Err(OUT_OF_MEMORY.into()),
            _ => Ok(()),
        }
    }

    /// Forgets all behind a place.
    pub fn truncate(&mut self, len: usize) {
        let removed = self.len().saturating_sub(len);
        self.bytes.truncate(len);
        if removed > SMALL {
            self.bytes = self.bytes.clone();
        }
        self.charge.set(self.len());
    }

    /// Has been sent. A buffer that was large is given back.
    pub fn clear(&mut self) {
        const KEPT: usize = 64 << 10;
        self.charge.set(0);
        match self.bytes.capacity() > KEPT {
            true => self.bytes = Vec::new(),
            false => self.bytes.clear(),
        }
    }

    /// Puts others in the place of some: `with` is in the form of answers.
    pub fn replace(&mut self, place: std::ops::Range<usize>, with: &[u8]) {
        self.bytes.splice(place, with.iter().copied());
    }

    /// Puts an answer behind the others that has its form.
    pub fn append(&mut self, answer: &[u8]) {
        self.bytes.extend_from_slice(answer);
        self.charge.set(self.len());
    }

    /// `+OK`.
    pub fn ok(&mut self) {
        self.bytes.extend_from_slice(b"+OK\r\n");
    }

    /// A word of the protocol.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// An error: its first word is for programs, the rest for people.
    pub fn error(&mut self, text: &str) {
        let text: Cow<'_, str> = match text.contains(['\r', '\n']) {
            true => text.replace(['\r', '\n'], " ").into(),
            false => text.into(),
        };
        self.line(b'-', text.as_bytes());
    }

    /// A whole number.
    pub fn number(&mut self, number: i64) {
        self.head(b':', number);
    }

    /// Bytes.
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.head(b'$', bytes.len() as i64);
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Text that a client may show as it is.
    pub fn verbatim(&mut self, text: &str) {
        if !self.is_3 {
            return self.bulk(text.as_bytes());
        }
        self.head(b'=', text.len() as i64 + 4);
        self.bytes.extend_from_slice(b"txt:");
        self.bytes.extend_from_slice(text.as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Nothing.
    pub fn null(&mut self) {
        self.bytes
            .extend_from_slice(if self.is_3 { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// Nothing, where else there is an array.
    pub fn null_array(&mut self) {
        self.bytes
            .extend_from_slice(if self.is_3 { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// Bytes, or nothing.
    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// So many answers follow that belong together.
    pub fn array(&mut self, len: usize) {
        self.head(b'*', len as i64);
    }

    /// So many follow, in no order.
    pub fn set(&mut self, len: usize) {
        self.head(if self.is_3 { b'~' } else { b'*' }, len as i64);
    }

    /// So many names follow, each with its value.
    pub fn map(&mut self, len: usize) {
        match self.is_3 {
            true => self.head(b'%', len as i64),
            false => self.head(b'*', 2 * len as i64),
        }
    }

    /// So many follow of what nobody has asked for.
    pub fn push(&mut self, len: usize) {
        self.head(if self.is_3 { b'>' } else { b'*' }, len as i64);
    }

    /// So many names follow, each behind [`Replies::pair`], and with a value if they `are_pairs`.
    pub(crate) fn pairs(&mut self, len: usize, are_pairs: bool) {
        self.array(if are_pairs && !self.is_3 { 2 * len } else { len });
    }

    pub(crate) fn pair(&mut self, is_pair: bool) {
        if is_pair && self.is_3 {
            self.array(2);
        }
    }

    /// A number with a point.
    pub(crate) fn score(&mut self, score: f64) {
        match self.is_3 {
            true => self.line(b',', score::text(score).as_bytes()),
            false => self.bulk(score::text(score).as_bytes()),
        }
    }

    fn line(&mut self, sign: u8, text: &[u8]) {
        self.bytes.push(sign);
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(b"\r\n");
    }

    fn head(&mut self, sign: u8, number: i64) {
        self.bytes.push(sign);
        // Most numbers are short.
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
    fn versions_differ_in_maps_and_nulls() {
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
