//! A client's session: its messages, and the queries that it runs.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use pgwire::messages::PgWireFrontendMessage as Request;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery};
use pgwire::messages::startup::{Authentication, BackendKeyData, ParameterStatus, SecretKey};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep};

use super::Key;
use super::extended::{Portal, Prepared};
use super::transaction::{Status, Transaction};
use super::wire::{Connection, Frame, replace_nul};
use crate::encode::RowFormat;
use crate::engine::{PointRunner, RunningQuery};
use crate::job::{ResultHeader, Rows};
use crate::lookup::{Lookup, LookupCache, LookupSlot};
use crate::plan::now;
use crate::settings::{Change, Settings};
use crate::statement::{Query, Statement};
use crate::{Engine, Error, Fault, Result, Source};

/// Stands in for no timeout, and can be added to any instant.
const FOREVER: Duration = Duration::from_secs(30 * 365 * 86_400);

pub(super) struct Session<'e, S> {
    pub(super) conn: Connection<S>,
    pub(super) prepared: HashMap<String, Prepared>,
    pub(super) portals: HashMap<String, Box<Portal>>,
    pub(super) lookups: LookupCache,
    point_runner: Option<PointRunner>,
    engine: &'e Engine,
    source: Arc<dyn Source>,
    cancelled: watch::Receiver<()>,
    pub(super) transaction: Transaction,
    /// The settings as they were last reported to the client.
    reported: Option<Arc<Settings>>,
}

/// A result whose rows are being sent to the client.
pub(super) struct ResultCursor {
    pub(super) header: Arc<ResultHeader>,
    /// `None` if `pending` was the whole result.
    running: Option<RunningQuery>,
    /// The current chunk, and how many of its rows have been sent.
    pending: Option<(Rows, usize)>,
    has_started: bool,
    has_ended: bool,
    tag: Option<&'static str>,
    config_changes: Option<Arc<Mutex<Vec<Change>>>>,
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
            point_runner: None,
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
        let mut timer = pin!(sleep(FOREVER));
        loop {
            let frame = self.read_frame(idle, timer.as_mut()).await?;
            let tag = frame.tag();
            let result = match tag {
                b'X' => return Ok(()),
                b'S' => Ok(()),
                _ if has_failed => continue,
                _ => self.handle_message(frame).await,
            };
            match result {
                Err(error) if matches!(error.fault, Fault::Ended | Fault::Protocol | Fault::Unauthenticated) => {
                    return Err(error);
                }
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

    /// Postponing one timer is much cheaper than registering one for each message.
    async fn read_frame(&mut self, idle: Option<Duration>, mut timer: Pin<&mut Sleep>) -> Result<Frame> {
        let mut read = pin!(self.conn.read());
        if let Poll::Ready(frame) = poll_fn(|context| Poll::Ready(read.as_mut().poll(context))).await {
            return frame;
        }
        let (limit, idle_error) = Self::idle_timeout(&self.transaction, idle);
        timer.as_mut().reset(Instant::now() + limit);
        tokio::select! {
            biased;
            frame = read => frame,
            () = timer => Err(idle_error()),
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
    fn idle_timeout(transaction: &Transaction, idle: Option<Duration>) -> (Duration, impl FnOnce() -> Error + use<S>) {
        let (setting, code) = match transaction.status() {
            Status::Idle => ("idle_session_timeout", "57P05"),
            Status::Transaction | Status::Error => ("idle_in_transaction_session_timeout", "25P03"),
        };
        let idle = idle.map_or(FOREVER, |it| it.min(FOREVER));
        let (limit, setting, code) = match transaction.settings().duration(setting) {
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
                        .start_query(&query, Some(RowFormat::Postgres(Vec::new())), None)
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
        query: &Query,
        format: Option<RowFormat>,
        slot: Option<LookupSlot>,
    ) -> Result<ResultCursor> {
        let started = self.transaction.start_statement(now())?;
        // Ignore cancel requests that arrived before this query.
        self.cancelled.mark_unchanged();
        run_until_cancelled(&mut self.conn, &mut self.cancelled, self.source.admit()).await?;
        let kept = slot.as_ref().and_then(|slot| slot.lock().clone());
        if let (Some(lookup), Some(format)) = (kept, &format)
            && lookup.is_point_read(&query.parameters)
            && let Some(rows) = self.run_point_read(&lookup, query, format, started)?
        {
            return Ok(ResultCursor {
                pending: Some((rows, 0)),
                ..ResultCursor::new(lookup.header.clone(), query)
            });
        }
        let mut settings = Settings::clone(self.transaction.settings());
        (settings.transaction_start, settings.deferred) = (Some(started), Arc::default());
        let (engine, source, config_changes) = (self.engine, self.source.clone(), Some(settings.deferred.clone()));
        // Boxed, to keep the future of each message small.
        let start = Box::pin(async move {
            let mut running = engine.start(source, settings, query.clone(), format, slot).await?;
            Ok((running.header().await?, Some(running)))
        });
        let (header, running) = run_until_cancelled(&mut self.conn, &mut self.cancelled, start).await?;
        Ok(ResultCursor {
            running,
            config_changes,
            ..ResultCursor::new(header, query)
        })
    }

    fn run_point_read(&mut self, lookup: &Lookup, query: &Query, format: &RowFormat, now: i64) -> Result<Option<Rows>> {
        let settings = self.transaction.settings();
        let runner = match &mut self.point_runner {
            Some(runner) if Arc::ptr_eq(&runner.settings, settings) => runner,
            outdated => outdated.insert(PointRunner::new(
                self.engine,
                self.source.clone(),
                settings.clone(),
                query.clone(),
            )?),
        };
        runner.run(lookup, &query.parameters, format, now)
    }

    /// Sends up to `max_rows` rows, followed by `PortalSuspended` or `CommandComplete`.
    pub(super) async fn send_rows(&mut self, result: &mut ResultCursor, max_rows: usize) -> Result<()> {
        self.transaction.start_statement(now())?;
        if std::mem::replace(&mut result.has_started, true) {
            // A suspended portal may hold rows that were read before the login ended.
            self.source.admit().await?;
        } else {
            result.header.warnings.iter().for_each(|it| self.warn("01000", it));
        }
        let mut count = 0;
        while count < max_rows && !result.has_ended {
            let Some((rows, from)) = result.pending.take() else {
                let rows = match &mut result.running {
                    Some(running) => run_until_cancelled(&mut self.conn, &mut self.cancelled, running.rows()).await?,
                    None => None,
                };
                result.has_ended = rows.is_none();
                result.pending = rows.map(|rows| (rows, 0));
                continue;
            };
            let to = rows.ends.len().min(from.saturating_add(max_rows - count));
            let [begin, end] = [from, to].map(|row| row.checked_sub(1).map_or(0, |before| rows.ends[before]));
            self.write_rows(&rows.bytes[begin..end], result.running.as_ref())
                .await?;
            count += to - from;
            result.pending = (to < rows.ends.len()).then_some((rows, to));
        }
        if !result.has_ended {
            self.conn.write(PortalSuspended::new());
            return Ok(());
        }
        if let Some(changes) = result.config_changes.take() {
            changes
                .lock()
                .iter()
                .try_for_each(|change| self.transaction.set(change))?;
        }
        self.conn
            .write_command_complete(result.tag.unwrap_or(&format!("SELECT {count}")));
        Ok(())
    }

    async fn write_rows(&mut self, rows: &[u8], running: Option<&RunningQuery>) -> Result<()> {
        let mut write = pin!(self.conn.write_encoded(rows));
        tokio::select! {
            biased;
            written = &mut write => written,
            // The client is not reading. Stop the query now, but finish the write, which may be inside a message.
            Ok(()) = self.cancelled.changed() => {
                running.into_iter().for_each(RunningQuery::cancel);
                write.await.and(Err(cancel_error()))
            }
        }
    }
}

impl ResultCursor {
    fn new(header: Arc<ResultHeader>, query: &Query) -> Self {
        ResultCursor {
            header,
            running: None,
            pending: None,
            has_started: false,
            has_ended: false,
            tag: query.tag,
            config_changes: None,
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
    // Work that is ready at once need not register for a cancel request.
    let is_cancelled = cancelled.has_changed().unwrap_or(false);
    tokio::select! {
        biased;
        done = work, if !is_cancelled => done,
        Ok(()) = cancelled.changed() => Err(cancel_error()),
        error = conn.closed() => Err(error),
    }
}
