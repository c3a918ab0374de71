//! Avro schemas ([`parse`], [`canonical`]), binary encoding ([`decode`], [`encode`]) and schema resolution
//! ([`compatibility`]).

mod canonical;
mod compatibility;
mod connect;
mod decimal;
mod decode;
mod encode;
mod flaws;
mod legacy_format;
mod parse;
mod stored;

use std::collections::HashMap;

use crate::connect::Annotation;
use crate::schema::SchemaFlaws;

/// An index into [`Avro::types`].
type TypeIndex = usize;

/// A parsed schema: a list of types that refer to each other by index.
pub(crate) struct Avro {
    types: Vec<Type>,
    root: TypeIndex,
    limits: HashMap<TypeIndex, LogicalConstraint>,
    annotations: HashMap<TypeIndex, Annotation>,
    pub(crate) flaws: SchemaFlaws,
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
    Array(TypeIndex),
    Map(TypeIndex),
    Union(Vec<TypeIndex>),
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
    /// Holds the nanoseconds per unit.
    Timestamp(i128),
    /// Holds the scale.
    Decimal(usize),
}

impl LogicalType {
    /// The integers that stand for `-infinity` and `infinity`. Producers use them for "always", and as times they would
    /// lie outside the range of a column.
    fn infinities(self) -> Option<[i64; 2]> {
        match self {
            LogicalType::Date => Some([i32::MIN.into(), i32::MAX.into()]),
            LogicalType::Timestamp(1_000..) => Some([i64::MIN, i64::MAX]),
            _ => None,
        }
    }
}

/// A constraint that a logical type puts on its underlying type. Readers that support the logical type fail on values
/// that violate it.
#[derive(Clone, Copy)]
enum LogicalConstraint {
    Uuid,
    /// Holds the number of units per day.
    TimeOfDay(i64),
    /// Holds a decimal's maximum number of digits.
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
    ty: TypeIndex,
    /// True even if the default is invalid, as in Avro's own compatibility check.
    has_default: bool,
    /// The default as JSON, if it is valid.
    default: Option<String>,
}

impl Type {
    fn logical(&self) -> LogicalType {
        match self {
            Type::Int(logical) | Type::Long(logical) | Type::Bytes(logical) | Type::Fixed(_, _, logical) => *logical,
            _ => LogicalType::None,
        }
    }

    /// Whether its JSON is base64.
    fn is_binary(&self) -> bool {
        matches!(self, Type::Bytes(_) | Type::Fixed(..)) && !matches!(self.logical(), LogicalType::Decimal(_))
    }

    fn name(&self) -> Option<&Name> {
        match self {
            Type::Record(name, _) | Type::Enum { name, .. } | Type::Fixed(name, ..) => Some(name),
            _ => None,
        }
    }

    /// The full name of a named type, otherwise its kind. Must be unique within a union.
    fn type_name(&self) -> &str {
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

impl Avro {
    /// See [`Schema::supplied_fields`](crate::Schema::supplied_fields).
    pub(crate) fn supplied_fields(&self, writer: &Avro) -> Vec<(String, String)> {
        let mut supplied = Vec::new();
        for (index, ty) in self.types.iter().enumerate() {
            let Type::Record(name, fields) = ty else { continue };
            let written = match index == self.root {
                true => Some(&writer.types[writer.root]),
                false => writer.types.iter().find(|it| it.type_name() == name.full),
            };
            let Some(Type::Record(_, written)) = written else {
                continue;
            };
            let is_written = |name: &&String| written.iter().any(|it| it.name == **name);
            for field in fields.iter().filter(|it| !is_written(&&it.name)) {
                let default = field.default.as_ref().filter(|json| *json != "null");
                let source = field.aliases.iter().find(is_written).or(default);
                supplied.extend(source.map(|source| (field.name.clone(), source.clone())));
            }
        }
        supplied
    }
}

fn is_primitive(name: &str) -> bool {
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"].contains(&name)
}

/// Splits a full name into namespace and short name.
fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

/// Resolves `name` to a full name, relative to `namespace`.
fn qualify_name(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.trim_start_matches('.').to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

#[cfg(test)]
mod tests;
