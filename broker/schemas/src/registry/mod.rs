//! Confluent's Schema Registry REST API as a pure function: from a [`Request`] and the [`State`] to a response and the
//! records to append.
//!
//! Invariant: the state depends only on the topic's records in order, and compaction does not change it. A decision is
//! valid only if its records are appended as one batch, directly after the last record of the state it was based on.

mod cache;
mod compatibility;
mod delete;
mod error;
mod read;
mod record;
mod register;
mod request;
mod route;
mod settings;
mod state;
mod values;

pub use cache::SchemaCache;
pub use error::{ApiError, Code};
pub use record::Record;
pub use request::{MAX_BODY_BYTES, ROOTS, Request, is_path};
pub use route::decide;
pub use state::State;
pub use values::{ValueError, Values};

/// The permission that a request needs on a subject or on the whole registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// Read schemas and settings.
    Read,
    /// Register a new version.
    Register,
    /// Delete a subject or a version.
    Delete,
    /// Set the compatibility level or the mode.
    Configure,
}

/// The caller's permissions.
pub trait Permissions {
    /// Whether `subject` is visible to the caller in listings.
    fn sees(&self, subject: &str) -> bool;

    /// Returns an error if the caller lacks the permission. A `subject` of `None` means the whole registry.
    fn demand(&self, need: Need, subject: Option<&str>) -> Result<(), ApiError>;
}

/// The result of evaluating a request.
#[derive(Debug)]
pub struct Decision {
    /// The response body.
    pub answer: String,
    /// Records that must be in the topic before the response is sent.
    pub change: Option<Change>,
}

/// Records to append, with a description for the audit log.
#[derive(Debug)]
pub struct Change {
    /// The operation's name in the audit log.
    pub what: &'static str,
    /// `None` if the change applies to the whole registry.
    pub subject: Option<String>,
    /// Must be appended as one batch.
    pub records: Vec<Record>,
}

/// A request, with the state that it is evaluated against.
struct RequestContext<'c> {
    request: &'c Request,
    state: &'c State,
    cache: &'c SchemaCache,
    permissions: &'c dyn Permissions,
}

type Result<T, E = ApiError> = std::result::Result<T, E>;
type Outcome = Result<Decision>;

/// Builds a response that appends no records.
fn respond(answer: impl serde::Serialize) -> Outcome {
    let answer = serde_json::to_string(&answer).expect("response maps have string keys");
    Ok(Decision { answer, change: None })
}

/// Builds a response that requires appending `records` first.
fn respond_with_records(
    what: &'static str,
    subject: Option<&str>,
    records: Vec<Record>,
    answer: impl serde::Serialize,
) -> Outcome {
    let subject = subject.map(str::to_owned);
    let change = Some(Change { what, subject, records }).filter(|change| !change.records.is_empty());
    Ok(Decision {
        change,
        ..respond(answer)?
    })
}

#[cfg(test)]
mod tests;
