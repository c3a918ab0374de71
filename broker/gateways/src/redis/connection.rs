//! The connection loop: reads commands, passes them to the runner and sends the replies.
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

use super::GatewayState;
use super::auth::AccessControl;
use super::reply::Replies;
use super::runner::Runner;
use super::server_commands::Client;
use weir_redis::parse::{Malformed, Parser};

/// Minimum capacity reserved when the read buffer grows.
const READ_BYTES: usize = 16 << 10;
/// The read buffer grows if it has less spare capacity than this.
const MIN_SPARE_BYTES: usize = 4 << 10;
/// The task yields after executing commands for longer than this.
const YIELD_AFTER: Duration = Duration::from_millis(2);
/// Replies are written in chunks of this size, so that unread data does not pile up in another buffer.
const CHUNK_BYTES: usize = 64 << 10;
/// A larger Pub/Sub payload is sent without a copy. Smaller ones are sent together, once they add up to this.
const MAX_COPIED_BYTES: usize = 24 << 10;
/// Before the broker closes a connection, it discards input up to this size and time.
const DRAIN_LIMITS: (usize, Duration) = (64 << 20, Duration::from_secs(5));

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
    #[error("the outcome of a command is unknown: {0}")]
    UnknownOutcome(String),
    #[error("{0}")]
    Malformed(#[from] Malformed),
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Serves a connection until it closes or the server shuts down.
pub(super) async fn serve(inner: Arc<GatewayState>, stream: HandedOver, control: &Control) {
    let mut connection = Connection::new(inner, stream);
    let mut work = pin!(connection.run(control));
    let ended = poll_fn(|cx| match control.order(cx) {
        Order::Abort => Poll::Ready(CloseReason::Stopped),
        _ => work.as_mut().poll(cx),
    });
    let ended = ended.await;
    tracing::debug!(%ended, "Redis connection ended");
}

struct Connection {
    stream: HandedOver,
    buffer: BytesMut,
    parser: Parser,
    access: Option<AccessControl>,
    runner: Runner,
    out: Replies,
    /// Memory for the current command and the `MULTI` queue. It is a single reservation, which can always grow to its
    /// full size: two reservations of one client could deadlock.
    request_memory: Option<Held>,
    response_memory: ResponseShare,
    timer: Pin<Box<Sleep>>,
    /// When the last commands were processed.
    active_at: Instant,
    partial_since: Option<Instant>,
}

impl Connection {
    fn new(inner: Arc<GatewayState>, stream: HandedOver) -> Self {
        let id = inner.next_id.fetch_add(1, Relaxed);
        let mut client = Client::new(id, stream.address, "0".to_owned());
        client.details.port = stream.incoming_connection.info().peer.port();
        client.details.local = Some(stream.incoming_connection.info().local);
        client.details.connected_at = Some(std::time::Instant::now());
        let response_memory = ResponseShare::new(stream.memory.answers.clone(), stream.address);
        let mut runner = Runner::new(
            inner,
            client,
            stream.incoming_connection.implicit_caller(),
            stream.byte_throttle.clone(),
        );
        runner.responses = Some(response_memory.room());
        runner.update_client_list(false);
        Connection {
            access: AccessControl::new(&stream.incoming_connection, &runner.inner.authorizer),
            response_memory,
            runner,
            stream,
            buffer: BytesMut::new(),
            parser: Parser::default(),
            out: Replies::default(),
            request_memory: None,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            active_at: Instant::now(),
            partial_since: None,
        }
    }

    async fn run(&mut self, control: &Control) -> CloseReason {
        loop {
            if let Err(ended) = self.serve_once(control).await {
                match &ended {
                    CloseReason::Malformed(error) => self.out.error(&format!("ERR {error}")),
                    CloseReason::UnknownOutcome(reason) => self.log_unknown_outcome(reason),
                    _ => return ended,
                }
                self.send_last_replies(control).await;
                return ended;
            }
        }
    }

    fn log_unknown_outcome(&self, reason: &str) {
        let (peer, now) = (self.stream.address, Instant::now().into_std());
        if let Some(repeated) = self.runner.inner.log_limiter.lock().allow(peer, "unknown outcome", now) {
            // A script can return an error of any length.
            let reason = format!("{reason:.300}");
            tracing::warn!(%peer, reason, repeated, "Redis connection closed");
        }
    }

    /// Executes the complete commands in the buffer, then reads more input.
    async fn serve_once(&mut self, control: &Control) -> Result<(), CloseReason> {
        self.deliver_messages().await?;
        let mut has_waited = false;
        let parsed = self.parser.look(&self.buffer);
        let mut commands = self.parser.take(&mut self.buffer);
        if !commands.is_empty() {
            self.partial_since = None;
            let was_unreserved = self.request_memory.is_none();
            let started = Instant::now();
            let mut next = 0;
            while next < commands.len() && !self.runner.session.is_closing {
                self.throttle(control).await;
                self.response_memory.room().free().await;
                next = match &mut self.access {
                    Some(access) => {
                        Box::pin(access.authorize_and_run(&mut self.runner, &mut commands, next, &mut self.out)).await
                    }
                    None => self.runner.run(&commands, next, &mut self.out).await,
                };
                if self.runner.session.client.details.is_renamed {
                    self.runner.update_client_list(self.out.is_3);
                }
                self.send_replies().await?;
                if self.runner.waiting.is_some() {
                    let waited = self.wait_while_blocked(control).await;
                    if matches!(waited, Err(CloseReason::Stopped | CloseReason::Idle)) {
                        self.runner.session.is_closing = true;
                        self.runner.stop_waiting(&mut self.out).await;
                        self.send_replies().await?;
                    }
                    waited?;
                    has_waited = true;
                }
            }
            if self.runner.session.is_closing {
                let _ = self.stream.shutdown().await;
                return Err(CloseReason::ByClient);
            }
            drop(commands);
            if self.request_memory.is_some() {
                // Frees the buffer that grew for a large command.
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            match self.queued_bytes() > FREE_BYTES {
                true => self.reserve_memory(0).await,
                false => self.request_memory = None,
            }
            if !was_unreserved && self.request_memory.is_none() {
                self.throttle(control).await;
            }
            self.active_at = Instant::now();
            if self.active_at - started > YIELD_AFTER {
                tables::yield_now().await;
            }
        }
        parsed?;
        match has_waited {
            // More commands may have arrived while the client was blocked.
            true => Ok(()),
            false => self.read(control).await,
        }
    }

    /// Sends pending Pub/Sub messages to the subscriber.
    async fn deliver_messages(&mut self) -> Result<(), CloseReason> {
        let Some(listener) = &self.runner.session.subscriber else {
            return Ok(());
        };
        let mut unread = listener.take_unread().ok_or(CloseReason::SubscriberDropped)?;
        if unread.is_empty() {
            return Ok(());
        }
        if self
            .access
            .as_ref()
            .is_some_and(|access| !access.may_receive_messages(listener.table()))
        {
            return Err(CloseReason::SubscriberDropped);
        }
        // All subscribers share a payload. None copies much of it, so those that do not read hold no response memory.
        while let Some(payload) = unread.begin_next(&mut self.out) {
            if payload.len() <= MAX_COPIED_BYTES {
                self.out.bulk(&payload);
            } else {
                self.out.append(format!("${}\r\n", payload.len()).as_bytes());
                self.send_replies().await?;
                for chunk in payload.chunks(CHUNK_BYTES) {
                    self.stream.write_all(chunk).await?;
                }
                self.out.append(b"\r\n");
            }
            if self.out.len() >= MAX_COPIED_BYTES {
                self.send_replies().await?;
            }
        }
        self.send_replies().await
    }

    /// Waits until the blocked command should be retried. Keeps reading to detect a disconnect, so that no element is
    /// popped for a closed connection.
    async fn wait_while_blocked(&mut self, control: &Control) -> Result<(), CloseReason> {
        self.deliver_messages().await?;
        let (stream, buffer) = (&mut self.stream, &mut self.buffer);
        if self.request_memory.is_some() && self.active_at.elapsed() > stream.limits.frame_timeout {
            return Err(CloseReason::Idle);
        }
        let Some(waiting) = &mut self.runner.waiting else {
            return Ok(());
        };
        let mut retry = pin!(waiting.wait_for_retry());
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
                Order::Continue => retry.as_mut().poll(cx).map(Ok),
                _ => Poll::Ready(Err(CloseReason::Stopped)),
            }
        })
        .await
    }

    /// Waits while the client is above a quota.
    async fn throttle(&mut self, control: &Control) {
        let info = match &self.access {
            Some(access) => access.caller().map(Caller::info),
            None => Some(&**self.stream.incoming_connection.info()),
        };
        match info {
            // Records the usage without sleeping, because the connection holds memory that others need.
            Some(info) if self.request_memory.is_some() => {
                _ = self.stream.byte_throttle.pause(info.identity(), "redis")
            }
            Some(info) => self.stream.byte_throttle.pay(info.identity(), "redis", control).await,
            None => {}
        }
    }

    async fn read(&mut self, control: &Control) -> Result<(), CloseReason> {
        let expected = self.parser.expected();
        if expected > FREE_BYTES && self.access.as_ref().is_some_and(|access| !access.is_authenticated()) {
            return Err(Malformed::BeforeLogin.into());
        }
        if expected > FREE_BYTES {
            self.reserve_memory(expected).await;
        }
        let missing = expected.saturating_sub(self.buffer.len());
        if self.buffer.capacity() - self.buffer.len() < missing.clamp(MIN_SPARE_BYTES, FREE_BYTES) {
            self.buffer.reserve(missing.clamp(READ_BYTES, FREE_BYTES));
        }
        let is_partial = self.parser.is_within(&self.buffer);
        if is_partial && self.partial_since.is_none() {
            self.partial_since = Some(Instant::now());
        }
        let (stream, buffer, timer) = (&mut self.stream, &mut self.buffer, &mut self.timer);
        let listener = self.runner.session.subscriber.as_ref();
        let mut notified = pin!(listener.map(|listener| listener.notified()));
        let limits = stream.limits.clone();
        let deadline = match self.partial_since {
            // Extends the deadline by one second per `SLOWEST_BYTES_PER_SECOND` received.
            Some(since) => {
                let seconds = buffer.len() / SLOWEST_BYTES_PER_SECOND;
                Some(since + limits.frame_timeout + Duration::from_secs(seconds as u64))
            }
            // A client that holds request memory gets the frame timeout instead of the idle timeout.
            None if self.request_memory.is_some() => Some(self.active_at + limits.frame_timeout),
            None if listener.is_some() => None,
            None => limits.idle_timeout.map(|timeout| self.active_at + timeout),
        };
        if let Some(deadline) = deadline.filter(|deadline| timer.deadline() > *deadline) {
            timer.as_mut().reset(deadline);
        }
        let read = poll_fn(|cx| {
            if let Poll::Ready(read) = pin!(stream.read_buf(buffer)).poll(cx) {
                return Poll::Ready(read.map(Some).map_err(CloseReason::from));
            }
            if control.order(cx) != Order::Continue {
                return Poll::Ready(Err(CloseReason::Stopped));
            }
            if notified
                .as_mut()
                .as_pin_mut()
                .is_some_and(|notified| notified.poll(cx).is_ready())
            {
                return Poll::Ready(Ok(None));
            }
            let Some(deadline) = deadline else { return Poll::Pending };
            // The timer is extended only after it fires, to avoid a reset per command.
            while timer.as_mut().poll(cx).is_ready() {
                if Instant::now() >= deadline {
                    return Poll::Ready(Err(CloseReason::Idle));
                }
                timer.as_mut().reset(deadline);
            }
            Poll::Pending
        });
        match read.await? {
            Some(0) => Err(CloseReason::ByClient),
            _ => Ok(()),
        }
    }

    /// Reserves memory for `arriving` bytes of a command plus the `MULTI` queue, waiting if necessary.
    async fn reserve_memory(&mut self, arriving: usize) {
        // Reserves in large steps, because each may block.
        let bytes = (arriving + self.queued_bytes()).next_power_of_two();
        let started = Instant::now();
        match &mut self.request_memory {
            Some(request_memory) => request_memory.grow(bytes).await,
            None => self.request_memory = Some(self.stream.memory.requests.hold(self.stream.address, bytes).await),
        }
        // Time spent waiting for memory does not count against the client's timeouts.
        let waited = started.elapsed();
        self.active_at += waited;
        self.partial_since = self.partial_since.map(|since| since + waited);
    }

    /// Size of the commands queued since `MULTI`.
    fn queued_bytes(&self) -> usize {
        self.runner.session.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    async fn send_replies(&mut self) -> Result<(), CloseReason> {
        if !self.runner.session.is_forwarded
            && let Some(reason) = self.out.cut_at_unknown_outcome()
        {
            return Err(CloseReason::UnknownOutcome(reason));
        }
        let replies = self.out.bytes();
        if replies.len() <= CHUNK_BYTES {
            self.stream.write_all(replies).await?;
            self.out.clear();
            return Ok(self.stream.flush().await?);
        }
        // The buffer is freed only as a whole.
        self.response_memory.set(replies.len() as u64);
        for chunk in replies.chunks(CHUNK_BYTES) {
            self.stream.write_all(chunk).await?;
        }
        self.stream.flush().await?;
        self.response_memory.set(0);
        self.out.clear();
        Ok(())
    }

    /// Sends the buffered replies, then drains the input: closing a socket with unread input could discard them.
    async fn send_last_replies(&mut self, control: &Control) {
        if self.send_replies().await.is_err() || self.stream.shutdown().await.is_err() {
            return;
        }
        let (max_bytes, timeout) = DRAIN_LIMITS;
        let Connection { stream, buffer, .. } = self;
        let mut discarded = 0;
        let drain = poll_fn(|cx| {
            while discarded < max_bytes && control.order(cx) == Order::Continue {
                buffer.clear();
                buffer.reserve(READ_BYTES);
                match pin!(stream.read_buf(buffer)).poll(cx) {
                    Poll::Ready(Ok(1..)) => discarded += buffer.len(),
                    Poll::Ready(_) => break,
                    Poll::Pending => return Poll::Pending,
                }
            }
            Poll::Ready(())
        });
        let _ = tokio::time::timeout(timeout, drain).await;
    }
}
