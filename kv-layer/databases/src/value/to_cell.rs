//! Converts a JSON value to a cell.

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use model::json::EXACT;
use serde_json::Value;

use super::number::{self, Digits};
use super::{Cell, text_of, time};
use crate::column_type::Kind;
use crate::dialect::Dialect;

/// MariaDB takes no deeper JSON.
const DEEPEST: usize = 31;

/// How a value goes into a column.
#[derive(Debug, PartialEq)]
pub(crate) enum Fit {
    /// It comes back as the same.
    Exact(Cell),
    /// It comes back rounded, in another type, or not at all if it is `null`.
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

/// The cell for a value of JSON.
pub(crate) fn to_cell(json: &str, kind: Kind, dialect: Dialect) -> Fit {
    match kind {
        _ if json == "null" => Fit::Near(Cell::Null),
        Kind::Json | Kind::Other if is_storable(json, dialect) => Fit::Exact(json.into()),
        Kind::Json | Kind::Other => Fit::No,
        _ if json.starts_with('"') => text_of(json).map_or(Fit::No, |text| of_text(text, kind, dialect)),
        Kind::Text => Fit::Near(json.into()),
        Kind::Bool | Kind::Whole | Kind::Any if matches!(json, "true" | "false") => {
            Fit::of(Cell::Whole((json == "true").into()), kind == Kind::Bool)
        }
        Kind::Any => match (number::whole(json), of_number(json, Kind::Float)) {
            (Some(number), _) => Fit::Exact(Cell::Whole(number)),
            (None, Fit::No) => Fit::Near(json.into()),
            (None, float) => float,
        },
        _ => of_number(json, kind),
    }
}

fn of_text(text: String, kind: Kind, dialect: Dialect) -> Fit {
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
        Kind::Date | Kind::Instant(_) | Kind::Local(_) => time::read(&text).map_or(Fit::No, |(time, _)| {
            let shown = time::shown(time, kind);
            // Sessions are in UTC.
            Fit::of(shown.trim_end_matches('Z').into(), shown == text)
        }),
        // Programs write decimals and long numbers as text, so that no parser makes floats of them.
        _ => of_number(&text, kind).cell().map_or(Fit::No, Fit::Near),
    }
}

fn of_number(text: &str, kind: Kind) -> Fit {
    if let (Kind::Whole, Some(number)) = (kind, number::whole(text)) {
        return Fit::Exact(Cell::Whole(number));
    }
    let (Some(digits), Ok(float)) = (Digits::of(text), text.parse::<f64>()) else {
        return Fit::No;
    };
    match kind {
        Kind::Bool if matches!(text, "0" | "1") => Fit::Near(Cell::Whole(float as i64)),
        Kind::Whole if digits.scale() == 0 && float.abs() < EXACT as f64 => Fit::Near(Cell::Whole(float as i64)),
        Kind::Decimal { whole, scale } if digits.whole() <= whole => Fit::of(text.into(), digits.scale() <= scale),
        Kind::Float if float.is_finite() => Fit::of(Cell::Float(float), digits.is(float)),
        Kind::Single if (float as f32).is_finite() => {
            let is_exact = Digits::of(&format!("{:e}", float as f32)) == Some(digits);
            Fit::of(Cell::Float(float), is_exact)
        }
        _ => Fit::No,
    }
}

/// Values that a database has and JSON lacks, as an import writes them.
fn is_special(text: &str, kind: Kind, dialect: Dialect) -> bool {
    let is_time = matches!(kind, Kind::Date | Kind::Instant(_) | Kind::Local(_));
    match dialect {
        Dialect::Postgres if is_time => matches!(text, "infinity" | "-infinity"),
        Dialect::Postgres => {
            kind.is_number() && kind != Kind::Whole && matches!(text, "NaN" | "Infinity" | "-Infinity")
        }
        Dialect::MySql => is_time && matches!(text, "0000-00-00" | "0000-00-00 00:00:00"),
        Dialect::Sqlite => false,
    }
}

fn is_uuid(text: &str) -> bool {
    let groups = text.split('-');
    groups.map(str::len).eq([8, 4, 4, 4, 12]) && text.bytes().all(|it| it == b'-' || it.is_ascii_hexdigit())
}

/// Whether a column of JSON takes it.
fn is_storable(json: &str, dialect: Dialect) -> bool {
    fn fits(value: &Value, depth: usize, takes: &impl Fn(&str) -> bool) -> bool {
        match value {
            Value::String(text) => takes(text),
            Value::Array(elements) => depth > 0 && elements.iter().all(|it| fits(it, depth - 1, takes)),
            Value::Object(fields) => {
                depth > 0
                    && fields
                        .iter()
                        .all(|(name, it)| takes(name) && fits(it, depth - 1, takes))
            }
            _ => true,
        }
    }
    // The parser bounds the depth, too.
    let read = || serde_json::from_str::<Value>(json);
    match dialect {
        Dialect::Sqlite => true,
        Dialect::Postgres => read().is_ok_and(|value| fits(&value, usize::MAX, &|text| !text.contains('\0'))),
        Dialect::MySql => read().is_ok_and(|value| fits(&value, DEEPEST, &|_| true)),
    }
}
