//! Writes a batch in an order that the table's constraints accept.
//!
//! A batch has each row's last value, but unique indexes are checked after every row. A row whose value another row still holds is
//! *blocked*, and is retried after the others. If blocked rows wait for each other, one is *parked*: the columns that are about to
//! change get a temporary value. Any kind of index works, because the database decides what conflicts.
//!
//! Invariants: no row is deleted to resolve a conflict, and every parked row gets its real values before the transaction commits.

use files::{Rows, quoted};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::mpsc;

use super::placeholder::{CANDIDATES_PER_VALUE, placeholder_candidate};
use super::plan::Plan;
use super::statement::{self, RowBatch, Statement, StatementBatcher, WriteStep};
use super::update::{UpdateMode, update};
use super::{Extent, WriteResult, unwrap_join};
use crate::dialect::Dialect;
use crate::error::Violation;
use crate::session::Session;
use crate::value::{Cell, decode_json_string, to_json};
use crate::{Error, Result, TableAddress, catalog};

/// Number of statements that are built ahead of the one being executed.
const QUEUE_DEPTH: usize = 2;
/// A rejected statement is split into this many smaller ones.
const RETRY_SPLIT_FACTOR: usize = 32;
/// Memory limit for blocked rows.
const MAX_BLOCKED_BYTES: usize = 1 << 30;
/// Up to this many blocked rows are retried without placeholders (temporary values) while any makes progress. With more
/// rows, placeholders are assigned early, because a long chain would take quadratic time.
const MAX_ROWS_BEFORE_PLACEHOLDERS: usize = 64;
/// After this many consecutive passes without progress, the duplicate is reported as an error.
const MAX_PASSES_WITHOUT_PROGRESS: usize = 4;
/// After the database rejects this many consecutive placeholders for a column, no more are tried for it.
const MAX_REJECTED_PLACEHOLDERS: usize = 10 * CANDIDATES_PER_VALUE;

const KEY_COLLISION_MESSAGE: &str = "the key column treats two different keys as equal, such as Ana and ana: use a binary collation, or delete one of the rows";
const NO_PLACEHOLDER_HINT: &str = "if rows swap values, the column must accept NULL or an unused value meanwhile, or the constraint must be DEFERRABLE";

struct Writer<'w> {
    session: &'w mut Session,
    plan: &'w Plan,
    /// Whether the savepoint for the next attempt exists.
    has_savepoint: bool,
    /// Whether to try UPDATE before INSERT. An upsert validates its row as a new one, which fails if the table requires
    /// columns that the row lacks.
    updates_first: bool,
    saw_duplicate: bool,
    /// The blocked rows, each as a single-row batch with the error that blocked it.
    blocked: Vec<(RowBatch, Error)>,
    blocked_bytes: usize,
    random: StdRng,
}

/// A column that can be given a temporary value to break a cycle.
struct PlaceholderColumn {
    at: usize,
    /// Whether a foreign key cascades updates. Referencing rows would then follow a temporary NULL and lose their link.
    cascades: bool,
    /// The candidate to try first: the one that was last accepted.
    first: usize,
    rejections: usize,
}

/// Writes the rows. Another thread builds the statements while they are executed.
pub(super) async fn write_rows(
    session: &mut Session,
    target: &TableAddress,
    plan: &Plan,
    mut rows: Rows,
    extent: Extent,
) -> Result<WriteResult> {
    assert!(session.in_transaction, "the rows would commit without their position");
    // In an empty table no row is updated, so every rejection is final.
    let has_rows = extent == Extent::Changes || plan.table.has_rows(session).await?;
    let (sender, mut steps) = mpsc::channel(QUEUE_DEPTH);
    let own_plan = plan.clone();
    let builder = tokio::task::spawn_blocking(move || {
        let ended = |_| files::Error::File("the database write failed".to_owned());
        StatementBatcher::emit_all(&own_plan, &mut rows, extent, &mut |it| {
            sender.blocking_send(it).map_err(ended)
        })
    });
    let mut writer = Writer {
        session,
        plan,
        has_savepoint: false,
        updates_first: false,
        saw_duplicate: false,
        blocked: Vec::new(),
        blocked_bytes: 0,
        random: StdRng::seed_from_u64(0),
    };
    while let Some(step) = steps.recv().await {
        match step {
            WriteStep::Upsert(statement, rows) if has_rows => writer.write(rows, statement).await?,
            WriteStep::Upsert(statement, _) | WriteStep::Delete(statement) => {
                assert!(
                    !writer.has_savepoint,
                    "a rollback to the savepoint would undo this statement"
                );
                writer.run(statement).await?;
            }
        }
    }
    let written = unwrap_join(builder.await)?;
    writer.retry_blocked_rows(target).await.map(|()| written)
}

impl Writer<'_> {
    /// Writes the rows that are not blocked.
    async fn write(&mut self, rows: RowBatch, statement: Statement) -> Result<()> {
        let (mut groups, mut statement) = (vec![rows], Some(statement));
        while let Some(rows) = groups.pop() {
            let Some(reason) = self.try_write_rows(&rows, statement.take()).await? else {
                continue;
            };
            if rows.rows().len() > 1 {
                let pieces = rows
                    .cells
                    .chunks(rows.rows().len().div_ceil(RETRY_SPLIT_FACTOR) * rows.columns.len());
                groups.extend(pieces.rev().map(|cells| rows.with_cells(cells.to_vec())));
                continue;
            }
            self.blocked_bytes += rows.cells.iter().map(Cell::size).sum::<usize>() + reason.to_string().len();
            if self.blocked_bytes > MAX_BLOCKED_BYTES {
                bail!(
                    "more than {MAX_BLOCKED_BYTES} bytes of rows wait for unique values of other rows: reload the table with --replace"
                );
            }
            self.blocked.push((rows, reason));
        }
        Ok(())
    }

    /// Retries the blocked rows until all are written.
    async fn retry_blocked_rows(&mut self, target: &TableAddress) -> Result<()> {
        if self.blocked.is_empty() {
            return Ok(());
        }
        let mut columns = self.placeholder_columns(target).await?;
        let (mut parks, mut idle_passes) = (false, 0);
        while !self.blocked.is_empty() {
            let waiting = std::mem::take(&mut self.blocked);
            let before = waiting.len();
            // Each pass reverses the order, so a chain in either direction resolves in one.
            for (row, _) in waiting.into_iter().rev() {
                let Some(reason) = self.try_write_rows(&row, None).await? else {
                    continue;
                };
                for column in columns.iter_mut().filter(|_| parks) {
                    self.assign_placeholder(&row, column).await?;
                }
                self.blocked.push((row, reason));
            }
            let written = before - self.blocked.len();
            idle_passes = if written == 0 { idle_passes + 1 } else { 0 };
            if idle_passes > MAX_PASSES_WITHOUT_PROGRESS {
                return Err(self.blocked_rows_error(columns.iter().any(|it| it.rejections >= CANDIDATES_PER_VALUE)));
            }
            parks = written == 0 || (!parks && self.blocked.len() > MAX_ROWS_BEFORE_PLACEHOLDERS.max(4 * written));
        }
        Ok(())
    }

    /// Writes all of these rows, or none and returns why they are blocked.
    async fn try_write_rows(&mut self, rows: &RowBatch, mut upsert: Option<Statement>) -> Result<Option<Error>> {
        if !std::mem::replace(&mut self.has_savepoint, true) {
            self.session.execute_batch("SAVEPOINT weir_rows").await?;
        }
        loop {
            let outcome = match (self.updates_first, upsert.take()) {
                (true, _) => self.update_or_insert(rows).await,
                (false, ready) => {
                    self.run(ready.unwrap_or_else(|| statement::upsert(self.plan, rows)))
                        .await
                }
            };
            let Err(error) = outcome else {
                return self.advance_savepoint().await.map(|()| None);
            };
            match error.violation() {
                Some(Violation::NotNull | Violation::Check) if !self.updates_first => {
                    self.rollback().await?;
                    self.updates_first = true;
                }
                Some(Violation::Unique) if !self.saw_duplicate && self.session.dialect == Dialect::Postgres => {
                    self.rollback().await?;
                    self.session.execute_batch("SET CONSTRAINTS ALL DEFERRED").await?;
                    self.advance_savepoint().await?;
                    self.saw_duplicate = true;
                }
                Some(Violation::Unique) => {
                    self.saw_duplicate = true;
                    return self.rollback().await.map(|()| Some(error));
                }
                // Retry later: the referenced row may itself be blocked, or be inserted after the updates.
                Some(Violation::ForeignKey) if self.saw_duplicate || self.updates_first => {
                    return self.rollback().await.map(|()| Some(error));
                }
                _ => return Err(error),
            }
        }
    }

    async fn update_or_insert(&mut self, rows: &RowBatch) -> Result<()> {
        let new = update(self.session, self.plan, rows, UpdateMode::Row).await?;
        match new.cells.is_empty() {
            true => Ok(()),
            false => self.run(statement::upsert(self.plan, &new)).await,
        }
    }

    /// Frees a row's current value in a column by assigning a temporary one, if the value is about to change and the
    /// database accepts a candidate.
    async fn assign_placeholder(&mut self, row: &RowBatch, column: &mut PlaceholderColumn) -> Result<()> {
        let (plan, at) = (self.plan, column.at);
        // If the row lacks the field, its final value is the column's default, which is unknown here. NULL is then the
        // only possible placeholder.
        let Some(wanted) = row.first_row_cell(at).or((!column.cascades).then_some(&Cell::Null)) else {
            return Ok(());
        };
        if column.rejections >= MAX_REJECTED_PLACEHOLDERS {
            return Ok(());
        }
        // Assigning the final value, then rolling back, shows whether the row exists with a different value.
        let is_changing = self.try_set_column(row, at, wanted.clone()).await? != Some(false);
        self.rollback().await?;
        for attempt in (column.first..CANDIDATES_PER_VALUE)
            .chain(0..column.first)
            .filter(|_| is_changing)
        {
            let temporary = placeholder_candidate(wanted, plan.table.columns[at].kind, attempt, &mut self.random);
            let is_usable = match temporary {
                Cell::Null => !column.cascades || *wanted == Cell::Null,
                _ => temporary != *wanted,
            };
            if is_usable && self.try_set_column(row, at, temporary).await? == Some(true) {
                (column.first, column.rejections) = (attempt, 0);
                return self.advance_savepoint().await;
            }
            column.rejections += 1;
            self.rollback().await?;
        }
        Ok(())
    }

    /// Sets one column of a row. Returns whether the row changed, or `None` if the database rejected the value.
    async fn try_set_column(&mut self, row: &RowBatch, at: usize, value: Cell) -> Result<Option<bool>> {
        let key = self.plan.key.iter().filter_map(|at| row.first_row_cell(*at).cloned());
        let assigned = RowBatch {
            columns: [&self.plan.key[..], &[at]].concat(),
            cells: key.chain([value]).collect(),
        };
        match update(self.session, self.plan, &assigned, UpdateMode::IfDifferent).await {
            Ok(unchanged) => Ok(Some(unchanged.cells.is_empty())),
            Err(Error::Wrong(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the written columns that are in unique indexes, or all written columns if an index uses an expression or
    /// generated column.
    async fn placeholder_columns(&mut self, target: &TableAddress) -> Result<Vec<PlaceholderColumn>> {
        let table = &self.plan.table;
        let unique = catalog::unique_columns(self.session, target).await?;
        let cascading = catalog::cascading_columns(self.session, target).await?;
        let is_opaque = unique
            .iter()
            .any(|name| table.find_column(name).is_none_or(|at| table.columns[at].is_computed));
        let columns = self
            .plan
            .updated_columns()
            .filter(|at| is_opaque || unique.contains(&table.columns[*at].name));
        let parking = |at: usize| PlaceholderColumn {
            at,
            cascades: cascading.contains(&table.columns[at].name),
            first: 0,
            rejections: 0,
        };
        Ok(columns.map(parking).collect())
    }

    /// The error for rows that stay blocked. A duplicate comes first, since rows that reference it fail only because of it.
    fn blocked_rows_error(&self, lacks_placeholder: bool) -> Error {
        let duplicate = self.blocked.iter().find(|(_, reason)| reason.is_duplicate());
        let (row, reason) = duplicate.unwrap_or(&self.blocked[0]);
        let key = self.plan.key.iter().filter_map(|at| {
            let json = to_json(row.first_row_cell(*at)?, self.plan.table.columns[*at].kind);
            Some(decode_json_string(&json).unwrap_or(json))
        });
        let key = quoted(statement::joined(key, "/"));
        match lacks_placeholder {
            true => Error::Wrong(format!("row {key}: {reason}\n  {NO_PLACEHOLDER_HINT}")),
            false => Error::Wrong(format!("row {key}: {reason}")),
        }
    }

    async fn run(&mut self, (sql, cells): Statement) -> Result<()> {
        self.session
            .execute(&sql, &cells)
            .await
            .map(drop)
            .map_err(|problem| match problem {
                Error::Wrong(message) if message.contains(statement::MYSQL_KEY_CONFLICT_ERROR) => Violation::Unique
                    .error(&format!(
                        "a row with another key has the same value in a unique index, or {KEY_COLLISION_MESSAGE}"
                    )),
                Error::Wrong(message) if statement::KEY_COLLISION_ERRORS.iter().any(|it| message.contains(it)) => {
                    Error::Wrong(KEY_COLLISION_MESSAGE.to_owned())
                }
                other => other,
            })
    }

    async fn advance_savepoint(&mut self) -> Result<()> {
        self.session
            .execute_batch("RELEASE SAVEPOINT weir_rows; SAVEPOINT weir_rows")
            .await
    }

    async fn rollback(&mut self) -> Result<()> {
        self.session.execute_batch("ROLLBACK TO SAVEPOINT weir_rows").await
    }
}
