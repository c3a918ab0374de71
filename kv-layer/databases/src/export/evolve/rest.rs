//! Reads the stored rows of a table, and moves values between its columns and `_rest`.

use std::collections::{BTreeMap, BTreeSet};

use files::Field;
use files::columns::REST;

use super::required_changes::{RequiredSchemaChanges, Widening, is_auto_typed_column};
use crate::Result;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::export::plan::Plan;
use crate::export::statement::{RowBatch, joined, placeholder};
use crate::export::update::{UpdateMode, update};
use crate::import::select_expr;
use crate::session::Session;
use crate::value::number::NormalizedDecimal;
use crate::value::{Cell, CellConversion, encode_json_string, to_json};

/// Rows that are rewritten at a time.
const PAGE_ROWS: usize = 500;

/// New cells for some columns of a stored row.
type RowEdit = BTreeMap<usize, Cell>;

/// Scans the values stored in `_rest`, and adds their requirements to `needs`.
pub(super) async fn scan_rest_values(
    session: &mut Session,
    plan: &Plan,
    needs: &mut RequiredSchemaChanges,
) -> Result<()> {
    let rest = plan.table.require_column(REST, "fields")?;
    let sql = format!(
        "{} WHERE {} IS NOT NULL",
        select_sql(plan, &all_columns(plan)),
        plan.table.quoted_column(rest)
    );
    let mut visit = |row: Vec<Cell>| {
        parse_rest_fields(&row[rest])
            .iter()
            .for_each(|field| needs.observe(plan, field));
        needs.promotes |= !plan_row_promotion(plan, &row, rest, &[]).is_empty();
        Ok(())
    };
    session.for_each_row(&sql, &[], &binary_mask(plan), &mut visit).await
}

/// Scans the numbers stored in the columns that are too narrow, because the new type must hold them too.
pub(super) async fn scan_narrow_columns(
    session: &mut Session,
    plan: &Plan,
    needs: &mut RequiredSchemaChanges,
) -> Result<()> {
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
        .for_each_row(&select_sql(plan, &columns), &[], &[], &mut visit)
        .await
}

/// Copies values that widening would reformat to `_rest`, unless it already has them.
pub(super) async fn back_up_to_rest(session: &mut Session, plan: &Plan, widenings: &[Widening]) -> Result<()> {
    let (table, rest) = (&plan.table, plan.table.require_column(REST, "fields")?);
    // PostgreSQL does not always print a float with the fewest digits: 1e23 is 9.999999999999999e+22.
    let is_misprinted = |at: usize| table.dialect == Dialect::Postgres && table.columns[at].kind == Kind::Float;
    let widenings: Vec<_> = widenings
        .iter()
        .filter(|it| it.reformats || is_misprinted(it.at))
        .collect();
    let edit = |row: &[Cell]| {
        let mut fields = parse_rest_fields(&row[rest]);
        let copies = widenings.iter().filter(|it| row[it.at] != Cell::Null).filter_map(|it| {
            let column = &table.columns[it.at];
            let json = to_json(&row[it.at], column.kind);
            let json = match (json.parse::<f64>(), NormalizedDecimal::parse(&json)) {
                (Ok(float), Some(digits)) if is_misprinted(it.at) && !digits.matches_float(float) => {
                    format!("{float:e}")
                }
                _ if it.reformats => json,
                _ => return None,
            };
            let is_there = fields
                .iter()
                .any(|it| it.name().is_some_and(|name| name == column.name));
            (!is_there).then(|| format!("{}:{json}", encode_json_string(&column.name)))
        });
        let copies = Cell::Text(format!("{{{}}}", joined(copies, ",")));
        let count = fields.len();
        fields.extend(self::parse_rest_fields(&copies));
        RowEdit::from_iter((fields.len() > count).then(|| (rest, Cell::Text(Field::object(&fields)))))
    };
    let columns: Vec<_> = widenings.iter().map(|it| it.at).collect();
    rewrite_rows(session, plan, &columns, &edit).await.map(drop)
}

/// Moves values from `_rest` to their columns. Returns the names of the columns that it has written.
pub(super) async fn promote_to_columns(
    session: &mut Session,
    plan: &Plan,
    widened: &[usize],
) -> Result<BTreeSet<String>> {
    let rest = plan.table.require_column(REST, "fields")?;
    rewrite_rows(session, plan, &[rest], &|row| {
        plan_row_promotion(plan, row, rest, widened)
    })
    .await
}

/// Moves a value from `_rest` to its column if it now fits exactly. A value that fits approximately stays in `_rest`,
/// and is also copied to the column if that is NULL or was just widened.
fn plan_row_promotion(plan: &Plan, row: &[Cell], rest: usize, widened: &[usize]) -> RowEdit {
    let (mut edit, mut kept) = (RowEdit::new(), Vec::new());
    for field in parse_rest_fields(&row[rest]) {
        let at = field
            .name()
            .and_then(|name| plan.column_index(&name))
            .filter(|at| is_auto_typed_column(plan, *at));
        match at.map(|at| (at, plan.convert_with_loss(field.value, at).0)) {
            Some((at, CellConversion::Exact(cell))) => _ = edit.insert(at, cell),
            Some((at, CellConversion::Near(cell)))
                if cell != Cell::Null && (row[at] == Cell::Null || widened.contains(&at)) =>
            {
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
async fn rewrite_rows(
    session: &mut Session,
    plan: &Plan,
    any_of: &[usize],
    edit: &dyn Fn(&[Cell]) -> RowEdit,
) -> Result<BTreeSet<String>> {
    let (table, mut last, mut written) = (&plan.table, Vec::new(), BTreeSet::new());
    // Qualify the key columns, or ORDER BY would sort by the output columns of the same names, which are cast to text.
    let key = joined(
        plan.key
            .iter()
            .map(|at| format!("{}.{}", table.sql, table.quoted_column(*at))),
        ", ",
    );
    let params = plan
        .key
        .iter()
        .zip(1..)
        .map(|(at, number)| match (table.dialect, &table.columns[*at]) {
            (Dialect::Postgres, column) if column.kind == Kind::Text => format!("${number}"),
            (Dialect::Postgres, column) => format!("${number}::{}", column.declared),
            _ => placeholder(plan, *at),
        });
    let params = joined(params, ", ");
    let filter = joined(
        any_of
            .iter()
            .map(|at| format!("{} IS NOT NULL", table.quoted_column(*at))),
        " OR ",
    );
    let lock = if table.dialect == Dialect::Sqlite {
        ""
    } else {
        " FOR UPDATE"
    };
    let (select, are_bytes) = (select_sql(plan, &all_columns(plan)), binary_mask(plan));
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
            let skipped = update(session, plan, &RowBatch { columns, cells }, UpdateMode::Named).await?;
            if !skipped.cells.is_empty() {
                bail!("a trigger or a policy has skipped an update that moves values between {REST} and the columns");
            }
        }
        has_more = count == PAGE_ROWS;
    }
    Ok(written)
}

fn select_sql(plan: &Plan, columns: &[usize]) -> String {
    let columns = columns.iter().map(|at| select_expr(&plan.table, *at));
    format!("SELECT {} FROM {}", joined(columns, ", "), plan.table.sql)
}

fn all_columns(plan: &Plan) -> Vec<usize> {
    (0..plan.table.columns.len()).collect()
}

fn binary_mask(plan: &Plan) -> Vec<bool> {
    plan.table.columns.iter().map(|it| it.kind == Kind::Bytes).collect()
}

fn parse_rest_fields(rest: &Cell) -> Vec<Field<'_>> {
    Field::all(rest.text().as_bytes()).unwrap_or_default()
}
