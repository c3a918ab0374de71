//! A schema of any format, ready for use.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::avro::Avro;
use crate::json::Json;
use crate::json_input::JsonInput;
use crate::json_writer::JsonWriter;
use crate::proto::Proto;
use crate::validation_error::mismatch;
use crate::{ValidationError, WorkBudget};

/// Bytes of the text of one schema.
pub const MAX_SCHEMA_BYTES: usize = 2 << 20;
/// So many reasons are given why one schema cannot read another's values.
pub(crate) const MAX_REASONS: usize = 20;
/// Two schemas are compared with the effort for so many bytes.
const COMPARED_AS_BYTES: usize = 64 << 10;

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::Avro => "AVRO",
            Format::Json => "JSON",
            Format::Protobuf => "PROTOBUF",
        })
    }
}

/// A schema that another refers to.
#[derive(Debug, Clone, Copy)]
pub struct Source<'s> {
    /// What the other calls it: a type's name, an address, the path of an import.
    pub name: &'s str,
    /// The schema.
    pub text: &'s str,
}

/// A text is no schema, and why.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub(crate) String);

/// The ways to write one schema. Each pair is without and with `normalize`.
pub(crate) struct Forms {
    /// As it was sent, or close to that. Release 0.1 stored this text.
    pub(crate) text: String,
    /// As Confluent's registry stores it.
    pub(crate) canonical: [String; 2],
    /// Equal for schemas that release 0.1 took for the same. This must not change, or stored versions could swap ids.
    pub(crate) same: [String; 2],
    /// Equal for schemas that Confluent's registry takes for the same.
    pub(crate) equivalent: [String; 2],
}

/// Reasons to refuse a new schema that parses.
#[derive(Default)]
pub(crate) struct Flaws {
    /// Java clients could not parse the schema.
    pub(crate) fatal: Option<String>,
    /// A default does not match its field's type.
    pub(crate) default: Option<String>,
    /// A name or namespace violates the specification.
    pub(crate) name: Option<String>,
}

/// How alike two schemas must be. See [`Forms`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Likeness {
    Same,
    Equivalent,
}

/// Hashes of a schema's forms, by likeness and by `normalize`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fingerprints([[[u8; 32]; 2]; 2]);

impl Fingerprints {
    pub(crate) fn are(&self, likeness: Likeness, other: &Fingerprints, normalized: bool) -> bool {
        let [one, other] = [self, other].map(|it| it.0[likeness as usize][usize::from(normalized)]);
        one == other
    }
}

/// A schema with all that it refers to.
pub struct Schema {
    inner: Inner,
    text: String,
    canonical: [String; 2],
    fingerprints: Fingerprints,
}

enum Inner {
    Avro(Avro),
    Json(Json),
    Protobuf(Proto),
}

impl Schema {
    /// Reads a schema. `sources`: all that it refers to, each behind those that it refers to itself.
    pub fn parse(format: Format, text: &str, sources: &[Source<'_>]) -> Result<Self, Invalid> {
        if text.trim().is_empty() {
            return Err(Invalid("the schema is empty".to_owned()));
        }
        let (inner, forms) = match format {
            Format::Avro => Avro::parse(text, sources).map(|(avro, forms)| (Inner::Avro(avro), forms)),
            Format::Json => Json::parse(text, sources).map(|(json, forms)| (Inner::Json(json), forms)),
            Format::Protobuf => Proto::parse(text, sources).map(|(proto, forms)| (Inner::Protobuf(proto), forms)),
        }?;
        Ok(Schema {
            inner,
            fingerprints: Fingerprints(
                [forms.same, forms.equivalent].map(|pair| pair.map(|form| Sha256::digest(form.as_bytes()).into())),
            ),
            text: forms.text,
            canonical: forms.canonical,
        })
    }

    /// Its language.
    pub fn format(&self) -> Format {
        match self.inner {
            Inner::Avro(_) => Format::Avro,
            Inner::Json(_) => Format::Json,
            Inner::Protobuf(_) => Format::Protobuf,
        }
    }

    /// Its text: JSON without blanks, a `.proto` also where it has come as a descriptor.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether a payload is a value of it.
    pub fn check(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<(), ValidationError> {
        match &self.inner {
            Inner::Avro(avro) => avro.read(payload, budget, &mut JsonWriter::nothing()),
            Inner::Json(json) => json.check(payload, budget),
            Inner::Protobuf(proto) => proto.check(payload, budget),
        }
    }

    /// A payload as JSON on one line. One that is JSON already is not checked beyond that.
    pub fn to_json(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<String, ValidationError> {
        self.show(payload, budget, JsonWriter::text())
    }

    /// The same as a row of a table: an object, whose moments sort as text.
    pub fn to_row(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<String, ValidationError> {
        let row = Some(self.show(payload, budget, JsonWriter::row())?).filter(|json| json.starts_with('{'));
        row.ok_or_else(|| mismatch("the value has no fields: a row must be a record, a message or an object"))
    }

    /// The payload that [`Schema::to_row`] shows so. `before`: one that this is a change of, with its schema.
    pub fn payload_of(
        &self,
        row: &[u8],
        before: Option<(&Schema, &[u8])>,
        budget: &mut WorkBudget,
    ) -> Result<Vec<u8>, ValidationError> {
        let payload = match &self.inner {
            Inner::Avro(avro) => avro.write(JsonInput::of(row, budget)?, budget)?,
            Inner::Json(_) => Json::show(row, budget)?.into_bytes(),
            Inner::Protobuf(proto) => {
                let before = before.and_then(|(schema, payload)| match &schema.inner {
                    Inner::Protobuf(proto) => Some((proto, payload)),
                    Inner::Avro(_) | Inner::Json(_) => None,
                });
                proto.write(JsonInput::of(row, budget)?, before, budget)?
            }
        };
        // Nothing is given out that a reader would refuse.
        self.check(&payload, budget)?;
        self.to_row(&payload, budget)?;
        Ok(payload)
    }

    fn show(&self, payload: &[u8], budget: &mut WorkBudget, mut out: JsonWriter) -> Result<String, ValidationError> {
        match &self.inner {
            Inner::Avro(avro) => avro.read(payload, budget, &mut out)?,
            Inner::Json(_) => return Json::show(payload, budget),
            Inner::Protobuf(proto) => proto.show(payload, budget, &mut out)?,
        }
        Ok(out.finish())
    }

    /// Why a reader with this schema cannot read all that is written with another; nothing if he can.
    pub fn cannot_read(&self, writer: &Schema) -> Vec<String> {
        let budget = &mut WorkBudget::for_bytes(COMPARED_AS_BYTES);
        let reasons = match (&self.inner, &writer.inner) {
            (Inner::Avro(reader), Inner::Avro(writer)) => reader.cannot_read(writer, budget),
            (Inner::Json(reader), Inner::Json(writer)) => {
                reader.cannot_read(writer, || WorkBudget::for_bytes(COMPARED_AS_BYTES))
            }
            (Inner::Protobuf(reader), Inner::Protobuf(writer)) => reader.compare(writer, budget).map(|it| it.reasons),
            _ => Ok(vec![format!(
                "SCHEMA_TYPE_CHANGED: the reader is {}, the writer {}",
                self.format(),
                writer.format()
            )]),
        };
        reasons.unwrap_or_else(|error| vec![format!("TOO_COMPLEX: the schemas cannot be compared: {error}")])
    }

    /// Why it may fail on data of a writer that it is compatible with by the rules of Confluent's registry.
    pub(crate) fn warnings(&self, writer: &Schema) -> Vec<String> {
        let budget = &mut WorkBudget::for_bytes(COMPARED_AS_BYTES);
        let warnings = match (&self.inner, &writer.inner) {
            (Inner::Json(reader), Inner::Json(writer)) => reader.may_reject(writer, budget),
            (Inner::Protobuf(reader), Inner::Protobuf(writer)) => reader.compare(writer, budget).map(|it| it.warnings),
            _ => Ok(Vec::new()),
        };
        warnings.unwrap_or_else(|error| vec![format!("TOO_COMPLEX: the schemas cannot be compared: {error}")])
    }

    pub(crate) fn fingerprints(&self) -> Fingerprints {
        self.fingerprints
    }

    /// The text that Confluent's registry would store.
    pub(crate) fn canonical(&self, normalized: bool) -> &str {
        &self.canonical[usize::from(normalized)]
    }

    /// Whether a payload's message indexes select the same messages in both.
    pub(crate) fn has_indexes_of(&self, other: &Schema) -> bool {
        match (&self.inner, &other.inner) {
            (Inner::Protobuf(one), Inner::Protobuf(other)) => one.indexes() == other.indexes(),
            _ => true,
        }
    }

    /// Whether it is a Protobuf file that compiles only after repairs, which release 0.1 does not make.
    pub(crate) fn is_repaired(&self) -> bool {
        matches!(&self.inner, Inner::Protobuf(proto) if proto.is_repaired())
    }

    pub(crate) fn flaws(&self) -> Option<&Flaws> {
        match &self.inner {
            Inner::Avro(avro) => Some(&avro.flaws),
            Inner::Json(_) | Inner::Protobuf(_) => None,
        }
    }

    /// The text for `?format=`. `None` if this type of schema has no such format, which Confluent's registry ignores too.
    pub(crate) fn formatted(&self, format: &str) -> Option<Result<String, Invalid>> {
        let (text, problem) = match (&self.inner, format) {
            (Inner::Avro(avro), "resolved") => (avro.resolved.clone(), "it is nested too deeply"),
            (Inner::Protobuf(proto), "serialized") => return Some(Ok(proto.serialized())),
            (Inner::Protobuf(_), "ignore_extensions") => {
                (Proto::without_extensions(&self.text), "its syntax is not supported")
            }
            _ => return None,
        };
        Some(text.ok_or_else(|| Invalid(format!("the schema cannot be written with format={format}: {problem}"))))
    }

    /// Bytes that it takes in memory, about. `sources`: those of its texts.
    pub(crate) fn weight(&self, sources: usize) -> usize {
        const PER_BYTE: usize = 32;
        let beside = match &self.inner {
            Inner::Avro(_) => 0,
            Inner::Json(json) => json.weight(),
            Inner::Protobuf(proto) => proto.weight(),
        };
        sources * PER_BYTE + beside
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.format(), self.text)
    }
}
