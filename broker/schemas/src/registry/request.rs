//! Parsing of HTTP requests.

use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use super::state::CONTEXT_PREFIX;
use super::{ApiError, Code, Result};
use crate::MAX_SCHEMA_BYTES;

/// Larger than the schema limit, because quotes and newlines are escaped in a request body.
pub const MAX_BODY_BYTES: usize = 2 * MAX_SCHEMA_BYTES;
const MAX_SUBJECT_BYTES: usize = 1_000;
/// First path segments of the registry's API. Serializers request `associations`, and continue if there are none.
pub const ROOTS: [&str; 7] = [
    "subjects",
    "schemas",
    "compatibility",
    "config",
    "mode",
    "contexts",
    "associations",
];
/// Optional subject prefix for the default context, which is the only one supported.
const DEFAULT_CONTEXT: &str = ":.:";
const ANY_CONTEXT: &str = ":*:";

/// Whether `path` belongs to the registry's API.
pub fn is_path(path: &str) -> bool {
    path.split('/')
        .find(|segment| !segment.is_empty())
        .is_some_and(|first| ROOTS.contains(&first))
}

/// A parsed HTTP request.
#[derive(Debug)]
pub struct Request {
    pub(super) method: String,
    pub(super) segments: Vec<String>,
    query: Vec<(String, String)>,
    body: Vec<u8>,
}

impl Request {
    /// `target` is the undecoded path and query string.
    pub fn new(method: &str, target: &str, body: Vec<u8>) -> Result<Self> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pair = |pair: &str| {
            let pair = pair.replace('+', " ");
            let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
            Ok((percent_decode(name)?, percent_decode(value)?))
        };
        Ok(Request {
            method: if method == "HEAD" { "GET" } else { method }.to_owned(),
            segments: path
                .split('/')
                .filter(|it| !it.is_empty())
                .map(percent_decode)
                .collect::<Result<_, _>>()?,
            query: query.split('&').map(pair).collect::<Result<_>>()?,
            body,
        })
    }

    pub(super) fn query_values<'r>(&'r self, name: &'r str) -> impl Iterator<Item = &'r str> {
        self.query
            .iter()
            .filter(move |(it, _)| it == name)
            .map(|(_, value)| value.as_str())
    }

    pub fn query_flag(&self, flag: &str) -> bool {
        self.query_values(flag).any(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The `subjectPrefix` parameter, without its context.
    pub(super) fn subject_prefix(&self) -> &str {
        let prefix = self.query_values("subjectPrefix").next().unwrap_or_default();
        let within = prefix
            .strip_prefix(ANY_CONTEXT)
            .or(prefix.strip_prefix(DEFAULT_CONTEXT));
        within.unwrap_or(prefix)
    }

    /// Applies the `offset` and `limit` parameters to a list.
    pub(super) fn paginate<T>(&self, list: impl IntoIterator<Item = T>) -> Vec<T> {
        let number = |name| self.query_values(name).next().and_then(|value| value.parse().ok());
        let rest = list.into_iter().skip(number("offset").unwrap_or(0));
        rest.take(number("limit").unwrap_or(usize::MAX)).collect()
    }

    pub(super) fn body<T: DeserializeOwned>(&self, invalid_code: Code) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|error| {
            let code = if error.is_data() {
                invalid_code
            } else {
                Code::BadRequest
            };
            code.because(format!("Cannot parse the request body: {error}"))
        })
    }
}

/// Parses a path segment as a subject name.
pub(super) fn parse_subject(segment: &str) -> Result<&str> {
    let name = segment.strip_prefix(DEFAULT_CONTEXT).unwrap_or(segment);
    if name.starts_with(CONTEXT_PREFIX) || name.starts_with(ANY_CONTEXT) {
        return Err(Code::InvalidSubject.because("Contexts are not supported: use a subject name without one"));
    }
    match name.is_empty() || name.len() > MAX_SUBJECT_BYTES || name.contains(char::is_control) {
        true => Err(Code::InvalidSubject.because(format!(
            "A subject name must have 1 to {MAX_SUBJECT_BYTES} bytes and no control characters"
        ))),
        false => Ok(name),
    }
}

/// Parses a path segment as a version number. `None` means the latest.
pub(super) fn parse_version(segment: &str) -> Result<Option<i32>> {
    match segment.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if segment.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(ApiError::invalid_version(segment)),
    }
}

fn percent_decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(Into::into)
        .map_err(|_| Code::BadRequest.because("The path or query is not valid UTF-8"))
}
