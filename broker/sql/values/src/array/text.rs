//! The text formats of arrays and records.

use super::{collect, lower_bound_error, multidimensional_error, record_input_error};
use crate::{Error, Result, Session, Type, Value};

const SPACES: [char; 6] = [' ', '\t', '\n', '\x0b', '\x0c', '\r'];

pub(crate) fn from_text(of: Type, input: &str, session: &Session) -> Result<Value> {
    let of = of.element().ok_or_else(record_input_error)?;
    let malformed = || Error::new("22P02", format!("malformed array literal: \"{input}\""));
    let (length, braces) = parse_bounds(input.trim_matches(SPACES)).ok_or_else(malformed)??;
    let list = braces.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
    let list = list.ok_or_else(malformed)?.trim_start_matches(SPACES);
    if list.starts_with('{') {
        return Err(multidimensional_error());
    }
    let (mut rest, mut count) = (Some(list).filter(|it| !it.is_empty()), 0);
    let elements = std::iter::from_fn(|| {
        let Some((text, after)) = parse_element(rest?) else {
            return Some(Err(malformed()));
        };
        (rest, count) = (after.strip_prefix(','), count + 1);
        Some(text.map_or(Ok(Value::Null), |it| crate::from_text(of, &it, session)))
    });
    let array = collect(elements, session)?;
    length
        .is_none_or(|it| it == count)
        .then_some(array)
        .ok_or_else(malformed)
}

/// Splits off an optional `[1:length]=`. `None` means that it is malformed.
fn parse_bounds(input: &str) -> Option<Result<(Option<i32>, &str)>> {
    let Some(rest) = input.strip_prefix('[') else {
        return Some(Ok((None, input)));
    };
    let (bounds, rest) = rest.split_once(']')?;
    let (lower, upper) = bounds.split_once(':').unwrap_or(("1", bounds));
    let (lower, upper) = (lower.parse::<i32>().ok()?, upper.parse().ok()?);
    Some(match rest.trim_start_matches(SPACES) {
        _ if upper < lower => Err(Error::new("2202E", "upper bound cannot be less than lower bound")),
        rest if rest.starts_with('[') => Err(multidimensional_error()),
        _ if lower != 1 => Err(lower_bound_error()),
        rest => Ok((Some(upper), rest.strip_prefix('=')?.trim_start_matches(SPACES))),
    })
}

/// Returns the first element (`None` for NULL) and the input from the next comma, or `None` if it is malformed.
fn parse_element(list: &str) -> Option<(Option<String>, &str)> {
    let (list, mut text) = (list.trim_start_matches(SPACES), String::new());
    if let Some(quoted) = list.strip_prefix('"') {
        let mut letters = quoted.chars();
        loop {
            match letters.next()? {
                '"' => break,
                '\\' => text.push(letters.next()?),
                letter => text.push(letter),
            }
        }
        let rest = letters.as_str().trim_start_matches(SPACES);
        return (rest.is_empty() || rest.starts_with(',')).then_some((Some(text), rest));
    }
    // Trailing whitespace is trimmed unless it is escaped.
    let (mut letters, mut escaped_end) = (list.chars(), 0);
    while !letters.as_str().starts_with(',') {
        match letters.next() {
            None => break,
            Some('"' | '{' | '}') => return None,
            Some('\\') => {
                text.push(letters.next()?);
                escaped_end = text.len();
            }
            Some(letter) => text.push(letter),
        }
    }
    text.truncate(text.trim_end_matches(SPACES).len().max(escaped_end));
    let is_null = escaped_end == 0 && text.eq_ignore_ascii_case("null");
    (!text.is_empty()).then(|| ((!is_null).then_some(text), letters.as_str()))
}

pub(crate) fn to_text(of: Type, value: &Value, session: &Session) -> Result<String> {
    let mut out = String::new();
    let Some(of) = of.element() else {
        for (at, field) in value.record().iter().enumerate() {
            out.extend((at > 0).then_some(','));
            if !field.value.is_null() {
                let text = crate::to_text(field.of, &field.value, session)?;
                write_element(&text, needs_quotes(&text, ['(', ')']), |special| special, &mut out);
            }
            // Each level of nesting doubles the quotes.
            session.check_size(out.len())?;
        }
        return Ok(format!("({out})"));
    };
    for (at, element) in value.array().iter().enumerate() {
        out.extend((at > 0).then_some(','));
        if element.is_null() {
            out.push_str("NULL");
        } else {
            let text = crate::to_text(of, element, session)?;
            let is_quoted = needs_quotes(&text, ['{', '}']) || text.eq_ignore_ascii_case("null");
            write_element(&text, is_quoted, |_| '\\', &mut out);
        }
        session.check_size(out.len())?;
    }
    Ok(format!("{{{out}}}"))
}

fn needs_quotes(text: &str, brackets: [char; 2]) -> bool {
    text.is_empty()
        || text.contains(|it| matches!(it, '"' | '\\' | ',') || brackets.contains(&it) || SPACES.contains(&it))
}

/// Writes an element, optionally quoted. `escape` returns the escape character for a quote or backslash.
fn write_element(text: &str, is_quoted: bool, escape: fn(char) -> char, out: &mut String) {
    if !is_quoted {
        return out.push_str(text);
    }
    out.push('"');
    for letter in text.chars() {
        out.extend(matches!(letter, '"' | '\\').then(|| escape(letter)));
        out.push(letter);
    }
    out.push('"');
}
