//! A client's session: its messages, and the queries that it runs.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pgwire::messages::PgWireFrontendMessage as Request;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery};
use pgwire::messages::startup::{Authentication, BackendKeyData, ParameterStatus, SecretKey};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use super::Key;
use super::extended::{Portal, Prepared};
use super::transaction::{Status, Transaction};
use super::wire::{Connection, Frame, string};
use crate::encode::RowFormat;
use crate::engine::Running;
use crate::job::{ResultHeader, Rows};
use crate::plan::now;
use crate::settings::{Change, Settings};
use crate::statement::{Query, Statement};
use crate::{Engine, Error, Fault, Result, Source};

pub(super) struct Session<'e, S> {
    pub(super) line: Connection<S>,
    pub(super) prepared: HashMap<String, Prepared>,
    pub(super) portals: HashMap<String, Portal>,
    engine: &'e Engine,
    source: Arc<dyn Source>,
    cancelled: watch::Receiver<()>,
    pub(super) transaction: Transaction,
    /// The settings as they were last reported to the client.
    told: Option<Settings>,
}

/// A result whose rows are being sent to the client.
pub(super) struct OpenResult {
    pub(super) head: ResultHeader,
    running: Running,
    /// Rows, and how many of them are sent.
    rest: Option<(Rows, usize)>,
    has_ended: bool,
    tag: Option<&'static str>,
    requested: Arc<Mutex<Vec<Change>>>,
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
            transaction: Transaction::new(settings),
            told: None,
        }
    }

    /// Answers messages until the client leaves, or something ends the connection. `warnings` are about its startup settings.
    pub(super) async fn run(&mut self, key: Key, warnings: &[Error], idle: Option<Duration>) -> Result<()> {
        self.line.write(Authentication::Ok);
        warnings.iter().for_each(|warning| self.line.warn(warning));
        let key = i64::from_be_bytes(key);
        self.line
            .write(BackendKeyData::new((key >> 32) as i32, SecretKey::I32(key as i32)));
        self.ready();
        // After an error all up to the next Sync is passed over.
        let mut has_failed = false;
        loop {
            let (limit, silent) = self.idle_limit(idle);
            let read = tokio::time::timeout(limit, self.line.read()).await;
            let frame = read.map_err(|_| silent())??;
            let letter = frame.letter();
            let done = match letter {
                b'X' => return Ok(()),
                b'S' => Ok(()),
                _ if has_failed => continue,
                _ => self.answer(frame).await,
            };
            match done {
                Err(error) if matches!(error.fault, Fault::Ended | Fault::Protocol) => return Err(error),
                Err(error) => {
                    self.line.refuse("ERROR", &error);
                    has_failed = true;
                    self.transaction.fail();
                }
                Ok(()) => {}
            }
            if matches!(letter, b'Q' | b'S') {
                has_failed = false;
                self.ready();
            }
        }
    }

    async fn answer(&mut self, frame: Frame) -> Result<()> {
        let letter = frame.letter();
        match frame.decode()? {
            Request::Query(message) => self.simple(&message.query).await,
            Request::Parse(message) => self.parse(message),
            Request::Bind(message) => self.bind(message),
            Request::Describe(message) => self.describe(message).await,
            Request::Execute(message) => self.execute(message).await,
            Request::Close(message) => self.close(message),
            Request::Flush(_) => self.line.flush().await,
            _ => Err(Fault::Protocol.because(format!("unsupported message type '{}'", letter.escape_ascii()))),
        }
    }

    /// How long the client may be silent, and the error after that.
    fn idle_limit(&self, idle: Option<Duration>) -> (Duration, impl FnOnce() -> Error + use<S>) {
        let (setting, code) = match self.transaction.status() {
            Status::Idle => ("idle_session_timeout", "57P05"),
            Status::Transaction | Status::Error => ("idle_in_transaction_session_timeout", "25P03"),
        };
        let idle = idle.unwrap_or(Duration::MAX);
        let (limit, setting, code) = match self.transaction.settings().duration(setting) {
            Some(asked) if asked < idle => (asked, setting, code),
            _ => (idle, "connections.max.idle.ms", "57014"),
        };
        (limit, move || {
            Fault::Late.with_code(code, format!("the connection was idle for too long ({setting})"))
        })
    }

    fn ready(&mut self) {
        if self.transaction.status() == Status::Idle {
            self.portals.clear();
            self.transaction.end(true);
        }
        let settings = self.transaction.settings();
        for (name, value) in settings.reported() {
            if self.told.as_ref().is_none_or(|told| told.get(name) != Ok(value)) {
                self.line.write(ParameterStatus::new(name.to_owned(), string(value)));
            }
        }
        self.told = Some(settings.clone());
        self.line.write(ReadyForQuery::new(self.transaction.status()));
    }

    async fn simple(&mut self, text: &str) -> Result<()> {
        let statements = Statement::read(text)?;
        if statements.is_empty() {
            self.line.write(EmptyQueryResponse::new());
        }
        for statement in statements {
            match statement {
                Statement::Query(query) => {
                    let mut answer = self.begin(query, Some(RowFormat::Postgres(Vec::new()))).await?;
                    self.line.describe(&answer.head, &[]);
                    self.send(&mut answer, usize::MAX).await?;
                }
                Statement::Command(command) => self.command(&command)?,
            }
        }
        Ok(())
    }

    /// Starts a query, and waits until its columns are known.
    pub(super) async fn begin(&mut self, query: Query, form: Option<RowFormat>) -> Result<OpenResult> {
        let mut settings = self.transaction.settings().clone();
        settings.transaction_start = Some(self.transaction.enter(now())?);
        settings.requested = Arc::default();
        let (tag, requested) = (query.tag, settings.requested.clone());
        // What was called off is over.
        self.cancelled.mark_unchanged();
        wait(&mut self.line, &mut self.cancelled, self.source.admit()).await?;
        let mut running = self.engine.start(self.source.clone(), settings, query, form)?;
        Ok(OpenResult {
            head: wait(&mut self.line, &mut self.cancelled, running.head()).await?,
            running,
            rest: None,
            has_ended: false,
            tag,
            requested,
        })
    }

    /// Sends so many rows at most, and says whether more may follow.
    pub(super) async fn send(&mut self, answer: &mut OpenResult, most: usize) -> Result<()> {
        self.transaction.enter(now())?;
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
        if !answer.has_ended {
            self.line.write(PortalSuspended::new());
            return Ok(());
        }
        let changes = std::mem::take(&mut *answer.requested.lock());
        changes.iter().try_for_each(|change| self.transaction.set(change))?;
        self.line.complete(answer.tag.unwrap_or(&format!("SELECT {count}")));
        Ok(())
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
