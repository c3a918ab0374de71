//! Which casts exist, and how they convert.

use crate::Type::{
    Bool, Bpchar, Char, Date, Float4, Float8, Int2, Int4, Int8, Interval, Json, Jsonb, Name, Numeric, Oid, RegClass,
    Text, Time, Timestamp, TimestampTz, Unknown, Varchar,
};
use crate::{Error, Result, Session, Type, Value, array, from_text, json, number, text, time, to_text};

/// The contexts in which a cast is allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coercion {
    /// Applied automatically where needed.
    Implicit,
    /// Requires `CAST` or `::`.
    Explicit,
}

/// The numeric types. Each converts implicitly to the later ones.
const NUMERIC_PROMOTION_ORDER: [Type; 6] = [Int2, Int4, Int8, Numeric, Float4, Float8];

/// The cast between two types, if there is one.
pub fn coercion(from: Type, to: Type) -> Option<Coercion> {
    let rank = |of: Type| NUMERIC_PROMOTION_ORDER.iter().position(|it| *it == of);
    let is_implicit = match (from, to) {
        _ if from == to || from == Unknown => true,
        (Type::Array(from), Type::Array(to)) => return coercion(*from, *to),
        _ if rank(from).is_some() && rank(to).is_some() => rank(from) < rank(to),
        _ if from.is_integer() && to.is_oid() => true,
        _ if from.is_oid() && to.is_oid() && (from == Oid || to == Oid) => true,
        (_, Int4 | Int8) if from.is_oid() => false,
        (Text | Varchar | Bpchar, Text | Varchar | Bpchar | Name)
        | (Name | Char, Text)
        | (Text | Varchar, RegClass) => true,
        (Date, Timestamp | TimestampTz) | (Timestamp, TimestampTz) | (Time, Interval) => true,
        (Timestamp | TimestampTz, Date | Time) | (TimestampTz, Timestamp) | (Interval, Time) => false,
        (Bool | Char, Int4) | (Int4, Bool | Char) | (Json, Jsonb) | (Jsonb, Json | Bool) => false,
        (Jsonb, _) if rank(to).is_some() => false,
        _ if from.category() == 'S' || to.category() == 'S' => false,
        _ => return None,
    };
    Some(if is_implicit {
        Coercion::Implicit
    } else {
        Coercion::Explicit
    })
}

/// Converts a value. NULL stays NULL.
pub fn cast(value: &Value, from: Type, to: Type, session: &Session) -> Result<Value> {
    match (from, to) {
        _ if from == to || value.is_null() => Ok(value.clone()),
        _ if coercion(from, to).is_none() => Err(Error::new("42846", format!("cannot cast type {from} to {to}"))),
        (Type::Array(from), Type::Array(to)) => {
            let elements = value.array().iter().map(|element| cast(element, *from, *to, session));
            array::collect(elements, session)
        }
        (Bpchar, Text | Varchar | Name) => from_text(to, value.text().trim_end_matches(' '), session),
        (Bool, Text | Varchar | Bpchar) => Ok(value.bool().to_string().into()),
        (Char, Bpchar) if value.text().len() != 1 => Err(Error::unsupported(
            "a cast of an empty or non-ASCII \"char\" to character",
        )),
        (Char, Int4) | (Int4, Char) => text::cast(value, from, to),
        _ if matches!(from.category(), 'S' | 'X') => from_text(to, value.text(), session),
        _ if to.category() == 'S' => from_text(to, &to_text(from, value, session)?, session),
        (Json | Jsonb, _) => json::cast(value, from, to, session),
        _ if matches!(from.category(), 'D' | 'T') => time::cast(value, from, to, session),
        _ => number::cast(value, from, to),
    }
}

/// Applies the modifiers of an explicit cast, as in `numeric(5, 2)`, `varchar(10)` or `timestamp(0)`.
pub fn apply_modifiers(value: Value, of: Type, modifiers: &[i64], session: &Session) -> Result<Value> {
    match (of, value) {
        (_, value) if modifiers.is_empty() || value.is_null() => Ok(value),
        (Type::Array(element), Value::Array(elements)) => {
            let elements = elements
                .into_iter()
                .map(|it| apply_modifiers(it, *element, modifiers, session));
            array::collect(elements, session)
        }
        (Numeric, value) => number::apply_modifiers(&value, modifiers),
        (Bpchar | Varchar, value) => text::apply_modifiers(&value, of, modifiers, session),
        (Time | Timestamp | TimestampTz | Interval, value) => time::apply_modifiers(&value, of, modifiers),
        _ => Err(Error::new(
            "42601",
            format!("type modifier is not allowed for type {of}"),
        )),
    }
}
