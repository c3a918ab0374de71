//! Follows an admin request to its response, and writes the audit log.
//!
//! Invariant: every event is logged, even if the client disconnects before the response, because the change is already in progress.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::Decodable;
use weir_network::audit::{AdminOperation, Audit, Ending, Kind};
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_wire::{RequestHeader, Response};

use crate::api::Context;
use crate::api::forward::response_to_bytes;
use crate::api::group_response::without_client_id;

/// The result key of a response's top-level error.
pub(super) const TOP_LEVEL_RESULT_KEY: Option<String> = None;

/// Events with longer names are not deduplicated. Every valid topic name is shorter.
const MAX_DEDUP_NAME_BYTES: usize = 512;

/// One operation in a request.
pub(super) struct AuditEvent {
    /// The key of this event's result; [`TOP_LEVEL_RESULT_KEY`] if the response has only one error code.
    pub(super) key: Option<Arc<str>>,
    pub(super) resource: Arc<str>,
    pub(super) detail: Option<String>,
}

/// The result that a response reports for an event, or for part of one.
pub(super) struct EventResult {
    pub(super) key: Option<String>,
    pub(super) code: i16,
    /// Information that only the response has. Logged on a separate line.
    pub(super) detail: Option<String>,
}

/// Decodes the results from a response body of the given version.
type ResponseDecoder = Box<dyn FnOnce(Bytes, i16) -> Option<Vec<EventResult>> + Send>;

/// A request's audit events, and the function that reads their results from the response.
pub(super) struct AuditEvents {
    pub(super) kind: Kind,
    events: Vec<AuditEvent>,
    read: Option<ResponseDecoder>,
}

impl AuditEvents {
    pub(super) fn new<R: Decodable + 'static>(
        events: impl IntoIterator<Item = AuditEvent>,
        results: fn(R) -> Vec<EventResult>,
    ) -> Self {
        let read = move |mut body: Bytes, version| R::decode(&mut body, version).ok().map(results);
        // Deduplicate, so that repeated entries cost no more here than in the response. Skip long names, to avoid
        // hashing one for every event that shares it.
        let mut seen = HashSet::new();
        let is_new = |it: &AuditEvent| {
            let is_long = it
                .key
                .iter()
                .chain([&it.resource])
                .any(|name| name.len() > MAX_DEDUP_NAME_BYTES);
            is_long || seen.insert((it.key.clone(), it.resource.clone(), it.detail.clone()))
        };
        AuditEvents {
            kind: Kind::AdminOperation,
            events: events.into_iter().filter(is_new).collect(),
            read: Some(Box::new(read)),
        }
    }
}

/// Writes a request's audit events when it is dropped.
pub(super) struct Auditor {
    audit: Arc<Audit>,
    connection: Arc<ConnectionInfo>,
    header: RequestHeader,
    client_id: Option<String>,
    events: AuditEvents,
    results: Option<Vec<EventResult>>,
}

impl Auditor {
    pub(super) fn new(context: &Context, request: &Request, events: AuditEvents) -> Self {
        Auditor {
            audit: context.audit.clone(),
            connection: request.connection.clone(),
            header: without_client_id(&request.header),
            client_id: request.header.client_id.as_deref().map(str::to_owned),
            events,
            results: None,
        }
    }

    /// Passes the outcome through, and records the results of its response.
    pub(super) fn record_outcome(mut self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Later(later) => Outcome::later(async move { self.record_outcome(later.await) }),
            Outcome::Detached(later) => Outcome::detached(async move { self.record_outcome(later.await) }),
            Outcome::Large(build) => Outcome::large(move || self.record_outcome(build())),
            Outcome::Ready(response) => {
                let (body, version) = (body_of(&response, &self.header), self.header.api_version);
                self.results = self.events.read.take().and_then(|read| read(body, version));
                Outcome::Ready(response)
            }
            Outcome::Silent | Outcome::Close(_) => outcome,
        }
    }

    fn log_event(&self, event: &AuditEvent, detail: Option<&str>, ending: Ending<'_>) {
        let act = AdminOperation {
            what: self.header.api.name,
            resource: &event.resource,
            detail: detail.or(event.detail.as_deref()),
            client_id: self.client_id.as_deref(),
            ending,
        };
        self.audit.record_operation(self.events.kind, &self.connection, act);
    }
}

/// All results that a response reports under one key.
#[derive(Default)]
struct KeyResults<'a> {
    error: Option<ResponseError>,
    has_success: bool,
    details: Vec<&'a str>,
}

impl Drop for Auditor {
    fn drop(&mut self) {
        let mut by_key: HashMap<Option<&str>, KeyResults<'_>> = HashMap::new();
        for result in self.results.iter().flatten() {
            let reported = by_key.entry(result.key.as_deref()).or_default();
            reported.error = reported.error.or(ResponseError::try_from_code(result.code));
            reported.has_success |= result.code == 0;
            reported.details.extend(result.detail.as_deref());
        }
        let top_level = by_key.get(&None).filter(|reported| reported.error.is_some());
        // A key may be long and shared by many events, so look it up once per run of events.
        let key_ptr = |event: &AuditEvent| event.key.as_deref().map(str::as_ptr);
        for events in self.events.events.chunk_by(|one, next| key_ptr(one) == key_ptr(next)) {
            // Some responses omit successful and no-op entries.
            let reported = top_level
                .or(by_key.get(&events[0].key.as_deref()))
                .or(by_key.get(&None));
            let error = reported.and_then(|reported| reported.error);
            let name = error.map(|error| format!("{error:?}")).unwrap_or_default();
            let ending = match error {
                _ if self.results.is_none() => Ending::Unknown,
                None => Ending::Done,
                Some(_) if reported.is_some_and(|reported| reported.has_success) => Ending::Partly(&name),
                Some(ResponseError::RequestTimedOut) => Ending::Unknown,
                Some(_) => Ending::Failed(&name),
            };
            for event in events {
                match reported
                    .map(|reported| &reported.details)
                    .filter(|details| !details.is_empty())
                {
                    Some(details) => details
                        .iter()
                        .for_each(|detail| self.log_event(event, Some(detail), ending)),
                    None => self.log_event(event, None, ending),
                }
            }
        }
    }
}

/// The response without its header: size, correlation id and, in flexible versions, empty tagged fields.
fn body_of(response: &Response, header: &RequestHeader) -> Bytes {
    let frame = response_to_bytes(response);
    let head = 2 * size_of::<i32>() + usize::from(header.is_flexible());
    frame.slice(head.min(frame.len())..)
}
