//! Compatibility levels, which determine the earlier versions that a new schema is checked against, and in which
//! direction.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::register::SubmittedSchema;
use super::state::Version;
use super::{Code, Outcome, RequestContext, Result, respond};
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
    fn is_backward(self) -> bool {
        !matches!(self, Level::None | Level::Forward | Level::ForwardTransitive)
    }

    fn is_forward(self) -> bool {
        !matches!(self, Level::None | Level::Backward | Level::BackwardTransitive)
    }

    /// How many of the latest versions are checked.
    fn versions_to_check(self) -> usize {
        match self {
            Level::None => 0,
            Level::Backward | Level::Forward | Level::Full => 1,
            Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive => usize::MAX,
        }
    }
}

impl RequestContext<'_> {
    /// Rejects an incompatible schema. Otherwise returns any warnings.
    pub(super) fn check_compatible(&self, subject: &str, schema: &Schema) -> Result<Vec<String>> {
        match self.compare_with_versions(subject, schema, self.state.versions(subject, false).rev()) {
            Ok(warnings) => Ok(warnings),
            Err(reasons) => Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
                reasons.join("; ")
            ))),
        }
    }

    /// Tests the submitted schema's compatibility with the subject, without registering it.
    pub(super) fn test_compatibility(&self, subject: &str) -> Outcome {
        self.test_against_versions(subject, self.state.versions(subject, false).rev())
    }

    /// Tests the submitted schema's compatibility with one version.
    pub(super) fn test_against_version(&self, subject: &str, number: Option<i32>) -> Outcome {
        match (self.find_version(subject, number, false), number) {
            (Err(_), Some(number)) => Err(Code::NoVersion.because(format!("Version {number} not found."))),
            (found, _) => self.test_against_versions(subject, found.into_iter()),
        }
    }

    fn test_against_versions<'v>(&self, subject: &str, earlier: impl Iterator<Item = (i32, &'v Version)>) -> Outcome {
        let submitted = SubmittedSchema::from_request(self, subject)?;
        if let Err(flaw) = submitted.check_flaws(self, subject) {
            // Registering an existing version again succeeds.
            submitted
                .find_matching_version(self, self.state.versions(subject, false))
                .ok_or(flaw)?;
        }
        let outcome = self.compare_with_versions(subject, &submitted.schema, earlier);
        let mut answer = json!({"is_compatible": outcome.is_ok()});
        // Clients treat any message as an incompatibility, so warnings have their own field.
        if self.request.query_flag("verbose") {
            answer["messages"] = json!(outcome.clone().err().unwrap_or_default());
        }
        let warnings = outcome.unwrap_or_default();
        respond(WithWarnings { answer, warnings })
    }

    /// Returns the conflicts with the first incompatible version as `Err`, or else the first warnings found.
    fn compare_with_versions<'v>(
        &self,
        subject: &str,
        new: &Schema,
        earlier: impl Iterator<Item = (i32, &'v Version)>,
    ) -> Result<Vec<String>, Vec<String>> {
        let level = self
            .config_value(subject, "compatibilityLevel")
            .and_then(|it| Level::deserialize(it).ok());
        let level = level.unwrap_or_default();
        let mut warnings = Vec::new();
        for (number, version) in earlier.take(level.versions_to_check()) {
            let old = self.cache.get_or_parse(self.state, version);
            let old = old.map_err(|invalid| vec![format!("version {number} cannot be parsed: {invalid}")])?;
            let check = |verb: &str, find: fn(&Schema, &Schema) -> Vec<String>| {
                let mut reasons = Vec::new();
                if level.is_backward() {
                    let each = find(new, &old).into_iter();
                    reasons.extend(each.map(|reason| format!("the new schema {verb} version {number}: {reason}")));
                }
                if level.is_forward() {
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
                warnings = check("may reject data of", Schema::compatibility_warnings);
            }
        }
        Ok(warnings)
    }
}
