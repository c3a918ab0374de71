//! Validates a message's lengths and counts before the codec crate decodes it.
//!
//! The codec preallocates for a declared array length before it reads the elements. So each message is first checked
//! against its schema, without allocating: every count and length must be backed by data. Invariant: for a validated
//! message, the codec allocates no more than it fills.
//!
//! `messages.py` generates `messages.txt`, the fields of all client-facing messages, from Kafka's schemas. [`plan`]
//! compiles each message version into validation steps on first use, and [`validate`] runs them.

#![forbid(unsafe_code)]

mod plan;
mod validate;

use std::sync::{LazyLock, OnceLock};

use bytes::Buf;
use storage::kafka_encoding::DecodeError;

use plan::ValidationStep;

/// The schema table. `messages.py` documents its format.
pub const MESSAGES: &str = include_str!("messages.txt");

/// Number of version slots per message. Kafka's highest version is 18.
const MAX_VERSIONS: usize = 32;

/// A message's schema, and its lazily compiled validation steps per version.
struct Message {
    /// The message's field lines in `messages.txt`.
    fields: &'static str,
    versions: std::ops::RangeInclusive<i16>,
    flexible_from: i16,
    plans: [OnceLock<Box<[ValidationStep]>>; MAX_VERSIONS],
}

/// Message schemas, indexed by API key.
#[derive(Default)]
struct Messages {
    requests: Vec<Option<Message>>,
    responses: Vec<Option<Message>>,
}

static SCHEMAS: LazyLock<Messages> = LazyLock::new(|| plan::parse_messages(MESSAGES));

/// Validates a request body with at most `max_fields` fields. Ignores trailing bytes.
pub fn check_request(key: i16, version: i16, body: &[u8], max_fields: usize) -> Result<(), DecodeError> {
    validate_message(&SCHEMAS.requests, key, version, body, max_fields, &mut |_| {})
}

/// Validates a response body.
pub fn check_response(key: i16, version: i16, body: &[u8]) -> Result<(), DecodeError> {
    visit_error_codes(key, version, body, &mut |_| {})
}

/// Validates a response body, and visits its error codes other than 0, except those in tagged fields.
pub fn visit_error_codes(
    key: i16,
    version: i16,
    body: impl Buf,
    visit: &mut dyn FnMut(i16),
) -> Result<(), DecodeError> {
    validate_message(&SCHEMAS.responses, key, version, body, usize::MAX, visit)
}

fn validate_message(
    messages: &[Option<Message>],
    key: i16,
    version: i16,
    body: impl Buf,
    max_fields: usize,
    on_error_code: &mut dyn FnMut(i16),
) -> Result<(), DecodeError> {
    let message = usize::try_from(key).ok().and_then(|key| messages.get(key)?.as_ref());
    let message = message.filter(|message| message.versions.contains(&version));
    let plan = message.and_then(|message| Some((message, message.plans.get(usize::try_from(version).ok()?)?)));
    let Some((message, plan)) = plan else {
        return Err(DecodeError::Codec(format!("API {key} has no version {version}")));
    };
    let steps = plan.get_or_init(|| plan::compile(message.fields, version, message.flexible_from));
    validate::validate_body(steps, version >= message.flexible_from, body, max_fields, on_error_code)
}

#[cfg(test)]
mod tests;
