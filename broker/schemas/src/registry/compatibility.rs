//! Compatibility levels: which earlier versions a new one has to read, or to be read by.

use serde::{Deserialize, Serialize};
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

/// A response with the field `warnings`, if there are any.
#[derive(Serialize)]
pub(super) struct WithWarnings<T> {
    #[serde(flatten)]
    pub(super) answer: T,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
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
    /// Returns the warnings about a schema that is compatible.
    pub(super) fn check_compatible(&self, subject: &str, schema: &Schema) -> Result<Vec<String>> {
        match self.compare(subject, schema, self.state.versions(subject, false).rev()) {
            Ok(warnings) => Ok(warnings),
            Err(reasons) => Err(Code::Incompatible.because(format!(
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
        let outcome = self.compare(subject, &submitted.schema, earlier);
        let mut answer = json!({"is_compatible": outcome.is_ok()});
        // Clients take any message for an incompatibility, so warnings have their own field.
        if self.request.says("verbose") {
            answer["messages"] = json!(outcome.clone().err().unwrap_or_default());
        }
        let warnings = outcome.unwrap_or_default();
        told(WithWarnings { answer, warnings })
    }

    /// The conflicts with the first of these versions that has any; without conflicts, the first warnings.
    fn compare<'v>(
        &self,
        subject: &str,
        new: &Schema,
        earlier: impl Iterator<Item = (i32, &'v Version)>,
    ) -> Result<Vec<String>, Vec<String>> {
        let level = self
            .config(subject, "compatibilityLevel")
            .and_then(|it| Level::deserialize(it).ok());
        let level = level.unwrap_or_default();
        let mut warnings = Vec::new();
        for (number, version) in earlier.take(level.reach()) {
            let old = self.parsed.of(self.state, version);
            let old = old.map_err(|invalid| vec![format!("version {number} cannot be parsed: {invalid}")])?;
            let check = |verb: &str, find: fn(&Schema, &Schema) -> Vec<String>| {
                let mut reasons = Vec::new();
                if level.reads_earlier() {
                    let each = find(new, &old).into_iter();
                    reasons.extend(each.map(|reason| format!("the new schema {verb} version {number}: {reason}")));
                }
                if level.is_read_by_earlier() {
                    let each = find(&old, new).into_iter();
                    reasons.extend(each.map(|reason| format!("version {number} {verb} the new schema: {reason}")));
                }
                reasons
            };
            let conflicts = check("cannot read", Schema::cannot_read);
            if !conflicts.is_empty() {
                return Err(conflicts);
            }
            if warnings.is_empty() {
                warnings = check("may reject data of", Schema::warnings);
            }
        }
        Ok(warnings)
    }
}
