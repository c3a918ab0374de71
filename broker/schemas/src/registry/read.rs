//! Read-only requests.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::json;

use super::record::{Definition, SubjectVersion};
use super::register::Submission;
use super::route::no_such_path;
use super::state::Version;
use super::{ApiError, Code, Context, Decision, Need, Outcome, Result, respond};
use crate::{Format, Invalid, Schema};

impl<'c> Context<'c> {
    pub(super) fn subjects(&self) -> Outcome {
        let has = |subject: &str, deleted| self.state.versions(subject, deleted).next().is_some();
        let is_listed = |subject: &&str| match self.request.flag("deletedOnly") {
            true => !has(subject, false),
            false => has(subject, self.with_deleted()),
        };
        respond(self.request.page(self.visible_subjects().filter(is_listed)))
    }

    pub(super) fn schemas(&self) -> Outcome {
        let limit = if self.request.flag("latestOnly") { 1 } else { usize::MAX };
        let of = |subject: &'c str| {
            let last: Vec<_> = self.listed_versions(subject).rev().take(limit).collect();
            last.into_iter()
                .rev()
                .map(move |(number, it)| it.describe(subject, number))
        };
        respond(self.request.page(self.visible_subjects().flat_map(of)))
    }

    pub(super) fn versions(&self, subject: &str) -> Outcome {
        let only_deleted = self.request.flag("deletedOnly");
        let versions = self.state.versions(subject, only_deleted || self.with_deleted());
        let numbers: Vec<_> = versions
            .filter(|(_, it)| it.is_deleted || !only_deleted)
            .map(|it| it.0)
            .collect();
        match numbers.is_empty() {
            true => Err(ApiError::no_subject(subject)),
            false => respond(self.request.page(numbers)),
        }
    }

    /// An id resolves even if all its versions are soft-deleted, because existing records still use it.
    pub(super) fn by_id(&self, id: &str, rest: &[&str]) -> Outcome {
        let unknown = || Code::NoSchema.because(format!("Schema {} not found", crate::validation_error::clipped(id)));
        let mut uses: Vec<_> = self
            .state
            .versions_with_id(id.parse().map_err(|_| unknown())?)
            .collect();
        let (subject, _, version) = *uses.first().ok_or_else(unknown)?;
        uses.retain(|(subject, ..)| self.permissions.sees(subject));
        let version = match uses.first() {
            Some((.., seen)) => seen,
            // Do not reveal the subject's name in the error.
            None if self.permissions.demand(Need::Read, Some(subject)).is_ok() => version,
            None => {
                let reason = format!("Schema {id} belongs to no subject whose topic you are authorized to describe");
                return Err(Code::Denied.because(reason));
            }
        };
        let listed = uses.iter().filter(|(.., it)| self.with_deleted() || !it.is_deleted);
        match rest {
            [] => respond(self.formatted(version)?),
            ["schema"] => self.text_response(version),
            ["subjects"] => respond(self.request.page(listed.map(|it| it.0).collect::<BTreeSet<_>>())),
            ["versions"] => respond(
                self.request
                    .page(listed.map(|it| json!({"subject": it.0, "version": it.1}))),
            ),
            _ => Err(no_such_path()),
        }
    }

    pub(super) fn by_version(&self, subject: &str, number: Option<i32>, rest: &[&str]) -> Outcome {
        let (number, version) = self.find(subject, number, self.with_deleted())?;
        match rest {
            [] => self.version_response(subject, number, version),
            ["schema"] => self.text_response(version),
            ["referencedby"] => {
                let referring = self.state.referrers(subject, |to| to == number).into_iter();
                let ids = referring
                    .filter(|(of, _, it)| !it.is_deleted && self.permissions.sees(of))
                    .map(|(.., it)| it.id);
                respond(self.request.page(ids.collect::<BTreeSet<_>>()))
            }
            _ => Err(no_such_path()),
        }
    }

    /// The latest version whose metadata has these properties.
    pub(super) fn by_metadata(&self, subject: &str) -> Outcome {
        self.find(subject, None, self.with_deleted())?;
        let has_all = |version: &Version| {
            let mut requested = self.request.values("key").zip(self.request.values("value"));
            let metadata = version.stored.definition.metadata.as_ref();
            metadata.is_some_and(|metadata| requested.all(|(key, value)| metadata["properties"][key] == value))
        };
        self.lookup_response(subject, self.listed_versions(subject).rfind(|(_, it)| has_all(it)))
    }

    pub(super) fn look_up(&self, subject: &str) -> Outcome {
        self.find(subject, None, self.with_deleted())?;
        let submitted = Submission::from_request(self, subject)?;
        self.lookup_response(subject, submitted.find(self, self.listed_versions(subject)))
    }

    fn lookup_response(&self, subject: &str, found: Option<(i32, &Version)>) -> Outcome {
        let (number, version) = found.ok_or_else(|| Code::NoSchema.because("Schema not found"))?;
        self.version_response(subject, number, version)
    }

    /// A version by its number, or the latest.
    pub(super) fn find(&self, subject: &str, number: Option<i32>, deleted: bool) -> Result<(i32, &'c Version)> {
        let latest = self.state.versions(subject, deleted).next_back();
        let latest = latest.ok_or_else(|| ApiError::no_subject(subject))?;
        let Some(number) = number else { return Ok(latest) };
        let found = self
            .state
            .version(subject, number)
            .filter(|it| deleted || !it.is_deleted);
        found
            .map(|it| (number, it))
            .ok_or_else(|| Code::NoVersion.because(format!("Version {number} not found.")))
    }

    pub(super) fn version_response(&self, subject: &str, number: i32, version: &Version) -> Outcome {
        let definition = &*self.formatted(version)?;
        respond(SubjectVersion {
            definition,
            ..version.describe(subject, number)
        })
    }

    fn text_response(&self, version: &Version) -> Outcome {
        let answer = self.formatted(version)?.schema.clone();
        Ok(Decision { answer, change: None })
    }

    fn formatted<'v>(&self, version: &'v Version) -> Result<Cow<'v, Definition>> {
        self.in_format(&version.stored.definition, || {
            self.cache.get_or_parse(self.state, version)
        })
    }

    /// A definition with its text in the requested `format`. `schema` is called only if there is such a format.
    pub(super) fn in_format<'d>(
        &self,
        definition: &'d Definition,
        schema: impl FnOnce() -> Result<Arc<Schema>, Invalid>,
    ) -> Result<Cow<'d, Definition>> {
        let format = self.request.values("format").next().unwrap_or_default();
        let format = &*format.to_ascii_lowercase();
        if format == "logical" {
            return Err(Code::NotPermitted.because("format=logical is not supported"));
        }
        let mut definition = Cow::Borrowed(definition);
        if let (Format::Avro, "resolved") | (Format::Protobuf, "serialized" | "ignore_extensions") =
            (definition.schema_type, format)
            && let Some(text) = schema().map_err(ApiError::invalid)?.formatted(format)
        {
            definition.to_mut().schema = text.map_err(ApiError::invalid)?;
        }
        Ok(definition)
    }

    fn visible_subjects(&self) -> impl Iterator<Item = &'c str> + use<'c> {
        let (prefix, permissions) = (self.request.prefix(), self.permissions);
        let subjects = self.state.subjects.keys().map(|subject| &**subject);
        subjects.filter(move |subject| subject.starts_with(prefix) && permissions.sees(subject))
    }

    /// The versions of a subject, with the soft-deleted ones if the request asks for them.
    fn listed_versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = (i32, &'c Version)> + use<'c> {
        self.state.versions(subject, self.with_deleted())
    }

    fn with_deleted(&self) -> bool {
        self.request.flag("deleted")
    }
}
