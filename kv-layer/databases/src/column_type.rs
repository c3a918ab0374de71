//! Classifies a column by the name of its type.

use crate::dialect::Dialect;

/// Maximum fractional-second digits in PostgreSQL and MySQL.
pub(crate) const MAX_FRACTIONAL_SECOND_DIGITS: usize = 6;

/// A column's type, independent of the SQL dialect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Bool,
    /// At most 64 bits.
    Integer,
    /// Holds the number of digits before and after the decimal point.
    Decimal {
        whole: u32,
        scale: u32,
    },
    Float,
    /// A 32-bit float.
    Float32,
    Bytes,
    Json,
    Uuid,
    Date,
    /// A timestamp with time zone. Holds the number of fractional-second digits.
    TimestampTz(usize),
    /// A timestamp without time zone. Holds the number of fractional-second digits.
    Timestamp(usize),
    /// A dynamically typed SQLite column.
    Any,
    /// A PostgreSQL type that the server converts to and from JSON, such as an array, range, enum or network address.
    Other,
}

impl Kind {
    /// Classifies a type name from the catalog.
    pub(crate) fn of(declared: &str, dialect: Dialect) -> Self {
        let declared = declared.to_ascii_lowercase();
        let (before, after) = declared.split_once('(').unwrap_or((&declared, ""));
        let (sizes, after) = after.split_once(')').unwrap_or_default();
        let sizes: Vec<u32> = sizes.split(',').map_while(|size| size.parse().ok()).collect();
        let name = format!("{before}{after}");
        match dialect {
            Dialect::Sqlite => sqlite_kind(&name),
            Dialect::Postgres => postgres_kind(&name, &sizes),
            Dialect::MySql => mysql_kind(&name, &sizes),
        }
    }

    pub(crate) fn is_number(self) -> bool {
        matches!(self, Kind::Integer | Kind::Decimal { .. } | Kind::Float | Kind::Float32)
    }

    /// Whether an export creates key columns of this kind.
    pub(crate) fn suits_key(self) -> bool {
        !matches!(
            self,
            Kind::Bool | Kind::Float | Kind::Float32 | Kind::Json | Kind::Any | Kind::Other
        )
    }

    /// Describes the accepted values for an error message.
    pub(crate) fn describe_accepted_values(self) -> &'static str {
        match self {
            Kind::Text | Kind::Any | Kind::Other => "valid Unicode text (in PostgreSQL, without \\u0000)",
            Kind::Bool => "true or false",
            Kind::Integer => "a 64-bit integer",
            Kind::Decimal { .. } | Kind::Float | Kind::Float32 => "a number within its range",
            Kind::Bytes => "base64",
            Kind::Json => "JSON of limited depth (in PostgreSQL, without \\u0000)",
            Kind::Uuid => "a UUID",
            Kind::Date => "a date such as 2030-01-31",
            Kind::TimestampTz(_) | Kind::Timestamp(_) => "a time such as 2030-01-31T08:00:00Z",
        }
    }
}

/// Matches substrings of the type name, like SQLite's affinity rules.
fn sqlite_kind(name: &str) -> Kind {
    let kinds = [
        ("json", Kind::Json),
        ("bool", Kind::Bool),
        ("int", Kind::Integer),
        ("char", Kind::Text),
        ("clob", Kind::Text),
        ("text", Kind::Text),
        ("blob", Kind::Bytes),
        ("real", Kind::Float),
        ("floa", Kind::Float),
        ("doub", Kind::Float),
    ];
    let found = kinds.into_iter().find(|(piece, _)| name.contains(piece));
    found.map_or(Kind::Any, |(_, kind)| kind)
}

fn postgres_kind(name: &str, sizes: &[u32]) -> Kind {
    let digits = sizes
        .first()
        .map_or(MAX_FRACTIONAL_SECOND_DIGITS, |digits| *digits as usize);
    match name {
        "text" | "character varying" | "character" | "bpchar" | "name" | "citext" => Kind::Text,
        "boolean" => Kind::Bool,
        "smallint" | "integer" | "bigint" => Kind::Integer,
        "numeric" => decimal_kind(sizes),
        "double precision" => Kind::Float,
        "real" => Kind::Float32,
        "bytea" => Kind::Bytes,
        "json" | "jsonb" => Kind::Json,
        "uuid" => Kind::Uuid,
        "date" => Kind::Date,
        "timestamp with time zone" => Kind::TimestampTz(digits),
        "timestamp without time zone" => Kind::Timestamp(digits),
        _ => Kind::Other,
    }
}

fn mysql_kind(name: &str, sizes: &[u32]) -> Kind {
    let digits = sizes.first().map_or(0, |digits| *digits as usize);
    match name.split(' ').next().unwrap_or_default() {
        "tinyint" | "bit" if sizes == [1] => Kind::Bool,
        "bigint" if name.contains("unsigned") => decimal_kind(&[20, 0]),
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year" | "bit" => Kind::Integer,
        "decimal" => decimal_kind(sizes),
        "double" => Kind::Float,
        "float" => Kind::Float32,
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector" => Kind::Bytes,
        "geometry" | "point" | "linestring" | "polygon" | "geometrycollection" | "geomcollection" => Kind::Bytes,
        "multipoint" | "multilinestring" | "multipolygon" => Kind::Bytes,
        "json" => Kind::Json,
        "uuid" => Kind::Uuid,
        "date" => Kind::Date,
        "timestamp" => Kind::TimestampTz(digits),
        "datetime" => Kind::Timestamp(digits),
        _ => Kind::Text,
    }
}

pub(crate) fn decimal_kind(sizes: &[u32]) -> Kind {
    let (whole, scale) = match *sizes {
        [precision, scale] => (precision.saturating_sub(scale), scale),
        // PostgreSQL's limits for an unconstrained NUMERIC.
        _ => (131_072, 16_383),
    };
    Kind::Decimal { whole, scale }
}
