//! Adds and widens the columns of a table that an export has created, so that later rows fit.
//!
//! Values migrate through `_rest`, which overrides a column. First, values whose text a cast would change are copied
//! there. Then the column is altered, and values in `_rest` that now fit a column are moved to it. The last step also
//! repairs existing rows.
//!
//! Invariant: after every step, an import reads the same rows. MySQL commits at each ALTER TABLE, so an export can be
//! interrupted between steps.

mod alter;
mod required_changes;
mod rest;

use std::collections::BTreeSet;

use files::columns::{DETAILS, EXPIRES, VALUE};
use files::quoted;

use super::plan::Plan;
use super::{Extent, WriteOptions};
use crate::catalog::Table;
use crate::column_type::Kind;
use crate::dialect::Dialect;
use crate::session::Session;
use crate::{Error, Result, TableAddress};
pub(super) use required_changes::RequiredSchemaChanges;

/// How long ALTER TABLE waits for other transactions. New readers queue behind it meanwhile.
const LOCK_TIMEOUT_SECS: u32 = 10;

/// Schema evolution state that persists across a sink's writes.
#[derive(Default)]
pub(super) struct Evolution {
    has_read_rest: bool,
    /// The database has refused new columns. Their fields stay in `_rest`.
    cannot_add: bool,
}

/// A schema change that precedes a write.
pub(super) struct SchemaChange {
    target: TableAddress,
    options: WriteOptions,
    /// The plan for the table's current columns.
    plan: Plan,
    needs: RequiredSchemaChanges,
}

impl Evolution {
    /// Combines the column changes that the batch needs with those that the stored rows need. Returns `None` if there
    /// are none.
    pub(super) async fn prepare(
        &mut self,
        session: &mut Session,
        target: &TableAddress,
        plan: &Plan,
        mut needs: RequiredSchemaChanges,
        options: &WriteOptions,
    ) -> Result<Option<SchemaChange>> {
        let is_first = !std::mem::replace(&mut self.has_read_rest, true);
        let alters =
            |needs: &RequiredSchemaChanges| needs.widens_columns() || (needs.adds_columns() && !self.cannot_add);
        if (is_first && options.extent != Extent::Whole) || alters(&needs) {
            rest::scan_rest_values(session, plan, &mut needs).await?;
        }
        Ok((alters(&needs) || needs.promotes).then(|| SchemaChange {
            target: target.clone(),
            options: options.clone(),
            plan: plan.clone(),
            needs,
        }))
    }

    /// Alters the table: on MySQL before the write's transaction, otherwise within it.
    pub(super) async fn alter(
        &mut self,
        session: &mut Session,
        change: &mut SchemaChange,
        notes: &mut BTreeSet<String>,
    ) -> Result<()> {
        if change.needs.widens_columns() {
            change.widen_columns(session, notes).await.map_err(|error| match error {
                Error::Wrong(problem) => Error::Wrong(format!(
                    "cannot widen {}: {problem}\n  remove the obstacle, change the column type yourself, or change the row",
                    change.needs.describe_narrow_columns(&change.plan)
                )),
                other => other,
            })?;
        }
        if !change.needs.adds_columns() || self.cannot_add {
            return Ok(());
        }
        // If the database rejects the new columns, their fields stay in `_rest`, so the write continues.
        let has_savepoint = session.dialect != Dialect::MySql;
        if has_savepoint {
            session.execute_batch("SAVEPOINT weir_columns").await?;
        }
        match change.add_columns(session, notes).await {
            Err(Error::Wrong(problem)) => {
                if has_savepoint {
                    session.execute_batch("ROLLBACK TO SAVEPOINT weir_columns").await?;
                }
                notes.insert(format!("cannot add columns for new fields: {problem}"));
                self.cannot_add = true;
                Ok(())
            }
            other => other,
        }
    }
}

impl SchemaChange {
    /// Moves stored values to their columns, within the write's transaction. Returns the plan for the altered table.
    pub(super) async fn finish(self, session: &mut Session) -> Result<Plan> {
        let promoted = rest::promote_to_columns(session, &self.plan, &[]).await?;
        Ok(self.plan.with_written_columns(&promoted))
    }

    async fn widen_columns(&mut self, session: &mut Session, notes: &mut BTreeSet<String>) -> Result<()> {
        let table = self.plan.table.sql.clone();
        let lock = match session.dialect {
            Dialect::Postgres => format!("LOCK TABLE {table}"),
            // With autocommit, each rewritten row would wait for the disk. BEGIN would release the lock.
            Dialect::MySql => format!("SET autocommit = 0; LOCK TABLES {table} WRITE"),
            Dialect::Sqlite => "SELECT 1".to_owned(),
        };
        session
            .execute_batch(&with_lock_timeout(session.dialect, &lock))
            .await?;
        check_unchanged(session, &self.target, &self.plan.table).await?;

        rest::scan_narrow_columns(session, &self.plan, &mut self.needs).await?;
        let widenings = self.needs.widenings(&self.plan);
        rest::back_up_to_rest(session, &self.plan, &widenings).await?;
        alter::widen(session, &self.target, &self.plan.table, &widenings).await?;
        let before = self.replan(session).await?;
        let widened: Vec<_> = widenings.iter().map(|it| it.at).collect();
        let promoted = rest::promote_to_columns(session, &self.plan, &widened).await?;
        self.plan = self.plan.clone().with_written_columns(&promoted);
        if session.dialect == Dialect::MySql {
            session
                .execute_batch("COMMIT; UNLOCK TABLES; SET autocommit = 1")
                .await?;
        }
        for (old, new) in before
            .columns
            .iter()
            .zip(&self.plan.table.columns)
            .filter(|(old, new)| old != new)
        {
            let (name, old, new) = (quoted(&old.name), &old.declared, &new.declared);
            notes.insert(format!("widened column {name} from {old} to {new}"));
        }
        Ok(())
    }

    async fn add_columns(&mut self, session: &mut Session, notes: &mut BTreeSet<String>) -> Result<()> {
        let columns: Vec<_> = self.needs.additions().collect();
        let statements = with_lock_timeout(session.dialect, &alter::add_columns_sql(&self.plan.table, &columns));
        let added = session.execute_batch(&statements).await;
        // A concurrent export may just have added one of these columns.
        if session.dialect == Dialect::MySql && matches!(added, Err(Error::Wrong(_))) {
            check_unchanged(session, &self.target, &self.plan.table).await?;
        }
        added?;
        let names: BTreeSet<_> = columns.iter().map(|(name, _)| (*name).to_owned()).collect();
        notes.insert(format!("added columns for new fields: {}", files::listed(&names)));
        let before = self.replan(session).await?;
        if !self.plan.table.columns.starts_with(&before.columns) {
            return Err(Error::Overtaken);
        }
        self.plan = self.plan.clone().with_written_columns(&names);
        Ok(())
    }

    /// Rereads the altered table from the catalog and rebuilds the plan. Returns the previous table description.
    async fn replan(&mut self, session: &mut Session) -> Result<Table> {
        let table = Table::describe(session, &self.target).await?.ok_or(Error::Overtaken)?;
        let plan = Plan::new(table, &self.options)?.with_written_columns(&self.plan.written_names());
        Ok(std::mem::replace(&mut self.plan, plan).table)
    }
}

/// Adds the column for [`files::Details`] to a table that an export has created. It is nullable, so it commits by itself.
pub(super) async fn add_details_column(session: &mut Session, target: &TableAddress) -> Result<()> {
    let Some(table) = Table::describe(session, target).await? else {
        return Ok(());
    };
    let has = |name: &str| table.find_column(name).is_some();
    if has(DETAILS) || !(table.is_created_by_export() || (has(VALUE) && has(EXPIRES))) {
        return Ok(());
    }
    let sql = alter::add_columns_sql(&table, &[(DETAILS, table.dialect.type_of(Kind::Text))]);
    match session.execute_batch(&with_lock_timeout(table.dialect, &sql)).await {
        Err(Error::Wrong(problem)) => {
            check_unchanged(session, target, &table).await?;
            bail!(
                "cannot add column {DETAILS} for the records' headers, write times or encoded values: {problem}\n  add it as a text \
                 column yourself, or accept the loss with --allow-loss"
            )
        }
        other => other,
    }
}

/// Fails if the table no longer has the columns that a write was planned for.
pub(super) async fn check_unchanged(session: &mut Session, target: &TableAddress, planned: &Table) -> Result<()> {
    match Table::describe(session, target).await? {
        Some(table) if table.columns == planned.columns => Ok(()),
        _ => Err(Error::Overtaken),
    }
}

/// Limits how long statements wait for a table lock.
fn with_lock_timeout(dialect: Dialect, sql: &str) -> String {
    match dialect {
        Dialect::Postgres => {
            format!("SET LOCAL lock_timeout = '{LOCK_TIMEOUT_SECS}s'; {sql}; SET LOCAL lock_timeout = DEFAULT")
        }
        Dialect::MySql => {
            format!("SET lock_wait_timeout = {LOCK_TIMEOUT_SECS}; {sql}; SET lock_wait_timeout = DEFAULT")
        }
        Dialect::Sqlite => sql.to_owned(),
    }
}
