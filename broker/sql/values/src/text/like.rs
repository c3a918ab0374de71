//! `LIKE`, `ILIKE`, and the translation of `SIMILAR TO` into a regular expression.

use super::MatchBudget;
use super::characters::lowercase;
use crate::Type::{Bool, Bpchar, Bytea, Name, Text};
use crate::{Call, Error, Function, Result, Type, Value};

macro_rules! operators {
    ($($of:ident),*) => {&[$(
        Function::new("~~", &[$of, Text], Bool, |a, call| Ok(like(a, call)?.into())),
        Function::new("!~~", &[$of, Text], Bool, |a, call| Ok((!like(a, call)?).into())),
        Function::new("~~*", &[$of, Text], Bool, |a, call| Ok(ilike(a, $of, call)?.into())),
        Function::new("!~~*", &[$of, Text], Bool, |a, call| Ok((!ilike(a, $of, call)?).into())),
    )*]};
}

pub(super) const OPERATORS: &[Function] = operators!(Text, Bpchar, Name);

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("~~", &[Bytea, Bytea], Bool, |a, call| Ok(matches(a[0].bytes(), a[1].bytes(), false, call)?.into())),
    Function::new("!~~", &[Bytea, Bytea], Bool, |a, call| Ok((!matches(a[0].bytes(), a[1].bytes(), false, call)?).into())),
    Function::new("like_escape", &[Text, Text], Text, like_escape),
    Function::new("like_escape", &[Bytea, Bytea], Bytea, |a, _| Ok(to_backslash_escapes(a[0].bytes().iter().copied(), a[1].bytes().iter().copied())?.into())),
    Function::new("similar_to_escape", &[Text], Text, |a, _| Ok(similar_to_regex(a[0].text(), "\\")?.into())),
    Function::new("similar_to_escape", &[Text, Text], Text, |a, _| Ok(similar_to_regex(a[0].text(), a[1].text())?.into())),
];

fn like(a: &[Value], call: &Call<'_>) -> Result<bool> {
    matches(a[0].text().as_bytes(), a[1].text().as_bytes(), true, call)
}

/// `name` has the collation `C`, in which only ASCII letters have a case.
fn ilike(a: &[Value], of: Type, call: &Call<'_>) -> Result<bool> {
    let fold = if of == Name { str::to_ascii_lowercase } else { lowercase };
    matches(fold(a[0].text()).as_bytes(), fold(a[1].text()).as_bytes(), true, call)
}

/// Matches a `LIKE` pattern. After a mismatch, it is enough to backtrack to the most recent `%`.
fn matches(mut text: &[u8], mut pattern: &[u8], is_utf8: bool, call: &Call<'_>) -> Result<bool> {
    let width = |first: u8| {
        if is_utf8 {
            first.leading_ones().max(1) as usize
        } else {
            1
        }
    };
    let (mut retry, mut budget) = (None::<(&[u8], &[u8])>, MatchBudget::new(text.len(), call.session));
    while let Some(&next) = text.first() {
        budget.spend(1)?;
        (text, pattern) = match pattern {
            [b'%'] => return Ok(true),
            [b'%', rest @ ..] => *retry.insert((text, rest)),
            [b'\\'] => return Err(Error::new("22025", "LIKE pattern must not end with escape character")),
            [b'_', rest @ ..] => (&text[width(next)..], rest),
            [b'\\', literal, rest @ ..] if *literal == next => (&text[1..], rest),
            [literal, rest @ ..] if *literal == next && next != b'\\' => (&text[1..], rest),
            _ => {
                let Some((from, rest)) = retry else {
                    return Ok(false);
                };
                let from = &from[width(from[0])..];
                let skipped = match rest[0] {
                    b'_' | b'\\' => 0,
                    literal => from.iter().take_while(|it| **it != literal).count(),
                };
                *retry.insert((&from[skipped..], rest))
            }
        };
    }
    Ok(pattern.iter().all(|it| *it == b'%'))
}

fn like_escape(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(String::from_iter(to_backslash_escapes(a[0].text().chars(), a[1].text().chars())?).into())
}

/// Rewrites a pattern so that its escape character is the backslash.
fn to_backslash_escapes<T: Copy + PartialEq + From<u8>>(
    pattern: impl Iterator<Item = T>,
    escape: impl Iterator<Item = T>,
) -> Result<Vec<T>> {
    let (escape, backslash) = (single_escape_char(escape)?, T::from(b'\\'));
    let (mut out, mut is_escaped) = (Vec::new(), false);
    for c in pattern {
        let is_escape = Some(c) == escape && !is_escaped;
        out.extend((c == backslash && !is_escape && !is_escaped).then_some(backslash));
        out.push(if is_escape { backslash } else { c });
        is_escaped = is_escape;
    }
    Ok(out)
}

fn single_escape_char<T>(mut escape: impl Iterator<Item = T>) -> Result<Option<T>> {
    match (escape.next(), escape.next()) {
        (only, None) => Ok(only),
        _ => Err(Error::new("22025", "invalid escape string")),
    }
}

/// Two escaped double quotes enclose the part that `substring` returns. The part before them is as short as possible.
pub(super) fn similar_to_regex(pattern: &str, escape: &str) -> Result<String> {
    let (escape, mut chars, mut out) = (single_escape_char(escape.chars())?, pattern.chars(), "^(?:".to_owned());
    let mut separators = ["){1,1}?(", "){1,1}(?:"].into_iter();
    // In brackets, `]` is an ordinary character at the start or after a leading `^`.
    let (mut depth, mut opening) = (0, "");
    while let Some(c) = chars.next() {
        let after = std::mem::take(&mut opening);
        match c {
            _ if Some(c) == escape => match chars.next() {
                Some('"') if depth == 0 => out += separators.next().ok_or_else(too_many_separators)?,
                Some(escaped) => out.extend(['\\', escaped]),
                None => {}
            },
            '\\' => out += "\\\\",
            '%' if depth == 0 => out += ".*",
            '_' if depth == 0 => out.push('.'),
            '(' if depth == 0 => out += "(?:",
            '.' | '^' | '$' if depth == 0 => out.extend(['\\', c]),
            _ => {
                out.push(c);
                (depth, opening) = match (c, after) {
                    ('[', _) => (depth + 1, if depth == 0 { "[" } else { "" }),
                    ('^', "[") => (depth, "[^"),
                    (']', "") if depth > 0 => (depth - 1, ""),
                    _ => (depth, ""),
                };
            }
        }
    }
    Ok(out + ")$")
}

fn too_many_separators() -> Error {
    let message = "SQL regular expression may not contain more than two escape-double-quote separators";
    Error::new("2200C", message)
}
