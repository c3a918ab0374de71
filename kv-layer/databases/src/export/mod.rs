//! Rows into a table of theirs, in one transaction.

mod create_table;
mod evolve;
mod placeholder;
mod plan;
mod position;
mod statement;
mod survey;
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
use position::Positions;

/// A table of theirs that is written to. After an error it is of no more use.
pub struct Sink {
    session: Session,
    target: TableAddress,
    /// Whether the foreign keys that deletions act on were looked up.
    knows_dependents: bool,
    evolution: Evolution,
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
            evolution: Evolution::default(),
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
        table.has_rows(&mut self.session).await.map(Some)
    }

    /// Writes all of these rows and their position, or nothing. A table that is not there is made; one that an export has made gets
    /// the columns and types that the rows need.
    pub async fn write(&mut self, mut rows: Rows, mut writing: WriteOptions) -> Result<WriteResult> {
        let (session, target) = (&mut self.session, &self.target);
        let positions = Positions::of(target);
        session.refresh(&target.address, Access::Write).await?;
        let (mut needs, mut notes) = (None, BTreeSet::new());
        let (plan, creation) = match Table::describe(session, target).await? {
            Some(table) => {
                let plan = Plan::new(table, &writing)?;
                let checked = beside(move || {
                    let plan = plan.check(&mut rows)?;
                    Ok((evolve::Needs::of(&plan, &mut rows)?, plan, rows))
                });
                let plan;
                (needs, plan, rows) = checked.await?;
                (Some(plan), None)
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
            session.require_all_rows();
        }
        let mut change = match (&plan, needs) {
            (Some(plan), Some(needs)) => self.evolution.prepare(session, target, plan, needs, &writing).await?,
            _ => None,
        };
        if let (Dialect::MySql, Some(change)) = (session.dialect, &mut change) {
            self.evolution.alter(session, change, &mut notes).await?;
        }
        session.begin().await?;
        // From here on others wait for this row, and then find that they were overtaken.
        let claim = positions.claim(session, &writing).await?;
        if let Some(creation) = creation.filter(|_| session.dialect != Dialect::MySql) {
            session.command(&creation).await?;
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
                Plan::new(table.ok_or(Error::Overtaken)?, &writing)?.feeding_all()
            }
        };
        catalog::check_writing(session, target, &plan.key_names()).await?;
        if writing.extent == Extent::Whole {
            notes.extend(truncate::empty(session, target, &plan.table).await?);
        } else if writing.after.is_some() && !std::mem::replace(&mut self.knows_dependents, true) {
            let dependents = catalog::dependents(session, target).await?;
            notes.extend(dependents.iter().map(|name| {
                let name = files::quoted(name);
                format!("each deletion will also delete or change rows of {name} through a foreign key")
            }));
        }
        let position = claim.map(|position| position.feeding(plan.fed_names()));
        let mut written = writer::fill(session, target, &plan, rows, writing.extent).await?;
        // Another export may have widened a column since the rows were converted. The write's own locks prevent it from now on.
        if plan.table.is_managed() && written.rows > 0 {
            evolve::check_unchanged(session, target, &plan.table).await?;
        }
        written.notes.append(&mut notes);
        if let Some(position) = &position {
            positions.write(session, position).await?;
        }
        session.commit().await?;
        Ok(WriteResult { position, ..written })
    }
}

async fn beside<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    joined(tokio::task::spawn_blocking(work).await)
}

fn joined<T>(ended: Result<T, tokio::task::JoinError>) -> T {
    ended.unwrap_or_else(|problem| std::panic::resume_unwind(problem.into_panic()))
}
