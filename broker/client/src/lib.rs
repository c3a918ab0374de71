//! A Kafka client for Weir's tools and the broker itself. It works with Weir and Apache Kafka clusters of any size.
//!
//! Invariant: bytes from a broker never cause a panic or unbounded buffering. A response is at most
//! [`MAX_ANSWER_BYTES`] long and is read incrementally; a batch decompresses to at most [`MAX_DECOMPRESSED_BYTES`].
//!
//! [`connection`] sends requests over one socket and correlates the responses; [`cluster`] tracks the brokers and
//! retries requests; [`admin`], [`produce`] and [`consume`] build the requests. [`validation`] validates each message
//! before decoding, and the broker uses it for requests too.

mod address;
pub mod admin;
pub mod cluster;
pub mod connection;
pub mod consume;
pub mod error;
pub mod member;
pub mod produce;
mod versions;

#[cfg(test)]
mod tests;

pub use address::in_words;
pub use cluster::{Cluster, Delay, Effect, Options, Way};
pub use connection::{Connection, MAX_ANSWER_BYTES};
pub use error::{ClientError, ErrorCode};

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use tokio::task::JoinError;

/// Maximum decompressed size of one batch's records.
pub const MAX_DECOMPRESSED_BYTES: usize = 256 << 20;

fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn topic_name(name: &str) -> TopicName {
    TopicName(str_bytes(name))
}

/// Returns a task's result, or `None` if it was cancelled. Propagates a panic, so that the task's work is not lost
/// silently.
fn task_result<T>(result: Result<T, JoinError>) -> Option<T> {
    match result.map_err(JoinError::try_into_panic) {
        Ok(outcome) => Some(outcome),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_)) => None,
    }
}

/// A duration in the protocol's 32-bit milliseconds.
fn millis(time: std::time::Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}
