//! Rows into a table of theirs, in one transaction.

mod emptying;
mod plan;
mod position;
mod statement;
mod survey;

use std::collections::BTreeSet;

use files::{Layout, Rows};
use tokio::sync::mpsc;

use crate::catalog::{self, Table};
use crate::dialect::Dialect;
use crate::link::{Access, Link};
use crate::{Error, Result, Theirs};
use plan::Plan;
pub use position::Position;
use position::Positions;
use statement::Batches;

/// Statements that are made ahead of the one that runs.
const WAITING: usize = 2;
const SAME_KEY: &str = "its key column takes two different keys for the same, such as Ana and ana: give it a binary collation, or \
                        delete one of the rows";

/// A table of theirs that is written to. After an error it is of no more use.
pub struct Sink {
    link: Link,
    theirs: Theirs,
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
pub struct Writing {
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

/// What was written.
#[derive(Debug, Default)]
pub struct Written {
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
    pub async fn open(theirs: &Theirs) -> Result<Self> {
        if theirs.name.eq_ignore_ascii_case(position::TABLE) {
            let advice = "followers keep their offsets under that name: give another with --table";
            return Err(Error::Wrong(advice.to_owned()));
        }
        let mut link = Link::open(&theirs.address, Access::Write).await?;
        let theirs = catalog::located(&mut link, theirs).await?;
        Ok(Sink {
            link,
            theirs,
            knows_dependents: false,
        })
    }

    /// How far a follower has brought the table.
    pub async fn position(&mut self) -> Result<Option<Position>> {
        Positions::of(&self.theirs).read(&mut self.link).await
    }

    /// Whether the table has rows; nothing if it is not there.
    pub async fn has_rows(&mut self) -> Result<Option<bool>> {
        let Some(table) = Table::describe(&mut self.link, &self.theirs).await? else {
            return Ok(None);
        };
        let sql = format!("SELECT 'yes' FROM {} LIMIT 1", table.sql);
        Ok(Some(!self.link.ask(&sql, &[]).await?.is_empty()))
    }

    /// Writes all of these rows and their position, or nothing. A table that is not there is made.
    pub async fn write(&mut self, mut rows: Rows, mut writing: Writing) -> Result<Written> {
        let Sink {
            link,
            theirs,
            knows_dependents,
        } = self;
        let positions = Positions::of(theirs);
        link.refresh(&theirs.address, Access::Write).await?;
        let (plan, creation) = match Table::describe(link, theirs).await? {
            Some(table) => {
                let plan = Plan::new(table, &writing)?;
                let checked = beside(move || Ok((plan.check(&mut rows)?, rows))).await?;
                rows = checked.1;
                (Some(checked.0), None)
            }
            None if writing.extent == Extent::Changes => return Err(Error::Away("it was dropped".to_owned())),
            None => {
                let (theirs, writing) = (theirs.clone(), writing.clone());
                let surveyed = beside(move || Ok((survey::creation(&mut rows, &theirs, &writing)?, rows))).await?;
                rows = surveyed.1;
                (None, Some(surveyed.0))
            }
        };
        link.refresh(&theirs.address, Access::Write).await?;
        if writing.after.is_some() && writing.before.is_none() {
            positions.make(link).await?;
        }
        // MySQL commits when it makes a table. So the position of one that was dropped has to be gone before.
        if let (Dialect::MySql, Some(creation)) = (link.dialect, &creation) {
            positions.forget(link, writing.before.take()).await?;
            link.command(creation).await?;
        }
        // Row-level security makes an upsert fail, but a deletion would skip hidden rows.
        if writing.extent != Extent::Rows || writing.after.is_some() {
            link.require_all_rows().await?;
        }
        let is_sqlite = link.dialect == Dialect::Sqlite;
        link.command(if is_sqlite { "BEGIN IMMEDIATE" } else { "BEGIN" })
            .await?;
        // From here on others wait for this row, and then find that they were overtaken.
        let claim = positions.claim(link, &writing).await?;
        if let Some(creation) = creation.filter(|_| link.dialect != Dialect::MySql) {
            link.command(&creation).await?;
        }
        let plan = match plan {
            Some(plan) => plan,
            None => {
                let table = Table::describe(link, theirs).await?;
                Plan::new(table.ok_or(Error::Overtaken)?, &writing)?.feeding_all()
            }
        };
        catalog::check_writing(link, theirs, &plan.key_names()).await?;
        let mut notes = BTreeSet::new();
        if writing.extent == Extent::Whole {
            notes = emptying::empty(link, theirs, &plan.table).await?;
        } else if writing.after.is_some() && !std::mem::replace(knows_dependents, true) {
            let dependents = catalog::dependents(link, theirs).await?;
            notes.extend(dependents.iter().map(|name| {
                let name = files::quoted(name);
                format!("each deletion will also delete or change rows of {name}, by a foreign key")
            }));
        }
        let position = claim.map(|position| position.feeding(plan.fed_names()));
        let mut written = fill(link, plan, rows, writing.extent).await?;
        written.notes.append(&mut notes);
        if let Some(position) = &position {
            positions.write(link, position).await?;
        }
        link.command("COMMIT").await?;
        Ok(Written { position, ..written })
    }
}

/// Runs the statements for some rows, which another thread makes meanwhile.
async fn fill(link: &mut Link, plan: Plan, mut rows: Rows, extent: Extent) -> Result<Written> {
    let (sender, mut statements) = mpsc::channel(WAITING);
    let made = tokio::task::spawn_blocking(move || {
        let ended = |_| files::Error::File("the database has failed".to_owned());
        Batches::all(&plan, &mut rows, extent, &mut |it| {
            sender.blocking_send(it).map_err(ended)
        })
    });
    while let Some((sql, cells)) = statements.recv().await {
        link.change(&sql, &cells).await.map_err(|problem| match problem {
            Error::Wrong(said) if said.contains(statement::MET_ANOTHER) => Error::Wrong(
                format!("two rows with different keys have the same value in one of its unique indexes: change one, or drop the index\n  or {SAME_KEY}"),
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
