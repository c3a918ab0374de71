//! Samples the field types of an existing table, for an import into it.

use files::FieldTypes;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::error::ToolError;
use crate::http_client::{HttpClient, table_query};

/// At least this many rows are examined, if the table has them.
const SAMPLE_ROWS: u64 = 1_000;

/// A line of a scan: a row, or the error that ended the scan.
#[derive(Deserialize)]
struct ScanResponseLine<'l> {
    #[serde(borrow)]
    value: Option<&'l RawValue>,
    message: Option<String>,
}

/// Scans the table until it has seen `SAMPLE_ROWS` rows and a value for each of `columns`. If no row has one of the
/// columns, the whole table is scanned.
pub(in crate::kv) async fn scan(http: &HttpClient, table: &str, columns: Vec<String>) -> Result<FieldTypes, ToolError> {
    let mut lines = http.stream(&table_query(table, "all&scan")).await?;
    let (mut types, mut rows) = (FieldTypes::wanting(columns), 0);
    while (rows < SAMPLE_ROWS || !types.is_complete())
        && let Some(text) = lines.next_line().await?
    {
        let line: ScanResponseLine<'_> = serde_json::from_str(&text).map_err(ToolError::undecodable)?;
        match (line.value, line.message) {
            (Some(value), _) => types.note(value.get().as_bytes()),
            (None, Some(message)) => return Err(ToolError::Failed(message)),
            (None, None) => {}
        }
        rows += 1;
    }
    Ok(types)
}
