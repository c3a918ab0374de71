//! Builds an import's SELECT statements. PostgreSQL and MySQL return values as text, which preserves all digits.

use files::quoted;

use super::PollRange;
use crate::Result;
use crate::catalog::Table;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::value::Cell;

/// For an oversized row, the query still returns key columns of up to this size, so that the error can name the row.
const MAX_SHOWN_KEY_BYTES: usize = 4096;

/// Selects all rows, plus a last column that is NULL if a row's values exceed `limit` bytes. The query omits such
/// values, because the drivers buffer whole rows. The join computes each row's size once, in the same scan.
pub(super) fn select_all(table: &Table, key: &[usize], limit: usize) -> String {
    let sizes: Vec<_> = (0..table.columns.len()).map(|at| size_expr(table, at)).collect();
    let column = |(at, size): (usize, &Option<String>)| {
        let value = select_expr(table, at);
        match size {
            None => value,
            Some(size) if key.contains(&at) => {
                format!("CASE WHEN weir_row_fits IS NOT NULL OR {size} <= {MAX_SHOWN_KEY_BYTES} THEN {value} END")
            }
            Some(_) => format!("CASE WHEN weir_row_fits IS NOT NULL THEN {value} END"),
        }
    };
    let columns: Vec<_> = sizes.iter().enumerate().map(column).collect();
    let total = balanced_sum_expr(&sizes.into_iter().flatten().collect::<Vec<_>>());
    format!(
        "SELECT {}, weir_row_fits FROM {} LEFT JOIN (SELECT 'yes' AS weir_row_fits) weir_row_limit ON {total} <= {limit}",
        columns.join(", "),
        table.sql
    )
}

/// The WHERE clause for rows whose change column is in `range` or NULL.
pub(super) fn range_filter(table: &Table, at: usize, range: &PollRange) -> (String, Vec<Cell>) {
    let (sign, mark) = match range {
        PollRange::All => return (String::new(), Vec::new()),
        PollRange::From(mark) => (">=", mark),
        PollRange::After(mark) => (">", mark),
    };
    let (name, column) = (table.quoted_column(at), &table.columns[at]);
    let bound = match (table.dialect, column.kind) {
        (Dialect::Sqlite, _) => "?".to_owned(),
        (Dialect::Postgres, _) => format!("$1::{}", column.declared),
        (Dialect::MySql, Kind::TimestampTz(_) | Kind::Timestamp(_)) => "CAST(? AS DATETIME(6))".to_owned(),
        (Dialect::MySql, Kind::Decimal { scale, .. }) => format!("CAST(? AS DECIMAL(65,{scale}))"),
        (Dialect::MySql, _) => "CAST(? AS SIGNED)".to_owned(),
    };
    let sql = format!("WHERE {name} {sign} {bound} OR {name} IS NULL");
    (sql, vec![mark.0.clone()])
}

/// Selects a column's highest value. Ignores future timestamps, because one would hide all changes until that time. A
/// timestamp without a time zone may be up to 14 hours ahead.
pub(super) fn select_max(table: &Table, at: usize) -> Result<String> {
    let name = table.quoted_column(at);
    let is_past = match (table.dialect, table.columns[at].kind) {
        (Dialect::Sqlite, Kind::Text | Kind::Any) => {
            format!(
                "julianday({name}) IS NULL OR typeof({name}) <> 'text' OR julianday({name}) <= julianday('now', '+14 hours')"
            )
        }
        (Dialect::Postgres, Kind::TimestampTz(_)) => format!("{name} <= now()"),
        (Dialect::Postgres, Kind::Timestamp(_)) => format!("{name} <= localtimestamp + interval '14 hours'"),
        (Dialect::MySql, Kind::TimestampTz(_)) => format!("{name} <= NOW(6)"),
        (Dialect::MySql, Kind::Timestamp(_)) => format!("{name} <= NOW(6) + INTERVAL 14 HOUR"),
        (Dialect::Sqlite, Kind::Float) | (_, Kind::Integer | Kind::Decimal { .. }) => "1 = 1".to_owned(),
        _ => {
            let column = &table.columns[at];
            bail!(
                "column {} has type {}: --changed needs a timestamp or a counter that increases with each change",
                quoted(&column.name),
                quoted(&column.declared)
            );
        }
    };
    let highest = match table.dialect {
        Dialect::Sqlite => format!("max({name})"),
        Dialect::Postgres => format!("max({name})::text"),
        Dialect::MySql => format!("CAST(max({name}) AS CHAR)"),
    };
    Ok(format!("SELECT {highest} FROM {} WHERE {is_past}", table.sql))
}

/// An expression for the bytes of a value, unless its type is always short. SQLite computes it without loading the value.
fn size_expr(table: &Table, at: usize) -> Option<String> {
    let is_long = matches!(
        table.columns[at].kind,
        Kind::Text | Kind::Bytes | Kind::Json | Kind::Other
    );
    match table.dialect {
        Dialect::Postgres | Dialect::MySql if !is_long => None,
        Dialect::Postgres => Some(format!("COALESCE(octet_length({})::bigint, 0)", select_expr(table, at))),
        _ => Some(format!("COALESCE(octet_length({}), 0)", table.quoted_column(at))),
    }
}

/// A balanced sum, because databases limit the depth of an expression.
fn balanced_sum_expr(terms: &[String]) -> String {
    match terms {
        [] => "0".to_owned(),
        [term] => term.clone(),
        _ => {
            let (left, right) = terms.split_at(terms.len() / 2);
            format!("({} + {})", balanced_sum_expr(left), balanced_sum_expr(right))
        }
    }
}

/// The expression that reads a column without loss.
pub(crate) fn select_expr(table: &Table, at: usize) -> String {
    let name = table.quoted_column(at);
    match (table.dialect, table.columns[at].kind) {
        (Dialect::Sqlite, _) | (_, Kind::Bytes) => name,
        (Dialect::Postgres, Kind::Other) => format!("to_json({name})::text"),
        (Dialect::Postgres, _) => format!("{name}::text"),
        // Without the arithmetic, FLOAT would have only six digits, BIT would be bytes, and ZEROFILL would add leading
        // zeros.
        (Dialect::MySql, Kind::Float32 | Kind::Float) => format!("CAST({name} * 1e0 AS CHAR)"),
        (Dialect::MySql, Kind::Bool | Kind::Integer | Kind::Decimal { .. }) => format!("CAST({name} + 0 AS CHAR)"),
        (Dialect::MySql, _) => format!("CAST({name} AS CHAR)"),
    }
}
