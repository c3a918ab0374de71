//! The types that clients are told: PostgreSQL's.

use datafusion::arrow::datatypes::DataType;

/// The type of a column or a parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    Bool,
    Bytes,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Numeric,
    Text,
    Date,
    Time,
    Timestamp,
    TimestampTz,
    Interval,
}

/// A type's entry in PostgreSQL's catalog.
pub(crate) struct TypeInfo {
    pub(crate) oid: u32,
    /// That of a list of such values.
    pub(crate) array: u32,
    /// Its own name for it, and SQL's.
    pub(crate) short: &'static str,
    pub(crate) name: &'static str,
    /// Of a value; -1 where they differ.
    pub(crate) bytes: i16,
}

impl Type {
    pub(crate) const ALL: [Type; 14] = [
        Type::Bool,
        Type::Bytes,
        Type::Int2,
        Type::Int4,
        Type::Int8,
        Type::Float4,
        Type::Float8,
        Type::Numeric,
        Type::Text,
        Type::Date,
        Type::Time,
        Type::Timestamp,
        Type::TimestampTz,
        Type::Interval,
    ];

    /// What values of the engine are told as. Lists and structs are text.
    pub(crate) fn of(data_type: &DataType) -> Self {
        match data_type {
            DataType::Boolean => Type::Bool,
            DataType::Int8 | DataType::Int16 | DataType::UInt8 => Type::Int2,
            DataType::Int32 | DataType::UInt16 => Type::Int4,
            DataType::Int64 | DataType::UInt32 | DataType::UInt64 => Type::Int8,
            DataType::Float16 | DataType::Float32 => Type::Float4,
            DataType::Float64 => Type::Float8,
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
                Type::Bytes
            }
            DataType::Date32 | DataType::Date64 => Type::Date,
            DataType::Time32(_) | DataType::Time64(_) => Type::Time,
            DataType::Timestamp(_, None) => Type::Timestamp,
            DataType::Timestamp(_, Some(_)) => Type::TimestampTz,
            DataType::Interval(_) | DataType::Duration(_) => Type::Interval,
            DataType::Dictionary(_, values) => Type::of(values),
            decimal if decimal.is_numeric() => Type::Numeric,
            _ => Type::Text,
        }
    }

    pub(crate) fn by_oid(oid: u32) -> Option<Self> {
        Type::ALL.into_iter().find(|it| it.facts().oid == oid)
    }

    pub(crate) fn facts(self) -> TypeInfo {
        let (oid, array, short, name, bytes) = match self {
            Type::Bool => (16, 1000, "bool", "boolean", 1),
            Type::Bytes => (17, 1001, "bytea", "bytea", -1),
            Type::Int2 => (21, 1005, "int2", "smallint", 2),
            Type::Int4 => (23, 1007, "int4", "integer", 4),
            Type::Int8 => (20, 1016, "int8", "bigint", 8),
            Type::Float4 => (700, 1021, "float4", "real", 4),
            Type::Float8 => (701, 1022, "float8", "double precision", 8),
            Type::Numeric => (1700, 1231, "numeric", "numeric", -1),
            Type::Text => (25, 1009, "text", "text", -1),
            Type::Date => (1082, 1182, "date", "date", 4),
            Type::Time => (1083, 1183, "time", "time without time zone", 8),
            Type::Timestamp => (1114, 1115, "timestamp", "timestamp without time zone", 8),
            Type::TimestampTz => (1184, 1185, "timestamptz", "timestamp with time zone", 8),
            Type::Interval => (1186, 1187, "interval", "interval", 16),
        };
        TypeInfo {
            oid,
            array,
            short,
            name,
            bytes,
        }
    }
}
