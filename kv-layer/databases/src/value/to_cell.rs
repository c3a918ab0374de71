//! Converts a JSON value to a cell.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use model::columns::Scalar;
use model::json::EXACT;
use serde_json::Value;

use super::number::{self, NormalizedDecimal};
use super::{Cell, decode_json_string, time};
use crate::column_type::Kind;
use crate::dialect::Dialect;

/// MariaDB's nesting limit for JSON.
const MAX_JSON_DEPTH: usize = 31;

/// How well a value fits a column.
#[derive(Debug, PartialEq)]
pub(crate) enum CellConversion {
    /// The value round-trips unchanged.
    Exact(Cell),
    /// The value is read back rounded or as another type, or is omitted if it is `null`.
    Near(Cell),
    No,
}

impl CellConversion {
    fn of(cell: Cell, is_exact: bool) -> Self {
        if is_exact {
            CellConversion::Exact(cell)
        } else {
            CellConversion::Near(cell)
        }
    }

    pub(crate) fn cell(self) -> Option<Cell> {
        match self {
            CellConversion::Exact(cell) | CellConversion::Near(cell) => Some(cell),
            CellConversion::No => None,
        }
    }
}

pub(crate) fn to_cell(json: &str, kind: Kind, dialect: Dialect) -> CellConversion {
    match kind {
        _ if json == "null" => CellConversion::Near(Cell::Null),
        Kind::Json | Kind::Other if is_storable_json(json, dialect) => CellConversion::Exact(json.into()),
        Kind::Json | Kind::Other => CellConversion::No,
        _ if json.starts_with('"') => {
            decode_json_string(json).map_or(CellConversion::No, |text| convert_text(text, kind, dialect))
        }
        Kind::Text => CellConversion::Near(json.into()),
        Kind::Bool | Kind::Integer | Kind::Any if matches!(json, "true" | "false") => {
            CellConversion::of(Cell::Int((json == "true").into()), kind == Kind::Bool)
        }
        Kind::Any => match (number::parse_int(json), convert_number(json, Kind::Float)) {
            (Some(number), _) => CellConversion::Exact(Cell::Int(number)),
            (None, CellConversion::No) => CellConversion::Near(json.into()),
            (None, float) => float,
        },
        _ => convert_number(json, kind),
    }
}

fn convert_text(text: String, kind: Kind, dialect: Dialect) -> CellConversion {
    match kind {
        _ if dialect == Dialect::Postgres && text.contains('\0') => CellConversion::No,
        _ if is_special_literal(&text, kind, dialect) => CellConversion::Exact(Cell::Text(text)),
        Kind::Text | Kind::Any => CellConversion::Exact(Cell::Text(text)),
        Kind::Uuid if is_uuid(&text) => {
            CellConversion::of(Cell::Text(text.to_ascii_lowercase()), text == text.to_ascii_lowercase())
        }
        Kind::Bytes => match BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('=')) {
            Ok(bytes) => CellConversion::of(Cell::Bytes(bytes), text.len().is_multiple_of(4)),
            Err(_) => CellConversion::No,
        },
        Kind::Date | Kind::TimestampTz(_) | Kind::Timestamp(_) => {
            time::parse(&text).map_or(CellConversion::No, |(time, _)| {
                let formatted = time::format(time, kind);
                // Sessions are in UTC.
                CellConversion::of(formatted.trim_end_matches('Z').into(), formatted == text)
            })
        }
        // Applications often encode decimals and large integers as strings, to keep JSON parsers from rounding them.
        _ => convert_number(&text, kind)
            .cell()
            .map_or(CellConversion::No, CellConversion::Near),
    }
}

fn convert_number(text: &str, kind: Kind) -> CellConversion {
    if let (Kind::Integer, Some(number)) = (kind, number::parse_int(text)) {
        return CellConversion::Exact(Cell::Int(number));
    }
    let (Some(digits), Ok(float)) = (NormalizedDecimal::parse(text), text.parse::<f64>()) else {
        return CellConversion::No;
    };
    match kind {
        Kind::Bool if matches!(text, "0" | "1") => CellConversion::Near(Cell::Int(float as i64)),
        Kind::Integer if digits.scale() == 0 && float.abs() < EXACT as f64 => {
            CellConversion::Near(Cell::Int(float as i64))
        }
        Kind::Decimal { whole, scale } if digits.integer_digits() <= whole => {
            CellConversion::of(text.into(), digits.scale() <= scale)
        }
        Kind::Float if float.is_finite() => CellConversion::of(Cell::Float(float), digits.matches_float(float)),
        Kind::Float32 if (float as f32).is_finite() => {
            let is_exact = NormalizedDecimal::parse(&format!("{:e}", float as f32)) == Some(digits);
            CellConversion::of(Cell::Float(float), is_exact)
        }
        _ => CellConversion::No,
    }
}

/// Whether `text` is how an import writes a special database value, such as NaN or a zero date.
fn is_special_literal(text: &str, kind: Kind, dialect: Dialect) -> bool {
    let is_time = matches!(kind, Kind::Date | Kind::TimestampTz(_) | Kind::Timestamp(_));
    match dialect {
        Dialect::Postgres if is_time => {
            let is_far = text.ends_with(" BC") || text.bytes().take_while(u8::is_ascii_digit).count() > 4;
            let scalar = if kind == Kind::Date {
                Scalar::Date
            } else {
                Scalar::Timestamp(None)
            };
            matches!(text, "infinity" | "-infinity") || (is_far && scalar.read_text(text).is_some())
        }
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
fn is_storable_json(json: &str, dialect: Dialect) -> bool {
    fn within_json_limits(value: &Value, depth: usize, accepts: &impl Fn(&str) -> bool) -> bool {
        match value {
            Value::String(text) => accepts(text),
            Value::Array(elements) => depth > 0 && elements.iter().all(|it| within_json_limits(it, depth - 1, accepts)),
            Value::Object(fields) => {
                depth > 0
                    && fields
                        .iter()
                        .all(|(name, it)| accepts(name) && within_json_limits(it, depth - 1, accepts))
            }
            _ => true,
        }
    }
    // The parser bounds the depth, too.
    let read = || serde_json::from_str::<Value>(json);
    match dialect {
        Dialect::Sqlite => true,
        Dialect::Postgres => {
            read().is_ok_and(|value| within_json_limits(&value, usize::MAX, &|text| !text.contains('\0')))
        }
        Dialect::MySql => read().is_ok_and(|value| within_json_limits(&value, MAX_JSON_DEPTH, &|_| true)),
    }
}
