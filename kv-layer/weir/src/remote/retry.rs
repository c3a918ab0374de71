//! Retries writes whose response was lost, with an idempotency key so that the broker applies them once.
//!
//! Each write in flight has a key: a random name, reused with an increasing sequence number. A broker remembers only the latest request of
//! each name, so a program that writes all day costs it no more memory than one that writes once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::http::request::Builder;
use hyper::{HeaderMap, StatusCode};
use model::{Error, Result};
use tokio::sync::Semaphore;
use tokio::time::sleep;
use uuid::Uuid;

use super::client::accepted;
use super::pool::{FIRST_PAUSE, HttpRequest, LAST_PAUSE, MAX_CONNECTIONS, Pool};

/// So long after its first try a write is sent again at most.
const RETRY_TIMEOUT: Duration = Duration::from_secs(25);
/// What errors say after which a write may be there.
const UNKNOWN_OUTCOME: [&str; 2] = ["may have been done", "has happened"];

/// A client's pool of keys.
#[derive(Debug)]
pub(super) struct IdempotencyKeys {
    /// Whether the server has said in its last answer that ids count. One of an earlier release would do a repeat twice.
    are_known: AtomicBool,
    free: Mutex<Vec<Attempt>>,
    turns: Semaphore,
}

/// One attempt of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    key: Uuid,
    sequence: u64,
    /// Since the first one, which alone has 0.
    age_ms: u64,
}

impl Attempt {
    /// Has a request say so.
    pub(super) fn sign(&self, request: Builder) -> Builder {
        request
            .header("idempotency-key", self.key.to_string())
            .header("weir-sequence", self.sequence)
            .header("weir-age-ms", self.age_ms)
    }
}

impl IdempotencyKeys {
    pub(super) fn new() -> Self {
        IdempotencyKeys {
            are_known: AtomicBool::new(false),
            free: Mutex::default(),
            turns: Semaphore::new(MAX_CONNECTIONS),
        }
    }

    /// Looks at the head of an answer.
    pub(super) fn note(&self, status: StatusCode, headers: &HeaderMap) {
        // Such a one can be a proxy's.
        if !status.is_server_error() {
            self.are_known
                .store(headers.contains_key("weir-repeats"), Ordering::Relaxed);
        }
    }

    fn free(&self) -> MutexGuard<'_, Vec<Attempt>> {
        self.free.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pool {
    /// The whole answer to a request that writes rows, with its status.
    pub(super) async fn write(&self, question: HttpRequest) -> Result<(StatusCode, Bytes)> {
        if !self.idempotency.are_known.load(Ordering::Relaxed) {
            return self.ask(&question).await;
        }
        let _turn = self.idempotency.turns.acquire().await.ok();
        let before = self.idempotency.free().pop();
        let first = Attempt {
            key: before.map_or_else(Uuid::new_v4, |before| before.key),
            sequence: before.map_or(1, |before| before.sequence + 1),
            age_ms: 0,
        };
        let answer = self.retry(question, first).await;
        self.idempotency.free().push(first);
        answer
    }

    /// Tries until it is known what has become of the write, or the time is over.
    async fn retry(&self, mut question: HttpRequest, mut next: Attempt) -> Result<(StatusCode, Bytes)> {
        let (begun, mut pause) = (Instant::now(), FIRST_PAUSE);
        loop {
            question.id = Some(next);
            let answer = self.ask(&question).await;
            let is_repeat = next.age_ms > 0;
            let (reason, is_reached) = match answer {
                Ok((status, body)) if is_settled(status, &body, is_repeat) => return Ok((status, body)),
                Ok((status, body)) => (reason_of(status, body), true),
                Err(Error::Unavailable(reason)) if is_repeat || says_doubt(reason.as_bytes()) => {
                    // Else a server was looked for long enough.
                    let is_reached = says_doubt(reason.as_bytes());
                    (reason, is_reached)
                }
                Err(error) => return Err(error),
            };
            if !is_reached || begun.elapsed() + pause > RETRY_TIMEOUT {
                return Err(Error::Unavailable(match says_doubt(reason.as_bytes()) {
                    true => reason,
                    false => {
                        format!("{reason}; an earlier attempt of the write may have been done; check before you retry")
                    }
                }));
            }
            sleep(pause).await;
            pause = (pause * 2).min(LAST_PAUSE);
            next.age_ms = begun.elapsed().as_millis() as u64;
        }
    }
}

/// Whether an answer tells what has become of a write. That a repeat was not done says nothing of the tries before it.
fn is_settled(status: StatusCode, body: &[u8], is_repeat: bool) -> bool {
    let is_unserved = match status.as_u16() {
        // Rows that are written each for itself have their errors within.
        200 => has(body, r#""error":"unavailable""#),
        401 | 403 | 408 | 421 | 429 | 500 | 503 => true,
        // Who says that has given up waiting for the write.
        502 | 504 => return false,
        _ => false,
    };
    !(is_unserved && (is_repeat || says_doubt(body)))
}

fn reason_of(status: StatusCode, body: Bytes) -> String {
    match accepted(status, body) {
        Err(Error::Unavailable(reason)) => reason,
        Err(error) => error.to_string(),
        Ok(_) => "some of the rows are unavailable".to_owned(),
    }
}

fn says_doubt(text: &[u8]) -> bool {
    UNKNOWN_OUTCOME.iter().any(|words| has(text, words))
}

fn has(text: &[u8], words: &str) -> bool {
    str::from_utf8(text).is_ok_and(|text| text.contains(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_have_been_done_is_open_until_an_answer_says_what_was() {
        let settled = |status: u16, body: &str| {
            [false, true].map(|is_repeat| is_settled(StatusCode::from_u16(status).unwrap(), body.as_bytes(), is_repeat))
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
