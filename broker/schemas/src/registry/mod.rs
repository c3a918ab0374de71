//! A registry with Confluent's REST API, as decisions: from a [`Request`] and the [`State`] to an answer and the records that make it true.
//!
//! Invariant: the state is nothing but its topic's records in their order, and the same whichever of them compaction has removed.
//! A decision holds if its records are appended, as one batch, right behind those of the state that it was made on.

mod compatibility;
mod delete;
mod parsed;
mod read;
mod record;
mod refusal;
mod register;
mod request;
mod route;
mod settings;
mod state;
mod values;

pub use parsed::Parsed;
pub use record::Record;
pub use refusal::{Code, Refusal};
pub use request::{MAX_BODY_BYTES, ROOTS, Request, is_path};
pub use route::decide;
pub use state::State;
pub use values::{Unfit, Values};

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

/// What he may who asks.
pub trait Rights {
    /// Whether he is shown a subject in a list.
    fn sees(&self, subject: &str) -> bool;

    /// An error says why he may not. No subject: the registry as a whole.
    fn demand(&self, need: Need, subject: Option<&str>) -> Result<(), Refusal>;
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

/// A request, with all that it is decided by.
struct Case<'c> {
    request: &'c Request,
    state: &'c State,
    parsed: &'c Parsed,
    rights: &'c dyn Rights,
}

type Outcome = Result<Decision, Refusal>;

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
