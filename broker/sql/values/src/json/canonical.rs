//! Validates JSON and rewrites it in `jsonb`'s output format, in one pass.
//!
//! Keys are ordered by length and then by bytes, and the last of equal keys wins. Numbers are written as `numeric`.

use std::borrow::Cow;
use std::ops::Range;

use model::json::Scanner;

use super::scan::{check_escapes, next_value, quote, unquote};
use super::{check_depth, syntax_error};
use crate::{Error, Numeric, Result, Session};

/// A number without an exponent that is shorter than this is within the limits of `numeric`.
const SHORT_NUMBER_BYTES: usize = 1000;
/// Limits the total size of the long numbers in one document, because converting a number takes superlinear time.
const MAX_LONG_NUMBERS_BYTES: usize = 1 << 18;

pub(super) fn canonical(json: &str, session: &Session) -> Result<String> {
    let mut writer = Writer {
        json,
        has_escapes: json.contains('\\'),
        scanner: Scanner::new(json.as_bytes()),
        session,
        long_numbers_bytes: 0,
        members: Vec::with_capacity(16),
        out: String::with_capacity(json.len() + json.len() / 4),
    };
    writer.write_value(0)?;
    writer.scanner.end().ok_or_else(syntax_error)?;
    Ok(writer.out)
}

/// Orders keys as `jsonb` stores them.
pub(super) fn key_order(key: &str) -> (usize, &str) {
    (key.len(), key)
}

struct Writer<'a> {
    json: &'a str,
    has_escapes: bool,
    scanner: Scanner<'a>,
    session: &'a Session,
    long_numbers_bytes: usize,
    /// The members of all open objects: the key, and where key and value are in `out`.
    members: Vec<(Cow<'a, str>, Range<usize>)>,
    out: String,
}

impl<'a> Writer<'a> {
    fn write_value(&mut self, depth: usize) -> Result<()> {
        match self.scanner.peek() {
            Some(b'{') => self.write_object(depth),
            Some(b'[') => self.write_array(depth),
            Some(b'"') => self.write_string().map(drop),
            Some(b'-' | b'0'..=b'9') => self.write_number(),
            _ => self.next_token().map(|word| self.out.push_str(word)),
        }
    }

    fn write_object(&mut self, depth: usize) -> Result<()> {
        check_depth(depth)?;
        self.out.push('{');
        let (first, start) = (self.members.len(), self.out.len());
        let mut has_more = self.scanner.open(b'{', b'}') == Some(true);
        while has_more {
            if self.scanner.peek() != Some(b'"') {
                return Err(syntax_error());
            }
            let (at, key) = (self.out.len(), self.write_string()?);
            self.scanner.word(b":").ok_or_else(syntax_error)?;
            self.out.push_str(": ");
            self.write_value(depth + 1)?;
            self.members.push((key, at..self.out.len()));
            has_more = self.copy_comma_if_more(b'}')?;
        }
        if !self.members[first..].is_sorted_by(|one, next| key_order(&one.0) < key_order(&next.0)) {
            self.sort_and_dedup_members(first, start);
        }
        self.members.truncate(first);
        self.out.push('}');
        Ok(())
    }

    /// Sorts and deduplicates `members[first..]`, which begin at byte `start` of the output.
    fn sort_and_dedup_members(&mut self, first: usize, start: usize) {
        let (members, written) = (&mut self.members[first..], self.out.split_off(start));
        members.sort_by(|one, other| key_order(&one.0).cmp(&key_order(&other.0)));
        for equal in members.chunk_by(|one, next| one.0 == next.0) {
            if self.out.len() > start {
                self.out.push_str(", ");
            }
            let (_, last) = &equal[equal.len() - 1];
            self.out.push_str(&written[last.start - start..last.end - start]);
        }
    }

    fn write_array(&mut self, depth: usize) -> Result<()> {
        check_depth(depth)?;
        self.out.push('[');
        let mut has_more = self.scanner.open(b'[', b']') == Some(true);
        while has_more {
            self.write_value(depth + 1)?;
            has_more = self.copy_comma_if_more(b']')?;
        }
        self.out.push(']');
        Ok(())
    }

    /// Copies a comma and returns `true`, or consumes the closing bracket and returns `false`.
    fn copy_comma_if_more(&mut self, close: u8) -> Result<bool> {
        let has_more = self.scanner.has_next(close).ok_or_else(syntax_error)?;
        if has_more {
            self.out.push_str(", ");
        }
        Ok(has_more)
    }

    /// Copies a string, and returns its contents.
    fn write_string(&mut self) -> Result<Cow<'a, str>> {
        let string = self.next_token()?;
        if !self.has_escapes || !string.contains('\\') {
            self.out.push_str(string);
            return Ok(Cow::Borrowed(&string[1..string.len() - 1]));
        }
        check_escapes(string)?;
        let contents = unquote(string);
        quote(&contents, &mut self.out);
        Ok(contents)
    }

    fn write_number(&mut self) -> Result<()> {
        let number = self.next_token()?;
        let has_exponent = number.bytes().any(|byte| matches!(byte, b'e' | b'E'));
        let is_negative_zero = number.starts_with('-') && number.bytes().all(|byte| byte <= b'0');
        if has_exponent || is_negative_zero || number.len() >= SHORT_NUMBER_BYTES {
            let number = Numeric::parse(number)?.to_string();
            if number.len() >= SHORT_NUMBER_BYTES {
                self.long_numbers_bytes += number.len();
            }
            if self.long_numbers_bytes > MAX_LONG_NUMBERS_BYTES {
                return Err(Error::unsupported("jsonb with this many very long numbers"));
            }
            self.out.push_str(&number);
            return self.session.check_size(self.out.len());
        }
        self.out.push_str(number);
        Ok(())
    }

    fn next_token(&mut self) -> Result<&'a str> {
        next_value(self.json, &mut self.scanner).ok_or_else(syntax_error)
    }
}
