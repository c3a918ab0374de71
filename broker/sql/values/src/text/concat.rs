//! `concat`, `format` and `string_agg`.

use super::quote::{literal, quote_identifier};
use crate::Type::{Any, Bytea, Int4, Text};
use crate::{Accumulator, Aggregate, Call, Error, Function, Result, Value, from_text, to_text};

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("concat", &[Any], Text, |a, call| concat(a, call, 0, "")).variadic().accepts_null(),
    Function::new("concat_ws", &[Text, Any], Text, concat_ws).variadic().accepts_null(),
    Function::new("format", &[Text], Text, format),
    Function::new("format", &[Text, Any], Text, format).variadic().accepts_null(),
];

pub(super) const AGGREGATES: &[Aggregate] = &[
    Aggregate::new("string_agg", &[Text, Text], Text, || Box::new(StringAgg(Value::Null))).strict_in(1),
    Aggregate::new("string_agg", &[Bytea, Bytea], Bytea, || {
        Box::new(StringAgg(Value::Null))
    })
    .strict_in(1),
];

fn concat_ws(a: &[Value], call: &Call<'_>) -> Result<Value> {
    match &a[0] {
        Value::Null => Ok(Value::Null),
        separator => concat(a, call, 1, separator.text()),
    }
}

fn concat(a: &[Value], call: &Call<'_>, first: usize, separator: &str) -> Result<Value> {
    let mut out = String::new();
    for (count, at) in (first..a.len()).filter(|at| !a[*at].is_null()).enumerate() {
        out += if count > 0 { separator } else { "" };
        out += &to_text(call.types[at], &a[at], call.session)?;
        call.session.check_size(out.len())?;
    }
    Ok(out.into())
}

/// A specifier is `%[position$][-][width | * | *position$]type`.
fn format(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let Value::Text(template) = &a[0] else {
        return Ok(Value::Null);
    };
    let (mut rest, mut out, mut previous) = (template.as_str(), String::new(), 0);
    let mut argument = |position: Option<usize>| {
        previous = position.unwrap_or(previous + 1);
        match a.get(previous) {
            _ if previous == 0 => Err(Error::invalid(
                "format specifies argument 0, but arguments are numbered from 1",
            )),
            None => Err(Error::invalid("too few arguments for format()")),
            Some(Value::Null) => Ok(None),
            Some(value) => to_text(call.types[previous], value, call.session).map(Some),
        }
    };
    while let Some((before, after)) = rest.split_once('%') {
        (out, rest) = (out + before, after);
        if consume_char(&mut rest, '%') {
            out.push('%');
            continue;
        }
        let position = take_argument_position(&mut rest);
        let is_left = rest.starts_with('-');
        rest = rest.trim_start_matches('-');
        let width = match consume_char(&mut rest, '*') {
            true => argument(take_argument_position(&mut rest))?,
            false => Some(take_digits(&mut rest).to_owned()).filter(|it| !it.is_empty()),
        };
        let width = from_text(Int4, width.as_deref().unwrap_or("0"), call.session)?.int();
        let text = match rest.chars().next() {
            Some('s') => argument(position)?.unwrap_or_default(),
            Some('L') => argument(position)?.map_or("NULL".to_owned(), |it| literal(&it)),
            Some('I') => quote_identifier(&argument(position)?.ok_or_else(null_identifier)?),
            Some(other) => {
                return Err(Error::invalid(format!(
                    "unrecognized format() type specifier \"{other}\""
                )));
            }
            None => return Err(Error::invalid("unterminated format() type specifier")),
        };
        let padding = (width.abs() - super::length(&text)).max(0) as usize;
        call.session.check_size(out.len() + text.len() + padding)?;
        let padding = " ".repeat(padding);
        out.extend(if is_left || width < 0 {
            [text, padding]
        } else {
            [padding, text]
        });
        rest = &rest[1..];
    }
    Ok((out + rest).into())
}

fn null_identifier() -> Error {
    Error::new("22004", "null values cannot be formatted as an SQL identifier")
}

fn consume_char(rest: &mut &str, c: char) -> bool {
    rest.strip_prefix(c).map(|after| *rest = after).is_some()
}

fn take_digits<'a>(rest: &mut &'a str) -> &'a str {
    let digits;
    (digits, *rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    digits
}

fn take_argument_position(rest: &mut &str) -> Option<usize> {
    let mut after = *rest;
    let position = take_digits(&mut after).parse().ok()?;
    *rest = after.strip_prefix('$')?;
    Some(position)
}

struct StringAgg(Value);

impl Accumulator for StringAgg {
    fn add(&mut self, a: &[Value], call: &Call<'_>) -> Result<()> {
        let parts = [&a[1], &a[0]].into_iter().filter(|it| !it.is_null());
        match &mut self.0 {
            Value::Text(text) => text.extend(parts.map(Value::text)),
            Value::Bytes(bytes) => bytes.extend(parts.flat_map(Value::bytes)),
            first => *first = a[0].clone(),
        }
        call.session.check_size(self.size())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(self.0.clone())
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
