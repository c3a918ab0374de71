//! What an import asks. Pure. Servers are asked for each value as text, which has all its digits.

use files::quoted;

use super::Reach;
use crate::catalog::Table;
use crate::dialect::Dialect;
use crate::kind::Kind;
use crate::value::Cell;
use crate::{Error, Result};

/// All rows.
pub(super) fn all(table: &Table) -> String {
    let columns: Vec<_> = (0..table.columns.len()).map(|at| selected(table, at)).collect();
    format!("SELECT {} FROM {}", columns.join(", "), table.sql)
}

/// The rows within reach by a column, and those that have NULL there.
pub(super) fn within(table: &Table, at: usize, reach: &Reach) -> (String, Vec<Cell>) {
    let (sign, mark) = match reach {
        Reach::All => return (all(table), Vec::new()),
        Reach::From(mark) => (">=", mark),
        Reach::After(mark) => (">", mark),
    };
    let (name, column) = (table.quoted(at), &table.columns[at]);
    let bound = match (table.dialect, column.kind) {
        (Dialect::Sqlite, _) => "?".to_owned(),
        (Dialect::Postgres, _) => format!("$1::{}", column.declared),
        (Dialect::MySql, Kind::Instant(_) | Kind::Local(_)) => "CAST(? AS DATETIME(6))".to_owned(),
        (Dialect::MySql, Kind::Decimal { scale, .. }) => format!("CAST(? AS DECIMAL(65,{scale}))"),
        (Dialect::MySql, _) => "CAST(? AS SIGNED)".to_owned(),
    };
    let sql = format!("{} WHERE {name} {sign} {bound} OR {name} IS NULL", all(table));
    (sql, vec![mark.0.clone()])
}

/// The highest value of a column. Times in the future do not count: one such row would hide all changes until then. Without a zone a
/// time may be 14 hours ahead.
pub(super) fn highest(table: &Table, at: usize) -> Result<String> {
    let name = table.quoted(at);
    let is_past = match (table.dialect, table.columns[at].kind) {
        (Dialect::Sqlite, Kind::Text | Kind::Any) => {
            format!(
                "julianday({name}) IS NULL OR typeof({name}) <> 'text' OR julianday({name}) <= julianday('now', '+14 hours')"
            )
        }
        (Dialect::Postgres, Kind::Instant(_)) => format!("{name} <= now()"),
        (Dialect::Postgres, Kind::Local(_)) => format!("{name} <= localtimestamp + interval '14 hours'"),
        (Dialect::MySql, Kind::Instant(_)) => format!("{name} <= NOW(6)"),
        (Dialect::MySql, Kind::Local(_)) => format!("{name} <= NOW(6) + INTERVAL 14 HOUR"),
        (Dialect::Sqlite, Kind::Float) | (_, Kind::Whole | Kind::Decimal { .. }) => "1 = 1".to_owned(),
        _ => {
            let column = &table.columns[at];
            return Err(Error::Wrong(format!(
                "the column {} is of the type {}: --changed needs a timestamp or a counter that grows with each change",
                quoted(&column.name),
                quoted(&column.declared)
            )));
        }
    };
    let highest = match table.dialect {
        Dialect::Sqlite => format!("max({name})"),
        Dialect::Postgres => format!("max({name})::text"),
        Dialect::MySql => format!("CAST(max({name}) AS CHAR)"),
    };
    Ok(format!("SELECT {highest} FROM {} WHERE {is_past}", table.sql))
}

fn selected(table: &Table, at: usize) -> String {
    let name = table.quoted(at);
    match (table.dialect, table.columns[at].kind) {
        (Dialect::Sqlite, _) | (_, Kind::Bytes) => name,
        (Dialect::Postgres, Kind::Other) => format!("to_json({name})::text"),
        (Dialect::Postgres, _) => format!("{name}::text"),
        // Else a FLOAT has six digits, a BIT is bytes, and ZEROFILL puts zeros before.
        (Dialect::MySql, Kind::Single | Kind::Float) => format!("CAST({name} * 1e0 AS CHAR)"),
        (Dialect::MySql, Kind::Bool | Kind::Whole | Kind::Decimal { .. }) => format!("CAST({name} + 0 AS CHAR)"),
        (Dialect::MySql, _) => format!("CAST({name} AS CHAR)"),
    }
}
