//! Functions on `bytea`.

use crate::Type::{Bytea, Int4, Int8};
use crate::{Call, Error, Function, Result, Value};

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    Function::new("||", &[Bytea, Bytea], Bytea, |a, call| join(&[a[0].bytes(), a[1].bytes()], call)),
    Function::new("length", &[Bytea], Int4, |a, _| Ok((a[0].bytes().len() as i64).into())),
    Function::new("octet_length", &[Bytea], Int4, |a, _| Ok((a[0].bytes().len() as i64).into())),
    Function::new("bit_length", &[Bytea], Int4, |a, _| super::bit_length(a[0].bytes().len())),
    Function::new("bit_count", &[Bytea], Int8, |a, _| Ok(Value::Int(a[0].bytes().iter().map(|it| i64::from(it.count_ones())).sum()))),
    Function::new("substr", &[Bytea, Int4], Bytea, substring),
    Function::new("substr", &[Bytea, Int4, Int4], Bytea, substring),
    Function::new("substring", &[Bytea, Int4], Bytea, substring),
    Function::new("substring", &[Bytea, Int4, Int4], Bytea, substring),
    Function::new("overlay", &[Bytea, Bytea, Int4], Bytea, overlay),
    Function::new("overlay", &[Bytea, Bytea, Int4, Int4], Bytea, overlay),
    Function::new("position", &[Bytea, Bytea], Int4, position),
    Function::new("btrim", &[Bytea, Bytea], Bytea, |a, _| Ok(trim(a, true, true))),
    Function::new("ltrim", &[Bytea, Bytea], Bytea, |a, _| Ok(trim(a, true, false))),
    Function::new("rtrim", &[Bytea, Bytea], Bytea, |a, _| Ok(trim(a, false, true))),
    Function::new("get_byte", &[Bytea, Int4], Int4, |a, _| Ok(i64::from(a[0].bytes()[byte_index(a, 1)?]).into())),
    Function::new("get_bit", &[Bytea, Int8], Int4, |a, _| Ok(i64::from((a[0].bytes()[byte_index(a, 8)?] >> (a[1].int() % 8)) & 1).into())),
    Function::new("set_byte", &[Bytea, Int4, Int4], Bytea, set_byte),
];

fn join(parts: &[&[u8]], call: &Call<'_>) -> Result<Value> {
    call.session.check_size(parts.iter().map(|it| it.len()).sum())?;
    Ok(parts.concat().into())
}

fn split(bytes: &[u8], at: i64) -> (&[u8], &[u8]) {
    bytes.split_at(at.clamp(0, bytes.len() as i64) as usize)
}

fn substring(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let (skipped, count) = super::substring_span(a)?;
    Ok(split(split(a[0].bytes(), skipped).1, count).0.to_vec().into())
}

fn overlay(a: &[Value], call: &Call<'_>) -> Result<Value> {
    let (bytes, (before, after)) = (a[0].bytes(), super::overlay_span(a, a[1].bytes().len() as i64)?);
    join(&[split(bytes, before).0, a[1].bytes(), split(bytes, after).1], call)
}

/// Maps bytes to characters in order to use the linear-time string search.
fn position(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let [text, part] = [0, 1].map(|at| String::from_iter(a[at].bytes().iter().copied().map(char::from)));
    Ok(text.find(&part).map_or(0, |at| super::length(&text[..at]) + 1).into())
}

fn trim(a: &[Value], from_start: bool, from_end: bool) -> Value {
    let mut is_trimmed = [false; 256];
    a[1].bytes().iter().for_each(|it| is_trimmed[usize::from(*it)] = true);
    let (bytes, trims) = (a[0].bytes(), |it: &&u8| is_trimmed[usize::from(**it)]);
    let bytes = &bytes[bytes.iter().take_while(|it| from_start && trims(it)).count()..];
    let trailing = bytes.iter().rev().take_while(|it| from_end && trims(it)).count();
    bytes[..bytes.len() - trailing].to_vec().into()
}

/// Bounds-checks the index argument and returns its byte position. `per_byte` is 8 for a bit index, else 1.
fn byte_index(a: &[Value], per_byte: i64) -> Result<usize> {
    let (index, last) = (a[1].int(), a[0].bytes().len() as i64 * per_byte - 1);
    match (0..=last).contains(&index) {
        true => Ok((index / per_byte) as usize),
        false => Err(Error::new(
            "2202E",
            format!("index {index} out of valid range, 0..{last}"),
        )),
    }
}

fn set_byte(a: &[Value], _: &Call<'_>) -> Result<Value> {
    let mut bytes = a[0].bytes().to_vec();
    bytes[byte_index(a, 1)?] = a[2].int() as u8;
    Ok(bytes.into())
}
