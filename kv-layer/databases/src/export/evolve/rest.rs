//! Reads the stored rows of a table, and moves values between its columns and `_rest`.

use std::collections::{BTreeMap, BTreeSet};

use files::Field;
use files::columns::REST;

use super::needs::{SchemaNeeds, Widening, is_managed};
use crate::Result;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::export::plan::Plan;
use crate::export::statement::{Group, joined};
use crate::export::update::{Assign, update};
use crate::import::select_expr;
use crate::session::Session;
use crate::value::number::Digits;
use crate::value::{Cell, Fit, json_text, to_json};

/// Rows that are rewritten at a time.
const PAGE_ROWS: usize = 500;

/// New cells for some columns of a stored row.
type Edit = BTreeMap<usize, Cell>;

/// Scans the values stored in `_rest`, and adds their requirements to `needs`.
pub(super) async fn scan(session: &mut Session, plan: &Plan, needs: &mut SchemaNeeds) -> Result<()> {
    let rest = plan.table.require_column(REST, "fields")?;
    let sql = format!(
        "{} WHERE {} IS NOT NULL",
        select(plan, &all_columns(plan)),
        plan.table.quoted(rest)
    );
    let mut visit = |row: Vec<Cell>| {
        fields(&row[rest]).iter().for_each(|field| needs.observe(plan, field));
        needs.promotes |= !promotion(plan, &row, rest, &[]).is_empty();
        Ok(())
    };
    session.for_each_row(&sql, &[], &binary_mask(plan), &mut visit).await
}

/// Scans the numbers stored in the columns that are too narrow, because the new type must hold them too.
pub(super) async fn scan_numbers(session: &mut Session, plan: &Plan, needs: &mut SchemaNeeds) -> Result<()> {
    let mut columns = needs.narrow_columns();
    columns.retain(|at| plan.table.columns[*at].kind.is_number());
    if columns.is_empty() {
        return Ok(());
    }
    let mut visit = |row: Vec<Cell>| {
        for (at, cell) in columns.iter().zip(&row) {
            needs.observe_number(*at, cell, plan.table.columns[*at].kind);
        }
        Ok(())
    };
    session
        .for_each_row(&select(plan, &columns), &[], &[], &mut visit)
        .await
}

/// Copies values that widening would reformat to `_rest`, unless it already has them.
pub(super) async fn stash(session: &mut Session, plan: &Plan, widenings: &[Widening]) -> Result<()> {
    let (table, rest) = (&plan.table, plan.table.require_column(REST, "fields")?);
    // PostgreSQL does not always print a float with the fewest digits: 1e23 is 9.999999999999999e+22.
    let is_misprinted = |at: usize| table.dialect == Dialect::Postgres && table.columns[at].kind == Kind::Float;
    let widenings: Vec<_> = widenings
        .iter()
        .filter(|it| it.reformats || is_misprinted(it.at))
        .collect();
    let edit = |row: &[Cell]| {
        let mut fields = fields(&row[rest]);
        let copies = widenings.iter().filter(|it| row[it.at] != Cell::Null).filter_map(|it| {
            let column = &table.columns[it.at];
            let json = to_json(&row[it.at], column.kind);
            let json = match (json.parse::<f64>(), Digits::parse(&json)) {
                (Ok(float), Some(digits)) if is_misprinted(it.at) && !digits.matches_float(float) => {
                    format!("{float:e}")
                }
                _ if it.reformats => json,
                _ => return None,
            };
            let is_there = fields
                .iter()
                .any(|it| it.name().is_some_and(|name| name == column.name));
            (!is_there).then(|| format!("{}:{json}", json_text(&column.name)))
        });
        let copies = Cell::Text(format!("{{{}}}", joined(copies, ",")));
        let count = fields.len();
        fields.extend(self::fields(&copies));
        Edit::from_iter((fields.len() > count).then(|| (rest, Cell::Text(Field::object(&fields)))))
    };
    let columns: Vec<_> = widenings.iter().map(|it| it.at).collect();
    rewrite(session, plan, &columns, &edit).await.map(drop)
}

/// Moves values from `_rest` to their columns. Returns the names of the columns that it has written.
pub(super) async fn promote(session: &mut Session, plan: &Plan, widened: &[usize]) -> Result<BTreeSet<String>> {
    let rest = plan.table.require_column(REST, "fields")?;
    rewrite(session, plan, &[rest], &|row| promotion(plan, row, rest, widened)).await
}

/// Moves a value from `_rest` to its column if it now fits exactly. A value that fits approximately stays in `_rest`,
/// and is also copied to the column if that is NULL or was just widened.
fn promotion(plan: &Plan, row: &[Cell], rest: usize, widened: &[usize]) -> Edit {
    let (mut edit, mut kept) = (Edit::new(), Vec::new());
    for field in fields(&row[rest]) {
        let at = field
            .name()
            .and_then(|name| plan.column_index(&name))
            .filter(|at| is_managed(plan, *at));
        match at.map(|at| (at, plan.fit_with_loss(field.value, at).0)) {
            Some((at, Fit::Exact(cell))) => _ = edit.insert(at, cell),
            Some((at, Fit::Near(cell))) if cell != Cell::Null && (row[at] == Cell::Null || widened.contains(&at)) => {
                edit.insert(at, cell);
                kept.push(field);
            }
            _ => kept.push(field),
        }
    }
    if !edit.is_empty() {
        edit.insert(
            rest,
            if kept.is_empty() {
                Cell::Null
            } else {
                Cell::Text(Field::object(&kept))
            },
        );
    }
    edit
}

/// Edits the rows in which any of the `any_of` columns is not NULL, paging by key. Returns the names of the columns
/// written.
async fn rewrite(
    session: &mut Session,
    plan: &Plan,
    any_of: &[usize],
    edit: &dyn Fn(&[Cell]) -> Edit,
) -> Result<BTreeSet<String>> {
    let (table, mut last, mut written) = (&plan.table, Vec::new(), BTreeSet::new());
    // Qualified, because ORDER BY would prefer the output column of the same name, which is a text.
    let key = joined(
        plan.key.iter().map(|at| format!("{}.{}", table.sql, table.quoted(*at))),
        ", ",
    );
    let params = table.dialect.placeholders(&vec!["?"; plan.key.len()].join(", "));
    let filter = joined(
        any_of.iter().map(|at| format!("{} IS NOT NULL", table.quoted(*at))),
        " OR ",
    );
    let lock = if table.dialect == Dialect::Sqlite {
        ""
    } else {
        " FOR UPDATE"
    };
    let (select, are_bytes) = (select(plan, &all_columns(plan)), binary_mask(plan));
    let mut has_more = !any_of.is_empty();
    while has_more {
        let after = if last.is_empty() {
            String::new()
        } else {
            format!(" AND ({key}) > ({params})")
        };
        let sql = format!("{select} WHERE ({filter}){after} ORDER BY {key} LIMIT {PAGE_ROWS}{lock}");
        let (from, mut count, mut groups) = (last.clone(), 0, BTreeMap::<Vec<usize>, Vec<Cell>>::new());
        let mut visit = |row: Vec<Cell>| {
            let part = |at: &usize| match table.columns[*at].kind {
                Kind::Integer => Cell::Int(row[*at].as_int()),
                _ => row[*at].clone(),
            };
            (last, count) = (plan.key.iter().map(part).collect(), count + 1);
            let edit = edit(&row);
            if !edit.is_empty() {
                let cells = groups
                    .entry(plan.key.iter().chain(edit.keys()).copied().collect())
                    .or_default();
                cells.extend(last.iter().cloned().chain(edit.into_values()));
            }
            Ok(())
        };
        session.for_each_row(&sql, &from, &are_bytes, &mut visit).await?;
        for (columns, cells) in groups {
            written.extend(columns.iter().map(|at| table.columns[*at].name.clone()));
            let skipped = update(session, plan, &Group { columns, cells }, Assign::Named).await?;
            if !skipped.cells.is_empty() {
                bail!("a trigger or a policy has skipped an update that moves values between {REST} and the columns");
            }
        }
        has_more = count == PAGE_ROWS;
    }
    Ok(written)
}

fn select(plan: &Plan, columns: &[usize]) -> String {
    let columns = columns.iter().map(|at| select_expr(&plan.table, *at));
    format!("SELECT {} FROM {}", joined(columns, ", "), plan.table.sql)
}

fn all_columns(plan: &Plan) -> Vec<usize> {
    (0..plan.table.columns.len()).collect()
}

fn binary_mask(plan: &Plan) -> Vec<bool> {
    plan.table.columns.iter().map(|it| it.kind == Kind::Bytes).collect()
}

fn fields(rest: &Cell) -> Vec<Field<'_>> {
    Field::all(rest.text().as_bytes()).unwrap_or_default()
}
