//! What is to be told: each sentence once, with the first few of all that it is true of.

use std::collections::BTreeMap;
use std::fmt::Display;

const NAMED: usize = 5;

/// What each sentence is true of.
type Cases = BTreeMap<String, Vec<String>>;

#[derive(Debug, Default)]
pub(super) struct Notes {
    notes: Cases,
    losses: Cases,
}

impl Notes {
    pub(super) fn note(&mut self, what: impl Into<String>, of: impl Display) {
        self.notes.entry(what.into()).or_default().push(of.to_string());
    }

    /// Records may be missing.
    pub(super) fn lose(&mut self, what: &str, of: impl Display) {
        self.losses.entry(what.to_owned()).or_default().push(of.to_string());
    }

    /// The notes, and the losses. These name all that they are true of.
    pub(super) fn told(self) -> (Vec<String>, Vec<String>) {
        (lines(self.notes, NAMED), lines(self.losses, usize::MAX))
    }
}

fn lines(cases: Cases, most: usize) -> Vec<String> {
    let line = |(what, mut all): (String, Vec<String>)| {
        if all.len() > most {
            let more = all.split_off(most).len();
            all.push(format!("and {more} more"));
        }
        format!("{what}: {}", all.join("; "))
    };
    cases.into_iter().map(line).collect()
}
