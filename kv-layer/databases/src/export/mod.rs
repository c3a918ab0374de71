//! Rows into a table of theirs, in one transaction.

mod create_table;
mod plan;
mod position;
mod statement;
mod truncate;

use std::collections::BTreeSet;

use files::{Layout, Rows};
use tokio::sync::mpsc;

use crate::catalog::{self, Table};
use crate::dialect::Dialect;
use crate::session::{Access, Session};
use crate::{Error, Result, TableAddress};
use plan::Plan;
pub use position::Position;
use position::Positions;
use statement::Batches;

/// Statements that are made ahead of the one that runs.
const WAITING: usize = 2;
const SAME_KEY: &str = "the key column treats two different keys as equal, such as Ana and ana: use a binary collation, or delete one of the rows";

/// A table of theirs that is written to. After an error it is of no more use.
pub struct Sink {
    session: Session,
    target: TableAddress,
    /// Whether the foreign keys that deletions act on were looked up.
    knows_dependents: bool,
}

/// What rows are, beside those that the table has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// They replace those with their keys.
    Rows,
    /// They replace all.
    Whole,
    /// They are what has changed since its position, deletions too.
    Changes,
}

/// How rows are written.
#[derive(Debug, Clone)]
pub struct WriteOptions {
    /// Of the table that they come from.
    pub layout: Layout,
    /// The columns of the key; else the primary key, or `_key` in a new table.
    pub keys: Vec<String>,
    /// What they are.
    pub extent: Extent,
    /// The position that the table had before they were read.
    pub before: Option<Position>,
    /// The one that they bring it to, if one is kept.
    pub after: Option<Position>,
}

/// The outcome of a write.
#[derive(Debug, Default)]
pub struct WriteResult {
    /// How many rows.
    pub rows: u64,
    /// Keys that have none, since it was deleted or their value is no JSON object.
    pub gone: u64,
    /// The table's position from now on.
    pub position: Option<Position>,
    /// What its user should know.
    pub notes: BTreeSet<String>,
}

impl Sink {
    /// Connects.
    pub async fn open(target: &TableAddress) -> Result<Self> {
        if target.name.eq_ignore_ascii_case(position::TABLE) {
            bail!("this table name is reserved for the offsets of followers: choose another with --table");
        }
        let mut session = Session::open(&target.address, Access::Write).await?;
        let target = catalog::located(&mut session, target).await?;
        Ok(Sink {
            session,
            target,
            knows_dependents: false,
        })
    }

    /// How far a follower has brought the table.
    pub async fn position(&mut self) -> Result<Option<Position>> {
        Positions::of(&self.target).read(&mut self.session).await
    }

    /// Whether the table has rows; nothing if it is not there.
    pub async fn has_rows(&mut self) -> Result<Option<bool>> {
        let Some(table) = Table::describe(&mut self.session, &self.target).await? else {
            return Ok(None);
        };
        let sql = format!("SELECT 'yes' FROM {} LIMIT 1", table.sql);
        Ok(Some(!self.session.ask(&sql, &[]).await?.is_empty()))
    }

    /// Writes all of these rows and their position, or nothing. A table that is not there is made.
    pub async fn write(&mut self, mut rows: Rows, mut writing: WriteOptions) -> Result<WriteResult> {
        let Sink {
            session,
            target,
            knows_dependents,
        } = self;
        let positions = Positions::of(target);
        session.refresh(&target.address, Access::Write).await?;
        let (plan, creation) = match Table::describe(session, target).await? {
            Some(table) => {
                let plan = Plan::new(table, &writing)?;
                let checked = beside(move || Ok((plan.check(&mut rows)?, rows))).await?;
                rows = checked.1;
                (Some(checked.0), None)
            }
            None if writing.extent == Extent::Changes => return Err(Error::Away("the table was dropped".to_owned())),
            None => {
                let (target, writing) = (target.clone(), writing.clone());
                let surveyed =
                    beside(move || Ok((create_table::creation(&mut rows, &target, &writing)?, rows))).await?;
                rows = surveyed.1;
                (None, Some(surveyed.0))
            }
        };
        session.refresh(&target.address, Access::Write).await?;
        if writing.after.is_some() && writing.before.is_none() {
            positions.make(session).await?;
        }
        // MySQL commits when it makes a table. So the position of one that was dropped has to be gone before.
        if let (Dialect::MySql, Some(creation)) = (session.dialect, &creation) {
            positions.forget(session, writing.before.take()).await?;
            session.command(creation).await?;
        }
        // Row-level security makes an upsert fail, but a deletion would skip hidden rows.
        if writing.extent != Extent::Rows || writing.after.is_some() {
            session.require_all_rows().await?;
        }
        let is_sqlite = session.dialect == Dialect::Sqlite;
        session
            .command(if is_sqlite { "BEGIN IMMEDIATE" } else { "BEGIN" })
            .await?;
        // From here on others wait for this row, and then find that they were overtaken.
        let claim = positions.claim(session, &writing).await?;
        if let Some(creation) = creation.filter(|_| session.dialect != Dialect::MySql) {
            session.command(&creation).await?;
        }
        let plan = match plan {
            Some(plan) => plan,
            None => {
                let table = Table::describe(session, target).await?;
                Plan::new(table.ok_or(Error::Overtaken)?, &writing)?.feeding_all()
            }
        };
        catalog::check_writing(session, target, &plan.key_names()).await?;
        let mut notes = BTreeSet::new();
        if writing.extent == Extent::Whole {
            notes = truncate::empty(session, target, &plan.table).await?;
        } else if writing.after.is_some() && !std::mem::replace(knows_dependents, true) {
            let dependents = catalog::dependents(session, target).await?;
            notes.extend(dependents.iter().map(|name| {
                let name = files::quoted(name);
                format!("each deletion will also delete or change rows of {name} through a foreign key")
            }));
        }
        let position = claim.map(|position| position.feeding(plan.fed_names()));
        let mut written = fill(session, plan, rows, writing.extent).await?;
        written.notes.append(&mut notes);
        if let Some(position) = &position {
            positions.write(session, position).await?;
        }
        session.command("COMMIT").await?;
        Ok(WriteResult { position, ..written })
    }
}

/// Runs the statements for some rows, which another thread makes meanwhile.
async fn fill(session: &mut Session, plan: Plan, mut rows: Rows, extent: Extent) -> Result<WriteResult> {
    let (sender, mut statements) = mpsc::channel(WAITING);
    let made = tokio::task::spawn_blocking(move || {
        let ended = |_| files::Error::File("the database write failed".to_owned());
        Batches::all(&plan, &mut rows, extent, &mut |it| {
            sender.blocking_send(it).map_err(ended)
        })
    });
    while let Some((sql, cells)) = statements.recv().await {
        session.change(&sql, &cells).await.map_err(|problem| match problem {
            Error::Wrong(said) if said.contains(statement::MET_ANOTHER) => Error::Wrong(
                format!("two rows with different keys have the same value in a unique index: change one, or drop the index\n  or {SAME_KEY}"),
            ),
            Error::Wrong(said) if statement::KEY_COLLISION.iter().any(|it| said.contains(it)) => Error::Wrong(SAME_KEY.to_owned()),
            other => other,
        })?;
    }
    Ok(joined(made.await)?)
}

async fn beside<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    joined(tokio::task::spawn_blocking(work).await)
}

fn joined<T>(ended: Result<T, tokio::task::JoinError>) -> T {
    ended.unwrap_or_else(|problem| std::panic::resume_unwind(problem.into_panic()))
}
