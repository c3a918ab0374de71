//! Times the phases of a request, and decides whether it was slow.
//!
//! What a request waits for by its own wish is not slow: a fetch may take its `max_wait_ms` on top, and of requests that wait for other
//! clients only the time until their handler returns counts. Nor is the time seen that an answer takes to be sent.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use kafka_protocol::messages::ApiKey;
use weir_wire::RequestHeader;

use super::Traces;
use crate::connection::{ConnectionInfo, Outcome, Request};

/// Characters of a client's id that are kept.
const MAX_CLIENT_ID: usize = 128;
/// From this version on a Fetch begins with its `max_wait_ms`; before it with a replica's id.
const FETCH_WITHOUT_REPLICA_ID: i16 = 15;

/// What a request went through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// From its last byte until it is called: for memory, or for requests before it.
    Queue,
    /// The handler on the connection's thread: checks, appends, reads from memory.
    Handle,
    /// Until the earlier requests of its connection are answered.
    Turn,
    /// For the disk's sync, other replicas, a coordinator, or records to come.
    Wait,
    /// A large answer is built, once there is memory for it.
    Build,
}

/// A slow request.
#[derive(Debug)]
pub(super) struct Trace {
    pub(super) asked: RequestSummary,
    pub(super) peer: SocketAddr,
    pub(super) listener: Arc<str>,
    pub(super) principal: String,
    /// When its last byte was read.
    pub(super) begin: SystemTime,
    /// Each phase, and how long after `begin` it ended.
    pub(super) phases: Vec<(Phase, Duration)>,
    /// Whether its answer has an error code, or its connection was closed for it.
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

/// A request under way.
struct Watch {
    traces: Arc<Traces>,
    asked: RequestSummary,
    connection: Arc<ConnectionInfo>,
    received_at: Instant,
    /// From so long on it is slow.
    slow: Duration,
    phases: Vec<(Phase, Duration)>,
}

impl Traces {
    /// Has `call` answer a request, and traces it if that takes long.
    pub fn watch(self: &Arc<Self>, request: Request, call: impl FnOnce(Request) -> Outcome) -> Outcome {
        let (header, bytes, received_at) = (request.header.clone(), request.body.len(), request.received_at);
        let (connection, wished) = (request.connection.clone(), wished_wait(&header, &request.body));
        let queued = received_at.elapsed();
        let outcome = call(request);
        let handled = received_at.elapsed();
        let goes_on = matches!(outcome, Outcome::Later(_) | Outcome::Detached(_) | Outcome::Large(_));
        if handled < self.slow && !(goes_on && wished.is_some()) {
            return outcome;
        }
        let client_id = header.client_id.as_deref().unwrap_or_default();
        let watch = Watch {
            traces: self.clone(),
            asked: RequestSummary {
                api: header.api.name,
                version: header.api_version,
                correlation_id: header.correlation_id,
                client_id: client_id.chars().take(MAX_CLIENT_ID).collect(),
                bytes,
            },
            connection,
            received_at,
            slow: match wished {
                Some(wished) if handled < self.slow => self.slow.saturating_add(wished),
                _ => self.slow,
            },
            phases: vec![(Phase::Queue, queued), (Phase::Handle, handled)],
        };
        watch.follow(outcome)
    }
}

impl Watch {
    /// The same kind of outcome, which is timed until its end.
    fn follow(mut self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Later(future) => Outcome::later(self.awaited(future)),
            Outcome::Detached(future) => Outcome::detached(self.awaited(future)),
            Outcome::Large(build) => Outcome::large(move || {
                self.ended(Phase::Turn);
                let outcome = build();
                self.ended(Phase::Build);
                self.follow(outcome)
            }),
            Outcome::Ready(_) | Outcome::Silent | Outcome::Close(_) => {
                let is_refused = matches!(&outcome, Outcome::Ready(response) if response.has_failed());
                self.finish(is_refused || matches!(outcome, Outcome::Close(_)));
                outcome
            }
        }
    }

    async fn awaited(mut self, future: impl Future<Output = Outcome>) -> Outcome {
        // A connection polls it first when its turn has come.
        self.ended(Phase::Turn);
        let outcome = future.await;
        self.ended(Phase::Wait);
        self.follow(outcome)
    }

    /// A phase is over. One that comes again is counted to the latest phase: there are few spans, however often a
    /// handler waits anew.
    fn ended(&mut self, phase: Phase) {
        let at = self.received_at.elapsed();
        match self.phases.iter().any(|(known, _)| *known == phase) {
            true => self.phases.last_mut().into_iter().for_each(|(_, end)| *end = at),
            false => self.phases.push((phase, at)),
        }
    }

    fn finish(self, failed: bool) {
        let took = self.phases.last().map_or(Duration::ZERO, |(_, end)| *end);
        if took < self.slow {
            return;
        }
        self.traces.offer(self.received_at + took, || Trace {
            asked: self.asked,
            peer: self.connection.peer,
            listener: self.connection.listener.clone(),
            principal: self.connection.identity().principal.to_string(),
            begin: SystemTime::now() - self.received_at.elapsed(),
            phases: self.phases,
            failed,
        });
    }
}

/// How long a request may wait because its client wants that; `None` where it waits for others, however long.
fn wished_wait(header: &RequestHeader, body: &[u8]) -> Option<Duration> {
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
    let wished = body.get(at..).and_then(<[u8]>::first_chunk);
    let ms = wished.map_or(0, |bytes| i32::from_be_bytes(*bytes));
    Some(Duration::from_millis(ms.max(0) as u64))
}
