//! Per-item results of a command that acts on several resources.

use serde::Serialize;

use super::error::ToolError;
use super::output::{Cell, OutputArgs, Page, Report};

#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    name: String,
    done: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct Outcomes {
    outcomes: Vec<Outcome>,
    #[serde(skip)]
    what: &'static str,
    #[serde(skip)]
    done: &'static str,
}

impl Outcome {
    pub(super) fn done(name: &str) -> Self {
        Outcome {
            name: name.to_owned(),
            done: true,
            note: None,
            error: None,
        }
    }

    /// There was nothing to do. Not a failure.
    pub(super) fn skipped(name: &str, note: &str) -> Self {
        Outcome {
            note: Some(note.to_owned()),
            done: false,
            ..Outcome::done(name)
        }
    }

    pub(super) fn failed(name: &str, error: String) -> Self {
        Outcome {
            error: Some(error),
            done: false,
            ..Outcome::done(name)
        }
    }

    /// Prints the only outcome of a command. See [`Outcomes::new`] for the arguments.
    pub(super) fn show(self, what: &'static str, done: &'static str, output: &OutputArgs) -> Result<(), ToolError> {
        let outcomes = vec![self];
        Outcomes { outcomes, what, done }.show(output)
    }
}

impl Outcomes {
    /// `what` is the resource type, such as "topic"; `done` is the label for success, such as "deleted".
    pub(super) fn new(what: &'static str, done: &'static str) -> Self {
        Outcomes {
            outcomes: Vec::new(),
            what,
            done,
        }
    }

    pub(super) fn push(&mut self, outcome: Outcome) {
        self.outcomes.push(outcome);
    }

    /// Prints the results. Fails if any item failed.
    pub(super) fn show(self, output: &OutputArgs) -> Result<(), ToolError> {
        output.show(&self)?;
        ToolError::fail_silently_if(self.outcomes.iter().any(|outcome| outcome.error.is_some()))
    }
}

impl Report for Outcomes {
    fn draw(&self, page: &mut Page) {
        let row = |it: &Outcome| {
            let outcome = match (&it.error, &it.note) {
                (Some(error), _) => Cell::bad(error.replace("\n ", ":")),
                (None, Some(note)) => Cell::dim(note),
                (None, None) => Cell::good(self.done),
            };
            vec![Cell::strong(&it.name), outcome]
        };
        page.table(&[self.what, "outcome"], self.outcomes.iter().map(row).collect());
    }
}
