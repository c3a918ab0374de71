//! Checks that a table holds nothing but the rows that an export has just written.
//!
//! Only the user knows whether other content is outdated or belongs to another writer, so it is neither deleted nor kept
//! by default.

use files::quoted;

use super::plan::Plan;
use crate::Result;
use crate::session::Session;
use crate::value::Cell;

/// Fails if the table has other rows, or values in a column that the export has not written. Call it before the commit.
pub(super) async fn check_none(session: &mut Session, plan: &Plan, written_rows: u64) -> Result<()> {
    let table = &plan.table;
    // The database fills a column with a default by itself.
    let unwritten = (0..table.columns.len()).filter(|at| {
        let column = &table.columns[*at];
        !plan.written[*at] && !column.is_computed && !column.is_immutable && column.default.is_none()
    });
    let unwritten: Vec<_> = unwritten.collect();
    let counted = std::iter::once("*".to_owned()).chain(unwritten.iter().map(|at| table.quoted_column(*at)));
    let text = session.dialect.text_cast_type();
    let counts: Vec<_> = counted.map(|it| format!("CAST(COUNT({it}) AS {text})")).collect();
    let sql = format!("SELECT {} FROM {}", counts.join(", "), table.sql);
    let rows = session.query(&sql, &[]).await?;
    let mut counts = rows.iter().flatten().map(Cell::as_int).map(i64::cast_unsigned);

    let stored_rows = counts.next().unwrap_or(0);
    if stored_rows > written_rows {
        bail!(
            "{} of its {stored_rows} rows are not in Weir, such as rows that were deleted there\n  delete them with --replace, or \
             keep them with --merge",
            stored_rows - written_rows
        );
    }
    if stored_rows < written_rows {
        bail!(
            "it would have only {stored_rows} of {written_rows} rows, because of a trigger, a rule or another writer\n  remove that \
             cause, or accept it with --merge"
        );
    }
    match unwritten.iter().zip(counts).find(|(_, count)| *count > 0) {
        Some((at, _)) => bail!(
            "column {} has values, but no row in Weir has that field, as after it was erased there\n  delete the values with \
             --replace, or keep them with --merge",
            quoted(&table.columns[*at].name)
        ),
        None => Ok(()),
    }
}
