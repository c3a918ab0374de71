//! Validates, decodes and encodes record values in Confluent's wire format, using the registry's schemas.

use std::collections::HashSet;
use std::sync::Arc;

use super::state::Version;
use super::{SchemaCache, State};
use crate::{Invalid, Schema, ValidationError, WorkBudget, framed};

/// Budget costs of switching schemas between consecutive values, and of reparsing a schema that was evicted from the
/// cache.
const SCHEMA_SWITCH_COST: u64 = 16;
const REPARSE_COST: u64 = 1 << 20;

/// Why a record value cannot be validated, decoded or encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The value lacks the magic byte and schema id.
    #[error("its value does not begin with the magic byte 0 and a four-byte schema id")]
    NotFramed,
    /// The schema id is not in this snapshot of the registry. A newer snapshot may have it.
    #[error("its schema {id} is {}", .subject.as_ref().map_or("not registered".to_owned(), |it| format!("not a version of subject {it}")))]
    Unknown {
        /// The schema id in the value.
        id: i32,
        /// The subject that was searched, if any.
        subject: Option<String>,
    },
    /// The schema was stored by another registry implementation, and Weir cannot parse it.
    #[error("its schema {0} cannot be parsed: {1}")]
    Unparsed(i32, Invalid),
    /// The value does not match its schema.
    #[error("its value does not match schema {0}: {1}")]
    Mismatch(i32, ValidationError),
    /// The subject has no schema to encode the value with.
    #[error("subject {0} has no schema to encode it with")]
    NoVersion(String),
    /// The schema has rules, such as field encryption, that Weir does not apply but consumers would try to reverse.
    #[error("schema {0} has rules, which only serializers can apply")]
    HasRules(i32),
    /// The value exceeds the inline budget of [`Values::in_passing`].
    #[error("the value is too expensive to process inline")]
    TakesLonger,
}

/// Processes record values under one shared work budget.
#[derive(Debug)]
pub struct Values<'v> {
    state: &'v State,
    cache: &'v SchemaCache,
    budget: WorkBudget,
    is_inline: bool,
    last: Option<(i32, Arc<Schema>)>,
    parsed_ids: HashSet<i32>,
}

impl<'v> Values<'v> {
    /// Uses the full budget for values totalling `bytes`. For threads that may block.
    pub fn new(state: &'v State, cache: &'v SchemaCache, bytes: usize) -> Self {
        Values {
            state,
            cache,
            budget: WorkBudget::for_bytes(bytes),
            is_inline: false,
            last: None,
            parsed_ids: HashSet::new(),
        }
    }

    /// Uses a small budget, for inline use on any thread. Expensive values and uncached schemas fail with
    /// [`ValueError::TakesLonger`].
    pub fn in_passing(state: &'v State, cache: &'v SchemaCache, bytes: usize) -> Self {
        Values {
            budget: WorkBudget::inline(bytes),
            is_inline: true,
            ..Values::new(state, cache, 0)
        }
    }

    /// Uses a small budget, for callers that skip expensive values. Unlike [`Values::in_passing`], parses uncached
    /// schemas.
    pub fn briefly(state: &'v State, cache: &'v SchemaCache) -> Self {
        Values {
            budget: WorkBudget::inline(usize::MAX),
            ..Values::new(state, cache, 0)
        }
    }

    /// Checks that each value matches a non-deleted version of `subject`. The error includes the index of the first
    /// invalid value.
    pub fn check_all<B: AsRef<[u8]>>(
        mut self,
        subject: &str,
        values: impl Iterator<Item = Option<B>>,
    ) -> Result<(), (usize, ValueError)> {
        for (index, value) in values.enumerate() {
            let Some(value) = value else { continue };
            self.with_schema(value.as_ref(), Some(subject), Schema::check)
                .map_err(|error| (index, error))?;
        }
        Ok(())
    }

    /// Decodes a value to JSON. Its schema may belong to any subject.
    pub fn json_of(mut self, value: &[u8]) -> Result<String, ValueError> {
        self.with_schema(value, None, Schema::to_json)
    }

    /// Decodes a value to a table's row, as a consumer with the schema `reader` sees it. See [`State::latest_id`].
    pub fn resolved_row_of(&mut self, reader: Option<i32>, value: &[u8]) -> Result<String, ValueError> {
        self.resolve(reader, value, true)
    }

    /// Like [`Values::resolved_row_of`] for any value.
    pub fn resolved_json_of(&mut self, reader: Option<i32>, value: &[u8]) -> Result<String, ValueError> {
        self.resolve(reader, value, false)
    }

    /// Like [`Values::envelope_of`], as a consumer with the schema `reader` sees the value.
    pub fn resolved_envelope_of(&mut self, reader: Option<i32>, value: &[u8]) -> Result<String, ValueError> {
        if reader.is_none() {
            return self.envelope_of(value);
        }
        let reader = self.other_reader(reader, value)?;
        self.with_schema(value, None, |writer, payload, budget| {
            writer.to_resolved_envelope(payload, reader.as_deref().unwrap_or(writer), budget)
        })
    }

    fn resolve(&mut self, reader: Option<i32>, value: &[u8], is_row: bool) -> Result<String, ValueError> {
        let reader = self.other_reader(reader, value)?;
        self.with_schema(value, None, |writer, payload, budget| {
            writer.resolve(payload, reader.as_deref().unwrap_or(writer), is_row, budget)
        })
    }

    /// The reader's schema, unless it is the value's own.
    fn other_reader(&mut self, reader: Option<i32>, value: &[u8]) -> Result<Option<Arc<Schema>>, ValueError> {
        let (id, _) = framed(value).ok_or(ValueError::NotFramed)?;
        let other = reader.filter(|reader| *reader != id);
        match other.map(|reader| self.schema(reader, None)) {
            // No consumer can be expected to use a schema that does not parse.
            Some(Err(ValueError::Unparsed(..))) => Ok(None),
            reader => reader.transpose(),
        }
    }

    /// Decodes a value to a JSON object with its writer's schema alone, which may belong to any subject.
    pub fn row_of(&mut self, value: &[u8]) -> Result<String, ValueError> {
        self.with_schema(value, None, Schema::to_row)
    }

    /// Decodes a key or value to `{"schema":…,"payload":…}`, with a Kafka Connect schema that describes the JSON.
    pub fn envelope_of(&mut self, value: &[u8]) -> Result<String, ValueError> {
        self.with_schema(value, None, Schema::to_envelope)
    }

    /// The Kafka Connect schema of each version of `subject` that parses, oldest first. Soft-deleted versions are
    /// included, because records may still use them.
    pub fn connect_schemas(&self, subject: &str) -> impl Iterator<Item = String> {
        let versions = self.state.versions(subject, true);
        versions.filter_map(|(_, it)| Some(self.cache.get_or_parse(self.state, it).ok()?.connect_schema(None)))
    }

    /// The fields that the reader schema `new` adds to values of `subject`, and that `old` did not add with the same value.
    pub fn newly_supplied_fields(&self, subject: &str, old: i32, new: i32) -> Vec<String> {
        let versions = || self.state.versions(subject, true).map(|(_, it)| it);
        let parse = |version: &Version| self.cache.get_or_parse(self.state, version).ok();
        let [old, new] = [old, new].map(|id| versions().find(|it| it.id == id).and_then(parse));
        let mut names = Vec::new();
        for writer in versions().filter_map(parse) {
            let [before, after] =
                [&old, &new].map(|it| it.as_ref().map_or_else(Vec::new, |it| it.supplied_fields(&writer)));
            names.extend(
                after
                    .into_iter()
                    .filter(|it| !before.contains(it))
                    .map(|(name, _)| name),
            );
        }
        names
    }

    /// Checks that each value decodes to a table row. The error includes the index of the first that does not.
    pub fn check_rows<B: AsRef<[u8]>>(
        mut self,
        values: impl Iterator<Item = Option<B>>,
    ) -> Result<(), (usize, ValueError)> {
        for (index, value) in values.enumerate() {
            let Some(value) = value else { continue };
            self.row_of(value.as_ref()).map_err(|error| (index, error))?;
        }
        Ok(())
    }

    /// Encodes a row with the latest version of `subject`. `previous` is the value that it updates, if any.
    pub fn value_of(self, subject: &str, row: &[u8], previous: Option<&[u8]>) -> Result<Vec<u8>, ValueError> {
        self.encode(subject, row, previous, true)
    }

    /// Like [`Values::value_of`]. Unless `is_update`, a changed row replaces `previous` with its unknown fields.
    pub fn encode(
        mut self,
        subject: &str,
        row: &[u8],
        previous: Option<&[u8]>,
        is_update: bool,
    ) -> Result<Vec<u8>, ValueError> {
        let latest = self.state.versions(subject, false).next_back();
        let (_, latest) = latest.ok_or_else(|| ValueError::NoVersion(subject.to_owned()))?;
        let (id, rules) = (latest.id, latest.stored.definition.rule_set.as_ref());
        let has = |kind: &str| rules.is_some_and(|rules| rules[kind].get(0).is_some());
        if has("domainRules") || has("encodingRules") {
            return Err(ValueError::HasRules(id));
        }
        let schema = self.schema(id, None)?;
        let previous = match previous.map(|value| self.row_of(value)) {
            Some(Err(error @ ValueError::TakesLonger)) => return Err(error),
            Some(Err(error @ ValueError::Unknown { .. })) if is_update => return Err(error),
            // Replacing a row is how an invalid one is repaired.
            Some(Err(_)) => {
                if !self.is_inline {
                    self.budget = WorkBudget::for_bytes(row.len());
                }
                None
            }
            _ => previous,
        };
        let previous = match previous.and_then(framed) {
            Some((id, payload)) => Some((self.schema(id, None)?, payload)),
            None => None,
        };
        let previous = previous.as_ref().map(|(schema, payload)| (&**schema, *payload));
        let payload = schema.encode(row, previous, is_update, &mut self.budget);
        let payload = payload.map_err(|error| self.value_error(id, error))?;
        Ok([&[0][..], &id.to_be_bytes(), &payload].concat())
    }

    fn with_schema<T>(
        &mut self,
        value: &[u8],
        subject: Option<&str>,
        read: impl FnOnce(&Schema, &[u8], &mut WorkBudget) -> Result<T, ValidationError>,
    ) -> Result<T, ValueError> {
        let (id, payload) = framed(value).ok_or(ValueError::NotFramed)?;
        let schema = match self.last.take() {
            Some((last, schema)) if last == id => schema,
            _ => self.schema(id, subject)?,
        };
        let outcome = read(&schema, payload, &mut self.budget).map_err(|error| self.value_error(id, error));
        self.last = Some((id, schema));
        outcome
    }

    fn schema(&mut self, id: i32, subject: Option<&str>) -> Result<Arc<Schema>, ValueError> {
        let (state, mut steps) = (self.state, SCHEMA_SWITCH_COST);
        let found: Option<&Version> = match subject {
            Some(subject) => state
                .versions(subject, false)
                .map(|(_, it)| it)
                .inspect(|_| steps += 1)
                .rfind(|it| it.id == id),
            None => state.versions_with_id(id).next().map(|(.., it)| it),
        };
        let subject = || subject.map(str::to_owned);
        let version = found.ok_or_else(|| ValueError::Unknown { id, subject: subject() })?;
        let cached = self.cache.cached(version);
        if cached.is_none() && (self.is_inline || !self.parsed_ids.insert(id)) {
            steps += REPARSE_COST;
        }
        self.budget.spend(steps).map_err(|error| self.value_error(id, error))?;
        let parse = || {
            self.cache
                .get_or_parse(state, version)
                .map_err(|invalid| ValueError::Unparsed(id, invalid))
        };
        cached.map_or_else(parse, Ok)
    }

    fn value_error(&self, id: i32, error: ValidationError) -> ValueError {
        match error {
            ValidationError::TooCostly if self.is_inline => ValueError::TakesLonger,
            error => ValueError::Mismatch(id, error),
        }
    }
}
