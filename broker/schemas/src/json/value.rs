//! JSON values with JSON Schema's semantics: 1 equals 1.0, and the order of object members is irrelevant.

use std::cmp::Ordering;
use std::fmt;

use serde_json::{Number, Value};

use crate::json_writer::JsonWriter;
use crate::validation_error::{Result, invalid_json};
use crate::{ValidationError, WorkBudget};

/// Memory limit for a parsed value, estimated from its brackets and commas.
const MAX_PARSED_BYTES: usize = 128 << 20;
const ESTIMATED_OBJECT_BYTES: usize = 640;
const ESTIMATED_ELEMENT_BYTES: usize = 64;
/// Relative tolerance within which a quotient counts as an integer.
const MULTIPLE_OF_TOLERANCE: f64 = 4.0 * f64::EPSILON;
/// Type names by bit position. The `number` bit stands for non-integers only.
const TYPE_NAMES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

/// A bit set of JSON types. The default contains all types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct TypeSet(u8);

impl Default for TypeSet {
    fn default() -> Self {
        TypeSet((1 << TYPE_NAMES.len()) - 1)
    }
}

impl TypeSet {
    pub(super) const NONE: Self = TypeSet(0);
    pub(super) const NULL: Self = TypeSet(1);
    pub(super) const BOOLEAN: Self = TypeSet(2);
    pub(super) const INTEGER: Self = TypeSet(4);
    pub(super) const NUMBER: Self = TypeSet(4 | 8);
    pub(super) const STRING: Self = TypeSet(16);
    pub(super) const ARRAY: Self = TypeSet(32);
    pub(super) const OBJECT: Self = TypeSet(64);

    pub(super) fn from_name(name: &str) -> Option<Self> {
        let bit = TYPE_NAMES.iter().position(|kind| *kind == name)?;
        Some(if name == "number" {
            Self::NUMBER
        } else {
            TypeSet(1 << bit)
        })
    }

    pub(super) fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::NULL,
            Value::Bool(_) => Self::BOOLEAN,
            Value::Number(number) if to_f64(number).fract() == 0.0 => Self::INTEGER,
            Value::Number(_) => TypeSet(8),
            Value::String(_) => Self::STRING,
            Value::Array(_) => Self::ARRAY,
            Value::Object(_) => Self::OBJECT,
        }
    }

    pub(super) fn or(self, other: Self) -> Self {
        TypeSet(self.0 | other.0)
    }

    pub(super) fn and(self, other: Self) -> Self {
        TypeSet(self.0 & other.0)
    }

    pub(super) fn without(self, other: Self) -> Self {
        TypeSet(self.0 & !other.0)
    }

    pub(super) fn intersects(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Self> {
        (0..TYPE_NAMES.len())
            .map(|bit| TypeSet(1 << bit))
            .filter(move |one| self.intersects(*one))
    }
}

impl fmt::Display for TypeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = if self.intersects(TypeSet(8)) {
            self.without(Self::INTEGER)
        } else {
            *self
        };
        let names: Vec<_> = named.iter().map(|one| TYPE_NAMES[one.0.ilog2() as usize]).collect();
        f.write_str(&names.join(" or "))
    }
}

/// Parses a payload, within the work budget and the memory limit.
pub(super) fn parse_payload(payload: &[u8], budget: &mut WorkBudget) -> Result<Value> {
    budget.spend(payload.len() as u64)?;
    let cost = |byte: &u8| match byte {
        b'{' => ESTIMATED_OBJECT_BYTES,
        b'[' | b',' => ESTIMATED_ELEMENT_BYTES,
        _ => 0,
    };
    if payload.iter().map(cost).sum::<usize>() > MAX_PARSED_BYTES {
        return Err(ValidationError::TooCostly);
    }
    serde_json::from_slice(payload).map_err(invalid_json)
}

/// Returns a string that is the same for two values if and only if they are equal.
pub(super) fn key(value: &Value) -> String {
    let mut out = JsonWriter::enabled();
    write_canonical_key(value, &mut out);
    out.finish()
}

fn write_canonical_key(value: &Value, out: &mut JsonWriter) {
    match value {
        Value::Number(number) => match as_integer(number) {
            Some(whole) => out.raw(whole),
            None => out.raw(number),
        },
        Value::Array(elements) => {
            out.raw('[');
            for element in elements {
                out.begin_element();
                write_canonical_key(element, out);
            }
            out.raw(']');
        }
        Value::Object(members) => {
            let mut members: Vec<_> = members.iter().collect();
            members.sort_by_key(|(name, _)| *name);
            out.raw('{');
            for (name, member) in members {
                out.begin_member(name);
                write_canonical_key(member, out);
            }
            out.raw('}');
        }
        other => out.raw(other),
    }
}

/// Removes whitespace outside strings, preserving member order.
pub(super) fn minify(json: &str) -> String {
    let (mut in_string, mut is_escaped) = (false, false);
    let stays = |next: &char| {
        in_string ^= *next == '"' && !is_escaped;
        is_escaped = *next == '\\' && !is_escaped;
        in_string || !next.is_ascii_whitespace()
    };
    json.chars().filter(stays).collect()
}

pub(super) fn cmp_numbers(one: &Number, other: &Number) -> Ordering {
    match (as_integer(one), as_integer(other)) {
        (Some(one), Some(other)) => one.cmp(&other),
        _ => to_f64(one).total_cmp(&to_f64(other)),
    }
}

/// Tolerates floating-point error, so that 0.07 is a multiple of 0.01.
pub(super) fn is_multiple(number: &Number, divisor: &Number) -> bool {
    if let (Some(number), Some(divisor @ 1..)) = (as_integer(number), as_integer(divisor)) {
        return number % divisor == 0;
    }
    let quotient = to_f64(number) / to_f64(divisor);
    (quotient - quotient.round()).abs() <= quotient.abs() * MULTIPLE_OF_TOLERANCE
}

pub(super) fn to_f64(number: &Number) -> f64 {
    number.as_f64().unwrap_or_default()
}

fn as_integer(number: &Number) -> Option<i128> {
    let float = to_f64(number);
    let is_whole = float.fract() == 0.0 && float.abs() < 1e30;
    number.as_i128().or(is_whole.then_some(float as i128))
}
