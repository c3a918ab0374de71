//! Collects warnings, grouped by message, with the topics, partitions or paths they apply to.

use std::collections::BTreeMap;
use std::fmt::Display;

const MAX_LISTED: usize = 5;

type SubjectsByMessage = BTreeMap<String, Vec<String>>;

#[derive(Debug, Default)]
pub(super) struct Notes {
    notes: SubjectsByMessage,
    losses: SubjectsByMessage,
}

impl Notes {
    pub(super) fn warn(&mut self, message: impl Into<String>, subject: impl Display) {
        self.notes.entry(message.into()).or_default().push(subject.to_string());
    }

    /// Records a possible data loss.
    pub(super) fn add_loss(&mut self, message: &str, subject: impl Display) {
        self.losses
            .entry(message.to_owned())
            .or_default()
            .push(subject.to_string());
    }

    /// Formats the warnings and the losses. Only the warnings' subject lists are abbreviated.
    pub(super) fn into_lines(self) -> (Vec<String>, Vec<String>) {
        (
            format_notes(self.notes, MAX_LISTED),
            format_notes(self.losses, usize::MAX),
        )
    }
}

fn format_notes(cases: SubjectsByMessage, limit: usize) -> Vec<String> {
    let line = |(message, mut all): (String, Vec<String>)| {
        if all.len() > limit {
            let more = all.split_off(limit).len();
            all.push(format!("and {more} more"));
        }
        format!("{message}: {}", all.join("; "))
    };
    cases.into_iter().map(line).collect()
}
