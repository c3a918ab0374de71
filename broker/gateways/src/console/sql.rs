//! Runs a SQL query as the caller, and cuts its result to what a page can show.

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::error::ConsoleError;
use super::params::Params;
use super::request::ConsoleRequest;

const MAX_ROWS: usize = 1_000;
const MAX_CELLS: usize = 50_000;
const MAX_CELL_CHARS: usize = 2_000;
/// The query is stopped after its rows exceed this size.
const MAX_RESULT_BYTES: usize = 2 << 20;

#[derive(Deserialize)]
struct QueryResult<'r> {
    columns: Vec<Value>,
    #[serde(borrow)]
    rows: Vec<&'r RawValue>,
    #[serde(default)]
    warnings: Vec<String>,
}

pub(super) async fn query(request: &ConsoleRequest, params: &Params) -> Result<Value, ConsoleError> {
    let disabled = || ConsoleError::forbidden("SQL is disabled: weir.doors has neither http nor postgres");
    let sql = request.console.sql.get().ok_or_else(disabled)?;
    let query = params.text("query").unwrap_or_default();
    request.check_quota()?;
    let json = sql.query_json(request.caller.clone(), query, MAX_RESULT_BYTES).await?;
    request.charge_read(json.len());
    let result: QueryResult<'_> = serde_json::from_slice(&json)
        .map_err(|error| ConsoleError::unavailable(format!("cannot decode the result: {error}")))?;
    let max_rows = MAX_ROWS.min(MAX_CELLS / result.columns.len().max(1));
    let rows: Vec<_> = result.rows.iter().take(max_rows).map(|row| cells(row.get())).collect();
    let is_cut = rows.len() < result.rows.len() || json.len() > MAX_RESULT_BYTES;
    Ok(json!({ "columns": result.columns, "rows": rows, "warnings": result.warnings, "is_cut": is_cut }))
}

/// Converts each value to text, because JavaScript would round numbers.
fn cells(row: &str) -> Vec<Option<String>> {
    let text = |json: &str| {
        let text = model::json::string_lossy(json).unwrap_or(json.into());
        match text.char_indices().nth(MAX_CELL_CHARS) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text.into_owned(),
        }
    };
    let values = model::json::elements(row).into_iter().flatten();
    values.map(|json| (json != "null").then(|| text(json))).collect()
}
