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

/// The ways to write one schema.
pub(crate) struct Forms {
    /// As it is kept.
    pub(crate) text: String,
    /// Without what only a parser sees, such as blanks.
    pub(crate) plain: String,
    /// The same in an order of its own, where order means nothing.
    pub(crate) normal: String,
}

/// Hashes of a schema as written, and normalized.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fingerprints([[u8; 32]; 2]);

impl Fingerprints {
    pub(crate) fn are_same(&self, other: &Fingerprints, normalized: bool) -> bool {
        self.0[usize::from(normalized)] == other.0[usize::from(normalized)]
    }
}

/// A schema with all that it refers to.
pub struct Schema {
    inner: Inner,
    text: String,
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
                [&forms.plain, &forms.normal].map(|form| Sha256::digest(form.as_bytes()).into()),
            ),
            text: forms.text,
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

    /// Its text as it is kept: JSON without blanks, a `.proto` also where it has come as a descriptor.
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
            (Inner::Json(reader), Inner::Json(writer)) => reader.cannot_read(writer, budget),
            (Inner::Protobuf(reader), Inner::Protobuf(writer)) => reader.cannot_read(writer, budget),
            _ => Ok(vec![format!(
                "SCHEMA_TYPE_CHANGED: the reader is {}, the writer {}",
                self.format(),
                writer.format()
            )]),
        };
        reasons.unwrap_or_else(|error| vec![format!("TOO_COMPLEX: the schemas cannot be compared: {error}")])
    }

    pub(crate) fn fingerprints(&self) -> Fingerprints {
        self.fingerprints
    }

    /// Of Protobuf: its descriptor in base64.
    pub(crate) fn serialized(&self) -> Option<String> {
        match &self.inner {
            Inner::Protobuf(proto) => Some(proto.serialized()),
            Inner::Avro(_) | Inner::Json(_) => None,
        }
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
