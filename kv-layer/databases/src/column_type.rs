//! Classifies a column by the name of its type.

use crate::dialect::Dialect;

/// Digits of a second that the servers keep.
pub(crate) const TIME_DIGITS: usize = 6;

/// What a column holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Bool,
    /// Of 64 bits at most.
    Whole,
    /// With so many digits before and behind the point.
    Decimal {
        whole: u32,
        scale: u32,
    },
    Float,
    /// A float of 32 bits.
    Single,
    Bytes,
    Json,
    Uuid,
    Date,
    /// A moment, with so many digits of a second.
    Instant(usize),
    /// The same without a zone.
    Local(usize),
    /// Of SQLite: each value has a type of its own.
    Any,
    /// Of PostgreSQL, which converts it from and to JSON itself: arrays, ranges, enums, addresses.
    Other,
}

impl Kind {
    /// That of a type, as a catalog spells it.
    pub(crate) fn of(declared: &str, dialect: Dialect) -> Self {
        let declared = declared.to_ascii_lowercase();
        let (before, behind) = declared.split_once('(').unwrap_or((&declared, ""));
        let (sizes, behind) = behind.split_once(')').unwrap_or_default();
        let sizes: Vec<u32> = sizes.split(',').map_while(|size| size.parse().ok()).collect();
        let name = format!("{before}{behind}");
        match dialect {
            Dialect::Sqlite => of_sqlite(&name),
            Dialect::Postgres => of_postgres(&name, &sizes),
            Dialect::MySql => of_mysql(&name, &sizes),
        }
    }

    pub(crate) fn is_number(self) -> bool {
        matches!(self, Kind::Whole | Kind::Decimal { .. } | Kind::Float | Kind::Single)
    }

    /// For a message.
    pub(crate) fn wants(self) -> &'static str {
        match self {
            Kind::Text | Kind::Any | Kind::Other => "valid Unicode text (in PostgreSQL, without \\u0000)",
            Kind::Bool => "true or false",
            Kind::Whole => "a 64-bit integer",
            Kind::Decimal { .. } | Kind::Float | Kind::Single => "a number within its range",
            Kind::Bytes => "base64",
            Kind::Json => "JSON of limited depth (in PostgreSQL, without \\u0000)",
            Kind::Uuid => "a UUID",
            Kind::Date => "a date such as 2030-01-31",
            Kind::Instant(_) | Kind::Local(_) => "a time such as 2030-01-31T08:00:00Z",
        }
    }
}

/// By pieces of the name, as SQLite itself does.
fn of_sqlite(name: &str) -> Kind {
    let kinds = [
        ("json", Kind::Json),
        ("bool", Kind::Bool),
        ("int", Kind::Whole),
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

fn of_postgres(name: &str, sizes: &[u32]) -> Kind {
    let digits = sizes.first().map_or(TIME_DIGITS, |digits| *digits as usize);
    match name {
        "text" | "character varying" | "character" | "bpchar" | "name" | "citext" => Kind::Text,
        "boolean" => Kind::Bool,
        "smallint" | "integer" | "bigint" => Kind::Whole,
        "numeric" => decimal(sizes),
        "double precision" => Kind::Float,
        "real" => Kind::Single,
        "bytea" => Kind::Bytes,
        "json" | "jsonb" => Kind::Json,
        "uuid" => Kind::Uuid,
        "date" => Kind::Date,
        "timestamp with time zone" => Kind::Instant(digits),
        "timestamp without time zone" => Kind::Local(digits),
        _ => Kind::Other,
    }
}

fn of_mysql(name: &str, sizes: &[u32]) -> Kind {
    let digits = sizes.first().map_or(0, |digits| *digits as usize);
    match name.split(' ').next().unwrap_or_default() {
        "tinyint" | "bit" if sizes == [1] => Kind::Bool,
        "bigint" if name.contains("unsigned") => decimal(&[20, 0]),
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year" | "bit" => Kind::Whole,
        "decimal" => decimal(sizes),
        "double" => Kind::Float,
        "float" => Kind::Single,
        "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector" => Kind::Bytes,
        "geometry" | "point" | "linestring" | "polygon" | "geometrycollection" | "geomcollection" => Kind::Bytes,
        "multipoint" | "multilinestring" | "multipolygon" => Kind::Bytes,
        "json" => Kind::Json,
        "uuid" => Kind::Uuid,
        "date" => Kind::Date,
        "timestamp" => Kind::Instant(digits),
        "datetime" => Kind::Local(digits),
        _ => Kind::Text,
    }
}

fn decimal(sizes: &[u32]) -> Kind {
    let (whole, scale) = match *sizes {
        [precision, scale] => (precision.saturating_sub(scale), scale),
        // The most that PostgreSQL keeps.
        _ => (131_072, 16_383),
    };
    Kind::Decimal { whole, scale }
}
