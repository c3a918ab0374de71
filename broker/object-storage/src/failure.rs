//! Classifies failed requests as retriable or permanent, and builds their error messages. No I/O.
//!
//! Invariant: error messages contain no query string, no headers, and only the error code and message from a response
//! body. The rest may echo signatures and tokens.

use std::error::Error;
use std::time::Duration;

use hyper::{HeaderMap, Method, StatusCode, header};

const MAX_MESSAGE_CHARS: usize = 300;
/// A word is masked if it has an alphanumeric run of this length that also occurs in the request's credentials.
const MIN_SECRET_CHARS: usize = 14;
/// Error codes that call for a retry, whatever their status. The last four report an upload damaged in transit.
const TRANSIENT_CODES: [&str; 9] = [
    "SlowDown",
    "InternalError",
    "RequestTimeout",
    "OperationAborted",
    "ConditionalRequestConflict",
    "BadDigest",
    "IncompleteBody",
    "XAmzContentSHA256Mismatch",
    "Crc64Mismatch",
];

#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Failure {
    pub(crate) kind: Kind,
    pub(crate) message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// No connection, or the peer does not speak HTTP.
    Unreachable,
    /// No byte moved for the stall timeout.
    Stalled,
    /// A broken connection, throttling or an internal error. Holds the `Retry-After` delay.
    Transient(Duration),
    /// The bucket has no such object.
    NotFound,
    /// The object ends before the requested range.
    PastEnd,
    /// A permanent error: retrying would not help.
    Refused,
}

/// The parts of a request that error messages need.
pub(crate) struct RequestInfo {
    pub(crate) method: Method,
    /// The URL without its query string.
    pub(crate) url: String,
    /// Everything in the request that may be a credential.
    pub(crate) secrets: String,
}

impl RequestInfo {
    pub(crate) fn failure(&self, kind: Kind, reason: impl std::fmt::Display) -> Failure {
        let message = format!("{reason} ({} {})", self.method, self.url);
        Failure { kind, message }
    }

    /// Classifies an error response.
    pub(crate) fn classify_response(&self, status: StatusCode, headers: &HeaderMap, body: &str) -> Failure {
        let header = |name: &str| headers.get(name).and_then(|it| it.to_str().ok());
        // Token services answer in JSON.
        let json: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
        let code = xml_element(body, "Code")
            .or(header("x-ms-error-code"))
            .or(json["error"].as_str());
        let text = xml_element(body, "Message").or(json["error_description"].as_str());
        let is_busy = status.is_server_error() && !matches!(status.as_u16(), 501 | 505)
            || matches!(status.as_u16(), 408 | 429)
            || code.is_some_and(|it| TRANSIENT_CODES.contains(&it));
        let (kind, summary) = match (status.as_u16(), code) {
            // Azurite sends this with status 500.
            (_, Some("FeatureNotSupported")) => (Kind::Refused, ""),
            _ if is_busy => {
                let seconds = header(header::RETRY_AFTER.as_str()).and_then(|it| it.parse().ok());
                (Kind::Transient(Duration::from_secs(seconds.unwrap_or(0))), "")
            }
            (404, Some("NoSuchKey" | "BlobNotFound")) => (Kind::NotFound, ""),
            (404, None) if self.method == Method::HEAD => (Kind::NotFound, ""),
            (_, Some("NoSuchBucket")) => (Kind::Refused, "the bucket does not exist: "),
            (_, Some("ContainerNotFound")) => (Kind::Refused, "the container does not exist: "),
            (_, Some("InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated")) => (
                Kind::Refused,
                "the object is archived, move it back to a storage class that can be read: ",
            ),
            (416, _) => (Kind::PastEnd, ""),
            (404, None) => (Kind::Refused, "the endpoint does not answer like an object store: "),
            (401 | 403, _) => (
                Kind::Refused,
                "access denied, check the credentials and their permissions: ",
            ),
            _ => (Kind::Refused, ""),
        };
        let mut reason = format!("{summary}{status}");
        for detail in [code, text].into_iter().flatten().filter(|it| !it.is_empty()) {
            reason += &format!(": {}", self.mask_secrets(detail));
        }
        if let (301 | 400, Some(region)) = (status.as_u16(), header("x-amz-bucket-region")) {
            reason += &format!(
                "; the bucket is in region {}, check AWS_REGION",
                self.mask_secrets(region)
            );
        }
        self.failure(kind, reason)
    }

    /// Returns the first line of a store's message, with any echoed credentials masked.
    fn mask_secrets(&self, text: &str) -> String {
        let is_secret = |run: &str| run.len() >= MIN_SECRET_CHARS && self.secrets.contains(run);
        let words = text.lines().next().unwrap_or_default().split_whitespace();
        let words = words.map(
            |word| match word.split(|it: char| !it.is_ascii_alphanumeric()).any(is_secret) {
                true => "***",
                false => word,
            },
        );
        let line = words.collect::<Vec<_>>().join(" ");
        line.chars()
            .filter(|it| !it.is_control())
            .take(MAX_MESSAGE_CHARS)
            .collect()
    }
}

/// Whether a successful response to a POST reports a failure that began after S3 had sent the status.
pub(crate) fn is_error_in_ok_response(body: &str) -> bool {
    body.contains("<Error>") && !body.contains("<DeleteResult")
}

fn xml_element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    Some(rest.split_once('<')?.0.trim())
}

/// An error and its sources.
pub(crate) fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&it| it.source())
}

impl Failure {
    /// The failure that `object_store` has wrapped in this error.
    pub(crate) fn of(error: &object_store::Error) -> Option<&Failure> {
        causes(error).find_map(|it| it.downcast_ref())
    }
}

pub(crate) fn is_kind(error: &object_store::Error, kind: Kind) -> bool {
    Failure::of(error).is_some_and(|it| it.kind == kind)
}

/// Wraps an error in `object_store::Error::Generic`.
pub(crate) fn generic_error(source: impl Into<Box<dyn Error + Send + Sync>>) -> object_store::Error {
    let (store, source) = ("store", source.into());
    object_store::Error::Generic { store, source }
}

/// The message of a store's error, for users.
pub fn describe(error: &object_store::Error) -> String {
    match error {
        object_store::Error::Generic { source, .. } => source.to_string(),
        error => error.to_string(),
    }
}
