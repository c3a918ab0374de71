//! The [`Workload`] trait: builds one connection's requests and parses its responses.

use std::sync::Arc;
use std::time::Instant;

use hdrhistogram::Histogram;

use super::Problem;

/// Maximum size of a request's fields before its payload. A topic name of about 60 characters fits.
const MAX_HEAD_LEN: usize = 160;
/// Latencies are recorded in microseconds, up to ten minutes, with three significant digits.
const MAX_LATENCY_US: u64 = 600_000_000;

/// An encoded request: its own leading fields, and a payload that many requests share.
#[derive(Debug)]
pub(super) struct Request {
    head: [u8; MAX_HEAD_LEN],
    head_len: usize,
    pub(super) payload: Arc<Vec<u8>>,
}

impl Request {
    pub(super) fn new(fields: &[u8], payload: Arc<Vec<u8>>) -> Self {
        let mut head = [0; MAX_HEAD_LEN];
        head[..fields.len()].copy_from_slice(fields);
        Request {
            head,
            head_len: fields.len(),
            payload,
        }
    }

    /// Fails if `fields` exceeds `MAX_HEAD_LEN`.
    pub(super) fn check_head_len(fields: &[u8]) -> Result<(), Problem> {
        match fields.len() <= MAX_HEAD_LEN {
            true => Ok(()),
            false => Err(Problem::Unexpected("the topic's name is too long for the load")),
        }
    }

    pub(super) fn head(&self) -> &[u8] {
        &self.head[..self.head_len]
    }

    /// The request's total size in bytes.
    pub(super) fn len(&self) -> usize {
        self.head_len + self.payload.len()
    }
}

/// What one response adds to the benchmark's counters.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ResponseStats {
    /// Records written or read.
    pub(super) records: u64,
    /// Total size of the record values.
    pub(super) payload_bytes: u64,
    /// Size of the record values that a keyed producer wrote. `payload_bytes` counts them when they are consumed.
    pub(super) acknowledged_bytes: u64,
    /// The response's error code, or 0.
    pub(super) error: i16,
}

/// Latency histograms, in microseconds.
#[derive(Debug, Clone)]
pub(super) struct Latencies {
    /// From a request's scheduled send time to its response.
    pub(super) request: Histogram<u64>,
    /// From a record's scheduled send time until it was consumed.
    pub(super) end_to_end: Histogram<u64>,
}

impl Latencies {
    pub(super) fn new() -> Self {
        let histogram = || Histogram::new_with_bounds(1, MAX_LATENCY_US, 3).expect("the bounds are in order");
        Latencies {
            request: histogram(),
            end_to_end: histogram(),
        }
    }

    /// Merges `other` into these histograms.
    pub(super) fn add(&mut self, other: &Latencies) {
        self.request += &other.request;
        self.end_to_end += &other.end_to_end;
    }
}

/// Returns the elapsed microseconds, clamped to the histogram's range.
pub(super) fn micros(from: Instant, to: Instant) -> u64 {
    (to.saturating_duration_since(from).as_micros() as u64).clamp(1, MAX_LATENCY_US)
}

/// Builds one connection's requests and parses the responses, which arrive in request order.
pub(super) trait Workload: Send {
    /// Prepares the client's next send. Returns whether it includes a request on this connection.
    fn prepare_send(&mut self) -> bool {
        true
    }

    /// Builds the next request, which is scheduled for `due`.
    fn next_request(&mut self, correlation: i32, due: Instant) -> Request;

    /// Receives more bytes of the current response, without its size prefix.
    fn on_bytes(&mut self, bytes: &[u8]);

    /// Completes the current response, received at `now` for a request scheduled at `due`. Records latencies if
    /// `latencies` is given.
    fn on_response(
        &mut self,
        due: Instant,
        now: Instant,
        latencies: Option<&mut Latencies>,
    ) -> Result<ResponseStats, Problem>;
}
