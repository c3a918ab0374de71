//! A row of theirs as an object with a field for each column, as a file has it. Pure.

use std::collections::HashMap;

use files::Field;
use files::columns::{KEY, KEY_BASE64, REST, VALUE, VALUE_BASE64};
use serde_json::Value;

use crate::catalog::Table;
use crate::column_type::Kind;
use crate::value::{Cell, json_text, text_of, to_cell, to_json};

/// NULL is `null`, but in a table with `_rest`: there it is no field, and a `null` stands in that column.
pub(super) fn of(table: &Table, row: &[Cell]) -> String {
    let rest = table.find(REST).and_then(|at| row.get(at));
    let exact = rest.and_then(|rest| Field::all(rest.text().as_bytes()));
    let exact = exact.iter().flatten();
    let exact: HashMap<_, _> = exact.filter_map(|field| Some((field.name()?, field.value))).collect();
    let mut object = String::from("{");
    for (column, cell) in table.columns.iter().zip(row) {
        if rest.is_some() && *cell == Cell::Null {
            continue;
        }
        let name = match (column.name.as_str(), cell) {
            (KEY, Cell::Bytes(_)) => KEY_BASE64,
            (VALUE, Cell::Bytes(_)) => VALUE_BASE64,
            (name, _) => name,
        };
        let json = to_json(cell, column.kind);
        let exact = exact.get(name).copied();
        let json = exact
            .filter(|exact| stands_for(&json, exact, column.kind, table))
            .unwrap_or(&json);
        let (comma, name) = (if object.len() > 1 { "," } else { "" }, json_text(name));
        // With room for the closing brace, which would otherwise double a large buffer.
        object.reserve(name.len() + json.len() + 3);
        object.extend([comma, &name, ":", json]);
    }
    object + "}"
}

/// What a row has in a column, for a message.
pub(super) fn shown(table: &Table, row: &[Cell], at: usize) -> String {
    let json = row.get(at).map(|cell| to_json(cell, table.columns[at].kind));
    json.map(|json| text_of(&json).unwrap_or(json)).unwrap_or_default()
}

/// Whether a column still has what an export has made of this value.
fn stands_for(column: &str, exact: &str, kind: Kind, table: &Table) -> bool {
    let cell = |json| to_cell(json, kind, table.dialect).cell();
    match (kind, cell(column), cell(exact)) {
        // The database has rounded it.
        (Kind::Decimal { scale, .. }, Some(Cell::Text(one)), Some(Cell::Text(other))) => {
            let apart = one
                .parse::<f64>()
                .and_then(|one| Ok((one - other.parse::<f64>()?).abs()));
            apart.is_ok_and(|apart| apart <= 0.51 * 0.1f64.powf(scale.into()))
        }
        (Kind::Json, Some(Cell::Text(one)), Some(Cell::Text(other))) => {
            let values = serde_json::from_str(&one).ok().zip(serde_json::from_str(&other).ok());
            values.is_some_and(|(one, other)| is_rounded(&one, &other))
        }
        (_, one, other) => one.is_some() && one == other,
    }
}

/// Whether two values differ at most as MySQL's JSON type rounds floats.
fn is_rounded(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) if other.is_f64() => {
            let floats = one.as_f64().zip(other.as_f64());
            floats.is_some_and(|(one, other)| (one - other).abs() <= 8.0 * f64::EPSILON * other.abs())
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_rounded(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let has = |(name, one): (&String, &Value)| other.get(name).is_some_and(|other| is_rounded(one, other));
            one.len() == other.len() && one.iter().all(has)
        }
        _ => one == other,
    }
}
