//! A registry with Confluent's REST API, as decisions: from a [`Request`] and the [`State`] to an answer and the records that make it true.
//!
//! Invariant: the state is nothing but its topic's records in their order, and the same whichever of them compaction has removed.
//! A decision holds if its records are appended, as one batch, right behind those of the state that it was made on.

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
pub use route::{decide, decide_before_upgrade};
pub use state::State;
pub use values::{ValueError, Values};

// Released names.
pub use self::{ApiError as Refusal, Permissions as Rights, SchemaCache as Parsed, ValueError as Unfit};

/// What somebody wants to do with a subject, or with the registry as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// To see its schemas and settings.
    Read,
    /// To give it a version.
    Register,
    /// To delete it, or a version.
    Delete,
    /// To set its compatibility level or its mode.
    Configure,
}

/// The caller's permissions.
pub trait Permissions {
    /// Whether he is shown a subject in a list.
    fn sees(&self, subject: &str) -> bool;

    /// An error says why he may not. No subject: the registry as a whole.
    fn demand(&self, need: Need, subject: Option<&str>) -> Result<(), ApiError>;
}

/// What comes of a request.
#[derive(Debug)]
pub struct Decision {
    /// The body of the answer.
    pub answer: String,
    /// What has to be in the topic before that is told.
    pub change: Option<Change>,
}

/// Records, and what they do.
#[derive(Debug)]
pub struct Change {
    /// One word for the audit log.
    pub what: &'static str,
    /// The subject, unless it is about the registry as a whole.
    pub subject: Option<String>,
    /// One batch.
    pub records: Vec<Record>,
}

/// A request, with the state that it is evaluated against.
struct Context<'c> {
    request: &'c Request,
    state: &'c State,
    parsed: &'c SchemaCache,
    permissions: &'c dyn Permissions,
    /// Why schemas that release 0.1 cannot parse must not be stored yet.
    not_upgraded: Option<&'c str>,
}

type Result<T, E = ApiError> = std::result::Result<T, E>;
type Outcome = Result<Decision>;

/// An answer that changes nothing.
fn told(answer: impl serde::Serialize) -> Outcome {
    let answer = serde_json::to_string(&answer).expect("answers have texts as their keys");
    Ok(Decision { answer, change: None })
}

/// One that does.
fn changed(what: &'static str, subject: Option<&str>, records: Vec<Record>, answer: impl serde::Serialize) -> Outcome {
    let subject = subject.map(str::to_owned);
    let change = Some(Change { what, subject, records }).filter(|change| !change.records.is_empty());
    Ok(Decision {
        change,
        ..told(answer)?
    })
}

#[cfg(test)]
mod tests;
