//! A client's session: its messages, and the queries that it runs.

use std::collections::HashMap;
use std::pin::pin;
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
use super::wire::{Connection, Frame, replace_nul};
use crate::encode::RowFormat;
use crate::engine::RunningQuery;
use crate::job::{ResultHeader, Rows};
use crate::lookup::{LookupCache, LookupSlot};
use crate::plan::now;
use crate::settings::{Change, Settings};
use crate::statement::{Query, Statement};
use crate::{Engine, Error, Fault, Result, Source};

pub(super) struct Session<'e, S> {
    pub(super) conn: Connection<S>,
    pub(super) prepared: HashMap<String, Prepared>,
    pub(super) portals: HashMap<String, Portal>,
    pub(super) lookups: LookupCache,
    engine: &'e Engine,
    source: Arc<dyn Source>,
    cancelled: watch::Receiver<()>,
    pub(super) transaction: Transaction,
    /// The settings as they were last reported to the client.
    reported: Option<Arc<Settings>>,
}

/// A result whose rows are being sent to the client.
pub(super) struct ResultCursor {
    pub(super) header: ResultHeader,
    running: RunningQuery,
    /// The current chunk, and how many of its rows have been sent.
    pending: Option<(Rows, usize)>,
    has_ended: bool,
    tag: Option<&'static str>,
    config_changes: Arc<Mutex<Vec<Change>>>,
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
            conn: Connection::new(stream),
            prepared: HashMap::new(),
            portals: HashMap::new(),
            lookups: LookupCache::default(),
            engine,
            source,
            cancelled,
            transaction: Transaction::new(settings),
            reported: None,
        }
    }

    /// Handles messages until a disconnect or a fatal error. `warnings` are about the startup parameters.
    pub(super) async fn run(&mut self, key: Key, warnings: &[Error], idle: Option<Duration>) -> Result<()> {
        self.conn.write(Authentication::Ok);
        warnings.iter().for_each(|warning| self.conn.warn(warning));
        let key = i64::from_be_bytes(key);
        self.conn
            .write(BackendKeyData::new((key >> 32) as i32, SecretKey::I32(key as i32)));
        self.ready_for_query();
        // After an error, skip all messages until the next Sync.
        let mut has_failed = false;
        loop {
            let (limit, idle_error) = self.idle_timeout(idle);
            let read = tokio::time::timeout(limit, self.conn.read()).await;
            let frame = read.map_err(|_| idle_error())??;
            let tag = frame.tag();
            let result = match tag {
                b'X' => return Ok(()),
                b'S' => Ok(()),
                _ if has_failed => continue,
                _ => self.handle_message(frame).await,
            };
            match result {
                Err(error) if matches!(error.fault, Fault::Ended | Fault::Protocol) => return Err(error),
                Err(error) => {
                    self.conn.write_error("ERROR", &error);
                    has_failed = true;
                    self.transaction.fail();
                }
                Ok(()) => {}
            }
            if matches!(tag, b'Q' | b'S') {
                has_failed = false;
                self.ready_for_query();
            }
        }
    }

    async fn handle_message(&mut self, frame: Frame) -> Result<()> {
        let tag = frame.tag();
        match frame.decode()? {
            Request::Query(message) => self.simple_query(&message.query).await,
            Request::Parse(message) => self.parse(message),
            Request::Bind(message) => self.bind(message),
            Request::Describe(message) => self.describe(message).await,
            Request::Execute(message) => self.execute(message).await,
            Request::Close(message) => self.close(message),
            Request::Flush(_) => self.conn.flush().await,
            _ => Err(Fault::Protocol.because(format!("unsupported message type '{}'", tag.escape_ascii()))),
        }
    }

    /// Returns the idle timeout and the error to report when it expires.
    fn idle_timeout(&self, idle: Option<Duration>) -> (Duration, impl FnOnce() -> Error + use<S>) {
        let (setting, code) = match self.transaction.status() {
            Status::Idle => ("idle_session_timeout", "57P05"),
            Status::Transaction | Status::Error => ("idle_in_transaction_session_timeout", "25P03"),
        };
        let idle = idle.unwrap_or(Duration::MAX);
        let (limit, setting, code) = match self.transaction.settings().duration(setting) {
            Some(requested) if requested < idle => (requested, setting, code),
            _ => (idle, "connections.max.idle.ms", "57014"),
        };
        (limit, move || {
            Fault::Late.with_code(code, format!("the connection was idle for too long ({setting})"))
        })
    }

    fn ready_for_query(&mut self) {
        if self.transaction.status() == Status::Idle {
            self.portals.clear();
            self.transaction.end(true);
        }
        let settings = self.transaction.settings();
        let reported = self.reported.replace(settings.clone());
        if !reported
            .as_ref()
            .is_some_and(|reported| Arc::ptr_eq(reported, settings))
        {
            for (name, value) in settings.reported_to_client() {
                if reported.as_ref().is_none_or(|reported| reported.get(name) != Ok(value)) {
                    self.conn
                        .write(ParameterStatus::new(name.to_owned(), replace_nul(value)));
                }
            }
        }
        self.conn.write(ReadyForQuery::new(self.transaction.status()));
    }

    async fn simple_query(&mut self, text: &str) -> Result<()> {
        let statements = Statement::split(text)?;
        if statements.is_empty() {
            self.conn.write(EmptyQueryResponse::new());
        }
        for statement in statements {
            match statement {
                Statement::Query(query) => {
                    let mut result = self
                        .start_query(query, Some(RowFormat::Postgres(Vec::new())), None)
                        .await?;
                    self.conn.write_row_description(&result.header, &[]);
                    self.send_rows(&mut result, usize::MAX).await?;
                }
                Statement::Command(command) => self.run_command(&command)?,
            }
        }
        Ok(())
    }

    /// Starts a query, and waits until its columns are known.
    pub(super) async fn start_query(
        &mut self,
        query: Query,
        format: Option<RowFormat>,
        slot: Option<LookupSlot>,
    ) -> Result<ResultCursor> {
        let mut settings = Settings::clone(self.transaction.settings());
        settings.transaction_start = Some(self.transaction.start_statement(now())?);
        settings.deferred = Arc::default();
        let (tag, config_changes) = (query.tag, settings.deferred.clone());
        // Ignore cancel requests that arrived before this query.
        self.cancelled.mark_unchanged();
        let (engine, source) = (self.engine, self.source.clone());
        let start = pin!(async move {
            source.admit().await?;
            let mut running = engine.start(source, settings, query, format, slot).await?;
            Ok((running.header().await?, running))
        });
        let (header, running) = run_until_cancelled(&mut self.conn, &mut self.cancelled, start).await?;
        Ok(ResultCursor {
            header,
            running,
            pending: None,
            has_ended: false,
            tag,
            config_changes,
        })
    }

    /// Sends up to `max_rows` rows, followed by `PortalSuspended` or `CommandComplete`.
    pub(super) async fn send_rows(&mut self, result: &mut ResultCursor, max_rows: usize) -> Result<()> {
        self.transaction.start_statement(now())?;
        for warning in result.header.warnings.drain(..) {
            self.warn("01000", &warning);
        }
        let mut count = 0;
        while count < max_rows && !result.has_ended {
            let Some((rows, from)) = result.pending.take() else {
                let rows = run_until_cancelled(&mut self.conn, &mut self.cancelled, result.running.rows()).await?;
                result.has_ended = rows.is_none();
                result.pending = rows.map(|rows| (rows, 0));
                continue;
            };
            let to = rows.ends.len().min(from.saturating_add(max_rows - count));
            let [begin, end] = [from, to].map(|row| row.checked_sub(1).map_or(0, |before| rows.ends[before]));
            self.write_rows(&rows.bytes[begin..end], &result.running).await?;
            count += to - from;
            result.pending = (to < rows.ends.len()).then_some((rows, to));
        }
        if !result.has_ended {
            self.conn.write(PortalSuspended::new());
            return Ok(());
        }
        let changes = std::mem::take(&mut *result.config_changes.lock());
        changes.iter().try_for_each(|change| self.transaction.set(change))?;
        self.conn
            .write_command_complete(result.tag.unwrap_or(&format!("SELECT {count}")));
        Ok(())
    }

    async fn write_rows(&mut self, rows: &[u8], running: &RunningQuery) -> Result<()> {
        let mut write = pin!(self.conn.write_encoded(rows));
        tokio::select! {
            biased;
            written = &mut write => written,
            // The client is not reading. Stop the query now, but finish the write, which may be inside a message.
            Ok(()) = self.cancelled.changed() => {
                running.cancel();
                write.await.and(Err(cancel_error()))
            }
        }
    }
}

fn cancel_error() -> Error {
    Fault::Cancelled.because("canceling statement due to user request")
}

/// Awaits `work`, but fails if the client cancels the query or disconnects.
async fn run_until_cancelled<S: AsyncRead + AsyncWrite + Unpin, T>(
    conn: &mut Connection<S>,
    cancelled: &mut watch::Receiver<()>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        biased;
        Ok(()) = cancelled.changed() => Err(cancel_error()),
        done = work => done,
        error = conn.closed() => Err(error),
    }
}
