//! Values in the wire format, by the schemas of a state.

use std::collections::HashSet;
use std::sync::Arc;

use super::state::Version;
use super::{SchemaCache, State};
use crate::{Invalid, Schema, ValidationError, WorkBudget, framed};

/// What it costs to have another schema than the value before, and to parse one again that had to make room for others.
const CHANGE_STEPS: u64 = 16;
const REPARSE_STEPS: u64 = 1 << 20;

/// Why a record value cannot be validated, decoded or encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// It is not in the wire format.
    #[error("its value does not begin with the magic byte 0 and a four-byte schema id")]
    NotFramed,
    /// This state has no such schema. A later one may.
    #[error("its schema {id} is {}", .subject.as_ref().map_or("not registered".to_owned(), |it| format!("not a version of subject {it}")))]
    Unknown {
        /// The id that it names.
        id: i32,
        /// Where that was looked for.
        subject: Option<String>,
    },
    /// Another registry has taken a schema that does not parse here.
    #[error("its schema {0} cannot be parsed: {1}")]
    Unparsed(i32, Invalid),
    /// It is no value of its schema.
    #[error("its value does not match schema {0}: {1}")]
    Misfit(i32, ValidationError),
    /// There is no schema to write it with.
    #[error("subject {0} has no schema to encode it with")]
    NoVersion(String),
    /// Its readers would undo what was not done to it, such as the encryption of fields.
    #[error("schema {0} has rules, which only serializers can apply")]
    HasRules(i32),
    /// It takes more than can be done in passing.
    #[error("the value is too expensive to process inline")]
    TakesLonger,
}

/// Looks at values that share an effort.
#[derive(Debug)]
pub struct Values<'v> {
    state: &'v State,
    parsed: &'v SchemaCache,
    budget: WorkBudget,
    is_in_passing: bool,
    last: Option<(i32, Arc<Schema>)>,
    met: HashSet<i32>,
}

impl<'v> Values<'v> {
    /// For values of so many bytes together, on a thread that nobody waits for.
    pub fn new(state: &'v State, parsed: &'v SchemaCache, bytes: usize) -> Self {
        Values {
            state,
            parsed,
            budget: WorkBudget::for_bytes(bytes),
            is_in_passing: false,
            last: None,
            met: HashSet::new(),
        }
    }

    /// On any thread: what takes more than a moment ends with [`ValueError::TakesLonger`].
    pub fn in_passing(state: &'v State, parsed: &'v SchemaCache, bytes: usize) -> Self {
        Values {
            budget: WorkBudget::little(bytes),
            is_in_passing: true,
            ..Values::new(state, parsed, 0)
        }
    }

    /// The same where what takes more than a moment is done without. A schema is parsed for it.
    pub fn briefly(state: &'v State, parsed: &'v SchemaCache) -> Self {
        Values {
            budget: WorkBudget::little(usize::MAX),
            ..Values::new(state, parsed, 0)
        }
    }

    /// Whether each is a value of a version of this subject that is not deleted. An error has the place of the first that is none.
    pub fn check_all<B: AsRef<[u8]>>(
        mut self,
        subject: &str,
        values: impl Iterator<Item = Option<B>>,
    ) -> Result<(), (usize, ValueError)> {
        for (place, value) in values.enumerate() {
            let Some(value) = value else { continue };
            self.with(value.as_ref(), Some(subject), Schema::check)
                .map_err(|error| (place, error))?;
        }
        Ok(())
    }

    /// A value as JSON, whichever subject has its schema.
    pub fn json_of(mut self, value: &[u8]) -> Result<String, ValueError> {
        self.with(value, None, Schema::to_json)
    }

    /// A value as a row of a table, whichever subject has its schema.
    pub fn row_of(&mut self, value: &[u8]) -> Result<String, ValueError> {
        self.with(value, None, Schema::to_row)
    }

    /// Whether each is one. An error has the place of the first that is none.
    pub fn check_rows<B: AsRef<[u8]>>(
        mut self,
        values: impl Iterator<Item = Option<B>>,
    ) -> Result<(), (usize, ValueError)> {
        for (place, value) in values.enumerate() {
            let Some(value) = value else { continue };
            self.row_of(value.as_ref()).map_err(|error| (place, error))?;
        }
        Ok(())
    }

    /// A row as a value of the latest version of a subject. `before`: the value that it is a change of.
    pub fn value_of(mut self, subject: &str, row: &[u8], before: Option<&[u8]>) -> Result<Vec<u8>, ValueError> {
        let latest = self.state.versions(subject, false).next_back();
        let (_, latest) = latest.ok_or_else(|| ValueError::NoVersion(subject.to_owned()))?;
        let (id, rules) = (latest.id, latest.stored.definition.rule_set.as_ref());
        let has = |kind: &str| rules.is_some_and(|rules| rules[kind].get(0).is_some());
        if has("domainRules") || has("encodingRules") {
            return Err(ValueError::HasRules(id));
        }
        let schema = self.schema(id, None)?;
        let before = match before.and_then(framed) {
            Some((id, payload)) => Some((self.schema(id, None)?, payload)),
            None => None,
        };
        let before = before.as_ref().map(|(schema, payload)| (&**schema, *payload));
        let payload = schema.payload_of(row, before, &mut self.budget);
        let payload = payload.map_err(|error| self.told(id, error))?;
        Ok([&[0][..], &id.to_be_bytes(), &payload].concat())
    }

    fn with<T>(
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
        let outcome = read(&schema, payload, &mut self.budget).map_err(|error| self.told(id, error));
        self.last = Some((id, schema));
        outcome
    }

    fn schema(&mut self, id: i32, subject: Option<&str>) -> Result<Arc<Schema>, ValueError> {
        let (state, mut steps) = (self.state, CHANGE_STEPS);
        let found: Option<&Version> = match subject {
            Some(subject) => state
                .versions(subject, false)
                .map(|(_, it)| it)
                .inspect(|_| steps += 1)
                .rfind(|it| it.id == id),
            None => state.uses(id).next().map(|(.., it)| it),
        };
        let subject = || subject.map(str::to_owned);
        let version = found.ok_or_else(|| ValueError::Unknown { id, subject: subject() })?;
        let at_hand = self.parsed.at_hand(version);
        if at_hand.is_none() && (self.is_in_passing || !self.met.insert(id)) {
            steps += REPARSE_STEPS;
        }
        self.budget.spend(steps).map_err(|error| self.told(id, error))?;
        let parse = || {
            self.parsed
                .of(state, version)
                .map_err(|invalid| ValueError::Unparsed(id, invalid))
        };
        at_hand.map_or_else(parse, Ok)
    }

    fn told(&self, id: i32, error: ValidationError) -> ValueError {
        match error {
            ValidationError::TooCostly if self.is_in_passing => ValueError::TakesLonger,
            error => ValueError::Misfit(id, error),
        }
    }
}
