//! The task that serves one connection.
//!
//! On each wake-up it loops until there is no progress: dispatch received requests, move completed responses to the
//! output, write. All requests from one read thus share one write, and an immediate response needs no task, channel or
//! wake-up. [`read_requests`] reads and dispatches, and [`timer`] enforces timeouts. On a SASL listener,
//! [`first_login`] runs first.

mod first_login;
mod mute;
mod read_requests;
mod timer;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU8, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use kafka_protocol::messages::ApiKey;
use tokio::time::Sleep;
use weir_metrics::{Limit, Metrics};
use weir_wire::{Part, versions};

use super::budget::{Budget, MemoryCharge, PendingGrant};
use super::fault_in::FaultIn;
use super::frames::FrameReader;
use super::handover::{HandedOver, ProtocolHandler, ProtocolHandlers, SharedMemory};
use super::limits::Limits;
use super::output::Output;
use super::response_memory::{ResponseMemory, ResponseShare};
use super::service::{ConnectionInfo, Outcome, Request, Service};
use super::stream::Stream;
use crate::authentication::{IncomingConnection, Session};
use crate::quotas::ByteThrottle;
use crate::traces::Traces;
use timer::tick_interval;

pub use mute::MuteRequest;

/// State shared by all connections.
pub struct Shared<S> {
    pub service: Arc<S>,
    pub limits: Limits,
    /// Memory budget for requests in flight.
    pub budget: Arc<Budget>,
    /// Memory budget for unsent responses.
    pub responses: Arc<ResponseMemory>,
    /// Loads uncached file ranges so that `sendfile` does not block.
    pub fault_in: FaultIn,
    pub metrics: Arc<Metrics>,
    /// The admin listener's address, shown to HTTP clients that use the wrong port.
    pub admin: OnceLock<SocketAddr>,
    /// Handlers for non-Kafka protocols.
    pub doors: ProtocolHandlers,
    /// Records slow requests, if tracing is enabled.
    pub traces: OnceLock<Arc<Traces>>,
}

impl<S: Service> Shared<S> {
    /// Creates the memory budgets and registers their metrics.
    pub fn new(service: Arc<S>, limits: Limits, metrics: Arc<Metrics>) -> Self {
        let budget = Budget::new(limits.in_flight_bytes);
        metrics.register(budget.clone());
        let responses = ResponseMemory::new(limits.max_response_bytes);
        metrics.register(responses.clone());
        let fault_in = FaultIn::new(limits.cold_reads, metrics.limits.clone());
        Self {
            service,
            limits,
            budget,
            responses,
            fault_in,
            metrics,
            admin: OnceLock::new(),
            doors: ProtocolHandlers::default(),
            traces: OnceLock::new(),
        }
    }

    /// Dispatches a request to the service, with tracing if enabled.
    fn call(&self, request: Request) -> Outcome {
        match self.traces.get() {
            Some(traces) => traces.watch(request, |request| self.service.call(request)),
            None => self.service.call(request),
        }
    }
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum Ended {
    #[error("closed by the client")]
    ByClient,
    /// The server is stopping, and all dispatched requests got their responses.
    #[error("server stops")]
    Stopped,
    /// The shutdown deadline passed.
    #[error("the server is stopping; requests in flight were dropped")]
    Aborted,
    /// `connections.max.idle.ms` elapsed.
    #[error("idle")]
    Idle,
    /// The client was too slow to read while `weir.max.response.bytes` was exhausted.
    #[error("the client did not read its responses while response memory was exhausted")]
    Unread,
    /// `weir.frame.timeout.ms` elapsed.
    #[error("timed out reading a frame")]
    FrameTimeout,
    /// A request was rejected without a response.
    #[error("{0}")]
    Refused(String),
    /// Authentication failed. The reason has been logged.
    #[error("the client did not authenticate")]
    AuthenticationFailed,
    /// The client uses another protocol. Pass the result of [`Connection::hand_over`] to this handler.
    #[error("the client uses another protocol")]
    Elsewhere(Arc<dyn ProtocolHandler>),
    /// An I/O error on the socket or on a file being sent.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// A busy connection yields the thread after this long.
const TIME_SLICE: Duration = Duration::from_millis(2);

const STATE_RUN: u8 = 0;
const STATE_DRAIN: u8 = 1;
const STATE_ABORT: u8 = 2;

/// The shutdown state requested through [`Control`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Keep running.
    Continue,
    /// Stop reading requests, and finish those in flight.
    Drain,
    /// Close immediately.
    Abort,
}

/// A handle for closing a connection from another task.
#[derive(Debug, Default)]
pub struct Control {
    state: AtomicU8,
    waker: AtomicWaker,
}

impl Control {
    /// Returns the requested state, and registers the task to be woken when it changes.
    pub fn order(&self, cx: &mut Context<'_>) -> Order {
        self.waker.register(cx.waker());
        match self.state.load(SeqCst) {
            STATE_RUN => Order::Continue,
            STATE_DRAIN => Order::Drain,
            _ => Order::Abort,
        }
    }

    /// Completes when the connection is told to drain or abort.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> {
        poll_fn(|cx| match self.order(cx) {
            Order::Continue => Poll::Pending,
            Order::Drain | Order::Abort => Poll::Ready(()),
        })
    }

    /// Stops reading requests, finishes those in flight, then closes the connection.
    pub fn drain(&self) {
        self.state.fetch_max(STATE_DRAIN, SeqCst);
        self.waker.wake();
    }

    /// Closes the connection immediately.
    pub fn abort(&self) {
        self.state.store(STATE_ABORT, SeqCst);
        self.waker.wake();
    }
}

/// A dispatched request whose response is not in the output yet.
struct PendingResponse {
    outcome: Outcome,
    /// Index into the API table; `usize::MAX` if the frame was not a valid request.
    api: usize,
    api_version: i16,
    received_at: Instant,
    /// The frame's memory reservation, held until the response is ready.
    charge: Option<MemoryCharge>,
    is_produce: bool,
    /// No later request is dispatched until this one completes.
    is_barrier: bool,
    /// Size of a small request that is not charged to the budget.
    uncharged_bytes: usize,
    /// In-memory size of the response, if it is ready.
    response_bytes: u64,
}

/// The state of one Kafka client connection.
pub struct Connection<S> {
    stream: Stream,
    incoming: IncomingConnection,
    /// `None` unless the listener has SASL.
    session: Option<Arc<Session>>,
    shared: Arc<Shared<S>>,
    info: Arc<ConnectionInfo>,
    control: Arc<Control>,
    frames: FrameReader,
    address: IpAddr,
    /// The reservation for the current frame, which is incomplete or waiting for more memory.
    charge: Option<MemoryCharge>,
    parked_frame: Option<Bytes>,
    budget_wait: Option<PendingGrant>,
    wait_since: Instant,
    /// The limit that paused reading, as of the last check.
    paused_by: Option<Limit>,
    /// When this client began to stall while response memory was exhausted, and `bytes_sent` at that time.
    stalled_since: Option<(Instant, u64)>,
    bytes_sent: u64,
    pending: VecDeque<PendingResponse>,
    /// In-memory size of completed responses queued behind an incomplete one.
    ready_memory: u64,
    /// Total size of pending small requests that are not charged to the budget.
    uncharged_bytes: usize,
    responses: ResponseShare,
    output: Output,
    eof: bool,
    /// Set after a request is rejected; no further requests are read.
    refused: bool,
    /// Set after all responses before the rejected request are in the output.
    close_reason: Option<String>,
    /// Written before closing, to tell the client that it uses the wrong protocol.
    close_message: Option<Bytes>,
    timer: Pin<Box<Sleep>>,
    /// Fires when a quota throttle ends and reading resumes.
    muted: Option<Pin<Box<Sleep>>>,
    /// Time of the last read or write.
    active_at: Instant,
    /// When the wait for the current frame, or its current [`FRAME_STEP`](super::limits::FRAME_STEP), began.
    step_started: Option<Instant>,
    /// When the frame began to arrive, shifted forward by any time that reading was paused.
    frame_started: Instant,
    /// Position in the frame at which the current step ends.
    step_end: usize,
    /// When this frame was first seen blocking others while holding the overdraft, and the bytes received by then.
    overdraft_since: Option<(Instant, usize)>,
    /// Whether the last read would have blocked.
    is_socket_drained: bool,
    ticked_at: Instant,
    yield_at: Instant,
    /// Time of the last read.
    received_at: Instant,
}

impl<S: Service> Connection<S> {
    pub fn new(stream: Stream, shared: Arc<Shared<S>>, incoming: IncomingConnection, control: Arc<Control>) -> Self {
        let info = incoming.info().clone();
        let now = Instant::now();
        let limits = &shared.limits;
        let first_tick = tick_interval(limits, 1);
        let address = info.peer.ip().to_canonical();
        Self {
            stream,
            session: Session::of(&incoming),
            incoming,
            frames: FrameReader::new(limits.max_frame_bytes, limits.max_request_bytes),
            address,
            responses: ResponseShare::new(shared.responses.clone(), address),
            timer: Box::pin(tokio::time::sleep(first_tick)),
            shared,
            info,
            control,
            charge: None,
            parked_frame: None,
            budget_wait: None,
            wait_since: now,
            paused_by: None,
            stalled_since: None,
            bytes_sent: 0,
            pending: VecDeque::new(),
            ready_memory: 0,
            uncharged_bytes: 0,
            output: Output::default(),
            eof: false,
            refused: false,
            close_reason: None,
            close_message: None,
            active_at: now,
            step_started: None,
            frame_started: now,
            step_end: 0,
            overdraft_since: None,
            muted: None,
            is_socket_drained: false,
            ticked_at: now,
            yield_at: now,
            received_at: now,
        }
    }

    /// Converts the connection for another protocol's handler, after [`Ended::Elsewhere`].
    pub fn hand_over(self) -> HandedOver {
        let (shared, buffered) = (self.shared, self.frames.into_buffer());
        let network = &shared.metrics.network;
        HandedOver {
            byte_throttle: Arc::new(ByteThrottle::new(shared.doors.quotas.get().cloned(), buffered.len())),
            incoming_connection: self.incoming,
            address: self.address,
            memory: SharedMemory {
                requests: shared.budget.clone(),
                answers: shared.responses.clone(),
            },
            limits: shared.limits.clone(),
            buffered,
            stream: self.stream,
            bytes_in: network.bytes_in.clone(),
            bytes_out: network.bytes_out.clone(),
            write_timeout: None,
        }
    }

    /// Serves the connection until it ends.
    pub async fn run(&mut self) -> Ended {
        let logged_in = match self.session.clone() {
            Some(session) => Box::pin(self.log_in(&session)).await,
            None => Ok(()),
        };
        let ended = match logged_in {
            Ok(()) => poll_fn(|cx| self.poll(cx)).await,
            Err(ended) => ended,
        };
        if !matches!(ended, Ended::Elsewhere(_)) {
            self.stream.try_close_notify();
        }
        let (network, limits) = (&self.shared.metrics.network, &self.shared.metrics.limits);
        let timed_out = |limit| {
            network.closed_idle.increment(1);
            limits.reached(limit);
        };
        match &ended {
            Ended::Refused(reason) => {
                network.closed_malformed.increment(1);
                if reason.contains(Limit::RequestFields.property()) {
                    limits.reached(Limit::RequestFields);
                }
            }
            Ended::Idle => timed_out(Limit::ConnectionsMaxIdleMs),
            Ended::Unread => timed_out(Limit::MaxResponseBytes),
            Ended::FrameTimeout => timed_out(Limit::FrameTimeoutMs),
            _ => {}
        }
        ended
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Ended> {
        self.control.waker.register(cx.waker());
        self.yield_at = Instant::now() + TIME_SLICE;
        loop {
            let progressed = match self.poll_once(cx) {
                Ok(progressed) => progressed,
                Err(ended) => return Poll::Ready(ended),
            };
            if let Some(ended) = self.end_reason() {
                return Poll::Ready(ended);
            }
            if !progressed {
                break;
            }
            if Instant::now() >= self.yield_at {
                // Unlike a plain wake-up, this lets the reactor run first, so that waiting connections get their turn too.
                _ = pin!(tokio::task::yield_now()).poll(cx);
                break;
            }
        }
        self.poll_timer(cx).map_or(Poll::Pending, Poll::Ready)
    }

    /// Reads, dispatches and writes once. Returns whether there was progress.
    fn poll_once(&mut self, cx: &mut Context<'_>) -> Result<bool, Ended> {
        let dispatched = self.dispatch_requests(cx)?;
        let completed = self.collect_responses(cx);
        let network = &self.shared.metrics.network;
        let wrote = self
            .output
            .poll_write(&mut self.stream, &self.shared.fault_in, network, cx);
        let written = self.output.take_written();
        if written > 0 {
            network.bytes_out.increment(written);
            self.bytes_sent += written;
            self.active_at = Instant::now();
        }
        self.responses.set(self.output.buffered_bytes() + self.ready_memory);
        match wrote {
            Poll::Ready(result) => result?,
            Poll::Pending if self.responses.must_drain() => self.schedule_slow_reader_check(),
            Poll::Pending => {}
        }
        Ok(dispatched || completed || written > 0)
    }

    fn end_reason(&mut self) -> Option<Ended> {
        let state = self.control.state.load(SeqCst);
        if state == STATE_ABORT {
            return Some(Ended::Aborted);
        }
        if !self.output.is_empty() {
            return None;
        }
        if let Some(reason) = self.close_reason.take() {
            return Some(Ended::Refused(reason));
        }
        if self.pending.is_empty() && self.session.as_ref().is_some_and(|session| session.has_failed()) {
            return Some(Ended::AuthenticationFailed);
        }
        // The client is gone, so do not wait for pending responses.
        if self.eof {
            return Some(Ended::ByClient);
        }
        (state == STATE_DRAIN && self.pending.is_empty()).then_some(Ended::Stopped)
    }

    fn may_read(&self) -> bool {
        !self.eof
            && !self.refused
            && self.muted.is_none()
            && self.control.state.load(SeqCst) == STATE_RUN
            && self.blocking_limit().is_none()
    }

    /// Moves completed responses to the output, in request order.
    fn collect_responses(&mut self, cx: &mut Context<'_>) -> bool {
        let (mut now, was_held) = (None, self.info.sequence.lane.is_held());
        while let Some(front) = self.pending.front_mut() {
            if let Outcome::Large(_) = front.outcome {
                // A deferred outcome resolved to a large response.
                let outcome = std::mem::replace(&mut front.outcome, Outcome::Silent);
                front.outcome = defer_if_large(outcome, &self.responses);
            }
            if let Outcome::Later(future) | Outcome::Detached(future) = &mut front.outcome {
                match future.as_mut().poll(cx) {
                    Poll::Ready(outcome) => front.outcome = outcome,
                    Poll::Pending => break,
                }
                // A fetch may have waited for records that were written after its login was revoked.
                if is_fetch(front.api)
                    && let Some(reason) =
                        (self.incoming.certificate_revocation()).or_else(|| self.session.as_ref()?.revocation())
                {
                    front.outcome = Outcome::Close(reason.into());
                }
                continue;
            }
            let Some(front) = self.pending.pop_front() else { break };
            let now = *now.get_or_insert_with(Instant::now);
            self.ready_memory -= front.response_bytes;
            self.uncharged_bytes -= front.uncharged_bytes;
            drop(front.charge);
            let (requests, mut failed) = (&self.shared.metrics.requests, false);
            match front.outcome {
                Outcome::Ready(response) => {
                    failed = response.has_failed();
                    if failed {
                        requests.count_error_codes(front.api, front.api_version, &response);
                    }
                    self.output.push(response);
                }
                Outcome::Close(reason) => {
                    failed = true;
                    self.refused = true;
                    self.close_reason = Some(reason.into_owned());
                    if let Some(farewell) = self.close_message.take() {
                        self.output.push_bytes(farewell);
                    }
                    self.pending.clear();
                    (self.ready_memory, self.uncharged_bytes) = (0, 0);
                }
                Outcome::Silent | Outcome::Later(_) | Outcome::Detached(_) | Outcome::Large(_) => {}
            }
            requests.answered(front.api, failed, now.duration_since(front.received_at));
        }
        let released = self.release_completed_produces(cx);
        // A request frees the lane when it is appended, which is before it completes.
        now.is_some() || released || (was_held && !self.info.sequence.lane.is_held())
    }

    /// Releases the memory of completed produces that are queued behind a long poll, whose duration the client
    /// controls. Returns whether any completed.
    ///
    /// Also polls those in a held lane, which would otherwise each be appended only after the previous one is committed.
    fn release_completed_produces(&mut self, cx: &mut Context<'_>) -> bool {
        let mut released = false;
        let mut pending = self.pending.iter_mut();
        let is_held = self.info.sequence.lane.is_held();
        if pending.next().is_none_or(|front| front.is_produce && !is_held) {
            return released;
        }
        for produce in pending.filter(|pending| pending.is_produce && pending.charge.is_some()) {
            if let Outcome::Later(future) = &mut produce.outcome
                && let Poll::Ready(outcome) = future.as_mut().poll(cx)
            {
                self.refused |= matches!(outcome, Outcome::Close(_));
                produce.outcome = outcome;
                produce.charge = None;
                produce.response_bytes = ready_response_bytes(&produce.outcome);
                self.ready_memory += produce.response_bytes;
                released = true;
            }
        }
        released
    }
}

fn is_fetch(api: usize) -> bool {
    [ApiKey::Fetch, ApiKey::ShareFetch]
        .into_iter()
        .any(|key| versions::position(key as i16) == Some(api))
}

/// Queues an [`Outcome::Large`] to be built when memory is available. Other outcomes are unchanged.
fn defer_if_large(outcome: Outcome, responses: &ResponseShare) -> Outcome {
    match outcome {
        Outcome::Large(build) => Outcome::later(responses.room().build(build)),
        other => other,
    }
}

fn ready_response_bytes(outcome: &Outcome) -> u64 {
    let Outcome::Ready(response) = outcome else { return 0 };
    let in_memory = response.rest.iter().filter(|part| matches!(part, Part::Bytes(_)));
    response.head.len() as u64 + in_memory.map(Part::len).sum::<u64>()
}
