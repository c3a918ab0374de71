//! Functions on strings. Positions count characters, from 1.

use std::collections::HashMap;

use super::characters::{is_alphanumeric, lower, lowercase, upper, uppercase};
use super::{length, skip_chars, substring_span, take_chars};
use crate::Type::{AnyNonArray, Array, Bool, Bpchar, Int4, Text};
use crate::{Call, Error, Function, Result, Value, cast};

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("||", &[Text, Text], Text, |a, call| join(&[a[0].text(), a[1].text()], call)),
    Function::new("||", &[Text, AnyNonArray], Text, join_as_text),
    Function::new("||", &[AnyNonArray, Text], Text, join_as_text),
    Function::new("length", &[Text], Int4, |a, _| Ok(length(a[0].text()).into())),
    Function::new("char_length", &[Text], Int4, |a, _| Ok(length(a[0].text()).into())),
    Function::new("character_length", &[Text], Int4, |a, _| Ok(length(a[0].text()).into())),
    Function::new("length", &[Bpchar], Int4, unpadded_length),
    Function::new("char_length", &[Bpchar], Int4, unpadded_length),
    Function::new("character_length", &[Bpchar], Int4, unpadded_length),
    Function::new("octet_length", &[Text], Int4, |a, _| Ok((a[0].text().len() as i64).into())),
    Function::new("octet_length", &[Bpchar], Int4, |a, _| Ok((a[0].text().len() as i64).into())),
    Function::new("bit_length", &[Text], Int4, |a, _| super::bit_length(a[0].text().len())),
    Function::new("lower", &[Text], Text, |a, _| Ok(lowercase(a[0].text()).into())),
    Function::new("upper", &[Text], Text, |a, _| Ok(uppercase(a[0].text()).into())),
    Function::new("initcap", &[Text], Text, initcap),
    Function::new("btrim", &[Text], Text, |a, _| Ok(a[0].text().trim_matches(' ').into())),
    Function::new("ltrim", &[Text], Text, |a, _| Ok(a[0].text().trim_start_matches(' ').into())),
    Function::new("rtrim", &[Text], Text, |a, _| Ok(a[0].text().trim_end_matches(' ').into())),
    Function::new("btrim", &[Text, Text], Text, |a, _| Ok(a[0].text().trim_matches(char_set_predicate(&a[1])).into())),
    Function::new("ltrim", &[Text, Text], Text, |a, _| Ok(a[0].text().trim_start_matches(char_set_predicate(&a[1])).into())),
    Function::new("rtrim", &[Text, Text], Text, |a, _| Ok(a[0].text().trim_end_matches(char_set_predicate(&a[1])).into())),
    Function::new("lpad", &[Text, Int4], Text, |a, call| pad(a, call, true)),
    Function::new("lpad", &[Text, Int4, Text], Text, |a, call| pad(a, call, true)),
    Function::new("rpad", &[Text, Int4], Text, |a, call| pad(a, call, false)),
    Function::new("rpad", &[Text, Int4, Text], Text, |a, call| pad(a, call, false)),
    Function::new("substr", &[Text, Int4], Text, substring),
    Function::new("substr", &[Text, Int4, Int4], Text, substring),
    Function::new("substring", &[Text, Int4], Text, substring),
    Function::new("substring", &[Text, Int4, Int4], Text, substring),
    Function::new("overlay", &[Text, Text, Int4], Text, overlay),
    Function::new("overlay", &[Text, Text, Int4, Int4], Text, overlay),
    Function::new("left", &[Text, Int4], Text, left),
    Function::new("right", &[Text, Int4], Text, right),
    Function::new("position", &[Text, Text], Int4, position),
    Function::new("strpos", &[Text, Text], Int4, position),
    Function::new("starts_with", &[Text, Text], Bool, |a, _| Ok(a[0].text().starts_with(a[1].text()).into())),
    Function::new("^@", &[Text, Text], Bool, |a, _| Ok(a[0].text().starts_with(a[1].text()).into())),
    Function::new("replace", &[Text, Text, Text], Text, replace),
    Function::new("translate", &[Text, Text, Text], Text, translate),
    Function::new("repeat", &[Text, Int4], Text, repeat),
    Function::new("reverse", &[Text], Text, |a, _| Ok(String::from_iter(a[0].text().chars().rev()).into())),
    Function::new("ascii", &[Text], Int4, |a, _| Ok(a[0].text().chars().next().map_or(0, u32::from).into())),
    Function::new("chr", &[Int4], Text, chr),
    Function::new("split_part", &[Text, Text, Int4], Text, split_part),
    Function::new("string_to_array", &[Text, Text], Array(&Text), split).accepts_null(),
    Function::new("string_to_array", &[Text, Text, Text], Array(&Text), split).accepts_null(),
    Function::new("string_to_table", &[Text, Text], Text, split).accepts_null().set(&[]),
    Function::new("string_to_table", &[Text, Text, Text], Text, split).accepts_null().set(&[]),
];

fn join(parts: &[&str], call: &Call<'_>) -> Result<Value> {
    call.session.check_size(parts.iter().map(|it| it.len()).sum())?;
    Ok(parts.concat().into())
}

fn join_as_text(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let text = |at: usize| cast(&a[at], call.types[at], Text, call.session);
    join(&[text(0)?.text(), text(1)?.text()], call)
}

fn unpadded_length(a: &[Value], _: &Call<'_>) -> Result<Value> {
    Ok(length(a[0].text().trim_end_matches(' ')).into())
}

fn initcap(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let mut is_in_word = false;
    let chars = a[0].text().chars().map(|c| {
        let c = if is_in_word { lower(c) } else { upper(c) };
        is_in_word = is_alphanumeric(c);
        c
    });
    Ok(String::from_iter(chars).into())
}

fn char_set_predicate(characters: &Value) -> impl Fn(char) -> bool {
    let mut sorted: Vec<_> = characters.text().chars().collect();
    sorted.sort_unstable();
    move |c| sorted.binary_search(&c).is_ok()
}

fn pad(a: &[Value], call: &Call<'_>, is_left: bool) -> Result<Value> {
    let (kept, fill) = (take_chars(a[0].text(), a[1].int()), a.get(2).map_or(" ", Value::text));
    let missing = (a[1].int() - length(kept)).max(0);
    // PostgreSQL reserves four bytes for each character, and allocates less than 1 GiB.
    if a[1].int() >= (1 << 28) - 1 && !fill.is_empty() {
        return Err(Error::new("54000", "requested length too large"));
    }
    let copies = missing.checked_div(length(fill)).unwrap_or(0);
    call.session.check_size(copies as usize * fill.len())?;
    let padding = fill.repeat(copies as usize) + take_chars(fill, missing - copies * length(fill));
    join(&if is_left { [&padding, kept] } else { [kept, &padding] }, call)
}

fn substring(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (skipped, count) = substring_span(a)?;
    Ok(take_chars(skip_chars(a[0].text(), skipped), count).into())
}

fn overlay(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (text, (before, after)) = (a[0].text(), super::overlay_span(a, length(a[1].text()))?);
    join(&[take_chars(text, before), a[1].text(), skip_chars(text, after)], call)
}

fn left(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (text, count) = (a[0].text(), a[1].int());
    Ok(take_chars(text, if count < 0 { length(text) + count } else { count }).into())
}

/// A negative count skips that many characters. Negating `i32::MIN` wraps, as in PostgreSQL, so it skips nothing.
fn right(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (text, count) = (a[0].text(), a[1].int());
    let skipped = if count < 0 {
        (count as i32).wrapping_neg().into()
    } else {
        length(text) - count
    };
    Ok(skip_chars(text, skipped).into())
}

fn position(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let text = a[0].text();
    Ok(text.find(a[1].text()).map_or(0, |at| length(&text[..at]) + 1).into())
}

fn replace(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let [text, from, to] = [0, 1, 2].map(|at| a[at].text());
    if from.is_empty() {
        return Ok(text.into());
    } else if to.len() > from.len() {
        call.session
            .check_size(text.len() + text.matches(from).count() * (to.len() - from.len()))?;
    }
    Ok(text.replace(from, to).into())
}

fn translate(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (mut table, mut targets) = (HashMap::new(), a[2].text().chars());
    for source in a[1].text().chars() {
        table.entry(source).or_insert(targets.next());
    }
    let chars = a[0].text().chars().filter_map(|c| *table.get(&c).unwrap_or(&Some(c)));
    Ok(String::from_iter(chars).into())
}

fn repeat(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let count = a[1].int().max(0) as usize;
    call.session.check_size(a[0].text().len().saturating_mul(count))?;
    Ok(a[0].text().repeat(count).into())
}

fn chr(a: &[Value], _: &Call<'_>) -> Result<Value> {
    match (a[0].int(), char::from_u32(a[0].int() as u32)) {
        (..0, _) => Err(Error::invalid("character number must be positive")),
        (0, _) => Err(Error::new("54000", "null character not permitted")),
        (code, None) => Err(Error::new(
            "54000",
            format!("requested character not valid for encoding: {code}"),
        )),
        (_, Some(c)) => Ok(c.to_string().into()),
    }
}

fn split_part(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (text, delimiter) = (a[0].text(), a[1].text());
    let parts = || text.splitn(if delimiter.is_empty() { 1 } else { usize::MAX }, delimiter);
    let at = match a[2].int() {
        0 => return Err(Error::invalid("field position must not be zero")),
        back @ ..0 => parts().count() as i64 + back,
        number => number - 1,
    };
    Ok(usize::try_from(at)
        .ok()
        .and_then(|at| parts().nth(at))
        .unwrap_or("")
        .into())
}

/// A NULL delimiter splits into characters. A part that equals the third argument becomes NULL.
fn split(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let parts: &mut dyn Iterator<Item = &str> = match (&a[0], &a[1]) {
        (Value::Null, _) => return Ok(Value::Null),
        (text, _) if text.text().is_empty() => &mut std::iter::empty(),
        (text, Value::Null) => &mut text.text().split_inclusive(|_| true),
        (text, delimiter) if delimiter.text().is_empty() => &mut std::iter::once(text.text()),
        (text, delimiter) => &mut text.text().split(delimiter.text()),
    };
    let values = parts.map(|part| Ok(Some(Value::from(part)).filter(|it| Some(it) != a.get(2)).into()));
    crate::array::collect(values, call.session)
}
