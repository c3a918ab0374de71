//! Converts a JSON value to a cell.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use model::json::EXACT;
use serde_json::Value;

use super::number::{self, Digits};
use super::{Cell, text_of, time};
use crate::column_type::Kind;
use crate::dialect::Dialect;

/// MariaDB's nesting limit for JSON.
const MAX_JSON_DEPTH: usize = 31;

/// How well a value fits a column.
#[derive(Debug, PartialEq)]
pub(crate) enum Fit {
    /// The value round-trips unchanged.
    Exact(Cell),
    /// The value is read back rounded or as another type, or is omitted if it is `null`.
    Near(Cell),
    No,
}

impl Fit {
    fn of(cell: Cell, is_exact: bool) -> Self {
        if is_exact { Fit::Exact(cell) } else { Fit::Near(cell) }
    }

    pub(crate) fn cell(self) -> Option<Cell> {
        match self {
            Fit::Exact(cell) | Fit::Near(cell) => Some(cell),
            Fit::No => None,
        }
    }
}

pub(crate) fn to_cell(json: &str, kind: Kind, dialect: Dialect) -> Fit {
    match kind {
        _ if json == "null" => Fit::Near(Cell::Null),
        Kind::Json | Kind::Other if is_storable(json, dialect) => Fit::Exact(json.into()),
        Kind::Json | Kind::Other => Fit::No,
        _ if json.starts_with('"') => text_of(json).map_or(Fit::No, |text| fit_text(text, kind, dialect)),
        Kind::Text => Fit::Near(json.into()),
        Kind::Bool | Kind::Integer | Kind::Any if matches!(json, "true" | "false") => {
            Fit::of(Cell::Int((json == "true").into()), kind == Kind::Bool)
        }
        Kind::Any => match (number::parse_int(json), fit_number(json, Kind::Float)) {
            (Some(number), _) => Fit::Exact(Cell::Int(number)),
            (None, Fit::No) => Fit::Near(json.into()),
            (None, float) => float,
        },
        _ => fit_number(json, kind),
    }
}

fn fit_text(text: String, kind: Kind, dialect: Dialect) -> Fit {
    match kind {
        _ if dialect == Dialect::Postgres && text.contains('\0') => Fit::No,
        _ if is_special(&text, kind, dialect) => Fit::Exact(Cell::Text(text)),
        Kind::Text | Kind::Any => Fit::Exact(Cell::Text(text)),
        Kind::Uuid if is_uuid(&text) => {
            Fit::of(Cell::Text(text.to_ascii_lowercase()), text == text.to_ascii_lowercase())
        }
        Kind::Bytes => match BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('=')) {
            Ok(bytes) => Fit::of(Cell::Bytes(bytes), text.len().is_multiple_of(4)),
            Err(_) => Fit::No,
        },
        Kind::Date | Kind::TimestampTz(_) | Kind::Timestamp(_) => time::parse(&text).map_or(Fit::No, |(time, _)| {
            let formatted = time::format(time, kind);
            // Sessions are in UTC.
            Fit::of(formatted.trim_end_matches('Z').into(), formatted == text)
        }),
        // Applications often encode decimals and large integers as strings, to keep JSON parsers from rounding them.
        _ => fit_number(&text, kind).cell().map_or(Fit::No, Fit::Near),
    }
}

fn fit_number(text: &str, kind: Kind) -> Fit {
    if let (Kind::Integer, Some(number)) = (kind, number::parse_int(text)) {
        return Fit::Exact(Cell::Int(number));
    }
    let (Some(digits), Ok(float)) = (Digits::parse(text), text.parse::<f64>()) else {
        return Fit::No;
    };
    match kind {
        Kind::Bool if matches!(text, "0" | "1") => Fit::Near(Cell::Int(float as i64)),
        Kind::Integer if digits.scale() == 0 && float.abs() < EXACT as f64 => Fit::Near(Cell::Int(float as i64)),
        Kind::Decimal { whole, scale } if digits.integer_digits() <= whole => {
            Fit::of(text.into(), digits.scale() <= scale)
        }
        Kind::Float if float.is_finite() => Fit::of(Cell::Float(float), digits.matches_float(float)),
        Kind::Float32 if (float as f32).is_finite() => {
            let is_exact = Digits::parse(&format!("{:e}", float as f32)) == Some(digits);
            Fit::of(Cell::Float(float), is_exact)
        }
        _ => Fit::No,
    }
}

/// Whether `text` is an import's string for a database value that JSON lacks, such as NaN or a zero date.
fn is_special(text: &str, kind: Kind, dialect: Dialect) -> bool {
    let is_time = matches!(kind, Kind::Date | Kind::TimestampTz(_) | Kind::Timestamp(_));
    match dialect {
        Dialect::Postgres if is_time => matches!(text, "infinity" | "-infinity"),
        Dialect::Postgres => {
            kind.is_number() && kind != Kind::Integer && matches!(text, "NaN" | "Infinity" | "-Infinity")
        }
        Dialect::MySql => is_time && matches!(text, "0000-00-00" | "0000-00-00 00:00:00"),
        Dialect::Sqlite => false,
    }
}

fn is_uuid(text: &str) -> bool {
    let groups = text.split('-');
    groups.map(str::len).eq([8, 4, 4, 4, 12]) && text.bytes().all(|it| it == b'-' || it.is_ascii_hexdigit())
}

/// Whether the database's JSON type accepts the value.
fn is_storable(json: &str, dialect: Dialect) -> bool {
    fn fits(value: &Value, depth: usize, accepts: &impl Fn(&str) -> bool) -> bool {
        match value {
            Value::String(text) => accepts(text),
            Value::Array(elements) => depth > 0 && elements.iter().all(|it| fits(it, depth - 1, accepts)),
            Value::Object(fields) => {
                depth > 0
                    && fields
                        .iter()
                        .all(|(name, it)| accepts(name) && fits(it, depth - 1, accepts))
            }
            _ => true,
        }
    }
    // The parser bounds the depth, too.
    let read = || serde_json::from_str::<Value>(json);
    match dialect {
        Dialect::Sqlite => true,
        Dialect::Postgres => read().is_ok_and(|value| fits(&value, usize::MAX, &|text| !text.contains('\0'))),
        Dialect::MySql => read().is_ok_and(|value| fits(&value, MAX_JSON_DEPTH, &|_| true)),
    }
}
