//! Times the phases of a request, and decides whether it was slow.
//!
//! Intentional waits do not count: a fetch gets its `max_wait_ms` on top of the threshold, and for requests that wait
//! for other clients only the time until the handler returns counts. Sending the response is not timed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use kafka_protocol::messages::ApiKey;
use weir_wire::RequestHeader;

use super::Traces;
use crate::connection::{ConnectionInfo, Outcome, Request};

/// Client ids are truncated to this many characters.
const MAX_CLIENT_ID_CHARS: usize = 128;
/// From this version on a Fetch starts with `max_wait_ms`; earlier versions have `replica_id` first.
const FETCH_WITHOUT_REPLICA_ID: i16 = 15;

/// A phase of request handling.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// From the last byte until dispatch: waiting for memory or earlier requests.
    Queue,
    /// The handler on the connection's thread: checks, direct appends, reads from memory.
    Handle,
    /// Waiting for the connection's earlier requests to complete.
    HeadOfLine,
    /// Waiting for fsync, replication, a coordinator or new records.
    Wait,
    /// Building a large response.
    Build,
}

/// A slow request.
#[derive(Debug)]
pub(super) struct Trace {
    pub(super) request: RequestSummary,
    pub(super) peer: SocketAddr,
    pub(super) listener: Arc<str>,
    pub(super) principal: String,
    /// When the request's last byte was read.
    pub(super) begin: SystemTime,
    /// Each phase, and how long after `begin` it ended.
    pub(super) phases: Vec<(Phase, Duration)>,
    /// Whether the response has an error code, or the request closed the connection.
    pub(super) failed: bool,
}

/// The header fields of a request; its frame is not retained.
#[derive(Debug)]
pub(super) struct RequestSummary {
    pub(super) api: &'static str,
    pub(super) version: i16,
    pub(super) correlation_id: i32,
    pub(super) client_id: String,
    pub(super) bytes: usize,
}

/// Times a request in flight.
struct RequestTimer {
    traces: Arc<Traces>,
    request: RequestSummary,
    connection: Arc<ConnectionInfo>,
    received_at: Instant,
    /// Includes the request's intentional wait.
    threshold: Duration,
    phases: Vec<(Phase, Duration)>,
}

impl Traces {
    /// Handles a request with `call`, and traces it if it is slow.
    pub fn watch(self: &Arc<Self>, request: Request, call: impl FnOnce(Request) -> Outcome) -> Outcome {
        let (header, bytes, received_at) = (request.header.clone(), request.body.len(), request.received_at);
        let (connection, allowed) = (request.connection.clone(), requested_wait(&header, &request.body));
        let queued = received_at.elapsed();
        let outcome = call(request);
        let handled = received_at.elapsed();
        let is_deferred = matches!(outcome, Outcome::Later(_) | Outcome::Detached(_) | Outcome::Large(_));
        if handled < self.threshold && !(is_deferred && allowed.is_some()) {
            return outcome;
        }
        let client_id = header.client_id.as_deref().unwrap_or_default();
        let watch = RequestTimer {
            traces: self.clone(),
            request: RequestSummary {
                api: header.api.name,
                version: header.api_version,
                correlation_id: header.correlation_id,
                client_id: client_id.chars().take(MAX_CLIENT_ID_CHARS).collect(),
                bytes,
            },
            connection,
            received_at,
            threshold: match allowed {
                Some(allowed) if handled < self.threshold => self.threshold.saturating_add(allowed),
                _ => self.threshold,
            },
            phases: vec![(Phase::Queue, queued), (Phase::Handle, handled)],
        };
        watch.time_outcome(outcome)
    }
}

impl RequestTimer {
    /// Wraps a deferred outcome so that it is timed until completion.
    fn time_outcome(mut self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Later(future) => Outcome::later(self.time_future(future)),
            Outcome::Detached(future) => Outcome::detached(self.time_future(future)),
            Outcome::Large(build) => Outcome::large(move || {
                self.end_phase(Phase::HeadOfLine);
                let outcome = build();
                self.end_phase(Phase::Build);
                self.time_outcome(outcome)
            }),
            Outcome::Ready(_) | Outcome::Silent | Outcome::Close(_) => {
                let has_error = matches!(&outcome, Outcome::Ready(response) if response.has_failed());
                self.finish(has_error || matches!(outcome, Outcome::Close(_)));
                outcome
            }
        }
    }

    async fn time_future(mut self, future: impl Future<Output = Outcome>) -> Outcome {
        // The first poll happens when the request reaches the front of its connection's queue.
        self.end_phase(Phase::HeadOfLine);
        let outcome = future.await;
        self.end_phase(Phase::Wait);
        self.time_outcome(outcome)
    }

    /// A repeated phase extends the latest span instead of adding one, which bounds the number of spans.
    fn end_phase(&mut self, phase: Phase) {
        let at = self.received_at.elapsed();
        match self.phases.iter().any(|(known, _)| *known == phase) {
            true => self.phases.last_mut().into_iter().for_each(|(_, end)| *end = at),
            false => self.phases.push((phase, at)),
        }
    }

    fn finish(self, failed: bool) {
        let took = self.phases.last().map_or(Duration::ZERO, |(_, end)| *end);
        if took < self.threshold {
            return;
        }
        self.traces.enqueue_if_sampled(self.received_at + took, || Trace {
            request: self.request,
            peer: self.connection.peer,
            listener: self.connection.listener.clone(),
            principal: self.connection.identity().principal.to_string(),
            begin: SystemTime::now() - self.received_at.elapsed(),
            phases: self.phases,
            failed,
        });
    }
}

/// The wait that the client asked for, or `None` if the request may wait indefinitely for other clients.
fn requested_wait(header: &RequestHeader, body: &[u8]) -> Option<Duration> {
    let waits_for_others = [ApiKey::JoinGroup, ApiKey::SyncGroup, ApiKey::ShareFetch];
    if waits_for_others.into_iter().any(|key| header.api.is(key)) {
        return None;
    }
    if !header.api.is(ApiKey::Fetch) {
        return Some(Duration::ZERO);
    }
    let at = if header.api_version < FETCH_WITHOUT_REPLICA_ID {
        4
    } else {
        0
    };
    let field = body.get(at..).and_then(<[u8]>::first_chunk);
    let ms = field.map_or(0, |bytes| i32::from_be_bytes(*bytes));
    Some(Duration::from_millis(ms.max(0) as u64))
}
