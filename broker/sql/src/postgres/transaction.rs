//! A session's transaction. It holds no snapshot or locks: it scopes settings, fixes `now()`, and has a status that drivers rely on.
//!
//! Outside of a block, an implicit transaction lasts until the server is ready for the next query.

use std::sync::Arc;

pub(super) use pgwire::messages::response::TransactionStatus as Status;

use crate::settings::{Change, Settings};
use crate::{Error, Fault, Result};

const MAX_SAVEPOINTS: usize = 10_000;
/// Limits the distinct copies of the settings. Savepoints share a copy until a setting changes.
const MAX_SETTINGS_SNAPSHOTS: usize = 100;

pub(super) struct Transaction {
    status: Status,
    started: Option<i64>,
    /// The settings that `RESET` restores.
    initial: Arc<Settings>,
    /// The settings that a rollback restores.
    committed: Arc<Settings>,
    current: Arc<SettingsSnapshot>,
    savepoints: Vec<(String, Arc<SettingsSnapshot>)>,
}

#[derive(Clone)]
struct SettingsSnapshot {
    effective: Arc<Settings>,
    /// The settings that survive a commit, which exclude `SET LOCAL` changes.
    session: Arc<Settings>,
}

impl Transaction {
    pub(super) fn new(settings: Settings) -> Self {
        let settings = Arc::new(settings);
        Transaction {
            status: Status::Idle,
            started: None,
            current: SettingsSnapshot::new(&settings),
            committed: settings.clone(),
            initial: settings,
            savepoints: Vec::new(),
        }
    }

    pub(super) fn status(&self) -> Status {
        self.status
    }

    pub(super) fn settings(&self) -> &Arc<Settings> {
        &self.current.effective
    }

    /// Returns the transaction's start time, or fails if the transaction is aborted.
    pub(super) fn start_statement(&mut self, now: i64) -> Result<i64> {
        match self.status {
            Status::Error => Err(Fault::Aborted.because("current transaction is aborted; end it with ROLLBACK")),
            Status::Idle | Status::Transaction => Ok(*self.started.get_or_insert(now)),
        }
    }

    pub(super) fn begin(&mut self) {
        self.status = Status::Transaction;
    }

    /// Ends the transaction. Returns `true` if it committed; an aborted transaction always rolls back.
    pub(super) fn end(&mut self, commits: bool) -> bool {
        let commits = commits && self.status != Status::Error;
        if commits {
            self.committed = self.current.session.clone();
        }
        (self.status, self.started, self.current) = (Status::Idle, None, SettingsSnapshot::new(&self.committed));
        self.savepoints.clear();
        commits
    }

    pub(super) fn fail(&mut self) {
        match self.status {
            Status::Idle => _ = self.end(false),
            Status::Transaction | Status::Error => self.status = Status::Error,
        }
    }

    pub(super) fn set(&mut self, change: &Change) -> Result<()> {
        let current = Arc::make_mut(&mut self.current);
        Arc::make_mut(&mut current.effective).apply(change, &self.initial)?;
        match change.is_local || change.name.eq_ignore_ascii_case("transaction_isolation") {
            true => Ok(()),
            false => Arc::make_mut(&mut current.session).apply(change, &self.initial),
        }
    }

    pub(super) fn reset_settings(&mut self) {
        self.current = SettingsSnapshot::new(&self.initial);
    }

    pub(super) fn add_savepoint(&mut self, name: &str) -> Result<()> {
        self.require_transaction_block("SAVEPOINT")?;
        let scopes = self
            .savepoints
            .chunk_by(|one, next| Arc::ptr_eq(&one.1, &next.1))
            .count();
        if self.savepoints.len() >= MAX_SAVEPOINTS || scopes >= MAX_SETTINGS_SNAPSHOTS {
            return Err(Fault::TooLarge.because(format!(
                "a transaction can have {MAX_SAVEPOINTS} savepoints, {MAX_SETTINGS_SNAPSHOTS} of them with different settings; release some"
            )));
        }
        self.savepoints.push((name.to_owned(), self.current.clone()));
        Ok(())
    }

    pub(super) fn release_savepoint(&mut self, name: &str) -> Result<()> {
        self.require_transaction_block("RELEASE SAVEPOINT")?;
        self.savepoints.truncate(self.find_savepoint(name)?);
        Ok(())
    }

    pub(super) fn roll_back_to(&mut self, name: &str) -> Result<()> {
        self.require_transaction_block("ROLLBACK TO SAVEPOINT")?;
        let at = self.find_savepoint(name)?;
        self.savepoints.truncate(at + 1);
        (self.status, self.current) = (Status::Transaction, self.savepoints[at].1.clone());
        Ok(())
    }

    pub(super) fn require_transaction_block(&self, statement: &str) -> Result<()> {
        match self.status {
            Status::Idle => Err(no_transaction_error(statement)),
            Status::Transaction | Status::Error => Ok(()),
        }
    }

    fn find_savepoint(&self, name: &str) -> Result<usize> {
        let at = self.savepoints.iter().rposition(|(saved, _)| saved == name);
        at.ok_or_else(|| Fault::Invalid.with_code("3B001", format!("savepoint \"{name}\" does not exist")))
    }
}

impl SettingsSnapshot {
    fn new(settings: &Arc<Settings>) -> Arc<Self> {
        Arc::new(SettingsSnapshot {
            effective: settings.clone(),
            session: settings.clone(),
        })
    }
}

fn no_transaction_error(statement: &str) -> Error {
    Fault::Invalid.with_code("25P01", format!("{statement} can only be used in transaction blocks"))
}
