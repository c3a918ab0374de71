//! Adds and widens the columns of a table that an export has created, so that later rows fit.
//!
//! Values travel through `_rest`, which overrides a column: those that a cast would respell are copied there, the column is altered,
//! and whatever in `_rest` now fits a column is moved to it. The last step also repairs rows that earlier releases left there.
//!
//! Invariant: each step leaves the same rows for an import. MySQL commits at every ALTER TABLE, so an export may end between them.

mod alter;
mod needs;
mod rest;

use std::collections::BTreeSet;

use files::quoted;

use super::plan::Plan;
use super::{Extent, WriteOptions};
use crate::catalog::Table;
use crate::dialect::Dialect;
use crate::session::Session;
use crate::{Error, Result, TableAddress};
pub(super) use needs::Needs;

/// How long ALTER TABLE waits for other transactions. New readers queue behind it meanwhile.
const LOCK_SECONDS: u32 = 10;

/// What a sink remembers between writes.
#[derive(Default)]
pub(super) struct Evolution {
    has_read_rest: bool,
    /// The database has refused new columns. Their fields stay in `_rest`.
    cannot_add: bool,
}

/// A change of the table that precedes a write.
pub(super) struct Change {
    target: TableAddress,
    writing: WriteOptions,
    /// Of the table as it is now.
    plan: Plan,
    needs: Needs,
}

impl Evolution {
    /// Completes the needs of a batch with those of the stored rows. Nothing if the table can stay as it is.
    pub(super) async fn prepare(
        &mut self,
        session: &mut Session,
        target: &TableAddress,
        plan: &Plan,
        mut needs: Needs,
        writing: &WriteOptions,
    ) -> Result<Option<Change>> {
        let is_first = !std::mem::replace(&mut self.has_read_rest, true);
        let alters = |needs: &Needs| needs.widens() || (needs.adds() && !self.cannot_add);
        if (is_first && writing.extent != Extent::Whole) || alters(&needs) {
            rest::survey(session, plan, &mut needs).await?;
        }
        Ok((alters(&needs) || needs.promotes).then(|| Change {
            target: target.clone(),
            writing: writing.clone(),
            plan: plan.clone(),
            needs,
        }))
    }

    /// Alters the table: on MySQL before the write's transaction, otherwise within it.
    pub(super) async fn alter(
        &mut self,
        session: &mut Session,
        change: &mut Change,
        notes: &mut BTreeSet<String>,
    ) -> Result<()> {
        if change.needs.widens() {
            change.widen(session, notes).await.map_err(|error| match error {
                Error::Wrong(problem) => Error::Wrong(format!(
                    "cannot widen {}: {problem}\n  remove the obstacle, change the column type yourself, or change the row",
                    change.needs.reasons(&change.plan)
                )),
                other => other,
            })?;
        }
        if !change.needs.adds() || self.cannot_add {
            return Ok(());
        }
        // Nothing is lost without the new columns, so a refusal does not fail the write.
        let has_savepoint = session.dialect != Dialect::MySql;
        if has_savepoint {
            session.command("SAVEPOINT weir_columns").await?;
        }
        match change.add(session, notes).await {
            Err(Error::Wrong(problem)) => {
                if has_savepoint {
                    session.command("ROLLBACK TO SAVEPOINT weir_columns").await?;
                }
                notes.insert(format!("cannot add columns for new fields: {problem}"));
                self.cannot_add = true;
                Ok(())
            }
            other => other,
        }
    }
}

impl Change {
    /// Moves stored values to their columns, within the write's transaction. Returns the plan for the altered table.
    pub(super) async fn finish(self, session: &mut Session) -> Result<Plan> {
        let promoted = rest::promote(session, &self.plan, &[]).await?;
        Ok(self.plan.feeding(&promoted))
    }

    async fn widen(&mut self, session: &mut Session, notes: &mut BTreeSet<String>) -> Result<()> {
        let table = self.plan.table.sql.clone();
        let lock = match session.dialect {
            Dialect::Postgres => format!("LOCK TABLE {table}"),
            // With autocommit, each rewritten row would wait for the disk. BEGIN would release the lock.
            Dialect::MySql => format!("SET autocommit = 0; LOCK TABLES {table} WRITE"),
            Dialect::Sqlite => "SELECT 1".to_owned(),
        };
        session.command(&impatient(session.dialect, &lock)).await?;
        check_unchanged(session, &self.target, &self.plan.table).await?;

        rest::survey_numbers(session, &self.plan, &mut self.needs).await?;
        let widenings = self.needs.widenings(&self.plan);
        rest::stash(session, &self.plan, &widenings).await?;
        alter::widen(session, &self.target, &self.plan.table, &widenings).await?;
        let before = self.replan(session).await?;
        let widened: Vec<_> = widenings.iter().map(|it| it.at).collect();
        let promoted = rest::promote(session, &self.plan, &widened).await?;
        self.plan = self.plan.clone().feeding(&promoted);
        if session.dialect == Dialect::MySql {
            session.command("COMMIT; UNLOCK TABLES; SET autocommit = 1").await?;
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

    async fn add(&mut self, session: &mut Session, notes: &mut BTreeSet<String>) -> Result<()> {
        let columns: Vec<_> = self.needs.additions().collect();
        let statements = impatient(session.dialect, &alter::addition(&self.plan.table, &columns));
        let added = session.command(&statements).await;
        // Another export may have added one of them just now.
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
        self.plan = self.plan.clone().feeding(&names);
        Ok(())
    }

    /// Describes the altered table. Returns the previous description.
    async fn replan(&mut self, session: &mut Session) -> Result<Table> {
        let table = Table::describe(session, &self.target).await?.ok_or(Error::Overtaken)?;
        let plan = Plan::new(table, &self.writing)?.feeding(&self.plan.fed_names());
        Ok(std::mem::replace(&mut self.plan, plan).table)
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
fn impatient(dialect: Dialect, sql: &str) -> String {
    match dialect {
        Dialect::Postgres => {
            format!("SET LOCAL lock_timeout = '{LOCK_SECONDS}s'; {sql}; SET LOCAL lock_timeout = DEFAULT")
        }
        Dialect::MySql => format!("SET lock_wait_timeout = {LOCK_SECONDS}; {sql}; SET lock_wait_timeout = DEFAULT"),
        Dialect::Sqlite => sql.to_owned(),
    }
}
