//! Retries writes whose response was lost, with an idempotency key so that the broker applies them once.
//!
//! Each write in flight has a key: a random name, reused with an increasing sequence number. A broker remembers only the latest request of
//! each name, so a program that writes all day costs it no more memory than one that writes once.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::http::request::Builder;
use model::{Error, Result};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use uuid::Uuid;

use super::client::check_response;
use super::pool::{HttpRequest, MAX_BACKOFF, MAX_CONNECTIONS, MIN_BACKOFF, Pool};
use crate::background::lock;

/// Retries stop this long after the first attempt.
const RETRY_TIMEOUT: Duration = Duration::from_secs(25);
/// Phrases in error messages which mean that the write may have been applied.
const UNKNOWN_OUTCOME_PHRASES: [&str; 2] = ["may have been done", "has happened"];

/// A client's pool of keys.
#[derive(Debug)]
pub(super) struct IdempotencyKeys {
    free: Mutex<Vec<Attempt>>,
    permits: Semaphore,
}

/// One attempt of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    key: Uuid,
    sequence: u64,
    /// Time since the first attempt. Only the first attempt has 0.
    age_ms: u64,
}

impl Attempt {
    pub(super) fn add_headers(&self, request: Builder) -> Builder {
        request
            .header("idempotency-key", self.key.to_string())
            .header("weir-sequence", self.sequence)
            .header("weir-age-ms", self.age_ms)
    }
}

impl IdempotencyKeys {
    pub(super) fn new() -> Self {
        IdempotencyKeys {
            free: Mutex::default(),
            permits: Semaphore::new(MAX_CONNECTIONS),
        }
    }
}

impl Pool {
    /// Sends a write, and retries it with the same idempotency key.
    pub(super) async fn write(&self, request: HttpRequest) -> Result<(StatusCode, Bytes)> {
        let _permit = self.idempotency.permits.acquire().await.ok();
        let last = lock(&self.idempotency.free).pop();
        let first = Attempt {
            key: last.map_or_else(Uuid::new_v4, |last| last.key),
            sequence: last.map_or(1, |last| last.sequence + 1),
            age_ms: 0,
        };
        let response = self.retry(request, first).await;
        lock(&self.idempotency.free).push(first);
        response
    }

    /// Retries until the write's outcome is known or the timeout expires.
    async fn retry(&self, mut request: HttpRequest, mut next: Attempt) -> Result<(StatusCode, Bytes)> {
        let (started, mut backoff) = (Instant::now(), MIN_BACKOFF);
        loop {
            request.attempt = Some(next);
            let response = self.call(&request).await;
            let is_retry = next.age_ms > 0;
            let (reason, is_reached) = match response {
                Ok((status, body)) if is_outcome_final(status, &body, is_retry) => return Ok((status, body)),
                Ok((status, body)) => (error_reason(status, body), true),
                Err(Error::Unavailable(reason)) if is_retry || reports_unknown_outcome(reason.as_bytes()) => {
                    // Any other reason means that no broker was reachable, although the pool has already retried
                    // connecting.
                    let is_reached = reports_unknown_outcome(reason.as_bytes());
                    (reason, is_reached)
                }
                Err(error) => return Err(error),
            };
            if !is_reached || started.elapsed() + backoff > RETRY_TIMEOUT {
                return Err(Error::Unavailable(match reports_unknown_outcome(reason.as_bytes()) {
                    true => reason,
                    false => {
                        format!("{reason}; an earlier attempt of the write may have been done; check before you retry")
                    }
                }));
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
            next.age_ms = started.elapsed().as_millis() as u64;
        }
    }
}

/// Whether a response determines the write's outcome. A rejected retry says nothing about earlier attempts.
fn is_outcome_final(status: StatusCode, body: &[u8], is_retry: bool) -> bool {
    let is_unserved = match status.as_u16() {
        // A batch of independent writes reports per-row errors in the body.
        200 => contains(body, r#""error":"unavailable""#),
        401 | 403 | 408 | 421 | 429 | 500 | 503 => true,
        // The responder stopped waiting for the write, which may still be applied.
        502 | 504 => return false,
        _ => false,
    };
    !(is_unserved && (is_retry || reports_unknown_outcome(body)))
}

fn error_reason(status: StatusCode, body: Bytes) -> String {
    match check_response(status, body) {
        Err(Error::Unavailable(reason)) => reason,
        Err(error) => error.to_string(),
        Ok(_) => "some of the rows are unavailable".to_owned(),
    }
}

fn reports_unknown_outcome(text: &[u8]) -> bool {
    UNKNOWN_OUTCOME_PHRASES.iter().any(|phrase| contains(text, phrase))
}

fn contains(text: &[u8], phrase: &str) -> bool {
    str::from_utf8(text).is_ok_and(|text| text.contains(phrase))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_responses_and_rejected_retries_are_not_final() {
        let settled = |status: u16, body: &str| {
            [false, true]
                .map(|is_retry| is_outcome_final(StatusCode::from_u16(status).unwrap(), body.as_bytes(), is_retry))
        };
        assert_eq!(settled(200, r#"{"results":[{"revision":"0:1"}]}"#), [true, true]);
        assert_eq!(
            settled(412, r#"{"error":"conflict","key":"may have been done"}"#),
            [true, true]
        );
        assert_eq!(
            settled(503, r#"{"error":"unavailable","reason":"no node leads"}"#),
            [true, false]
        );
        assert_eq!(settled(403, r#"{"error":"forbidden"}"#), [true, false]);
        let of_row = r#"{"results":[{"error":"unavailable","reason":"it may have been done"}]}"#;
        assert_eq!(settled(200, of_row), [false, false]);
    }
}
