//! Strings, `bytea` and `uuid`.

mod bytes;
mod characters;
mod concat;
mod convert;
mod encoding;
mod like;
mod quote;
mod regex;
mod strings;

pub use quote::quote_identifier;

pub(crate) use convert::{apply_modifiers, cast, from_binary, from_text, to_binary, to_text};

use crate::{Aggregate, Error, Function, Result, Session, Type, Value};

pub(crate) static FUNCTIONS: &[&[Function]] = &[
    strings::FUNCTIONS,
    bytes::FUNCTIONS,
    concat::FUNCTIONS,
    encoding::FUNCTIONS,
    like::OPERATORS,
    like::FUNCTIONS,
    quote::FUNCTIONS,
    regex::FUNCTIONS,
];
pub(crate) static AGGREGATES: &[Aggregate] = concat::AGGREGATES;

/// The remaining work budget of a pattern match, in steps.
struct MatchBudget<'a>(usize, &'a Session);

impl<'a> MatchBudget<'a> {
    const STEPS_PER_CANCEL_CHECK: usize = 1 << 12;
    const BASE_STEPS: usize = 50_000_000;
    const STEPS_PER_BYTE: usize = 50;

    fn new(text_bytes: usize, session: &'a Session) -> Self {
        MatchBudget(
            MatchBudget::BASE_STEPS + MatchBudget::STEPS_PER_BYTE * text_bytes,
            session,
        )
    }

    fn spend(&mut self, steps: usize) -> Result<()> {
        if steps > self.0 % MatchBudget::STEPS_PER_CANCEL_CHECK {
            self.1.check_canceled()?;
        }
        let left = self.0.checked_sub(steps);
        self.0 = left.ok_or_else(|| Error::unsupported("a pattern that takes this long to match"))?;
        Ok(())
    }
}

fn length(text: &str) -> i64 {
    text.chars().count() as i64
}

/// The first `count` characters, or as many as there are.
fn take_chars(text: &str, count: i64) -> &str {
    match count.max(0) as usize {
        count if count >= text.len() => text,
        count => text.char_indices().nth(count).map_or(text, |(end, _)| &text[..end]),
    }
}

/// Returns the text after the first `count` characters.
fn skip_chars(text: &str, count: i64) -> &str {
    &text[take_chars(text, count).len()..]
}

/// How many characters or bytes `substring` skips, and how many it takes.
fn substring_span(a: &[Value]) -> Result<(i64, i64)> {
    let skipped = a[1].int() - 1;
    match a.get(2).map_or(i64::MAX, Value::int) {
        ..0 => Err(negative_length()),
        count => Ok((skipped, count + skipped.min(0))),
    }
}

/// Returns where the prefix that `overlay` keeps ends and where the kept suffix starts, in characters or bytes.
fn overlay_span(a: &[Value], default_count: i64) -> Result<(i64, i64)> {
    let (start, count) = (a[2].int(), a.get(3).map_or(default_count, Value::int));
    match start {
        ..=0 => Err(negative_length()),
        _ if start + count > i32::MAX.into() => Err(Error::out_of_range(Type::Int4)),
        _ => Ok((start - 1, start + count - 1)),
    }
}

fn negative_length() -> Error {
    Error::new("22011", "negative substring length not allowed")
}

fn bit_length(bytes: usize) -> Result<Value> {
    (i32::try_from(bytes * 8).map(Value::from)).map_err(|_| Error::out_of_range(Type::Int4))
}
