//! UPDATE statements for existing rows: one per batch in PostgreSQL, and one per row in MySQL and SQLite.

use super::plan::Plan;
use super::statement::{RowBatch, Statement, is_collated, joined, placeholder, postgres_row_source};
use crate::Result;
use crate::dialect::Dialect;
use crate::session::Session;
use crate::value::Cell;

/// Which non-key columns an UPDATE sets for a [`RowBatch`], and in which rows.
#[derive(Clone, Copy)]
pub(super) enum UpdateMode {
    /// Sets the batch's columns, and resets the plan's other columns to their defaults, as an upsert does.
    Row,
    /// Sets only the batch's columns.
    Named,
    /// Like `Named`, but does not match a row whose last column already has the new value.
    IfDifferent,
}

/// Updates the rows that have exactly these keys. Returns the rows that did not match.
pub(super) async fn update(
    session: &mut Session,
    plan: &Plan,
    group: &RowBatch,
    assign: UpdateMode,
) -> Result<RowBatch> {
    let mut found = vec![false; group.rows().len()];
    let (sql, parameters) = statement(plan, group, assign);
    if session.dialect == Dialect::Postgres {
        let (given, cells): Statement =
            postgres_row_source(plan, &group.columns, &group.cells, |column| &column.declared);
        let given = format!("WITH weir_given AS (SELECT *, row_number() OVER () - 1 AS place FROM ({given}) numbered)");
        let sql = format!("{given} {sql} RETURNING weir_given.place::text");
        for index in session.query(&sql, &cells).await?.iter().flatten() {
            if let Some(found) = found.get_mut(index.as_int() as usize) {
                *found = true;
            }
        }
    } else {
        for (found, row) in found.iter_mut().zip(group.rows()) {
            let cells: Vec<Cell> = parameters.iter().map(|index| row[*index].clone()).collect();
            *found = session.execute(&sql, &cells).await? > 0;
        }
    }
    let missing = group.rows().zip(found).filter(|(_, found)| !found);
    Ok(group.with_cells(missing.flat_map(|(row, _)| row.to_vec()).collect()))
}

/// Returns the SQL, and for each parameter its index within a row of the batch.
fn statement(plan: &Plan, group: &RowBatch, assign: UpdateMode) -> (String, Vec<usize>) {
    let (table, dialect, mut parameters) = (&plan.table, plan.table.dialect, Vec::new());
    let mut given = |index: usize| {
        parameters.push(index);
        match dialect {
            Dialect::Postgres => format!("weir_given.c{index}"),
            _ => placeholder(plan, group.columns[index]),
        }
    };
    // MySQL allows no alias under LOCK TABLES.
    let (alias, qualifier, from) = match dialect {
        Dialect::Postgres => (" AS theirs", "theirs.", " FROM weir_given"),
        _ => ("", "", ""),
    };
    let stored = |at: usize| format!("{qualifier}{}", table.quoted_column(at));
    let compared = matches!(assign, UpdateMode::IfDifferent).then(|| group.columns.len() - 1);
    let named = group.columns.iter().copied().enumerate();
    let (key, values): (Vec<_>, Vec<_>) = named.partition(|(_, at)| plan.key.contains(at));

    let mut set = Vec::new();
    for (index, at) in values {
        if !table.columns[at].is_immutable {
            set.push((at, given(index)));
        }
    }
    if matches!(assign, UpdateMode::Row) {
        let absent = plan.updated_columns().filter(|at| !group.columns.contains(at));
        set.extend(absent.filter_map(|at| Some((at, table.columns[at].default.clone()?))));
    }
    if set.is_empty() {
        // The rows have only keys, and an UPDATE needs an assignment.
        let writable = table.columns.iter().position(|it| !it.is_immutable && !it.is_computed);
        set.extend(writable.map(|at| (at, stored(at))));
    }

    let mut conditions = Vec::new();
    for (index, at) in key {
        // The first condition uses the index. The second keeps `ana` from updating the row `Ana`.
        conditions.push(format!("{} = {}", stored(at), given(index)));
        if is_collated(plan, at) {
            let (stored, given) = (
                dialect.with_binary_collation(&stored(at)),
                dialect.with_binary_collation(&given(index)),
            );
            conditions.push(format!("{stored} = {given}"));
        }
    }
    if let Some(index) = compared {
        let (stored, given) = (stored(group.columns[index]), given(index));
        conditions.push(match dialect {
            Dialect::MySql => format!("NOT ({stored} <=> {given})"),
            _ => format!("{stored} IS DISTINCT FROM {given}"),
        });
    }
    let set = set
        .iter()
        .map(|(at, value)| format!("{} = {value}", table.quoted_column(*at)));
    let (abort, set, conditions) = (table.on_conflict(), joined(set, ", "), conditions.join(" AND "));
    (
        format!("UPDATE{abort} {}{alias} SET {set}{from} WHERE {conditions}", table.sql),
        parameters,
    )
}
