//! Follows an admin's request to its answer, and tells the audit log.
//!
//! Invariant: each deed gets a line, also where the client goes before the answer: a change is under way by then.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::{Decodable, Message};
use weir_network::audit::{Act, Audit, Ending, Kind};
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_wire::{Part, RequestHeader, Response};

use crate::api::Context;
use crate::api::group_answer::detached;

/// The key of an error that is of the whole request.
pub(super) const WHOLE: Option<String> = None;

/// Bytes of a name; no topic's is longer.
const LONG_NAME: usize = 512;

/// One thing that a request asks for.
pub(super) struct Deed {
    /// By what the answer tells of it; [`WHOLE`] where it has only one error.
    pub(super) key: Option<Arc<str>>,
    pub(super) resource: Arc<str>,
    pub(super) detail: Option<String>,
}

/// What an answer says of a deed, or of a part of one.
pub(super) struct Told {
    pub(super) key: Option<String>,
    pub(super) code: i16,
    /// What only the answer knows. It gets a line of its own.
    pub(super) detail: Option<String>,
}

/// Reads the body of an answer of this version.
type ReadAnswer = Box<dyn FnOnce(Bytes, i16) -> Option<Vec<Told>> + Send>;

/// What a request asks for, and how its answer is read.
pub(super) struct Acts {
    pub(super) kind: Kind,
    deeds: Vec<Deed>,
    read: Option<ReadAnswer>,
}

impl Acts {
    pub(super) fn new<R: Decodable + Message + 'static>(
        deeds: impl IntoIterator<Item = Deed>,
        told: fn(R) -> Vec<Told>,
    ) -> Self {
        // The versions that the codec lacks are answered as its newest.
        let read =
            move |mut body: Bytes, version: i16| R::decode(&mut body, version.min(R::VERSIONS.max)).ok().map(told);
        // What is asked for many times costs no more here than in the answer. A long name is not hashed for each deed that shares it.
        let mut seen = HashSet::new();
        let is_new = |it: &Deed| {
            let is_long = it.key.iter().chain([&it.resource]).any(|name| name.len() > LONG_NAME);
            is_long || seen.insert((it.key.clone(), it.resource.clone(), it.detail.clone()))
        };
        Acts {
            kind: Kind::Act,
            deeds: deeds.into_iter().filter(is_new).collect(),
            read: Some(Box::new(read)),
        }
    }
}

/// Writes the lines when it is dropped.
pub(super) struct Witness {
    audit: Arc<Audit>,
    connection: Arc<ConnectionInfo>,
    header: RequestHeader,
    client_id: Option<String>,
    acts: Acts,
    told: Option<Vec<Told>>,
}

impl Witness {
    pub(super) fn new(context: &Context, request: &Request, acts: Acts) -> Self {
        Witness {
            audit: context.audit.clone(),
            connection: request.connection.clone(),
            header: detached(&request.header),
            client_id: request.header.client_id.as_deref().map(str::to_owned),
            acts,
            told: None,
        }
    }

    /// The same outcome, which it sees.
    pub(super) fn watch(mut self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Later(later) => Outcome::later(async move { self.watch(later.await) }),
            Outcome::Detached(later) => Outcome::detached(async move { self.watch(later.await) }),
            Outcome::Large(build) => Outcome::large(move || self.watch(build())),
            Outcome::Ready(response) => {
                let (body, version) = (body_of(&response, &self.header), self.header.api_version);
                self.told = self.acts.read.take().and_then(|read| read(body, version));
                Outcome::Ready(response)
            }
            Outcome::Silent | Outcome::Close(_) => outcome,
        }
    }

    fn note(&self, deed: &Deed, detail: Option<&str>, ending: Ending<'_>) {
        let act = Act {
            what: self.header.api.name,
            resource: &deed.resource,
            detail: detail.or(deed.detail.as_deref()),
            client_id: self.client_id.as_deref(),
            ending,
        };
        self.audit.act_as(self.acts.kind, &self.connection, act);
    }
}

/// All that an answer says by one key.
#[derive(Default)]
struct Said<'a> {
    error: Option<ResponseError>,
    has_done: bool,
    details: Vec<&'a str>,
}

impl Drop for Witness {
    fn drop(&mut self) {
        let mut by_key: HashMap<Option<&str>, Said<'_>> = HashMap::new();
        for told in self.told.iter().flatten() {
            let said = by_key.entry(told.key.as_deref()).or_default();
            said.error = said.error.or(ResponseError::try_from_code(told.code));
            said.has_done |= told.code == 0;
            said.details.extend(told.detail.as_deref());
        }
        let of_whole = by_key.get(&None).filter(|said| said.error.is_some());
        // A key may be long, and shared by very many deeds: it is looked up once for them all.
        let place = |deed: &Deed| deed.key.as_deref().map(str::as_ptr);
        for deeds in self.acts.deeds.chunk_by(|one, next| place(one) == place(next)) {
            // Answers leave out what went well, or was nothing to do.
            let said = of_whole.or(by_key.get(&deeds[0].key.as_deref())).or(by_key.get(&None));
            let error = said.and_then(|said| said.error);
            let name = error.map(|error| format!("{error:?}")).unwrap_or_default();
            let ending = match error {
                _ if self.told.is_none() => Ending::Unknown,
                None => Ending::Done,
                Some(_) if said.is_some_and(|said| said.has_done) => Ending::Partly(&name),
                Some(ResponseError::RequestTimedOut) => Ending::Unknown,
                Some(_) => Ending::Failed(&name),
            };
            for deed in deeds {
                match said.map(|said| &said.details).filter(|details| !details.is_empty()) {
                    Some(details) => details.iter().for_each(|detail| self.note(deed, Some(detail), ending)),
                    None => self.note(deed, None, ending),
                }
            }
        }
    }
}

/// What follows the size, the correlation id and, in a flexible version, no tagged fields.
fn body_of(response: &Response, header: &RequestHeader) -> Bytes {
    let mut frame = BytesMut::from(&response.head[..]);
    for part in &response.rest {
        if let Part::Bytes(part) = part {
            frame.extend_from_slice(part);
        }
    }
    let head = 2 * size_of::<i32>() + usize::from(header.is_flexible());
    frame.split_off(head.min(frame.len())).freeze()
}
