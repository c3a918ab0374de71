//! Writes rows to an external table in one transaction.

pub(crate) mod create_table;
mod evolve;
mod infer;
mod leftovers;
mod placeholder;
mod plan;
mod position;
mod statement;
mod truncate;
mod update;
mod writer;

use std::collections::BTreeSet;

use files::{Layout, Rows};

use crate::catalog::{self, Table};
use crate::dialect::Dialect;
use crate::session::{Access, Session};
use crate::{Error, Result, TableAddress};
use evolve::Evolution;
use plan::Plan;
pub use position::Position;
use position::PositionStore;

/// A writer for an external table. It must not be reused after an error.
pub struct Sink {
    session: Session,
    target: TableAddress,
    /// Whether foreign keys with ON DELETE actions have been looked up.
    checked_dependents: bool,
    evolution: Evolution,
}

/// How the written rows relate to the table's existing rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// Like `Rows`, but fail if the table would keep other rows, or values of fields that no row has.
    Exact,
    /// Upsert: replace existing rows that have the same key.
    Rows,
    /// Replace the table's entire contents.
    Whole,
    /// Apply the changes since the table's position, including deletions.
    Changes,
}

/// How rows are written.
#[derive(Debug, Clone)]
pub struct WriteOptions {
    /// The layout of the source table.
    pub layout: Layout,
    /// The key columns. If empty, the primary key is used; in a new table, `_key` or a strict table's key.
    pub keys: Vec<String>,
    /// Whether to upsert, replace everything, or apply changes.
    pub extent: Extent,
    /// Whether a table without `_rest` may omit fields and round values.
    pub allows_loss: bool,
    /// The target table's position before the rows were read.
    pub before: Option<Position>,
    /// The position to store with the rows, if any.
    pub after: Option<Position>,
}

/// The outcome of a write.
#[derive(Debug, Default)]
pub struct WriteResult {
    /// Number of rows written.
    pub rows: u64,
    /// Number of keys without a row, because it was deleted or its value is not a JSON object.
    pub gone: u64,
    /// The table's new position.
    pub position: Option<Position>,
    /// Warnings for the user.
    pub notes: BTreeSet<String>,
}

impl Sink {
    /// Connects to the database.
    pub async fn open(target: &TableAddress) -> Result<Self> {
        if target.name.eq_ignore_ascii_case(position::TABLE) {
            bail!("this table name is reserved for the offsets of followers: choose another with --table");
        }
        let mut session = Session::open(&target.address, Access::Write).await?;
        let target = catalog::resolve_schema(&mut session, target).await?;
        Ok(Sink {
            session,
            target,
            checked_dependents: false,
            evolution: Evolution::default(),
        })
    }

    /// Returns the position that a continuous export has stored for the table.
    pub async fn position(&mut self) -> Result<Option<Position>> {
        PositionStore::of(&self.target).read(&mut self.session).await
    }

    /// Whether the table has rows. Returns `None` if it does not exist.
    pub async fn has_rows(&mut self) -> Result<Option<bool>> {
        let Some(table) = Table::describe(&mut self.session, &self.target).await? else {
            return Ok(None);
        };
        table.has_rows(&mut self.session).await.map(Some)
    }

    /// Atomically writes the rows and their position. Creates the table if it is missing. If an export created it, adds
    /// and widens columns as needed.
    pub async fn write(&mut self, mut rows: Rows, mut options: WriteOptions) -> Result<WriteResult> {
        let (session, target) = (&mut self.session, &self.target);
        let positions = PositionStore::of(target);
        session.reconnect_if_idle(&target.address, Access::Write).await?;
        if rows.has_details() && !options.allows_loss {
            evolve::add_details_column(session, target).await?;
        }
        let (mut needs, mut notes) = (None, BTreeSet::new());
        let (plan, creation) = match Table::describe(session, target).await? {
            Some(table) => {
                let (plan, declared) = (Plan::new(table, &options)?, options.layout.columns().clone());
                let checked = run_blocking(move || {
                    let plan = plan.validate_rows(&mut rows)?;
                    Ok((
                        evolve::RequiredSchemaChanges::of(&plan, &declared, &mut rows)?,
                        plan,
                        rows,
                    ))
                });
                let plan;
                (needs, plan, rows) = checked.await?;
                (Some(plan), None)
            }
            None if options.extent == Extent::Changes => {
                return Err(Error::Unreachable("the table was dropped".to_owned()));
            }
            None => {
                let (target, options) = (target.clone(), options.clone());
                let surveyed =
                    run_blocking(move || Ok((create_table::build_sql(&mut rows, &target, &options)?, rows))).await?;
                let creation;
                ((creation, notes), rows) = surveyed;
                (None, Some(creation))
            }
        };
        session.reconnect_if_idle(&target.address, Access::Write).await?;
        if options.after.is_some() && options.before.is_none() {
            positions.ensure_table(session).await?;
        }
        // CREATE TABLE commits implicitly in MySQL, so the stale position of a dropped table must be deleted first.
        if let (Dialect::MySql, Some(creation)) = (session.dialect, &creation) {
            positions.delete(session, options.before.take()).await?;
            session.execute_batch(creation).await?;
        }
        // Row-level security makes an upsert fail, but a deletion or a count would skip hidden rows.
        if options.extent != Extent::Rows || options.after.is_some() {
            session.reject_row_security_filtering();
        }
        let mut change = match (&plan, needs) {
            (Some(plan), Some(needs)) => self.evolution.prepare(session, target, plan, needs, &options).await?,
            _ => None,
        };
        if let (Dialect::MySql, Some(change)) = (session.dialect, &mut change) {
            self.evolution.alter(session, change, &mut notes).await?;
        }
        session.begin().await?;
        // Locks the position row. Concurrent writers wait for it, and then fail with `Overtaken`.
        let mut position = positions.lock_position_row(session, &options).await?;
        if let Some(creation) = creation.filter(|_| session.dialect != Dialect::MySql) {
            session.execute_batch(&creation).await?;
        }
        let plan = match (plan, change) {
            (_, Some(mut change)) => {
                if session.dialect != Dialect::MySql {
                    self.evolution.alter(session, &mut change, &mut notes).await?;
                }
                change.finish(session).await?
            }
            (Some(plan), None) => plan,
            (None, None) => {
                let table = Table::describe(session, target).await?;
                Plan::new(table.ok_or(Error::Overtaken)?, &options)?.with_all_columns()
            }
        };
        catalog::check_writable(session, target, &plan.key_names()).await?;
        if options.extent == Extent::Whole {
            notes.extend(truncate::delete_all(session, target, &plan.table).await?);
        } else if options.after.is_some() && !std::mem::replace(&mut self.checked_dependents, true) {
            let dependents = catalog::dependent_tables(session, target).await?;
            notes.extend(dependents.iter().map(|name| {
                let name = files::quoted(name);
                format!("each deletion will also delete or change rows of {name} through a foreign key")
            }));
        }
        let mut written = writer::write_rows(session, target, &plan, rows, options.extent).await?;
        // Another export may have widened a column since the rows were converted. This transaction's locks prevent any
        // further ALTER TABLE.
        if plan.table.is_created_by_export() && written.rows > 0 {
            evolve::check_unchanged(session, target, &plan.table).await?;
        }
        if options.extent == Extent::Exact {
            leftovers::check_none(session, &plan, written.rows).await?;
        }
        written.notes.append(&mut notes);
        if let Some(position) = &mut position {
            position.written_columns = plan.written_names();
            positions.write(session, position).await?;
        }
        session.commit().await?;
        Ok(WriteResult { position, ..written })
    }
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    unwrap_join(tokio::task::spawn_blocking(work).await)
}

fn unwrap_join<T>(result: Result<T, tokio::task::JoinError>) -> T {
    result.unwrap_or_else(|problem| std::panic::resume_unwind(problem.into_panic()))
}
