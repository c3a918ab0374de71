//! Compatibility levels: which earlier versions a new one has to read, or to be read by.

use serde::Deserialize;
use serde_json::json;

use super::register::Submission;
use super::state::Version;
use super::{Code, Context, Outcome, Result, told};
use crate::Schema;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    fn reads_earlier(self) -> bool {
        !matches!(self, Level::None | Level::Forward | Level::ForwardTransitive)
    }

    fn is_read_by_earlier(self) -> bool {
        !matches!(self, Level::None | Level::Backward | Level::BackwardTransitive)
    }

    /// So many of the latest versions count.
    fn reach(self) -> usize {
        match self {
            Level::None => 0,
            Level::Backward | Level::Forward | Level::Full => 1,
            Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive => usize::MAX,
        }
    }
}

impl Context<'_> {
    pub(super) fn check_compatible(&self, subject: &str, schema: &Schema) -> Result<()> {
        match self.conflicts(subject, schema, self.state.versions(subject, false).rev()) {
            reasons if reasons.is_empty() => Ok(()),
            reasons => Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
                reasons.join("; ")
            ))),
        }
    }

    /// Whether it could be registered.
    pub(super) fn test(&self, subject: &str) -> Outcome {
        self.verdict(subject, self.state.versions(subject, false).rev())
    }

    /// Whether it could be if there were this version alone.
    pub(super) fn test_against(&self, subject: &str, number: Option<i32>) -> Outcome {
        match (self.find(subject, number, false), number) {
            (Err(_), Some(number)) => Err(Code::NoVersion.because(format!("Version {number} not found."))),
            (found, _) => self.verdict(subject, found.into_iter()),
        }
    }

    fn verdict<'v>(&self, subject: &str, earlier: impl Iterator<Item = (i32, &'v Version)>) -> Outcome {
        let submitted = Submission::of(self, subject)?;
        if let Err(flaw) = submitted.check_flaws(self, subject) {
            // Registering an existing version again succeeds.
            submitted.find(self, self.state.versions(subject, false)).ok_or(flaw)?;
        }
        let messages = self.conflicts(subject, &submitted.schema, earlier);
        match self.request.says("verbose") {
            true => told(json!({"is_compatible": messages.is_empty(), "messages": messages})),
            false => told(json!({"is_compatible": messages.is_empty()})),
        }
    }

    /// With the first of these versions that there are any with.
    fn conflicts<'v>(
        &self,
        subject: &str,
        new: &Schema,
        earlier: impl Iterator<Item = (i32, &'v Version)>,
    ) -> Vec<String> {
        let level = self
            .config(subject, "compatibilityLevel")
            .and_then(|it| Level::deserialize(it).ok());
        let level = level.unwrap_or_default();
        let with = |(number, version)| {
            let old = match self.parsed.of(self.state, version) {
                Ok(old) => old,
                Err(invalid) => return vec![format!("version {number} cannot be parsed: {invalid}")],
            };
            let mut reasons = Vec::new();
            if level.reads_earlier() {
                let each = new.cannot_read(&old).into_iter();
                reasons.extend(each.map(|reason| format!("the new schema cannot read version {number}: {reason}")));
            }
            if level.is_read_by_earlier() {
                let each = old.cannot_read(new).into_iter();
                reasons.extend(each.map(|reason| format!("version {number} cannot read the new schema: {reason}")));
            }
            reasons
        };
        earlier
            .take(level.reach())
            .map(with)
            .find(|reasons| !reasons.is_empty())
            .unwrap_or_default()
    }
}
