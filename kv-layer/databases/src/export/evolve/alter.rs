//! The statements that add and widen columns.

use files::quoted;

use super::required_changes::Widening;
use crate::catalog::{self, Table};
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::export::statement::joined;
use crate::session::Session;
use crate::value::Cell;
use crate::{Result, TableAddress};

const SQLITE_TABLE_FILTER: &str = "WHERE type = 'table' AND name = ? COLLATE NOCASE";

/// The statements that add columns with these names and types.
pub(super) fn add_columns_sql(table: &Table, columns: &[(&str, String)]) -> String {
    let alter = format!("ALTER TABLE {} ", table.sql);
    let between = match table.dialect {
        Dialect::Sqlite => &format!("; {alter}"),
        _ => ", ",
    };
    let add = |(name, declared): &(&str, String)| format!("ADD COLUMN {} {declared}", table.dialect.quote(name));
    format!("{alter}{}", joined(columns.iter().map(add), between))
}

/// Changes the types of columns. Their positions, indexes and constraints stay.
pub(super) async fn widen(
    session: &mut Session,
    target: &TableAddress,
    table: &Table,
    widenings: &[Widening],
) -> Result<()> {
    let mut clauses = Vec::new();
    for Widening { at, kind, declared, .. } in widenings {
        let (column, name) = (&table.columns[*at], table.quoted_column(*at));
        clauses.push(match table.dialect {
            Dialect::Sqlite => return widen_sqlite(session, target, table, widenings).await,
            Dialect::Postgres if *kind == Kind::Json => format!("ALTER {name} TYPE {declared} USING to_jsonb({name})"),
            // A direct cast from a float keeps only 15 digits.
            Dialect::Postgres => format!("ALTER {name} TYPE {declared} USING {name}::text::{declared}"),
            Dialect::MySql if column.default.is_some() => {
                bail!("MySQL would drop the default of {}", quoted(&column.name))
            }
            Dialect::MySql => format!(
                "MODIFY {name} {declared}{}",
                if column.is_required { " NOT NULL" } else { "" }
            ),
        });
    }
    session
        .execute_batch(&format!("ALTER TABLE {} {}", table.sql, clauses.join(", ")))
        .await
}

/// SQLite cannot alter a type, and rebuilding the table would fire the foreign keys that reference it. But a type only sets the
/// affinity for later writes, so this edits the definition, by the procedure in SQLite's documentation of ALTER TABLE.
async fn widen_sqlite(
    session: &mut Session,
    target: &TableAddress,
    table: &Table,
    widenings: &[Widening],
) -> Result<()> {
    let name = catalog::name_param(target);
    let read = format!("SELECT sql FROM sqlite_schema {SQLITE_TABLE_FILTER}");
    let rows = session.query(&read, std::slice::from_ref(&name)).await?;
    let mut definition: String = rows.iter().flatten().map(Cell::text).collect();
    for Widening { at, declared, .. } in widenings {
        let (column, name) = (&table.columns[*at], table.quoted_column(*at));
        let before = if *at == 0 { "(" } else { ", " };
        let old = format!("{before}{name} {}", column.declared);
        let is_whole = |(start, _): &(usize, &str)| definition[start + old.len()..].starts_with([',', ')']);
        let starts: Vec<_> = definition.match_indices(&old).filter(is_whole).map(|it| it.0).collect();
        let [start] = starts[..] else {
            bail!(
                "the definition of {} is not the one that an export has written",
                quoted(&column.name)
            );
        };
        definition.replace_range(start..start + old.len(), &format!("{before}{name} {declared}"));
    }
    let version = session.query("PRAGMA schema_version", &[]).await?;
    let version = 1 + version.iter().flatten().map(Cell::as_int).sum::<i64>();
    session.execute_batch("PRAGMA writable_schema = ON").await?;
    let write = format!("UPDATE sqlite_schema SET sql = ? {SQLITE_TABLE_FILTER}");
    session.execute(&write, &[Cell::Text(definition), name]).await?;
    session
        .execute_batch(&format!(
            "PRAGMA schema_version = {version}; PRAGMA writable_schema = RESET"
        ))
        .await?;
    // An index on an expression may depend on the affinity.
    session.execute_batch(&format!("REINDEX main.{}", table.sql)).await
}
