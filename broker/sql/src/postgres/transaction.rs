//! A session's transaction. It holds no snapshot or locks: it scopes settings, fixes `now()`, and has a status that drivers rely on.
//!
//! Outside of a block, an implicit transaction lasts until the server is ready for the next query.

use crate::settings::{Change, Settings};
use crate::{Error, Fault, Result};

const MAX_SAVEPOINTS: usize = 1_000;

/// With the protocol's letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Status {
    Idle = b'I',
    Open = b'T',
    Failed = b'E',
}

pub(super) struct Transaction {
    status: Status,
    started: Option<i64>,
    /// What `RESET` restores.
    initial: Settings,
    /// What a rollback restores.
    committed: Settings,
    current: Scope,
    savepoints: Vec<(String, Scope)>,
}

#[derive(Clone)]
struct Scope {
    effective: Settings,
    /// Without the local changes.
    lasting: Settings,
}

impl Transaction {
    pub(super) fn new(settings: Settings) -> Self {
        Transaction {
            status: Status::Idle,
            started: None,
            current: Scope::of(&settings),
            committed: settings.clone(),
            initial: settings,
            savepoints: Vec::new(),
        }
    }

    pub(super) fn status(&self) -> Status {
        self.status
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.current.effective
    }

    /// Admits a statement other than one that ends a failure. Returns when the transaction began.
    pub(super) fn enter(&mut self, now: i64) -> Result<i64> {
        match self.status {
            Status::Failed => Err(Fault::Aborted.because("current transaction is aborted; end it with ROLLBACK")),
            Status::Idle | Status::Open => Ok(*self.started.get_or_insert(now)),
        }
    }

    pub(super) fn begin(&mut self) {
        self.status = Status::Open;
    }

    /// Returns whether it committed.
    pub(super) fn end(&mut self, commits: bool) -> bool {
        let commits = commits && self.status != Status::Failed;
        if commits {
            self.committed = self.current.lasting.clone();
        }
        (self.status, self.started, self.current) = (Status::Idle, None, Scope::of(&self.committed));
        self.savepoints.clear();
        commits
    }

    pub(super) fn fail(&mut self) {
        match self.status {
            Status::Idle => _ = self.end(false),
            Status::Open | Status::Failed => self.status = Status::Failed,
        }
    }

    pub(super) fn set(&mut self, change: &Change) -> Result<()> {
        self.current.effective.apply(change, &self.initial)?;
        match change.is_local || change.name.eq_ignore_ascii_case("transaction_isolation") {
            true => Ok(()),
            false => self.current.lasting.apply(change, &self.initial),
        }
    }

    pub(super) fn reset_settings(&mut self) {
        self.current = Scope::of(&self.initial);
    }

    pub(super) fn save(&mut self, name: &str) -> Result<()> {
        self.require_block("SAVEPOINT")?;
        if self.savepoints.len() >= MAX_SAVEPOINTS {
            return Err(Fault::TooLarge.because(format!("a transaction can have {MAX_SAVEPOINTS} savepoints")));
        }
        self.savepoints.push((name.to_owned(), self.current.clone()));
        Ok(())
    }

    pub(super) fn release(&mut self, name: &str) -> Result<()> {
        self.require_block("RELEASE SAVEPOINT")?;
        self.savepoints.truncate(self.savepoint(name)?);
        Ok(())
    }

    pub(super) fn roll_back_to(&mut self, name: &str) -> Result<()> {
        self.require_block("ROLLBACK TO SAVEPOINT")?;
        let at = self.savepoint(name)?;
        self.savepoints.truncate(at + 1);
        (self.status, self.current) = (Status::Open, self.savepoints[at].1.clone());
        Ok(())
    }

    pub(super) fn require_block(&self, statement: &str) -> Result<()> {
        match self.status {
            Status::Idle => Err(outside_block(statement)),
            Status::Open | Status::Failed => Ok(()),
        }
    }

    fn savepoint(&self, name: &str) -> Result<usize> {
        let at = self.savepoints.iter().rposition(|(saved, _)| saved == name);
        at.ok_or_else(|| Fault::Invalid.with_code("3B001", format!("savepoint \"{name}\" does not exist")))
    }
}

impl Scope {
    fn of(settings: &Settings) -> Self {
        Scope {
            effective: settings.clone(),
            lasting: settings.clone(),
        }
    }
}

fn outside_block(statement: &str) -> Error {
    Fault::Invalid.with_code("25P01", format!("{statement} can only be used in transaction blocks"))
}
