//! Read-only requests.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::json;

use super::record::{SchemaDefinition, SubjectVersion};
use super::register::SubmittedSchema;
use super::route::no_such_path;
use super::state::Version;
use super::{ApiError, Code, Decision, Need, Outcome, RequestContext, Result, respond};
use crate::{Format, Invalid, Schema};

impl<'c> RequestContext<'c> {
    pub(super) fn list_subjects(&self) -> Outcome {
        let has = |subject: &str, deleted| self.state.versions(subject, deleted).next().is_some();
        let is_listed = |subject: &&str| match self.request.query_flag("deletedOnly") {
            true => !has(subject, false),
            false => has(subject, self.includes_deleted()),
        };
        respond(self.request.paginate(self.visible_subjects().filter(is_listed)))
    }

    pub(super) fn list_schemas(&self) -> Outcome {
        let limit = if self.request.query_flag("latestOnly") {
            1
        } else {
            usize::MAX
        };
        let of = |subject: &'c str| {
            let last: Vec<_> = self.listed_versions(subject).rev().take(limit).collect();
            last.into_iter()
                .rev()
                .map(move |(number, it)| it.to_subject_version(subject, number))
        };
        respond(self.request.paginate(self.visible_subjects().flat_map(of)))
    }

    pub(super) fn list_versions(&self, subject: &str) -> Outcome {
        let only_deleted = self.request.query_flag("deletedOnly");
        let versions = self.state.versions(subject, only_deleted || self.includes_deleted());
        let numbers: Vec<_> = versions
            .filter(|(_, it)| it.is_deleted || !only_deleted)
            .map(|it| it.0)
            .collect();
        match numbers.is_empty() {
            true => Err(ApiError::no_subject(subject)),
            false => respond(self.request.paginate(numbers)),
        }
    }

    /// An id resolves even if all its versions are soft-deleted, because existing records still use it.
    pub(super) fn get_schema_by_id(&self, id: &str, rest: &[&str]) -> Outcome {
        let unknown = || {
            Code::NoSchema.because(format!(
                "Schema {} not found",
                crate::validation_error::truncate_for_error(id)
            ))
        };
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
        let listed = uses.iter().filter(|(.., it)| self.includes_deleted() || !it.is_deleted);
        match rest {
            [] => respond(self.formatted_definition(version)?),
            ["schema"] => self.text_response(version),
            ["subjects"] => respond(self.request.paginate(listed.map(|it| it.0).collect::<BTreeSet<_>>())),
            ["versions"] => respond(
                self.request
                    .paginate(listed.map(|it| json!({"subject": it.0, "version": it.1}))),
            ),
            _ => Err(no_such_path()),
        }
    }

    pub(super) fn get_subject_version(&self, subject: &str, number: Option<i32>, rest: &[&str]) -> Outcome {
        let (number, version) = self.find_version(subject, number, self.includes_deleted())?;
        match rest {
            [] => self.version_response(subject, number, version),
            ["schema"] => self.text_response(version),
            ["referencedby"] => {
                let referring = self.state.referrers(subject, |to| to == number).into_iter();
                let ids = referring
                    .filter(|(of, _, it)| !it.is_deleted && self.permissions.sees(of))
                    .map(|(.., it)| it.id);
                respond(self.request.paginate(ids.collect::<BTreeSet<_>>()))
            }
            _ => Err(no_such_path()),
        }
    }

    /// The latest version whose metadata has these properties.
    pub(super) fn get_latest_by_metadata(&self, subject: &str) -> Outcome {
        self.find_version(subject, None, self.includes_deleted())?;
        let has_all = |version: &Version| {
            let mut requested = self.request.query_values("key").zip(self.request.query_values("value"));
            let metadata = version.stored.definition.metadata.as_ref();
            metadata.is_some_and(|metadata| requested.all(|(key, value)| metadata["properties"][key] == value))
        };
        self.lookup_response(subject, self.listed_versions(subject).rfind(|(_, it)| has_all(it)))
    }

    pub(super) fn look_up_schema(&self, subject: &str) -> Outcome {
        self.find_version(subject, None, self.includes_deleted())?;
        let submitted = SubmittedSchema::from_request(self, subject)?;
        self.lookup_response(
            subject,
            submitted.find_matching_version(self, self.listed_versions(subject)),
        )
    }

    fn lookup_response(&self, subject: &str, found: Option<(i32, &Version)>) -> Outcome {
        let (number, version) = found.ok_or_else(|| Code::NoSchema.because("Schema not found"))?;
        self.version_response(subject, number, version)
    }

    /// A version by its number, or the latest.
    pub(super) fn find_version(&self, subject: &str, number: Option<i32>, deleted: bool) -> Result<(i32, &'c Version)> {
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
        let definition = &*self.formatted_definition(version)?;
        respond(SubjectVersion {
            definition,
            ..version.to_subject_version(subject, number)
        })
    }

    fn text_response(&self, version: &Version) -> Outcome {
        let answer = self.formatted_definition(version)?.schema.clone();
        Ok(Decision { answer, change: None })
    }

    fn formatted_definition<'v>(&self, version: &'v Version) -> Result<Cow<'v, SchemaDefinition>> {
        self.apply_requested_format(&version.stored.definition, || {
            self.cache.get_or_parse(self.state, version)
        })
    }

    /// A definition with its text in the requested `format`. `schema` is called only if there is such a format.
    pub(super) fn apply_requested_format<'d>(
        &self,
        definition: &'d SchemaDefinition,
        schema: impl FnOnce() -> Result<Arc<Schema>, Invalid>,
    ) -> Result<Cow<'d, SchemaDefinition>> {
        let format = self.request.query_values("format").next().unwrap_or_default();
        let format = &*format.to_ascii_lowercase();
        if format == "logical" {
            return Err(Code::NotPermitted.because("format=logical is not supported"));
        }
        let mut definition = Cow::Borrowed(definition);
        if let (Format::Avro, "resolved") | (Format::Protobuf, "serialized" | "ignore_extensions") =
            (definition.schema_type, format)
            && let Some(text) = schema().map_err(ApiError::invalid_schema)?.formatted(format)
        {
            definition.to_mut().schema = text.map_err(ApiError::invalid_schema)?;
        }
        Ok(definition)
    }

    fn visible_subjects(&self) -> impl Iterator<Item = &'c str> + use<'c> {
        let (prefix, permissions) = (self.request.subject_prefix(), self.permissions);
        let subjects = self.state.subjects.keys().map(|subject| &**subject);
        subjects.filter(move |subject| subject.starts_with(prefix) && permissions.sees(subject))
    }

    /// The versions of a subject, with the soft-deleted ones if the request asks for them.
    fn listed_versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = (i32, &'c Version)> + use<'c> {
        self.state.versions(subject, self.includes_deleted())
    }

    fn includes_deleted(&self) -> bool {
        self.request.query_flag("deleted")
    }
}
