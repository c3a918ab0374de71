//! Between a field's JSON and a column's cell. Pure.

mod loss;
pub(crate) mod number;
pub(crate) mod time;
mod to_cell;
mod to_json;

pub(crate) use loss::{Loss, in_mysql_json, loss};
pub(crate) use to_cell::{Fit, to_cell};
pub(crate) use to_json::to_json;

/// A parameter of a statement, or what a row has in a column.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Cell {
    Null,
    Whole(i64),
    Float(f64),
    Text(String),
    Bytes(Vec<u8>),
}

impl Cell {
    /// Its text, if it is one.
    pub(crate) fn text(&self) -> &str {
        match self {
            Cell::Text(text) => text,
            _ => "",
        }
    }

    /// Its whole number, which servers are asked to send as text; else 0.
    pub(crate) fn whole(&self) -> i64 {
        match self {
            Cell::Whole(number) => *number,
            other => other.text().parse().unwrap_or(0),
        }
    }

    /// About so many bytes it takes.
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

/// A text as JSON.
pub(crate) fn json_text(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// What a text of JSON says; nothing for other values, and for half of a character.
pub(crate) fn text_of(json: &str) -> Option<String> {
    json.starts_with('"').then(|| serde_json::from_str(json).ok())?
}
