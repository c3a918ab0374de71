//! A client's session: its settings, its transaction, and the statements that it sends as text.
//!
//! A transaction holds nothing. It is kept count of since drivers go by what they are told of it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use super::Key;
use super::extended::{Portal, Prepared};
use super::wire::{Connection, Fields};
use crate::encode::RowFormat;
use crate::engine::Running;
use crate::job::{ResultHeader, Rows};
use crate::settings::Settings;
use crate::statement::{Query, Statement};
use crate::{Engine, Fault, Result, Source};

/// How a transaction stands, by the protocol's letters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Transaction {
    None = b'I',
    Open = b'T',
    Failed = b'E',
}

pub(super) struct Session<'e, S> {
    pub(super) line: Connection<S>,
    pub(super) prepared: HashMap<String, Prepared>,
    pub(super) portals: HashMap<String, Portal>,
    engine: &'e Engine,
    source: Arc<dyn Source>,
    cancelled: watch::Receiver<()>,
    transaction: Transaction,
    /// Those of now, of behind the transaction, of the start, and as the client was told them.
    settings: Settings,
    lasting: Settings,
    first: Settings,
    told: Option<Settings>,
}

/// A result whose rows are being sent to the client.
pub(super) struct OpenResult {
    pub(super) head: ResultHeader,
    running: Running,
    /// Rows, and how many of them are sent.
    rest: Option<(Rows, usize)>,
    has_ended: bool,
}

impl<'e, S: AsyncRead + AsyncWrite + Unpin + Send> Session<'e, S> {
    pub(super) fn new(
        engine: &'e Engine,
        stream: S,
        source: Arc<dyn Source>,
        settings: Settings,
        cancelled: watch::Receiver<()>,
    ) -> Self {
        Session {
            line: Connection::new(stream),
            prepared: HashMap::new(),
            portals: HashMap::new(),
            engine,
            source,
            cancelled,
            transaction: Transaction::None,
            lasting: settings.clone(),
            first: settings.clone(),
            settings,
            told: None,
        }
    }

    /// Answers messages until the client leaves, or something ends the connection.
    pub(super) async fn run(&mut self, key: Key, idle: Option<Duration>) -> Result<()> {
        self.line.write(b'R', &[0; 4]);
        self.line.write(b'K', &key);
        self.ready();
        // After an error all up to the next Sync is passed over.
        let mut has_failed = false;
        loop {
            let read = tokio::time::timeout(idle.unwrap_or(Duration::MAX), self.line.read()).await;
            let silent = |_| Fault::Late.because("the connection was idle for too long (connections.max.idle.ms)");
            let (letter, fields) = read.map_err(silent)??;
            let done = match letter {
                b'X' => return Ok(()),
                b'S' => Ok(()),
                _ if has_failed => continue,
                b'Q' => self.simple(fields).await,
                b'P' => self.parse(fields),
                b'B' => self.bind(fields),
                b'D' => self.describe(fields).await,
                b'E' => self.execute(fields).await,
                b'C' => self.close(fields),
                b'H' => self.line.flush().await,
                _ => Err(Fault::Protocol.because(format!("unsupported message type '{}'", letter.escape_ascii()))),
            };
            match done {
                Err(error) if matches!(error.fault, Fault::Ended | Fault::Protocol) => return Err(error),
                Err(error) => {
                    self.line.refuse("ERROR", &error);
                    has_failed = true;
                    if self.transaction == Transaction::Open {
                        self.transaction = Transaction::Failed;
                    }
                }
                Ok(()) => {}
            }
            if matches!(letter, b'Q' | b'S') {
                has_failed = false;
                self.ready();
            }
        }
    }

    fn ready(&mut self) {
        if self.transaction == Transaction::None {
            self.portals.clear();
            self.settings = self.lasting.clone();
        }
        for (name, value) in self.settings.told() {
            if self.told.as_ref().is_none_or(|told| told.get(name) != Ok(value)) {
                self.line.say(b'S', &[name, value]);
            }
        }
        self.told = Some(self.settings.clone());
        self.line.write(b'Z', &[self.transaction as u8]);
    }

    async fn simple(&mut self, mut fields: Fields) -> Result<()> {
        let statements = Statement::read(&fields.text()?)?;
        if statements.is_empty() {
            self.line.write(b'I', &[]);
        }
        for statement in statements {
            match statement {
                Statement::Query(query) => {
                    let mut answer = self.begin(query, Some(RowFormat::Postgres(Vec::new()))).await?;
                    self.line.describe(&answer.head, &[]);
                    self.send(&mut answer, usize::MAX).await?;
                }
                other => self.command(&other)?,
            }
        }
        Ok(())
    }

    /// Starts a query, and waits until its columns are known.
    pub(super) async fn begin(&mut self, query: Query, form: Option<RowFormat>) -> Result<OpenResult> {
        self.check_transaction()?;
        // What was called off is over.
        self.cancelled.mark_unchanged();
        wait(&mut self.line, &mut self.cancelled, self.source.admit()).await?;
        let mut running = self
            .engine
            .start(self.source.clone(), self.settings.clone(), query, form)?;
        Ok(OpenResult {
            head: wait(&mut self.line, &mut self.cancelled, running.head()).await?,
            running,
            rest: None,
            has_ended: false,
        })
    }

    /// Sends so many rows at most, and says whether more may follow.
    pub(super) async fn send(&mut self, answer: &mut OpenResult, most: usize) -> Result<()> {
        let mut count = 0;
        while count < most && !answer.has_ended {
            let Some((rows, from)) = answer.rest.take() else {
                let rows = wait(&mut self.line, &mut self.cancelled, answer.running.rows()).await?;
                answer.has_ended = rows.is_none();
                answer.rest = rows.map(|rows| (rows, 0));
                continue;
            };
            let to = rows.ends.len().min(from.saturating_add(most - count));
            let [begin, end] = [from, to].map(|row| row.checked_sub(1).map_or(0, |before| rows.ends[before]));
            self.line.pass(&rows.bytes[begin..end]).await?;
            count += to - from;
            answer.rest = (to < rows.ends.len()).then_some((rows, to));
        }
        match answer.has_ended {
            true => self.line.say(b'C', &[&format!("SELECT {count}")]),
            false => self.line.write(b's', &[]),
        }
        Ok(())
    }

    /// Does what has no rows.
    pub(super) fn command(&mut self, statement: &Statement) -> Result<()> {
        if !matches!(
            statement,
            Statement::Commit | Statement::Rollback | Statement::RollbackToSavepoint
        ) {
            self.check_transaction()?;
        }
        let done = match statement {
            Statement::Set { name, value, is_local } => {
                let value = value.as_deref().map_or_else(|| self.first.get(name), Ok)?;
                self.settings.set(name, value)?;
                if !is_local {
                    self.lasting.set(name, value)?;
                }
                "SET"
            }
            Statement::ResetAll | Statement::DiscardAll => {
                (self.settings, self.lasting) = (self.first.clone(), self.first.clone());
                if matches!(statement, Statement::DiscardAll) {
                    self.prepared.clear();
                    "DISCARD ALL"
                } else {
                    "RESET"
                }
            }
            Statement::Begin => {
                self.transaction = Transaction::Open;
                "BEGIN"
            }
            Statement::Commit | Statement::Rollback => {
                let has_held = matches!(statement, Statement::Commit) && self.transaction != Transaction::Failed;
                (self.transaction, self.settings) = (Transaction::None, self.lasting.clone());
                self.portals.clear();
                if has_held { "COMMIT" } else { "ROLLBACK" }
            }
            Statement::RollbackToSavepoint => {
                if self.transaction == Transaction::Failed {
                    self.transaction = Transaction::Open;
                }
                "ROLLBACK"
            }
            Statement::Deallocate(Some(name)) => {
                self.prepared.remove(name);
                "DEALLOCATE"
            }
            Statement::Deallocate(None) => {
                self.prepared.clear();
                "DEALLOCATE ALL"
            }
            Statement::Nothing(done) => *done,
            Statement::Query(_) => return Err(Fault::Internal.because("expected a session command, not a query")),
        };
        self.line.say(b'C', &[done]);
        Ok(())
    }

    fn check_transaction(&self) -> Result<()> {
        match self.transaction {
            Transaction::Failed => Err(Fault::Aborted.because("current transaction is aborted; end it with ROLLBACK")),
            Transaction::None | Transaction::Open => Ok(()),
        }
    }
}

/// Waits for something, unless the client calls it off or goes.
async fn wait<S: AsyncRead + AsyncWrite + Unpin, T>(
    line: &mut Connection<S>,
    cancelled: &mut watch::Receiver<()>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        biased;
        Ok(()) = cancelled.changed() => Err(Fault::Cancelled.because("canceling statement due to user request")),
        done = work => done,
        error = line.gone() => Err(error),
    }
}
