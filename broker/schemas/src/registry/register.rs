//! Registering: which version and id a schema gets, or has.

use serde::Deserialize;
use serde_json::Value;

use super::cache::parse;
use super::compatibility::WithWarnings;
use super::record::{Definition, Reference, Registered};
use super::settings::Mode;
use super::state::Version;
use super::{ApiError, Code, Context, Need, Outcome, Result, changed, request};
use crate::schema::Likeness;
use crate::{Format, MAX_SCHEMA_BYTES, Schema};

/// Versions of one subject, and of all; and the bytes of their records.
const MAX_VERSIONS: usize = 10_000;
const MAX_ALL_VERSIONS: usize = 200_000;
const MAX_ALL_BYTES: usize = 512 << 20;
/// Bytes of what is kept beside a schema: references, metadata and rules.
const MAX_BESIDE_BYTES: usize = 256 << 10;

/// The version of a reference that is to be its subject's latest.
const LATEST: i32 = -1;

/// The schema in a request body.
pub(super) struct Submission {
    pub(super) schema: Schema,
    definition: Definition,
    id: Option<i32>,
    version: Option<i32>,
    normalizes: bool,
}

#[derive(Deserialize)]
struct Body {
    id: Option<i32>,
    version: Option<i32>,
    #[serde(flatten)]
    definition: Definition,
}

impl Submission {
    pub(super) fn of(context: &Context<'_>, subject: &str) -> Result<Self> {
        let Body {
            id,
            version,
            mut definition,
        } = context.request.body(Code::InvalidSchema)?;
        if definition.schema.len() > MAX_SCHEMA_BYTES || definition.bytes_beside() > MAX_BESIDE_BYTES {
            return Err(Code::SchemaTooLarge.because(format!(
                "A schema is limited to {MAX_SCHEMA_BYTES} bytes, and its references, metadata and rules to {MAX_BESIDE_BYTES}"
            )));
        }
        for reference in &mut definition.references {
            reference.subject = request::subject(&reference.subject)?.to_owned();
            context.permissions.demand(Need::Read, Some(&reference.subject))?;
            if reference.version == LATEST
                && let Ok((latest, _)) = context.find(&reference.subject, None, false)
            {
                reference.version = latest;
            }
        }
        let (schema, _) = parse(context.state, &definition).map_err(ApiError::invalid)?;
        schema.text().clone_into(&mut definition.schema);
        Ok(Submission {
            schema,
            definition,
            id: id.filter(|id| *id > 0),
            version: version.filter(|version| *version > 0),
            normalizes: context.request.says("normalize")
                || context.config(subject, "normalize").is_some_and(|it| *it == true),
        })
    }

    /// The latest of these versions that has this schema. Stored versions may be equivalent to each other, so one that is spelled
    /// the same comes first: each keeps its id.
    pub(super) fn find<'v>(
        &self,
        context: &Context<'_>,
        versions: impl Iterator<Item = (i32, &'v Version)>,
    ) -> Option<(i32, &'v Version)> {
        let versions: Vec<_> = versions.collect();
        let latest = |likeness| versions.iter().copied().rfind(|(_, it)| self.is(likeness, context, it));
        latest(Likeness::Same).or_else(|| latest(Likeness::Equivalent))
    }

    /// Refuses what parses, but must not become a new version.
    pub(super) fn check_flaws(&self, context: &Context<'_>, subject: &str) -> Result<()> {
        let Some(flaws) = self.schema.flaws() else {
            return Ok(());
        };
        let validates = context.config(subject, "validateNewSchemas").and_then(Value::as_bool);
        let default = flaws.default.as_ref().filter(|_| validates.unwrap_or(self.normalizes));
        let name = flaws.name.as_ref().filter(|_| validates == Some(true));
        let flaw = flaws.fatal.as_ref().or(default).or(name);
        flaw.map_or(Ok(()), |flaw| Err(ApiError::invalid(flaw)))
    }

    /// What a new id stores: the canonical text, unless that is too large, does not parse, or moves a nested Protobuf message.
    fn to_store(&self, context: &Context<'_>) -> Definition {
        let mut canonical = self.definition.clone();
        self.schema.canonical(self.normalizes).clone_into(&mut canonical.schema);
        if self.normalizes {
            canonical.references.sort();
            canonical.references.dedup();
        }
        let is_faithful = |(schema, _): (Schema, _)| {
            (self.normalizes || schema.has_indexes_of(&self.schema))
                && (self.schema.is_repaired() || !schema.is_repaired() || context.not_upgraded.is_none())
        };
        match canonical == self.definition
            || canonical.schema.len() <= MAX_SCHEMA_BYTES && parse(context.state, &canonical).is_ok_and(is_faithful)
        {
            true => canonical,
            false => self.definition.clone(),
        }
    }

    /// Whether a version has this schema. Metadata and rules count where the request has some.
    fn is(&self, likeness: Likeness, context: &Context<'_>, version: &Version) -> bool {
        let (own, other) = (&self.definition, &version.stored.definition);
        let references = |of: &'_ Definition| {
            let mut references = of.references.clone();
            if self.normalizes || likeness == Likeness::Equivalent {
                references.sort();
                references.dedup();
            }
            references
        };
        let is_alike = |fingerprints| self.schema.fingerprints().are(likeness, &fingerprints, self.normalizes);
        // Avro serializers send the types of references inline.
        let is_resolved =
            likeness == Likeness::Equivalent && own.schema_type == Format::Avro && own.references.is_empty();
        own.schema_type == other.schema_type
            && (own.metadata.is_none() || own.metadata == other.metadata)
            && (own.rule_set.is_none() || own.rule_set == other.rule_set)
            && (is_resolved || references(own) == references(other))
            && (own.schema == other.schema
                || context
                    .parsed
                    .fingerprints(context.state, version)
                    .is_some_and(is_alike))
    }
}

impl Context<'_> {
    pub(super) fn register(&self, subject: &str) -> Outcome {
        let mut submitted = Submission::of(self, subject)?;
        let is_meant =
            |number, id| submitted.id.is_none_or(|it| it == id) && submitted.version.is_none_or(|it| it == number);
        let meant = self
            .state
            .versions(subject, false)
            .filter(|(number, it)| is_meant(*number, it.id));
        if let Some((number, version)) = submitted.find(self, meant) {
            return self.registered(subject, number, version);
        }
        let imports = self.writable(Some(subject))? == Mode::Import;
        if let Some(reason) = self.not_upgraded.filter(|_| submitted.schema.is_repaired()) {
            let problem = "protoc would refuse it, for example for a missing import; to store it anyway";
            return Err(ApiError::invalid(format!("{problem}, {reason}")));
        }
        self.check_room(subject)?;
        self.check_references(&submitted.definition.references, imports)?;
        let last = self.state.versions(subject, true).next_back();
        let next = last.map_or(0, |(number, _)| number).checked_add(1);
        let next = next.ok_or_else(|| Code::NotPermitted.because("The subject has no version numbers left"));
        let version = submitted.version.map_or(next.clone(), Ok)?;
        let mut warnings = Vec::new();
        let (id, definition) = match (imports, submitted.id) {
            (true, Some(id)) => (id, self.imported(subject, version, id, &submitted)?),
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
                self.id_of(subject, &submitted)?
            }
            (false, _) => {
                let reason =
                    format!("Subject '{subject}' is not in IMPORT mode, so the registry assigns ids and versions");
                return Err(Code::NotPermitted.because(reason));
            }
        };
        let registered = |definition| Registered {
            subject,
            version,
            id,
            definition,
            deleted: None,
        };
        let records = vec![registered(&definition).record(false)];
        let answered = self.in_format(&definition, || {
            parse(self.state, &definition).map(|(schema, _)| schema.into())
        })?;
        let answer = registered(&answered);
        changed(
            "RegisterSchema",
            Some(subject),
            records,
            WithWarnings { answer, warnings },
        )
    }

    /// The id that the schema has already, with its text there; or a new one.
    fn id_of(&self, subject: &str, submitted: &Submission) -> Result<(i32, Definition)> {
        let canonical = submitted.to_store(self);
        let anywhere = |definition: &Definition| {
            let mut all = self.state.all().map(|(.., it)| it);
            all.find(|it| it.stored.definition == *definition)
        };
        let deleted = self.state.versions(subject, true).filter(|(_, it)| it.is_deleted);
        let same = anywhere(&submitted.definition)
            .or_else(|| submitted.find(self, deleted).map(|(_, it)| it))
            .or_else(|| anywhere(&canonical));
        if let Some(same) = same {
            return Ok((same.id, same.stored.definition.clone()));
        }
        let id = self.state.last_id.checked_add(1);
        let id = id.ok_or_else(|| Code::NotPermitted.because("No schema ids are left"))?;
        Ok((id, canonical))
    }

    /// What is kept of a schema that comes with its id, unless that or its version is another's.
    fn imported(&self, subject: &str, number: i32, id: i32, submitted: &Submission) -> Result<Definition> {
        // An id that is below the last may be one of another's, whose records would be read by this schema.
        self.permissions.demand(Need::Configure, None)?;
        if self.state.version(subject, number).is_some_and(|it| it.id != id) {
            return Err(Code::NotPermitted.because(format!("Version {number} of '{subject}' has a different id")));
        }
        match self.state.uses(id).next() {
            None => Ok(submitted.to_store(self)),
            Some((_, number, known)) if submitted.find(self, [(number, known)].into_iter()).is_some() => {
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
            Some(to) => Err(ApiError::invalid(format!(
                "referenced version {} of '{}' is deleted",
                to.version, to.subject
            ))),
            None => Ok(()),
        }
    }

    fn check_room(&self, subject: &str) -> Result<()> {
        let sizes = self.state.all().map(|(subject, _, it)| subject.len() + it.stored.bytes);
        let (count, bytes) = sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size));
        match count < MAX_ALL_VERSIONS
            && bytes < MAX_ALL_BYTES
            && self.state.versions(subject, true).count() < MAX_VERSIONS
        {
            true => Ok(()),
            false => Err(Code::NotPermitted.because(format!(
                "A subject is limited to {MAX_VERSIONS} versions, and the registry to {MAX_ALL_VERSIONS} versions and \
                 {MAX_ALL_BYTES} bytes: permanently delete some"
            ))),
        }
    }
}
