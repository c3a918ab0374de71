//! Converts a cell to JSON. A value whose type differs from its column's, as SQLite allows, keeps its own type.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::value::RawValue;

use super::number::NormalizedDecimal;
use super::{Cell, encode_json_string, time};
use crate::column_type::Kind;

pub(crate) fn to_json(cell: &Cell, kind: Kind) -> String {
    match cell {
        Cell::Null => "null".to_owned(),
        Cell::Int(number @ (0 | 1)) if kind == Kind::Bool => (*number == 1).to_string(),
        Cell::Int(number) => number.to_string(),
        Cell::Float(float) if float.is_finite() => format!("{float:?}"),
        Cell::Float(float) => encode_json_string(if *float > 0.0 { "Infinity" } else { "-Infinity" }),
        Cell::Bytes(bytes) => encode_json_string(&BASE64_STANDARD.encode(bytes)),
        Cell::Text(text) => typed_json(text, kind).unwrap_or_else(|| encode_json_string(text)),
    }
}

/// Returns `None` if the text should become a JSON string as it is.
fn typed_json(text: &str, kind: Kind) -> Option<String> {
    let number = || NormalizedDecimal::parse(text).map(|_| text.to_owned());
    match kind {
        Kind::Bool if matches!(text, "1" | "true") => Some("true".to_owned()),
        Kind::Bool if matches!(text, "0" | "false") => Some("false".to_owned()),
        Kind::Bool | Kind::Integer | Kind::Decimal { .. } | Kind::Float => number(),
        Kind::Float32 => Some(format!(
            "{:?}",
            number()?.parse::<f32>().ok().filter(|it| it.is_finite())?
        )),
        Kind::Json | Kind::Other => Some(serde_json::from_str::<&RawValue>(text).ok()?.get().to_owned()),
        Kind::TimestampTz(_) | Kind::Timestamp(_) => {
            Some(encode_json_string(&time::format(time::parse(text)?.0, kind)))
        }
        Kind::Text | Kind::Bytes | Kind::Uuid | Kind::Date | Kind::Any => None,
    }
}
