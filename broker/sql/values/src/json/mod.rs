//! `json` and `jsonb`.
//!
//! Invariant: a `json` value is valid JSON as it was written. A `jsonb` value is in PostgreSQL's output format, and is nested at
//! most [`MAX_DEPTH`] deep. Functions work on slices of these texts and build no tree.

mod aggregate;
mod build;
mod canonical;
mod compare;
mod edit;
mod extract;
mod scan;

pub(crate) use aggregate::AGGREGATES;
use canonical::canonical;
pub(crate) use compare::sort_key;
use scan::Kind;

use crate::{Error, Function, Numeric, Result, Session, Type, Value};

pub(crate) static FUNCTIONS: &[&[Function]] = &[
    build::FUNCTIONS,
    compare::FUNCTIONS,
    edit::FUNCTIONS,
    extract::FUNCTIONS,
];

/// Bounds recursion, and how often a function scans the same bytes.
const MAX_DEPTH: usize = 256;
/// The first byte of `jsonb`'s binary format.
const JSONB_VERSION: u8 = 1;
const TEXT_ARRAY: Type = Type::Array(&Type::Text);

pub(crate) fn from_text(of: Type, input: &str, session: &Session) -> Result<Value> {
    match of {
        Type::Jsonb => canonical(input, session).map(Value::Text),
        _ if model::json::is_value(input.as_bytes()) => Ok(input.into()),
        _ => Err(syntax_error()),
    }
}

pub(crate) fn to_text(_: Type, value: &Value, _: &Session) -> Result<String> {
    Ok(value.text().to_owned())
}

pub(crate) fn from_binary(of: Type, input: &[u8], session: &Session) -> Result<Value> {
    let text = match (of, input) {
        (Type::Json, text) | (_, [JSONB_VERSION, text @ ..]) => text,
        _ => return Err(Error::new("22P03", "unsupported jsonb version number")),
    };
    from_text(of, crate::from_binary(Type::Text, text, session)?.text(), session)
}

pub(crate) fn to_binary(of: Type, value: &Value, _: &Session, out: &mut Vec<u8>) -> Result<()> {
    out.extend((of == Type::Jsonb).then_some(JSONB_VERSION));
    out.extend(value.text().as_bytes());
    Ok(())
}

pub(crate) fn cast(value: &Value, _: Type, to: Type, session: &Session) -> Result<Value> {
    let json = value.text();
    let kind = match (Kind::of(json), to) {
        (_, Type::Json) => return Ok(value.clone()),
        (_, Type::Jsonb) => return from_text(to, json, session),
        (Kind::Boolean, Type::Bool) => return Ok((json == "true").into()),
        (Kind::Number, Type::Bool) => "numeric",
        (Kind::Number, _) => return crate::cast(&Numeric::parse(json)?.into(), Type::Numeric, to, session),
        (kind, _) => kind.name(),
    };
    Err(Error::invalid(format!("cannot cast jsonb {kind} to type {to}")))
}

/// Converts the valid JSON that a function has built to a `json` or `jsonb` value.
fn into_json_value(of: Type, json: String, session: &Session) -> Result<Value> {
    session.check_size(json.len())?;
    match of {
        Type::Jsonb => canonical(&json, session).map(Value::Text),
        _ => Ok(json.into()),
    }
}

/// Fails if the contents of a container at this depth are too deep. The outermost value is at depth 0.
fn check_depth(depth: usize) -> Result<()> {
    match depth < MAX_DEPTH {
        true => Ok(()),
        false => Err(Error::unsupported(format!("JSON nested more than {MAX_DEPTH} deep"))),
    }
}

/// PostgreSQL's message says `json` for `jsonb` too.
fn syntax_error() -> Error {
    Error::new("22P02", "invalid input syntax for type json")
}
