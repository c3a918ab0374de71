//! Maps between the column types of databases and those of `kv.columns`. No I/O.

use files::{Fallback, SourceColumn};
use model::columns::{self, ColumnType, Datum, Scalar};
use model::json::PRESERVED_DIGITS;

use crate::catalog::Column;
use crate::column_type::{Kind, MAX_FRACTIONAL_SECOND_DIGITS, decimal_kind};
use crate::dialect::Dialect::{self, MySql, Postgres, Sqlite};

impl Column {
    /// The column's type, if `kv.columns` has an equivalent.
    pub(crate) fn column_type(&self, dialect: Dialect) -> Option<ColumnType> {
        if dialect == Postgres {
            return self.base.parse().ok();
        }
        let name = self.base.split(['(', ' ']).next().unwrap_or_default();
        let scalar = match (self.kind, dialect) {
            (Kind::Integer, MySql) => match (name, self.base.contains("unsigned")) {
                ("tinyint" | "year", _) | ("smallint", false) => Scalar::SmallInt,
                ("smallint" | "mediumint", _) | ("int", false) => Scalar::Integer,
                _ if self.base == "bit(64)" => Scalar::Numeric(Some((20, 0))),
                _ => Scalar::BigInt,
            },
            // MySQL does not pad `char`.
            (Kind::Text, MySql) if name == "char" => return format!("var{}", self.base).parse().ok(),
            (Kind::Text, MySql) if self.base == "time" => Scalar::Time(Some(0)),
            (Kind::Text, MySql) if matches!(name, "varchar" | "time") => return self.base.parse().ok(),
            (Kind::Text, _) => Scalar::Text,
            (Kind::Bool, _) => Scalar::Boolean,
            (Kind::Integer, _) => Scalar::BigInt,
            (Kind::Decimal { whole, scale }, _) => Scalar::Numeric(Some((whole + scale, scale))),
            (Kind::Float, _) => Scalar::Double,
            (Kind::Float32, _) => Scalar::Real,
            (Kind::Bytes, _) => Scalar::Bytea,
            (Kind::Uuid, _) => Scalar::Uuid,
            (Kind::Date, _) => Scalar::Date,
            (Kind::TimestampTz(digits), _) => Scalar::TimestampTz(Some(digits as u8)),
            (Kind::Timestamp(digits), _) => Scalar::Timestamp(Some(digits as u8)),
            (Kind::Json, MySql) => Scalar::Jsonb,
            (Kind::Json | Kind::Any | Kind::Other, _) => return None,
        };
        Some(scalar.into())
    }

    /// What an import declares for this column.
    pub(crate) fn to_source(&self, dialect: Dialect) -> Option<SourceColumn> {
        let nearest = || ColumnType {
            scalar: match self.base.split(['(', ' ']).next() {
                Some("numeric") => Scalar::Numeric(None),
                Some("interval") => Scalar::Interval,
                _ => Scalar::Text,
            },
            is_array: self.base.ends_with("[]"),
        };
        let ty = self
            .column_type(dialect)
            .or_else(|| (dialect != Sqlite).then(nearest))?;
        let fallback = match (dialect, ty.scalar) {
            // A composite value, or an array of several dimensions.
            _ if self.kind == Kind::Other => Some(Fallback::Widen(Scalar::Jsonb.into())),
            // SQLite enforces no types. MySQL has 5 in a boolean, a time of 100 hours, and zero dates.
            (Sqlite, _)
            | (
                MySql,
                Scalar::Boolean | Scalar::Time(_) | Scalar::Date | Scalar::Timestamp(_) | Scalar::TimestampTz(_),
            ) => Some(Fallback::Undeclare),
            _ => None,
        };
        let column = columns::Column {
            // A row cannot tell JSON's `null` from SQL's.
            is_required: self.is_required && self.kind != Kind::Json,
            ..columns::Column::new(&self.name, ty)
        };
        Some(SourceColumn { column, fallback })
    }
}

/// The kind and the SQL type of a column for a declared type. `None` if the database has no exact one.
pub(crate) fn target_type(mut ty: ColumnType, dialect: Dialect) -> Option<(Kind, String)> {
    let mut digits = MAX_FRACTIONAL_SECOND_DIGITS;
    if let Scalar::Time(Some(given)) | Scalar::Timestamp(Some(given)) | Scalar::TimestampTz(Some(given)) =
        &mut ty.scalar
    {
        digits = digits.min((*given).into());
        *given = digits as u8;
    }
    let kind = match (ty.scalar, dialect) {
        (Scalar::Json | Scalar::Jsonb, _) => Kind::Json,
        (_, Postgres) if ty.is_array => Kind::Other,
        _ if ty.is_array => Kind::Json,
        (Scalar::Boolean, _) => Kind::Bool,
        (Scalar::SmallInt | Scalar::Integer | Scalar::BigInt, _) | (Scalar::Numeric(Some((..=18, 0))), Sqlite) => {
            Kind::Integer
        }
        (Scalar::Real, Postgres) => Kind::Float32,
        (Scalar::Real | Scalar::Double, _) => Kind::Float,
        (Scalar::Numeric(Some((precision, _))), Sqlite) if precision as usize <= PRESERVED_DIGITS => Kind::Float,
        (Scalar::Numeric(Some((precision, scale))), Postgres)
        | (Scalar::Numeric(Some((precision @ ..=65, scale @ ..=30))), MySql) => decimal_kind(&[precision, scale]),
        (Scalar::Numeric(None), Postgres) => decimal_kind(&[]),
        (Scalar::Numeric(_), _) => return None,
        (Scalar::Bytea, _) => Kind::Bytes,
        (Scalar::Date, Postgres | MySql) => Kind::Date,
        (Scalar::Timestamp(_), Postgres | MySql) => Kind::Timestamp(digits),
        (Scalar::TimestampTz(_), Postgres | MySql) => Kind::TimestampTz(digits),
        (Scalar::Uuid, Postgres) => Kind::Uuid,
        (Scalar::Time(_) | Scalar::Interval | Scalar::Opaque(_), Postgres) => Kind::Other,
        _ => Kind::Text,
    };
    let sql = match (ty.scalar, dialect) {
        _ if ty.is_array && kind == Kind::Json => dialect.type_of(kind),
        (_, Postgres) | (Scalar::SmallInt | Scalar::Integer | Scalar::Numeric(_), MySql) => ty.to_string(),
        (Scalar::Time(_), MySql) => format!("TIME({digits})"),
        _ => dialect.type_of(kind),
    };
    Some((kind, sql))
}

/// Whether a database column of this type accepts the value. PostgreSQL rejects a float that would round to zero.
pub(crate) fn accepts(ty: ColumnType, json: &str) -> bool {
    match ty.read(json) {
        Some(Datum::Float(0.0)) => !json
            .bytes()
            .take_while(|it| !matches!(it, b'e' | b'E'))
            .any(|it| matches!(it, b'1'..=b'9')),
        Some(Datum::Array(_)) => {
            model::json::elements(json).is_some_and(|all| all.iter().all(|it| accepts(ty.scalar.into(), it)))
        }
        other => other.is_some(),
    }
}

/// Whether `stored` is what an export of a declared field leaves in a column of type `ty` for the value `exact`.
pub(crate) fn is_stored_form(ty: ColumnType, stored: &str, exact: &str) -> bool {
    let matches_as = |scalar, micros| {
        let ty = ColumnType { scalar, ..ty };
        ty.read(stored)
            .zip(ty.read(exact))
            .is_some_and(|(one, other)| is_within(&one, &other, micros))
    };
    let rounding = match ty.scalar {
        Scalar::Time(Some(digits @ ..6))
        | Scalar::Timestamp(Some(digits @ ..6))
        | Scalar::TimestampTz(Some(digits @ ..6)) => 10u64.pow(6 - u32::from(digits)) - 1,
        _ => 1,
    };
    // The column does not show the unit of a time that was given as an integer.
    let mut units = (0..=9)
        .flat_map(|digits| [Scalar::Time(Some(digits)), Scalar::Timestamp(Some(digits))])
        .chain([Scalar::Date, Scalar::Interval]);
    matches_as(ty.scalar, rounding)
        || (stored.contains('"') && !exact.contains('"') && units.any(|it| matches_as(it, 0)))
}

/// Whether two values are equal, except that times may be `micros` apart.
fn is_within(one: &Datum<'_>, other: &Datum<'_>, micros: u64) -> bool {
    match (one, other) {
        (Datum::Time(one), Datum::Time(other)) | (Datum::Timestamp(one), Datum::Timestamp(other)) => {
            one.abs_diff(*other) <= micros
        }
        (Datum::Float(one), Datum::Float(other)) if one.is_nan() => other.is_nan(),
        (Datum::Array(one), Datum::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_within(one, other, micros))
        }
        _ => one == other,
    }
}
