//! The connection loop: reads commands, has them executed and sends the replies.
//!
//! Requests beyond [`FREE_BYTES`] and replies count against the same memory budgets as Kafka connections. A client that does not read its
//! replies is not read from either, and eventually times out.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, Sleep};
use weir_network::authentication::Caller;
use weir_network::connection::budget::Held;
use weir_network::connection::handover::HandedOver;
use weir_network::connection::limits::{SLOWEST_BYTES_PER_SECOND, SMALL_FRAME as FREE_BYTES};
use weir_network::connection::response_memory::ResponseShare;
use weir_network::connection::{Control, Order};

use super::Inner;
use super::auth::AccessControl;
use super::parse::{Malformed, Parser};
use super::reply::Replies;
use super::runner::Runner;
use super::server_commands::Client;

const LOG_TARGET: &str = "broker::doors::redis::serve";

/// Room for one read.
const READ_BYTES: usize = 16 << 10;
/// A buffer of more is given back while nothing arrives.
const KEPT_BYTES: usize = 4 << 10;
/// After so long others have their turn.
const TURN: Duration = Duration::from_millis(2);
/// Answers are sent in pieces of so many bytes, so that no further buffer holds what the client has not read.
const PIECE: usize = 64 << 10;
/// Of a command that cannot be taken so much is read and forgotten, for so long, so that the client sees why.
const PASSED_OVER: (usize, Duration) = (64 << 20, Duration::from_secs(5));

/// Why a connection is closed.
#[derive(Debug, thiserror::Error)]
enum CloseReason {
    #[error("closed by the client")]
    ByClient,
    #[error("the broker is shutting down")]
    Stopped,
    #[error("timed out waiting for a command")]
    Idle,
    #[error("the subscriber is too slow or no longer authorized")]
    SubscriberDropped,
    #[error("{0}")]
    Malformed(#[from] Malformed),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Serves a connection until it ends, or the server does.
pub(super) async fn serve(inner: Arc<Inner>, stream: HandedOver, control: &Control) {
    let mut connection = Connection::new(inner, stream);
    let mut work = pin!(connection.run(control));
    let ended = poll_fn(|cx| match control.order(cx) {
        Order::Abort => Poll::Ready(CloseReason::Stopped),
        _ => work.as_mut().poll(cx),
    });
    let ended = ended.await;
    tracing::debug!(target: LOG_TARGET, %ended, "Redis connection ended");
}

struct Connection {
    stream: HandedOver,
    buffer: BytesMut,
    parser: Parser,
    access: Option<AccessControl>,
    runner: Runner,
    out: Replies,
    /// What the command takes that is arriving, or done, and what waits for `EXEC`. It is one part, which can always grow to its
    /// end: two of one client could wait for each other.
    held: Option<Held>,
    answers: ResponseShare,
    timer: Pin<Box<Sleep>>,
    /// When something arrived last, and since when the command is arriving.
    active_at: Instant,
    command_since: Option<Instant>,
}

impl Connection {
    fn new(inner: Arc<Inner>, stream: HandedOver) -> Self {
        let id = inner.next_id.fetch_add(1, Relaxed);
        let client = Client::new(id, stream.address, "0".to_owned());
        let answers = ResponseShare::new(stream.memory.answers.clone(), stream.address);
        let mut runner = Runner::new(inner, client, stream.guest.as_it_comes(), stream.toll.clone());
        runner.responses = Some(answers.room());
        Connection {
            access: AccessControl::new(&stream.guest, &runner.inner.authorizer),
            answers,
            runner,
            stream,
            buffer: BytesMut::new(),
            parser: Parser::default(),
            out: Replies::default(),
            held: None,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            active_at: Instant::now(),
            command_since: None,
        }
    }

    async fn run(&mut self, control: &Control) -> CloseReason {
        loop {
            if let Err(ended) = self.serve_once(control).await {
                if let CloseReason::Malformed(error) = &ended {
                    self.refuse(error, control).await;
                }
                return ended;
            }
        }
    }

    /// Answers what has arrived; else waits for more.
    async fn serve_once(&mut self, control: &Control) -> Result<(), CloseReason> {
        self.pass_messages_on().await?;
        let mut has_waited = false;
        let looked = self.parser.look(&self.buffer);
        let mut commands = self.parser.take(&mut self.buffer);
        if !commands.is_empty() {
            self.command_since = None;
            let pays_first = self.held.is_none();
            let begun = Instant::now();
            let mut next = 0;
            while next < commands.len() && !self.runner.session.quits {
                self.pay(control).await;
                self.answers.room().free().await;
                next = match &mut self.access {
                    Some(access) => Box::pin(access.run(&mut self.runner, &mut commands, next, &mut self.out)).await,
                    None => self.runner.run(&commands, next, &mut self.out).await,
                };
                self.send().await?;
                if self.runner.waiting.is_some() {
                    let waited = self.wait(control).await;
                    if matches!(waited, Err(CloseReason::Stopped | CloseReason::Idle)) {
                        // The client gets an element that was removed for it, and another node learns that there was none.
                        if !self.runner.stop_waiting(&mut self.out).await && self.runner.session.is_forwarded {
                            self.runner.refuse(&mut self.out);
                        }
                        self.send().await?;
                    }
                    waited?;
                    has_waited = true;
                }
            }
            if self.runner.session.quits {
                let _ = self.stream.shutdown().await;
                return Err(CloseReason::ByClient);
            }
            drop(commands);
            if self.held.is_some() {
                // The buffer of a large command goes with it.
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            match self.queued_bytes() > FREE_BYTES {
                true => self.hold(0).await,
                false => self.held = None,
            }
            if !pays_first && self.held.is_none() {
                self.pay(control).await;
            }
            self.active_at = Instant::now();
            if self.active_at - begun > TURN {
                tables::yield_now().await;
            }
        }
        looked?;
        match has_waited {
            // More may have arrived meanwhile.
            true => Ok(()),
            false => self.read(control).await,
        }
    }

    /// Sends what has come by its channels.
    async fn pass_messages_on(&mut self) -> Result<(), CloseReason> {
        let Some(listener) = &self.runner.session.listener else {
            return Ok(());
        };
        // Each subscriber gets its own copy of a message.
        self.answers.room().free().await;
        if !listener.tell(&mut self.out) {
            return Err(CloseReason::SubscriberDropped);
        }
        match &self.access {
            _ if self.out.is_empty() => Ok(()),
            Some(access) if !access.lets_hear(listener.table()) => Err(CloseReason::SubscriberDropped),
            _ => self.send().await,
        }
    }

    /// Waits until the command that is next is to be tried again. A client that has gone takes no element with it.
    async fn wait(&mut self, control: &Control) -> Result<(), CloseReason> {
        self.pass_messages_on().await?;
        let Connection {
            stream,
            buffer,
            runner,
            held,
            active_at,
            ..
        } = self;
        if held.is_some() && active_at.elapsed() > stream.limits.frame_timeout {
            return Err(CloseReason::Idle);
        }
        let Some(waiting) = &mut runner.waiting else {
            return Ok(());
        };
        let mut over = pin!(waiting.next_try());
        poll_fn(|cx| {
            while buffer.len() < FREE_BYTES {
                match pin!(stream.read_buf(buffer)).poll(cx) {
                    Poll::Ready(Ok(0)) => return Poll::Ready(Err(CloseReason::ByClient)),
                    Poll::Ready(Ok(_)) => {}
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(error.into())),
                    Poll::Pending => break,
                }
            }
            match control.order(cx) {
                Order::GoOn => over.as_mut().poll(cx).map(Ok),
                _ => Poll::Ready(Err(CloseReason::Stopped)),
            }
        })
        .await
    }

    /// Waits while the client is above a quota.
    async fn pay(&mut self, control: &Control) {
        let info = match &self.access {
            Some(access) => access.visitor().map(Caller::info),
            None => Some(&**self.stream.guest.info()),
        };
        match info {
            // Nobody waits with memory that others need; it is counted all the same.
            Some(info) if self.held.is_some() => _ = self.stream.toll.pause(info.identity(), "redis"),
            Some(info) => self.stream.toll.pay(info.identity(), "redis", control).await,
            None => {}
        }
    }

    async fn read(&mut self, control: &Control) -> Result<(), CloseReason> {
        let expected = self.parser.expected();
        if expected > FREE_BYTES && self.access.as_ref().is_some_and(|access| !access.is_open()) {
            return Err(Malformed::BeforeLogin.into());
        }
        if expected > FREE_BYTES {
            self.hold(expected).await;
        }
        let missing = expected.saturating_sub(self.buffer.len());
        if self.buffer.capacity() - self.buffer.len() < missing.clamp(KEPT_BYTES, FREE_BYTES) {
            self.buffer.reserve(missing.clamp(READ_BYTES, FREE_BYTES));
        }
        let is_within = self.parser.is_within(&self.buffer);
        if is_within && self.command_since.is_none() {
            self.command_since = Some(Instant::now());
        }
        let Connection {
            stream,
            buffer,
            timer,
            active_at,
            command_since,
            held,
            runner,
            ..
        } = self;
        let listener = runner.session.listener.as_ref();
        let mut rung = pin!(listener.map(|listener| listener.rung()));
        let limits = stream.limits.clone();
        let end = match command_since {
            // What has arrived has had a second for so many bytes.
            Some(since) => {
                let seconds = buffer.len() / SLOWEST_BYTES_PER_SECOND;
                Some(*since + limits.frame_timeout + Duration::from_secs(seconds as u64))
            }
            // Who keeps memory from others has no time to think.
            None if held.is_some() => Some(*active_at + limits.frame_timeout),
            None if listener.is_some() => None,
            None => limits.idle_timeout.map(|timeout| *active_at + timeout),
        };
        if let Some(end) = end.filter(|end| timer.deadline() > *end) {
            timer.as_mut().reset(end);
        }
        let read = poll_fn(|cx| {
            if let Poll::Ready(read) = pin!(stream.read_buf(buffer)).poll(cx) {
                return Poll::Ready(read.map(Some).map_err(CloseReason::from));
            }
            if control.order(cx) != Order::GoOn {
                return Poll::Ready(Err(CloseReason::Stopped));
            }
            if rung.as_mut().as_pin_mut().is_some_and(|rung| rung.poll(cx).is_ready()) {
                return Poll::Ready(Ok(None));
            }
            let Some(end) = end else { return Poll::Pending };
            // It is set anew only when it has rung, and not for each command.
            while timer.as_mut().poll(cx).is_ready() {
                if Instant::now() >= end {
                    return Poll::Ready(Err(CloseReason::Idle));
                }
                timer.as_mut().reset(end);
            }
            Poll::Pending
        });
        match read.await? {
            Some(0) => Err(CloseReason::ByClient),
            _ => Ok(()),
        }
    }

    /// Waits until there may be so many bytes of the command that is arriving, beside what waits for `EXEC`.
    async fn hold(&mut self, arriving: usize) {
        // In large steps, for each may have to be waited for.
        let bytes = (arriving + self.queued_bytes()).next_power_of_two();
        let begun = Instant::now();
        match &mut self.held {
            Some(held) => held.grow(bytes).await,
            None => self.held = Some(self.stream.memory.requests.hold(self.stream.address, bytes).await),
        }
        // That others take it is not the client's fault.
        let waited = begun.elapsed();
        self.active_at += waited;
        self.command_since = self.command_since.map(|since| since + waited);
    }

    /// What waits for `EXEC`.
    fn queued_bytes(&self) -> usize {
        self.runner.session.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    async fn send(&mut self) -> Result<(), CloseReason> {
        let mut rest = self.out.bytes();
        if rest.len() <= PIECE {
            self.stream.write_all(rest).await?;
            self.out.clear();
            return Ok(self.stream.flush().await?);
        }
        // The buffer is freed only as a whole.
        self.answers.set(rest.len() as u64);
        while !rest.is_empty() {
            let (piece, others) = rest.split_at(rest.len().min(PIECE));
            self.stream.write_all(piece).await?;
            rest = others;
        }
        self.stream.flush().await?;
        self.answers.set(0);
        self.out.clear();
        Ok(())
    }

    /// Says what is wrong, and lets the client read that before the connection ends.
    async fn refuse(&mut self, error: &Malformed, control: &Control) {
        self.out.error(&format!("ERR {error}"));
        if self.send().await.is_err() || self.stream.shutdown().await.is_err() {
            return;
        }
        let (most, within) = PASSED_OVER;
        let Connection { stream, buffer, .. } = self;
        let mut passed = 0;
        let pass_over = poll_fn(|cx| {
            while passed < most && control.order(cx) == Order::GoOn {
                buffer.clear();
                buffer.reserve(READ_BYTES);
                match pin!(stream.read_buf(buffer)).poll(cx) {
                    Poll::Ready(Ok(1..)) => passed += buffer.len(),
                    Poll::Ready(_) => break,
                    Poll::Pending => return Poll::Pending,
                }
            }
            Poll::Ready(())
        });
        let _ = tokio::time::timeout(within, pass_over).await;
    }
}
