//! A call: which method it is of, and what the HTTP door is asked for it.

use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tonic::{Code, Status};

use crate::failure::{self, failed, invalid};
use crate::json::{self, Object};
use crate::lines::Lines;
use crate::proto::{DefineRequest, GetRequest};
use crate::reply::{Kind, Reply};
use crate::{MAX_BYTES, Result, commit, find, frame, write};

/// The most bytes of a request that has no rows.
const MAX_WORDS: usize = 1 << 20;
/// The most bytes of a topic's name.
const MAX_NAME: usize = 249;

/// What the service does: see `kv.proto`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the file says it")]
pub enum Method {
    Get,
    Find,
    Count,
    Summarize,
    Explain,
    Write,
    Commit,
    Watch,
    Define,
}

impl Method {
    /// The one that a path names.
    pub fn of(path: &str) -> Result<Self> {
        Ok(match path.strip_prefix("/weir.kv.v1.Kv/") {
            Some("Get") => Method::Get,
            Some("Find") => Method::Find,
            Some("Count") => Method::Count,
            Some("Summarize") => Method::Summarize,
            Some("Explain") => Method::Explain,
            Some("Write") => Method::Write,
            Some("Commit") => Method::Commit,
            Some("Watch") => Method::Watch,
            Some("Define") => Method::Define,
            _ => {
                let message = format!("there is no method {path}: `weir proto` prints those that there are");
                return Err(failed(Code::Unimplemented, "method", &message));
            }
        })
    }
}

/// A request to the HTTP door.
#[derive(Debug)]
pub struct Call {
    /// With the words behind `?`.
    pub path: String,
    /// With one it goes by POST, else by GET.
    pub body: Option<Bytes>,
    /// What becomes of an answer that is no refusal.
    pub answer: Answer,
}

/// How an answer is read.
#[derive(Debug)]
pub enum Answer {
    /// When all of it is there.
    Whole(Reply),
    /// As it comes.
    Lines(Lines),
}

impl Answer {
    /// The end of the call where its request is answered with this status of HTTP, and this body.
    pub fn refused(&self, status: u16, body: &[u8]) -> Status {
        let failure = failure::of_answer(status, body);
        match self {
            // Nobody has asked for it to be absent: it was read so, and has come since.
            Answer::Whole(Reply(Kind::Commit { missed }))
                if failure.reason == "exists" && failure.index.is_empty() && missed.contains(&failure.key) =>
            {
                failure::conflict(failure.key)
            }
            _ => failure.into(),
        }
    }
}

impl Call {
    /// What the body of a call asks.
    pub fn read(method: Method, body: Bytes) -> Result<Self> {
        match method {
            Method::Get => get(&frame::read(body, MAX_BYTES)?),
            Method::Find => find::rows(frame::read_search(body, MAX_WORDS)?),
            Method::Count => find::about(&frame::read(body, MAX_WORDS)?, "count", Kind::Count),
            Method::Summarize => find::summary(frame::read_search(body, MAX_WORDS)?),
            Method::Explain => find::about(&frame::read(body, MAX_WORDS)?, "explain", Kind::Explain),
            Method::Write => write::each(&frame::read(body, MAX_BYTES)?),
            Method::Commit => commit::read(frame::read(body, MAX_BYTES)?),
            Method::Watch => find::changes(frame::read_search(body, MAX_WORDS)?),
            Method::Define => define(&frame::read(body, MAX_WORDS)?),
        }
    }

    /// One that is answered at once.
    pub(crate) fn post(path: String, body: Object, kind: Kind) -> Self {
        Call {
            path,
            body: Some(body.end().into()),
            answer: Answer::Whole(Reply(kind)),
        }
    }
}

/// Where a table is.
pub(crate) fn path(table: &str) -> Result<String> {
    Ok(format!("/kv/{}", escaped(named(table)?.as_bytes())))
}

pub(crate) fn named(table: &str) -> Result<&str> {
    match table.len() {
        1..=MAX_NAME => Ok(table),
        _ => Err(invalid(&format!("name a table, with 1 to {MAX_NAME} characters"))),
    }
}

pub(crate) fn escaped(bytes: &[u8]) -> String {
    percent_encode(bytes, NON_ALPHANUMERIC).to_string()
}

fn get(request: &GetRequest) -> Result<Call> {
    let keys: Vec<_> = request.keys.iter().map(|key| json::key(key)).collect();
    let body = Object::default()
        .with_json("get", &json::list(&keys))
        .with_flag("written", request.written);
    Ok(Call::post(path(&request.table)?, body, Kind::Get))
}

fn define(request: &DefineRequest) -> Result<Call> {
    let body = Object::default()
        .with_text("values", &request.values)
        .with_text("keys", &request.keys)
        .with_text("indexes", &request.indexes.join(" "));
    Ok(Call::post(path(&request.table)?, body, Kind::Define))
}
