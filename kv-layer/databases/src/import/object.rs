//! Converts a database row to a JSON object with one field per column, as file imports do. No I/O.

use std::collections::HashMap;

use files::Field;
use files::columns::{KEY, KEY_BASE64, REST, VALUE, VALUE_BASE64};
use serde_json::Value;

use crate::catalog::Table;
use crate::column_type::Kind;
use crate::declared::is_stored_form;
use crate::value::{Cell, decode_json_string, encode_json_string, to_cell, to_json};

/// SQL NULL becomes `null`. In a table with `_rest` it omits the field instead, because explicit nulls are stored in
/// `_rest`.
pub(crate) fn from_row(table: &Table, row: &[Cell]) -> String {
    let rest = table.find_column(REST).and_then(|at| row.get(at));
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
            .filter(|exact| {
                matches_exported_value(&json, exact, column.kind, table)
                    || column
                        .column_type(table.dialect)
                        .is_some_and(|ty| is_stored_form(ty, &json, exact))
            })
            .unwrap_or(&json);
        let (comma, name) = (if object.len() > 1 { "," } else { "" }, encode_json_string(name));
        // Also reserve the closing brace, which could otherwise double a large buffer.
        object.reserve(name.len() + json.len() + 3);
        object.extend([comma, &name, ":", json]);
    }
    object + "}"
}

/// Formats a row's value in one column for a message.
pub(super) fn display_cell(table: &Table, row: &[Cell], at: usize) -> String {
    let json = row.get(at).map(|cell| to_json(cell, table.columns[at].kind));
    json.map(|json| decode_json_string(&json).unwrap_or(json))
        .unwrap_or_default()
}

/// Whether the column still holds what an export wrote for the value `exact`.
fn matches_exported_value(column: &str, exact: &str, kind: Kind, table: &Table) -> bool {
    let cell = |json| to_cell(json, kind, table.dialect).cell();
    match (kind, cell(column), cell(exact)) {
        // Allow for the database's rounding to the column's scale.
        (Kind::Decimal { scale, .. }, Some(Cell::Text(one)), Some(Cell::Text(other))) => {
            let apart = one
                .parse::<f64>()
                .and_then(|one| Ok((one - other.parse::<f64>()?).abs()));
            apart.is_ok_and(|apart| apart <= 0.51 * 0.1f64.powf(scale.into()))
        }
        (Kind::Json, Some(Cell::Text(one)), Some(Cell::Text(other))) => {
            let values = serde_json::from_str(&one).ok().zip(serde_json::from_str(&other).ok());
            values.is_some_and(|(one, other)| equal_within_rounding(&one, &other))
        }
        (_, one, other) => one.is_some() && one == other,
    }
}

/// Whether two values differ at most as MySQL's JSON type rounds floats.
fn equal_within_rounding(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) if other.is_f64() => {
            let floats = one.as_f64().zip(other.as_f64());
            floats.is_some_and(|(one, other)| (one - other).abs() <= 8.0 * f64::EPSILON * other.abs())
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .zip(other)
                    .all(|(one, other)| equal_within_rounding(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let has =
                |(name, one): (&String, &Value)| other.get(name).is_some_and(|other| equal_within_rounding(one, other));
            one.len() == other.len() && one.iter().all(has)
        }
        _ => one == other,
    }
}
