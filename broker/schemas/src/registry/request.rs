//! A request of HTTP, taken apart.

use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use super::state::IN_CONTEXT;
use super::{ApiError, Code, Result};
use crate::MAX_SCHEMA_BYTES;

/// Bytes of a request's body: a schema's quotes and lines are escaped there.
pub const MAX_BODY_BYTES: usize = 2 * MAX_SCHEMA_BYTES;
/// Bytes of a subject's name.
const MAX_SUBJECT_BYTES: usize = 1_000;
/// What the registry's paths begin with. Serializers ask for `associations`, and go on where there are none.
pub const ROOTS: [&str; 7] = [
    "subjects",
    "schemas",
    "compatibility",
    "config",
    "mode",
    "contexts",
    "associations",
];
/// The only context, as it may stand before a subject.
const DEFAULT_CONTEXT: &str = ":.:";
const ANY_CONTEXT: &str = ":*:";

/// Whether a path is the registry's.
pub fn is_path(path: &str) -> bool {
    path.split('/')
        .find(|segment| !segment.is_empty())
        .is_some_and(|first| ROOTS.contains(&first))
}

/// What a client asks.
#[derive(Debug)]
pub struct Request {
    pub(super) method: String,
    pub(super) segments: Vec<String>,
    query: Vec<(String, String)>,
    body: Vec<u8>,
}

impl Request {
    /// `target`: the path with its query, as they were sent.
    pub fn new(method: &str, target: &str, body: Vec<u8>) -> Result<Self> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pair = |pair: &str| {
            let pair = pair.replace('+', " ");
            let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
            Ok((decoded(name)?, decoded(value)?))
        };
        Ok(Request {
            method: if method == "HEAD" { "GET" } else { method }.to_owned(),
            segments: path
                .split('/')
                .filter(|it| !it.is_empty())
                .map(decoded)
                .collect::<Result<_, _>>()?,
            query: query.split('&').map(pair).collect::<Result<_>>()?,
            body,
        })
    }

    pub(super) fn values<'r>(&'r self, name: &'r str) -> impl Iterator<Item = &'r str> {
        self.query
            .iter()
            .filter(move |(it, _)| it == name)
            .map(|(_, value)| value.as_str())
    }

    pub(super) fn says(&self, flag: &str) -> bool {
        self.values(flag).any(|value| value.eq_ignore_ascii_case("true"))
    }

    /// What the subjects begin with that are asked for.
    pub(super) fn prefix(&self) -> &str {
        let prefix = self.values("subjectPrefix").next().unwrap_or_default();
        let within = prefix
            .strip_prefix(ANY_CONTEXT)
            .or(prefix.strip_prefix(DEFAULT_CONTEXT));
        within.unwrap_or(prefix)
    }

    /// The part of a list that `offset` and `limit` ask for.
    pub(super) fn page<T>(&self, list: impl IntoIterator<Item = T>) -> Vec<T> {
        let number = |name| self.values(name).next().and_then(|value| value.parse().ok());
        let behind = list.into_iter().skip(number("offset").unwrap_or(0));
        behind.take(number("limit").unwrap_or(usize::MAX)).collect()
    }

    pub(super) fn body<T: DeserializeOwned>(&self, unfitting: Code) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let code = if error.is_data() { unfitting } else { Code::BadRequest };
            code.because(format!("Cannot parse the request body: {error}"))
        })
    }
}

/// The subject that a path names so.
pub(super) fn subject(segment: &str) -> Result<&str> {
    let name = segment.strip_prefix(DEFAULT_CONTEXT).unwrap_or(segment);
    if name.starts_with(IN_CONTEXT) || name.starts_with(ANY_CONTEXT) {
        return Err(Code::InvalidSubject.because("Contexts are not supported: use a subject name without one"));
    }
    match name.is_empty() || name.len() > MAX_SUBJECT_BYTES || name.contains(char::is_control) {
        true => Err(Code::InvalidSubject.because(format!(
            "A subject name must have 1 to {MAX_SUBJECT_BYTES} bytes and no control characters"
        ))),
        false => Ok(name),
    }
}

/// The version that a path names so; `None` is the latest.
pub(super) fn version(segment: &str) -> Result<Option<i32>> {
    match segment.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if segment.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(ApiError::invalid_version(segment)),
    }
}

fn decoded(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(Into::into)
        .map_err(|_| Code::BadRequest.because("The path or query is not valid UTF-8"))
}
