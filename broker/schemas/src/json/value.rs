//! Values of JSON as its schemas see them: 1 and 1.0 are the same, and the order of an object's members is none.

use std::cmp::Ordering;
use std::fmt;

use serde_json::{Number, Value};

use crate::json_writer::JsonWriter;
use crate::validation_error::{Result, invalid_json};
use crate::{ValidationError, WorkBudget};

/// What a parsed value may take in memory, as far as its brackets and commas tell.
const MAX_PARSED_BYTES: usize = 128 << 20;
const OBJECT_BYTES: usize = 640;
const ELEMENT_BYTES: usize = 64;
/// A quotient is whole if it is no further from that than so many of the last bits of a float.
const ROUNDING: f64 = 4.0 * f64::EPSILON;
/// The kinds of values, each by its bit. Numbers with a fraction are one by themselves.
const KINDS: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

/// A set of kinds of values; all by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Types(u8);

impl Default for Types {
    fn default() -> Self {
        Types((1 << KINDS.len()) - 1)
    }
}

impl Types {
    pub(super) const NONE: Self = Types(0);
    pub(super) const INTEGER: Self = Types(4);
    pub(super) const NUMBER: Self = Types(4 | 8);
    pub(super) const STRING: Self = Types(16);
    pub(super) const ARRAY: Self = Types(32);
    pub(super) const OBJECT: Self = Types(64);

    pub(super) fn called(name: &str) -> Option<Self> {
        let bit = KINDS.iter().position(|kind| *kind == name)?;
        Some(if name == "number" {
            Self::NUMBER
        } else {
            Types(1 << bit)
        })
    }

    pub(super) fn of(value: &Value) -> Self {
        match value {
            Value::Null => Types(1),
            Value::Bool(_) => Types(2),
            Value::Number(number) if float(number).fract() == 0.0 => Self::INTEGER,
            Value::Number(_) => Types(8),
            Value::String(_) => Self::STRING,
            Value::Array(_) => Self::ARRAY,
            Value::Object(_) => Self::OBJECT,
        }
    }

    pub(super) fn or(self, other: Self) -> Self {
        Types(self.0 | other.0)
    }

    pub(super) fn and(self, other: Self) -> Self {
        Types(self.0 & other.0)
    }

    pub(super) fn without(self, other: Self) -> Self {
        Types(self.0 & !other.0)
    }

    pub(super) fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) fn each(self) -> impl Iterator<Item = Self> {
        (0..KINDS.len())
            .map(|bit| Types(1 << bit))
            .filter(move |one| self.meets(*one))
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = if self.meets(Types(8)) {
            self.without(Self::INTEGER)
        } else {
            *self
        };
        let names: Vec<_> = named.each().map(|one| KINDS[one.0.ilog2() as usize]).collect();
        f.write_str(&names.join(" or "))
    }
}

/// The value that a payload is.
pub(super) fn parsed(payload: &[u8], budget: &mut WorkBudget) -> Result<Value> {
    budget.spend(payload.len() as u64)?;
    let takes = |byte: &u8| match byte {
        b'{' => OBJECT_BYTES,
        b'[' | b',' => ELEMENT_BYTES,
        _ => 0,
    };
    if payload.iter().map(takes).sum::<usize>() > MAX_PARSED_BYTES {
        return Err(ValidationError::TooCostly);
    }
    serde_json::from_slice(payload).map_err(invalid_json)
}

/// A text that equal values share, and no others.
pub(super) fn key(value: &Value) -> String {
    let mut out = JsonWriter::text();
    write_key(value, &mut out);
    out.finish()
}

fn write_key(value: &Value, out: &mut JsonWriter) {
    match value {
        Value::Number(number) => match whole(number) {
            Some(whole) => out.raw(whole),
            None => out.raw(number),
        },
        Value::Array(elements) => {
            out.raw('[');
            for element in elements {
                out.element();
                write_key(element, out);
            }
            out.raw(']');
        }
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().collect();
            members.sort_by_key(|(name, _)| *name);
            out.raw('{');
            for (name, member) in members {
                out.member(name);
                write_key(member, out);
            }
            out.raw('}');
        }
        other => out.raw(other),
    }
}

/// The same JSON in the same order, with no blanks outside of strings.
pub(super) fn without_blanks(json: &str) -> String {
    let (mut in_string, mut is_escaped) = (false, false);
    let stays = |next: &char| {
        in_string ^= *next == '"' && !is_escaped;
        is_escaped = *next == '\\' && !is_escaped;
        in_string || !next.is_ascii_whitespace()
    };
    json.chars().filter(stays).collect()
}

pub(super) fn order(one: &Number, other: &Number) -> Ordering {
    match (whole(one), whole(other)) {
        (Some(one), Some(other)) => one.cmp(&other),
        _ => float(one).total_cmp(&float(other)),
    }
}

/// 0.07 is a multiple of 0.01, though their floats say otherwise.
pub(super) fn is_multiple(number: &Number, of: &Number) -> bool {
    if let (Some(number), Some(of @ 1..)) = (whole(number), whole(of)) {
        return number % of == 0;
    }
    let quotient = float(number) / float(of);
    (quotient - quotient.round()).abs() <= quotient.abs() * ROUNDING
}

pub(super) fn float(number: &Number) -> f64 {
    number.as_f64().unwrap_or_default()
}

fn whole(number: &Number) -> Option<i128> {
    let float = float(number);
    let is_whole = float.fract() == 0.0 && float.abs() < 1e30;
    number.as_i128().or(is_whole.then_some(float as i128))
}
