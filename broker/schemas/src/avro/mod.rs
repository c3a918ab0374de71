//! Avro: its schemas ([`parse`], [`canonical`]), its binary encoding ([`decode`], [`encode`]), and its rules of resolution ([`compatibility`]).

mod canonical;
mod compatibility;
mod decode;
mod encode;
mod flaws;
mod parse;
mod spelling;

use std::collections::HashMap;

use crate::schema::Flaws;

/// The place of a type among those of its schema.
type Id = usize;

/// A schema: types that name each other by their places.
pub(crate) struct Avro {
    types: Vec<Type>,
    root: Id,
    limits: HashMap<Id, Limit>,
    pub(crate) flaws: Flaws,
    /// The text with all references inlined, unless that nests too deeply.
    pub(crate) resolved: Option<String>,
}

enum Type {
    Null,
    Boolean,
    Int(LogicalType),
    Long(LogicalType),
    Float,
    Double,
    Bytes(LogicalType),
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(Name, Vec<Field>),
    Enum {
        name: Name,
        symbols: Vec<String>,
        has_default: bool,
    },
    Fixed(Name, u64, LogicalType),
}

/// The logical types whose JSON differs from that of their underlying type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LogicalType {
    None,
    Date,
    /// With the nanoseconds of its unit.
    Timestamp(i128),
    /// With its scale.
    Decimal(usize),
}

/// What a logical type allows of the type that carries it. Readers that know it fail at more.
#[derive(Clone, Copy)]
enum Limit {
    Uuid,
    /// With the units of a day.
    TimeOfDay(i64),
    /// With the digits of a decimal.
    Precision(u64),
}

#[derive(Clone)]
struct Name {
    full: String,
    aliases: Vec<String>,
}

struct Field {
    name: String,
    aliases: Vec<String>,
    of: Id,
    /// Also an invalid one, as in Avro's own compatibility check.
    has_default: bool,
    /// As JSON, if it has a valid one.
    default: Option<String>,
}

impl Type {
    fn name(&self) -> Option<&Name> {
        match self {
            Type::Record(name, _) | Type::Enum { name, .. } | Type::Fixed(name, ..) => Some(name),
            _ => None,
        }
    }

    /// Its name or its kind: no union has two with the same.
    fn word(&self) -> &str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Int(_) => "int",
            Type::Long(_) => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Bytes(_) => "bytes",
            Type::String => "string",
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) => "union",
            Type::Record(name, _) | Type::Enum { name, .. } | Type::Fixed(name, ..) => &name.full,
        }
    }
}

fn is_primitive(name: &str) -> bool {
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"].contains(&name)
}

/// A name's namespace, and the rest.
fn split(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

/// The full name of what is called so within a namespace.
fn qualified(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.trim_start_matches('.').to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

#[cfg(test)]
mod tests;
