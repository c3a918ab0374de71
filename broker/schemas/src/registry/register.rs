//! Schema registration: finds or assigns a schema's version and id.

use serde::Deserialize;
use serde_json::Value;

use super::cache::parse;
use super::compatibility::WithWarnings;
use super::record::{Reference, SchemaDefinition, SubjectVersion};
use super::settings::Mode;
use super::state::Version;
use super::{ApiError, Code, Need, Outcome, RequestContext, Result, request, respond_with_records};
use crate::schema::MatchLevel;
use crate::{Format, MAX_SCHEMA_BYTES, Schema};

/// Limits on versions per subject, versions in total, and their total size.
const MAX_VERSIONS: usize = 10_000;
const MAX_TOTAL_VERSIONS: usize = 200_000;
const MAX_TOTAL_BYTES: usize = 512 << 20;
/// Maximum size of a schema's references, metadata and rules.
const MAX_NON_SCHEMA_BYTES: usize = 256 << 10;

/// In a reference, stands for the subject's latest version.
const LATEST_VERSION: i32 = -1;

/// The schema in a request body.
pub(super) struct SubmittedSchema {
    pub(super) schema: Schema,
    definition: SchemaDefinition,
    id: Option<i32>,
    version: Option<i32>,
    normalizes: bool,
}

#[derive(Deserialize)]
struct Body {
    id: Option<i32>,
    version: Option<i32>,
    #[serde(flatten)]
    definition: SchemaDefinition,
}

impl SubmittedSchema {
    pub(super) fn from_request(context: &RequestContext<'_>, subject: &str) -> Result<Self> {
        let body: Body = context.request.body(Code::InvalidSchema)?;
        let mut definition = body.definition;
        if definition.schema.len() > MAX_SCHEMA_BYTES || definition.non_schema_bytes() > MAX_NON_SCHEMA_BYTES {
            return Err(Code::SchemaTooLarge.because(format!(
                "A schema is limited to {MAX_SCHEMA_BYTES} bytes, and its references, metadata and rules to {MAX_NON_SCHEMA_BYTES}"
            )));
        }
        for reference in &mut definition.references {
            reference.subject = request::parse_subject(&reference.subject)?.to_owned();
            context.permissions.demand(Need::Read, Some(&reference.subject))?;
            if reference.version == LATEST_VERSION
                && let Ok((latest, _)) = context.find_version(&reference.subject, None, false)
            {
                reference.version = latest;
            }
        }
        let (schema, _) = parse(context.state, &definition).map_err(ApiError::invalid_schema)?;
        schema.text().clone_into(&mut definition.schema);
        Ok(SubmittedSchema {
            schema,
            definition,
            id: body.id.filter(|id| *id > 0),
            version: body.version.filter(|version| *version > 0),
            normalizes: context.request.query_flag("normalize")
                || context.config_value(subject, "normalize").is_some_and(|it| *it == true),
        })
    }

    /// Finds the latest of `versions` that has this schema. Stored versions may be equivalent to each other, so an
    /// exact match is preferred and each keeps its id.
    pub(super) fn find_matching_version<'v>(
        &self,
        context: &RequestContext<'_>,
        versions: impl Iterator<Item = (i32, &'v Version)>,
    ) -> Option<(i32, &'v Version)> {
        let versions: Vec<_> = versions.collect();
        let latest = |level| {
            versions
                .iter()
                .copied()
                .rfind(|(_, it)| self.matches(level, context, it))
        };
        latest(MatchLevel::Same).or_else(|| latest(MatchLevel::Equivalent))
    }

    /// Rejects a schema that parses but is not valid as a new version.
    pub(super) fn check_flaws(&self, context: &RequestContext<'_>, subject: &str) -> Result<()> {
        let Some(flaws) = self.schema.flaws() else {
            return Ok(());
        };
        let validates = context
            .config_value(subject, "validateNewSchemas")
            .and_then(Value::as_bool);
        let default = flaws.default.as_ref().filter(|_| validates.unwrap_or(self.normalizes));
        let name = flaws.name.as_ref().filter(|_| validates == Some(true));
        let flaw = flaws.fatal.as_ref().or(default).or(name);
        flaw.map_or(Ok(()), |flaw| Err(ApiError::invalid_schema(flaw)))
    }

    /// The definition to store under a new id: the canonical text, unless it is too large, does not parse, or changes
    /// the index of a nested Protobuf message.
    fn definition_to_store(&self, context: &RequestContext<'_>) -> SchemaDefinition {
        let mut canonical = self.definition.clone();
        self.schema.canonical(self.normalizes).clone_into(&mut canonical.schema);
        if self.normalizes {
            canonical.references.sort();
            canonical.references.dedup();
        }
        let is_faithful = |(schema, _): (Schema, _)| self.normalizes || schema.has_same_message_indexes(&self.schema);
        match canonical == self.definition
            || canonical.schema.len() <= MAX_SCHEMA_BYTES && parse(context.state, &canonical).is_ok_and(is_faithful)
        {
            true => canonical,
            false => self.definition.clone(),
        }
    }

    /// Whether `version` has this schema. Metadata and rules are compared only if the request includes them.
    fn matches(&self, level: MatchLevel, context: &RequestContext<'_>, version: &Version) -> bool {
        let (own, other) = (&self.definition, &version.stored.definition);
        let references = |of: &'_ SchemaDefinition| {
            let mut references = of.references.clone();
            if self.normalizes || level == MatchLevel::Equivalent {
                references.sort();
                references.dedup();
            }
            references
        };
        let is_alike = |fingerprints| {
            self.schema
                .fingerprints()
                .matches(level, &fingerprints, self.normalizes)
        };
        // Avro serializers inline the referenced types and send no references.
        let is_resolved =
            level == MatchLevel::Equivalent && own.schema_type == Format::Avro && own.references.is_empty();
        own.schema_type == other.schema_type
            && (own.metadata.is_none() || own.metadata == other.metadata)
            && (own.rule_set.is_none() || own.rule_set == other.rule_set)
            && (is_resolved || references(own) == references(other))
            && (own.schema == other.schema || context.cache.fingerprints(context.state, version).is_some_and(is_alike))
    }
}

impl RequestContext<'_> {
    pub(super) fn register(&self, subject: &str) -> Outcome {
        let mut submitted = SubmittedSchema::from_request(self, subject)?;
        let is_requested =
            |number, id| submitted.id.is_none_or(|it| it == id) && submitted.version.is_none_or(|it| it == number);
        let candidates = self
            .state
            .versions(subject, false)
            .filter(|(number, it)| is_requested(*number, it.id));
        if let Some((number, version)) = submitted.find_matching_version(self, candidates) {
            return self.version_response(subject, number, version);
        }
        let imports = self.check_writable(Some(subject))? == Mode::Import;
        self.check_limits(subject)?;
        self.check_references(&submitted.definition.references, imports)?;
        let last = self.state.versions(subject, true).next_back();
        let next = last.map_or(0, |(number, _)| number).checked_add(1);
        let next = next.ok_or_else(|| Code::NotPermitted.because("The subject has no version numbers left"));
        let version = submitted.version.map_or(next.clone(), Ok)?;
        let mut warnings = Vec::new();
        let (id, definition) = match (imports, submitted.id) {
            (true, Some(id)) => (id, self.check_import(subject, version, id, &submitted)?),
            (true, None) => {
                return Err(Code::NotPermitted.because(format!("Subject '{subject}' is in IMPORT mode: specify an id")));
            }
            (false, None) if next == Ok(version) => {
                submitted.check_flaws(self, subject)?;
                warnings = self.check_compatible(subject, &submitted.schema)?;
                if let Some((_, latest)) = self.state.versions(subject, false).next_back() {
                    let (own, before) = (&mut submitted.definition, &latest.stored.definition);
                    own.metadata = own.metadata.take().or_else(|| before.metadata.clone());
                    own.rule_set = own.rule_set.take().or_else(|| before.rule_set.clone());
                }
                self.assign_id(subject, &submitted)?
            }
            (false, _) => {
                let reason =
                    format!("Subject '{subject}' is not in IMPORT mode, so the registry assigns ids and versions");
                return Err(Code::NotPermitted.because(reason));
            }
        };
        let registered = |definition| SubjectVersion {
            subject,
            version,
            id,
            definition,
            deleted: None,
        };
        let records = vec![registered(&definition).into_record(false)];
        let formatted = self.apply_requested_format(&definition, || {
            parse(self.state, &definition).map(|(schema, _)| schema.into())
        })?;
        let answer = registered(&formatted);
        respond_with_records(
            "RegisterSchema",
            Some(subject),
            records,
            WithWarnings { answer, warnings },
        )
    }

    /// Returns the schema's existing id and stored definition, or assigns a new id.
    fn assign_id(&self, subject: &str, submitted: &SubmittedSchema) -> Result<(i32, SchemaDefinition)> {
        let canonical = submitted.definition_to_store(self);
        let anywhere = |definition: &SchemaDefinition| {
            let mut all = self.state.all_versions().map(|(.., it)| it);
            all.find(|it| it.stored.definition == *definition)
        };
        let deleted = self.state.versions(subject, true).filter(|(_, it)| it.is_deleted);
        let same = anywhere(&submitted.definition)
            .or_else(|| submitted.find_matching_version(self, deleted).map(|(_, it)| it))
            .or_else(|| anywhere(&canonical));
        if let Some(same) = same {
            return Ok((same.id, same.stored.definition.clone()));
        }
        let id = self.state.last_id.checked_add(1);
        let id = id.ok_or_else(|| Code::NotPermitted.because("No schema ids are left"))?;
        assert!(
            self.state.versions_with_id(id).next().is_none(),
            "schema id {id} would be assigned twice"
        );
        Ok((id, canonical))
    }

    /// Returns the definition to store for an imported schema. Fails if the id or version belongs to a different
    /// schema.
    fn check_import(
        &self,
        subject: &str,
        number: i32,
        id: i32,
        submitted: &SubmittedSchema,
    ) -> Result<SchemaDefinition> {
        // Requires the global permission: an old id may have belonged to another subject, whose records would then be
        // decoded with this schema.
        self.permissions.demand(Need::Configure, None)?;
        if self.state.version(subject, number).is_some_and(|it| it.id != id) {
            return Err(Code::NotPermitted.because(format!("Version {number} of '{subject}' has a different id")));
        }
        match self.state.versions_with_id(id).next() {
            None => Ok(submitted.definition_to_store(self)),
            Some((_, number, known))
                if submitted
                    .find_matching_version(self, [(number, known)].into_iter())
                    .is_some() =>
            {
                Ok(known.stored.definition.clone())
            }
            Some(_) => Err(Code::NotPermitted.because(format!("Id {id} belongs to a different schema"))),
        }
    }

    fn check_references(&self, references: &[Reference], imports: bool) -> Result<()> {
        let is_deleted = |to: &&Reference| {
            self.state
                .version(&to.subject, to.version)
                .is_some_and(|it| it.is_deleted)
        };
        match references.iter().find(is_deleted).filter(|_| !imports) {
            Some(to) => Err(ApiError::invalid_schema(format!(
                "referenced version {} of '{}' is deleted",
                to.version, to.subject
            ))),
            None => Ok(()),
        }
    }

    fn check_limits(&self, subject: &str) -> Result<()> {
        let sizes = self
            .state
            .all_versions()
            .map(|(subject, _, it)| subject.len() + it.stored.bytes);
        let (count, bytes) = sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        match count < MAX_TOTAL_VERSIONS
            && bytes < MAX_TOTAL_BYTES
            && self.state.versions(subject, true).count() < MAX_VERSIONS
        {
            true => Ok(()),
            false => Err(Code::NotPermitted.because(format!(
                "A subject is limited to {MAX_VERSIONS} versions, and the registry to {MAX_TOTAL_VERSIONS} versions and \
                 {MAX_TOTAL_BYTES} bytes: permanently delete some"
            ))),
        }
    }
}
