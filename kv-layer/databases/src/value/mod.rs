//! Conversions between JSON values and SQL values. No I/O.

mod loss;
pub(crate) mod number;
mod respell;
pub(crate) mod time;
mod to_cell;
mod to_json;

pub(crate) use loss::{Loss, conversion_loss, mysql_json_loss};
pub(crate) use respell::respell;
pub(crate) use to_cell::{CellConversion, to_cell};
pub(crate) use to_json::to_json;

/// An SQL value: a statement parameter or a column of a result row.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Cell {
    Null,
    Int(i64),
    Float(f64),
    Text(String),
    Bytes(Vec<u8>),
}

impl Cell {
    /// Returns the empty string if the cell is not text.
    pub(crate) fn text(&self) -> &str {
        match self {
            Cell::Text(text) => text,
            _ => "",
        }
    }

    /// Also parses text, because PostgreSQL and MySQL results are read as text. Returns 0 if the cell is not an
    /// integer.
    pub(crate) fn as_int(&self) -> i64 {
        match self {
            Cell::Int(number) => *number,
            other => other.text().parse().unwrap_or(0),
        }
    }

    /// Approximate memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        size_of::<Cell>()
            + match self {
                Cell::Bytes(bytes) => bytes.len(),
                other => other.text().len(),
            }
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Cell::Text(text.to_owned())
    }
}

/// The text of a `bytea`.
pub(crate) fn postgres_hex(bytes: &[u8]) -> String {
    format!("\\x{}", hex::encode(bytes))
}

/// Encodes `text` as a JSON string.
pub(crate) fn encode_json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Decodes a JSON string. Returns `None` for other values, and for a string with a lone surrogate.
pub(crate) fn decode_json_string(json: &str) -> Option<String> {
    json.starts_with('"').then(|| serde_json::from_str(json).ok())?
}
