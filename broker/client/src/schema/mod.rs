//! Whether a message is what it claims, before the codec crate decodes it.
//!
//! The codec reserves memory for whatever element count a message claims, and reads the elements afterwards. So each
//! message is walked first, by a table of its fields: no memory is taken, and every count and length must be followed by
//! what it announces. Invariant: what passes here makes the codec reserve no more than it fills.
//!
//! `messages.txt` has the fields of all of Kafka's messages for clients, as `messages.py` makes it from Kafka's schemas.
//! [`plan`] makes steps of a message at a version, once, when the first such message comes; [`validate`] takes them.

mod plan;
mod validate;

use std::sync::{LazyLock, OnceLock};

use super::reader::DecodeError;
use plan::Step;

/// The table of fields. `messages.py` says how it is written.
pub const MESSAGES: &str = include_str!("messages.txt");

/// Versions of a message, from 0 on; Kafka's highest is 18.
const VERSIONS: usize = 32;

/// A message's fields, and its plans.
struct Message {
    /// The lines of its fields.
    fields: &'static str,
    versions: std::ops::RangeInclusive<i16>,
    flexible_from: i16,
    plans: [OnceLock<Box<[Step]>>; VERSIONS],
}

/// By API key.
#[derive(Default)]
struct Messages {
    requests: Vec<Option<Message>>,
    responses: Vec<Option<Message>>,
}

static ALL: LazyLock<Messages> = LazyLock::new(|| plan::messages(MESSAGES));

/// Checks the body of a request, which may have so many fields. Bytes that follow it are not looked at.
pub fn check_request(key: i16, version: i16, body: &[u8], max_fields: usize) -> Result<(), DecodeError> {
    check(&ALL.requests, key, version, body, max_fields)
}

/// Checks the body of an answer.
pub fn check_response(key: i16, version: i16, body: &[u8]) -> Result<(), DecodeError> {
    check(&ALL.responses, key, version, body, usize::MAX)
}

fn check(
    messages: &[Option<Message>],
    key: i16,
    version: i16,
    body: &[u8],
    max_fields: usize,
) -> Result<(), DecodeError> {
    let message = usize::try_from(key).ok().and_then(|key| messages.get(key)?.as_ref());
    let message = message.filter(|message| message.versions.contains(&version));
    let plan = message.and_then(|message| Some((message, message.plans.get(usize::try_from(version).ok()?)?)));
    let Some((message, plan)) = plan else {
        return Err(DecodeError::Codec(format!("API {key} has no version {version}")));
    };
    let steps = plan.get_or_init(|| plan::steps(message.fields, version, message.flexible_from));
    validate::walk(steps, version >= message.flexible_from, body, max_fields)
}

#[cfg(test)]
mod tests;
