//! Builds multi-row upsert and delete statements. Does no I/O except reading the spooled rows.
//!
//! PostgreSQL receives the rows as one JSON array parameter, and parses each value as its column's type. MySQL and
//! SQLite get one parameter per value.

use std::collections::BTreeMap;

use files::Rows;

use super::plan::{Cells, Plan};
use super::{Extent, WriteResult};
use crate::catalog::Column;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::value::{Cell, encode_json_string, postgres_hex};

/// A batch is sent when it reaches any of these limits. SQLite allows at most 32,766 parameters.
const MAX_BYTES: usize = 1 << 20;
const MAX_ROWS: usize = 1000;
const MAX_CELLS: usize = 30_000;
/// MySQL's error if an upsert conflicts with a row that has a different key; see [`upsert`].
pub(super) const MYSQL_KEY_CONFLICT_ERROR: &str = "out of range in 'exp(";

/// The errors of PostgreSQL and SQLite if two keys are equal under the column's collation; see [`on_conflict_action`]. The
/// second is PostgreSQL's if both keys are in one statement.
pub(super) const KEY_COLLISION_ERRORS: [&str; 2] = ["weir: key collision", "cannot affect row a second time"];

/// A statement and its parameters.
pub(super) type Statement = (String, Vec<Cell>);

/// Rows that set the same columns, including the key.
#[derive(Debug, Clone)]
pub(super) struct RowBatch {
    pub(super) columns: Vec<usize>,
    /// In row-major order.
    pub(super) cells: Vec<Cell>,
}

/// A statement for the writer to execute.
pub(super) enum WriteStep {
    Delete(Statement),
    /// Includes the rows, so that they can be retried if the statement is rejected.
    Upsert(Statement, RowBatch),
}

/// Buffers rows, grouped by the columns that they set.
pub(super) struct StatementBatcher<'b> {
    plan: &'b Plan,
    send: &'b mut dyn FnMut(WriteStep) -> files::Result<()>,
    make_step: fn(&Plan, RowBatch) -> WriteStep,
    pending: BTreeMap<Vec<usize>, Vec<Cell>>,
    bytes: usize,
    rows: usize,
}

impl RowBatch {
    pub(super) fn rows(&self) -> std::slice::Chunks<'_, Cell> {
        self.cells.chunks(self.columns.len())
    }

    /// A batch with the same columns and different rows.
    pub(super) fn with_cells(&self, cells: Vec<Cell>) -> Self {
        let columns = self.columns.clone();
        RowBatch { columns, cells }
    }

    /// The first row's value for the table column with index `at`.
    pub(super) fn first_row_cell(&self, at: usize) -> Option<&Cell> {
        self.cells.get(self.columns.iter().position(|it| *it == at)?)
    }
}

impl<'b> StatementBatcher<'b> {
    /// Emits the statements for `rows`, whose keys must be distinct. Deletions come first, because they free values in
    /// unique indexes.
    pub(super) fn emit_all(
        plan: &'b Plan,
        rows: &mut Rows,
        extent: Extent,
        send: &'b mut dyn FnMut(WriteStep) -> files::Result<()>,
    ) -> files::Result<WriteResult> {
        let mut batches = StatementBatcher {
            plan,
            send,
            make_step: |plan, keys| WriteStep::Delete(delete_statement(plan, &keys.columns, keys.cells)),
            pending: BTreeMap::new(),
            bytes: 0,
            rows: 0,
        };
        if extent == Extent::Changes {
            // A key that does not fit the key columns cannot exist in the table.
            rows.each(
                |row| match (!plan.is_upsertable(row)).then(|| plan.key_cells(row.key)) {
                    Some(Ok(key)) => batches.push(plan.key.clone(), key),
                    _ => Ok(()),
                },
            )?;
            batches.flush()?;
        }
        batches.make_step = |plan, rows| WriteStep::Upsert(upsert(plan, &rows), rows);
        let mut written = WriteResult::default();
        rows.each(|row| match plan.row_to_cells(row, &mut written.notes)? {
            Some(cells) => batches.push_row(cells).map(|()| written.rows += 1),
            None => Ok(()),
        })?;
        written.gone = rows.count() - written.rows;
        batches.flush().map(|()| written)
    }

    /// If a row has no value for a column, the column is omitted if it has a default, and set to NULL otherwise.
    fn push_row(&mut self, cells: Cells) -> files::Result<()> {
        let plan = self.plan;
        let is_named = |at: usize, cell: &Option<Cell>| {
            plan.written[at] && (cell.is_some() || plan.table.columns[at].default.is_none())
        };
        let named = cells.into_iter().enumerate().filter(|(at, cell)| is_named(*at, cell));
        let (columns, cells) = named.map(|(at, cell)| (at, cell.unwrap_or(Cell::Null))).unzip();
        self.push(columns, cells)
    }

    fn push(&mut self, columns: Vec<usize>, cells: Vec<Cell>) -> files::Result<()> {
        self.bytes += cells.iter().map(Cell::size).sum::<usize>();
        self.rows += 1;
        self.pending.entry(columns).or_default().extend(cells);
        let max_rows = MAX_ROWS.min(MAX_CELLS / self.plan.written.len());
        match self.bytes >= MAX_BYTES || self.rows >= max_rows {
            true => self.flush(),
            false => Ok(()),
        }
    }

    fn flush(&mut self) -> files::Result<()> {
        (self.bytes, self.rows) = (0, 0);
        let mut waiting = std::mem::take(&mut self.pending).into_iter();
        waiting.try_for_each(|(columns, cells)| (self.send)((self.make_step)(self.plan, RowBatch { columns, cells })))
    }
}

fn delete_statement(plan: &Plan, key: &[usize], cells: Vec<Cell>) -> Statement {
    let (rows, mut cells) = row_source(plan, key, &cells, key_lookup_type);
    let rows = match plan.table.dialect {
        Dialect::MySql => rows.trim_start_matches("VALUES "),
        _ => &rows,
    };
    let (table, names) = (&plan.table, column_list(plan, key));
    let mut sql = format!("DELETE FROM {} WHERE ({names}) IN ({rows})", table.sql);
    // The first condition uses the index. The second prevents a deletion of `ana` from matching the row `Ana`.
    if key.iter().any(|at| is_collated(plan, *at)) {
        let exact = key.iter().map(|at| match is_collated(plan, *at) {
            true => table.dialect.with_binary_collation(&table.quoted_column(*at)),
            false => table.quoted_column(*at),
        });
        sql += &format!(" AND ({}) IN ({rows})", joined(exact, ", "));
        if table.dialect != Dialect::Postgres {
            cells.extend_from_within(..);
        }
    }
    (sql, cells)
}

/// Whether the column's collation may treat different strings as equal.
pub(super) fn is_collated(plan: &Plan, at: usize) -> bool {
    let column = &plan.table.columns[at];
    match plan.table.dialect {
        Dialect::MySql => column.kind == Kind::Text && (column.base.contains("char(") || column.base.ends_with("text")),
        _ => matches!(column.kind, Kind::Text | Kind::Any),
    }
}

/// The `ON CONFLICT` action for PostgreSQL and SQLite. It raises an error if the keys are equal only under the
/// collation.
fn on_conflict_action(plan: &Plan, set: &str) -> String {
    let (table, marker) = (&plan.table, KEY_COLLISION_ERRORS[0]);
    let collated = plan.key.iter().filter(|at| is_collated(plan, **at));
    let names: Vec<_> = collated.map(|at| table.quoted_column(*at)).collect();
    let Some(first) = names.first() else {
        return match set {
            "" => "DO NOTHING".to_owned(),
            set => format!("DO UPDATE SET {set}"),
        };
    };
    let exact = |row: &str, name: &str| table.dialect.with_binary_collation(&format!("{row}.{name}"));
    let same = names
        .iter()
        .map(|it| format!("{} = {}", exact("theirs", it), exact("excluded", it)));
    let same = joined(same, " AND ");
    // In both databases, an expression can raise an error only through a failing conversion.
    let failure = match table.dialect {
        Dialect::Postgres => format!("('{marker} ' || excluded.{first}::text)::boolean"),
        _ => format!("json_extract('{{}}', '{marker} ' || excluded.{first})"),
    };
    match set {
        "" => format!("DO UPDATE SET {first} = excluded.{first} WHERE CASE WHEN {same} THEN 1 = 0 ELSE {failure} END"),
        set => format!("DO UPDATE SET {set} WHERE CASE WHEN {same} THEN 1 = 1 ELSE {failure} END"),
    }
}

pub(super) fn upsert(plan: &Plan, group: &RowBatch) -> Statement {
    let (table, columns) = (&plan.table, &group.columns);
    let (rows, cells) = row_source(plan, columns, &group.cells, |column| &column.declared);
    let set = plan.updated_columns().map(|at| table.quoted_column(at));
    let otherwise = if table.dialect == Dialect::MySql {
        // MySQL updates a row that conflicts on any unique index, not just the key. If the keys differ, force an error
        // with a numeric overflow.
        let key: Vec<_> = plan.key.iter().map(|at| table.quoted_column(*at)).collect();
        let same = key
            .iter()
            .zip(&plan.key)
            .map(|(name, at)| match is_collated(plan, *at) {
                true => format!("CAST({name} AS BINARY) = CAST(VALUES({name}) AS BINARY)"),
                false => format!("{name} = VALUES({name})"),
            });
        let same = joined(same, " AND ");
        let guard = format!("{0} = IF(EXP(1000 * (NOT ({same}))), {0}, {0})", key[0]);
        let set = set.map(|name| format!("{name} = VALUES({name})"));
        format!(
            "ON DUPLICATE KEY UPDATE {}",
            joined([guard].into_iter().chain(set), ", ")
        )
    } else {
        let (key, set) = (
            column_list(plan, &plan.key),
            set.map(|name| format!("{name} = excluded.{name}")),
        );
        format!("ON CONFLICT ({key}) {}", on_conflict_action(plan, &joined(set, ", ")))
    };
    // Alias the target table, in case it is named `excluded`.
    let (alias, overriding) = match table.dialect {
        Dialect::Sqlite => (" AS theirs", ""),
        Dialect::Postgres => (" AS theirs", " OVERRIDING SYSTEM VALUE"),
        Dialect::MySql => ("", ""),
    };
    let columns = column_list(plan, columns);
    let abort = table.on_conflict();
    let sql = format!(
        "INSERT{abort} INTO {}{alias} ({columns}){overriding} {rows} {otherwise}",
        table.sql
    );
    (sql, cells)
}

/// Returns the SQL that produces these rows, and its parameters. PostgreSQL parses each column as `type_of` specifies.
fn row_source(plan: &Plan, columns: &[usize], cells: &[Cell], type_of: fn(&Column) -> &str) -> Statement {
    if plan.table.dialect == Dialect::Postgres {
        return postgres_row_source(plan, columns, cells, type_of);
    }
    let params = columns.iter().map(|at| placeholder(plan, *at));
    let row = format!("({})", joined(params, ","));
    (
        format!("VALUES {}", vec![row; cells.len() / columns.len()].join(",")),
        cells.to_vec(),
    )
}

/// The MySQL or SQLite parameter placeholder for a column.
pub(super) fn placeholder(plan: &Plan, at: usize) -> String {
    match plan.table.columns[at].kind {
        // Without the cast, MySQL would compare the decimal and the string parameter as floats.
        Kind::Decimal { scale, .. } if plan.key.contains(&at) => format!("CAST(? AS DECIMAL(65,{scale}))"),
        _ => "?".to_owned(),
    }
}

/// A PostgreSQL query for these rows, with the columns `c0`, `c1` and so on.
pub(super) fn postgres_row_source(
    plan: &Plan,
    columns: &[usize],
    cells: &[Cell],
    type_of: fn(&Column) -> &str,
) -> Statement {
    let columns: Vec<_> = columns.iter().map(|at| &plan.table.columns[*at]).collect();
    let (mut selected, mut declared) = (Vec::new(), Vec::new());
    for (at, column) in columns.iter().enumerate() {
        // Send JSON as a string, or the whole array would have to be valid JSONB.
        let (cast, sent) = match column.kind {
            Kind::Json => (format!("::{}", column.declared), "text"),
            _ => (String::new(), type_of(column)),
        };
        selected.push(format!("c{at}{cast}"));
        declared.push(format!("c{at} {sent}"));
    }
    let records = cells.chunks(columns.len()).map(|row| {
        let fields = row.iter().zip(&columns).enumerate();
        let fields = fields.map(|(at, (cell, column))| format!("\"c{at}\":{}", json_literal(cell, column.kind)));
        format!("{{{}}}", joined(fields, ","))
    });
    let (selected, declared) = (selected.join(", "), declared.join(", "));
    let sql = format!("SELECT {selected} FROM json_to_recordset($1::json) AS given({declared})");
    (sql, vec![Cell::Text(format!("[{}]", joined(records, ",")))])
}

/// The type for a key lookup. It is widened, so that an oversized key matches no row instead of causing an error.
fn key_lookup_type(column: &Column) -> &str {
    match column.declared.split('(').next() {
        _ if column.kind == Kind::Integer => "bigint",
        Some("character varying") if column.kind == Kind::Text => "varchar",
        Some("character") if column.kind == Kind::Text => "bpchar",
        _ => &column.declared,
    }
}

fn json_literal(cell: &Cell, kind: Kind) -> String {
    match cell {
        Cell::Null => "null".to_owned(),
        Cell::Int(number) => number.to_string(),
        Cell::Float(float) => format!("{float:e}"),
        Cell::Text(json) if kind == Kind::Other => json.clone(),
        Cell::Text(text) => encode_json_string(text),
        Cell::Bytes(bytes) => encode_json_string(&postgres_hex(bytes)),
    }
}

fn column_list(plan: &Plan, columns: &[usize]) -> String {
    joined(columns.iter().map(|at| plan.table.quoted_column(*at)), ", ")
}

pub(super) fn joined(pieces: impl Iterator<Item = String>, between: &str) -> String {
    pieces.collect::<Vec<_>>().join(between)
}
