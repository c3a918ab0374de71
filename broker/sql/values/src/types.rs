//! The types, and their entries in PostgreSQL's catalog.

use std::fmt;

/// The type of a value, or of an argument in a signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Type {
    Bool,
    Bytea,
    /// `"char"`
    Char,
    Name,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Numeric,
    Text,
    /// `character(n)`
    Bpchar,
    Varchar,
    Date,
    Time,
    Timestamp,
    TimestampTz,
    Interval,
    Uuid,
    Json,
    Jsonb,
    Oid,
    RegClass,
    RegType,
    RegProc,
    RegNamespace,
    Record,
    /// A one-dimensional array with a lower bound of 1.
    Array(&'static Type),
    /// A string literal, NULL or parameter whose context decides its type.
    Unknown,
    /// Only in signatures: any type, unrelated to the other arguments.
    Any,
    /// Only in signatures. All polymorphic arguments of a call are converted to one element type.
    AnyElement,
    AnyNonArray,
    AnyArray,
}

/// Type, OID, OID of its array type, `typname`, SQL name, `typlen` and `typcategory`.
type TypeInfo = (Type, u32, u32, &'static str, &'static str, i16, char);

#[rustfmt::skip]
static TYPE_INFOS: [TypeInfo; 27] = [
    (Type::Bool, 16, 1000, "bool", "boolean", 1, 'B'),
    (Type::Bytea, 17, 1001, "bytea", "bytea", -1, 'U'),
    (Type::Char, 18, 1002, "char", "\"char\"", 1, 'Z'),
    (Type::Name, 19, 1003, "name", "name", 64, 'S'),
    (Type::Int2, 21, 1005, "int2", "smallint", 2, 'N'),
    (Type::Int4, 23, 1007, "int4", "integer", 4, 'N'),
    (Type::Int8, 20, 1016, "int8", "bigint", 8, 'N'),
    (Type::Float4, 700, 1021, "float4", "real", 4, 'N'),
    (Type::Float8, 701, 1022, "float8", "double precision", 8, 'N'),
    (Type::Numeric, 1700, 1231, "numeric", "numeric", -1, 'N'),
    (Type::Text, 25, 1009, "text", "text", -1, 'S'),
    (Type::Bpchar, 1042, 1014, "bpchar", "character", -1, 'S'),
    (Type::Varchar, 1043, 1015, "varchar", "character varying", -1, 'S'),
    (Type::Date, 1082, 1182, "date", "date", 4, 'D'),
    (Type::Time, 1083, 1183, "time", "time without time zone", 8, 'D'),
    (Type::Timestamp, 1114, 1115, "timestamp", "timestamp without time zone", 8, 'D'),
    (Type::TimestampTz, 1184, 1185, "timestamptz", "timestamp with time zone", 8, 'D'),
    (Type::Interval, 1186, 1187, "interval", "interval", 16, 'T'),
    (Type::Uuid, 2950, 2951, "uuid", "uuid", 16, 'U'),
    (Type::Json, 114, 199, "json", "json", -1, 'U'),
    (Type::Jsonb, 3802, 3807, "jsonb", "jsonb", -1, 'U'),
    (Type::Oid, 26, 1028, "oid", "oid", 4, 'N'),
    (Type::RegClass, 2205, 2210, "regclass", "regclass", 4, 'N'),
    (Type::RegType, 2206, 2211, "regtype", "regtype", 4, 'N'),
    (Type::RegProc, 24, 1008, "regproc", "regproc", 4, 'N'),
    (Type::RegNamespace, 4089, 4090, "regnamespace", "regnamespace", 4, 'N'),
    (Type::Record, 2249, 2287, "record", "record", -1, 'P'),
];
const UNKNOWN: TypeInfo = (Type::Unknown, 705, 0, "unknown", "unknown", -2, 'X');

impl Type {
    /// Every type that a value can have, each followed by its array type.
    pub fn all() -> impl Iterator<Item = Type> {
        TYPE_INFOS.iter().flat_map(|entry| [entry.0, Type::Array(&entry.0)])
    }

    /// The type with this OID.
    pub fn by_oid(oid: u32) -> Option<Type> {
        Type::all().find(|it| it.oid() == oid)
    }

    /// The type with this `typname` or SQL name, in lower case. `char` is `character`, as in SQL.
    pub fn by_name(name: &str) -> Option<Type> {
        if let Some(element) = name.strip_suffix("[]").or(name.strip_prefix('_')) {
            return Type::by_name(element.trim_end())?.array();
        }
        Some(match name {
            "int" => Type::Int4,
            "float" => Type::Float8,
            "decimal" | "dec" => Type::Numeric,
            "char" => Type::Bpchar,
            "char varying" => Type::Varchar,
            _ => TYPE_INFOS.iter().find(|entry| entry.3 == name || entry.4 == name)?.0,
        })
    }

    /// The type of arrays with these elements.
    pub fn array(self) -> Option<Type> {
        let entry = TYPE_INFOS.iter().find(|entry| entry.0 == self)?;
        Some(Type::Array(&entry.0))
    }

    /// The type of an array's elements.
    pub fn element(self) -> Option<Type> {
        match self {
            Type::Array(element) => Some(*element),
            _ => None,
        }
    }

    pub fn oid(self) -> u32 {
        self.element()
            .map_or(self.type_info().1, |element| element.type_info().2)
    }

    /// `pg_type.typname`.
    pub fn short_name(self) -> String {
        match self {
            Type::Array(element) => format!("_{}", element.type_info().3),
            _ => self.type_info().3.to_owned(),
        }
    }

    /// `pg_type.typlen`.
    pub fn length(self) -> i16 {
        self.element().map_or(self.type_info().5, |_| -1)
    }

    /// `pg_type.typcategory`.
    pub fn category(self) -> char {
        self.element().map_or(self.type_info().6, |_| 'A')
    }

    /// `pg_type.typispreferred`.
    pub fn is_preferred(self) -> bool {
        use Type::{Bool, Float8, Interval, Oid, Text, TimestampTz};
        matches!(self, Bool | Float8 | Oid | Text | TimestampTz | Interval)
    }

    /// `smallint`, `integer` or `bigint`.
    pub fn is_integer(self) -> bool {
        matches!(self, Type::Int2 | Type::Int4 | Type::Int8)
    }

    /// `oid` or one of its aliases.
    pub fn is_oid(self) -> bool {
        use Type::{Oid, RegClass, RegNamespace, RegProc, RegType};
        matches!(self, Oid | RegClass | RegType | RegProc | RegNamespace)
    }

    fn type_info(self) -> &'static TypeInfo {
        TYPE_INFOS.iter().find(|entry| entry.0 == self).unwrap_or(&UNKNOWN)
    }
}

/// The SQL name, as `format_type` returns it.
impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Array(element) => write!(f, "{element}[]"),
            _ => f.write_str(self.type_info().4),
        }
    }
}
