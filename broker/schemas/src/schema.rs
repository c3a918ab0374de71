//! A parsed schema in any of the supported formats.

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::avro::Avro;
use crate::json::Json;
use crate::json_input::JsonInput;
use crate::json_writer::JsonWriter;
use crate::proto::Proto;
use crate::validation_error::mismatch;
use crate::{ValidationError, WorkBudget};

/// Maximum size of a schema's text.
pub const MAX_SCHEMA_BYTES: usize = 2 << 20;
/// Maximum number of incompatibilities that a comparison reports.
pub(crate) const MAX_REASONS: usize = 20;
/// Comparing two schemas gets the same work budget as validating this many bytes.
const COMPARISON_BUDGET_BYTES: usize = 64 << 10;

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    #[default]
    Avro,
    Json,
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
    /// The name by which it is referenced: a type name, a URI or an import path.
    pub name: &'s str,
    pub text: &'s str,
}

/// The reason why a schema is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub(crate) String);

/// The textual forms of a schema. Each pair has the form without and with `normalize`.
pub(crate) struct SchemaTextForms {
    /// The submitted text, minimally reformatted. Stored versions may have this form.
    pub(crate) text: String,
    /// As Confluent's registry stores it.
    pub(crate) canonical: [String; 2],
    /// Tells equivalent stored versions apart by their spelling. This must not change, or stored versions could swap
    /// ids.
    pub(crate) same: [String; 2],
    /// Equal for schemas that Confluent's registry considers identical.
    pub(crate) equivalent: [String; 2],
}

/// Reasons to reject a new schema even though it parses.
#[derive(Default)]
pub(crate) struct SchemaFlaws {
    /// Java clients could not parse the schema.
    pub(crate) fatal: Option<String>,
    /// A default does not match its field's type.
    pub(crate) default: Option<String>,
    /// A name or namespace violates the specification.
    pub(crate) name: Option<String>,
}

/// How closely two schemas must match. See [`SchemaTextForms`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MatchLevel {
    Same,
    Equivalent,
}

/// Hashes of a schema's forms, indexed by [`MatchLevel`] and by `normalize`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fingerprints([[[u8; 32]; 2]; 2]);

impl Fingerprints {
    pub(crate) fn matches(&self, level: MatchLevel, other: &Fingerprints, normalized: bool) -> bool {
        let [one, other] = [self, other].map(|it| it.0[level as usize][usize::from(normalized)]);
        one == other
    }
}

/// A parsed schema with its references resolved.
pub struct Schema {
    inner: ParsedSchema,
    text: String,
    canonical: [String; 2],
    fingerprints: Fingerprints,
    /// The Protobuf message name and the Connect schema of the first payload that needed one.
    connect_schema: OnceLock<(Option<String>, String)>,
    /// The Connect schema of the last payload that was resolved against another schema.
    resolved_connect_schema: Mutex<Option<(Resolution, Arc<str>)>>,
}

/// The fingerprint of a reader's schema, and the Protobuf message name.
type Resolution = ([u8; 32], Option<String>);

enum ParsedSchema {
    Avro(Avro),
    Json(Json),
    Protobuf(Proto),
}

impl Schema {
    /// Parses a schema. `sources` must list its transitive references, dependencies first.
    pub fn parse(format: Format, text: &str, sources: &[Source<'_>]) -> Result<Self, Invalid> {
        if text.trim().is_empty() {
            return Err(Invalid("the schema is empty".to_owned()));
        }
        let (inner, forms) = match format {
            Format::Avro => Avro::parse(text, sources).map(|(avro, forms)| (ParsedSchema::Avro(avro), forms)),
            Format::Json => Json::parse(text, sources).map(|(json, forms)| (ParsedSchema::Json(json), forms)),
            Format::Protobuf => {
                Proto::parse(text, sources).map(|(proto, forms)| (ParsedSchema::Protobuf(proto), forms))
            }
        }?;
        Ok(Schema {
            inner,
            fingerprints: Fingerprints(
                [forms.same, forms.equivalent].map(|pair| pair.map(|form| Sha256::digest(form.as_bytes()).into())),
            ),
            text: forms.text,
            canonical: forms.canonical,
            connect_schema: OnceLock::new(),
            resolved_connect_schema: Mutex::new(None),
        })
    }

    pub fn format(&self) -> Format {
        match self.inner {
            ParsedSchema::Avro(_) => Format::Avro,
            ParsedSchema::Json(_) => Format::Json,
            ParsedSchema::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The schema's text: minified JSON, or `.proto` source even if it was submitted as a descriptor.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Validates a payload against the schema.
    pub fn check(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<(), ValidationError> {
        match &self.inner {
            ParsedSchema::Avro(avro) => avro.read(payload, None, budget, &mut JsonWriter::disabled()),
            ParsedSchema::Json(json) => json.check(payload, budget),
            ParsedSchema::Protobuf(proto) => proto.check(payload, budget),
        }
    }

    /// Decodes a payload to single-line JSON. For JSON Schema, only the payload's syntax is checked.
    pub fn to_json(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<String, ValidationError> {
        self.decode(payload, budget, JsonWriter::enabled())
    }

    /// Decodes a payload to a table row: a JSON object whose timestamps sort correctly as strings.
    pub fn to_row(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<String, ValidationError> {
        require_object(self.decode(payload, budget, JsonWriter::with_sortable_timestamps())?)
    }

    /// Decodes a payload as a consumer with the schema `reader` sees it, keeping the fields that only this schema has.
    /// A row also says what is needed to encode it again.
    pub(crate) fn resolve(
        &self,
        payload: &[u8],
        reader: &Schema,
        is_row: bool,
        budget: &mut WorkBudget,
    ) -> Result<String, ValidationError> {
        let mut out = match is_row {
            true => JsonWriter::with_sortable_timestamps(),
            false => JsonWriter::enabled(),
        };
        let json = match (&self.inner, &reader.inner) {
            (ParsedSchema::Avro(writer), ParsedSchema::Avro(reader)) if !std::ptr::eq(writer, reader) => {
                writer.read(payload, Some(reader), budget, &mut out)?;
                out.finish()
            }
            (ParsedSchema::Protobuf(writer), ParsedSchema::Protobuf(reader)) => {
                writer.resolve(payload, reader, is_row, budget)?
            }
            (ParsedSchema::Protobuf(writer), _) => writer.resolve(payload, writer, is_row, budget)?,
            _ => self.decode(payload, budget, out)?,
        };
        if is_row { require_object(json) } else { Ok(json) }
    }

    /// Decodes a payload as Connect's `JsonConverter` writes it: `{"schema":…,"payload":…}`.
    pub(crate) fn to_envelope(&self, payload: &[u8], budget: &mut WorkBudget) -> Result<String, ValidationError> {
        let json = self.decode(payload, budget, JsonWriter::with_sortable_timestamps())?;
        let message = match &self.inner {
            ParsedSchema::Protobuf(proto) => Some(proto.message_name(payload, budget)?),
            ParsedSchema::Avro(_) | ParsedSchema::Json(_) => None,
        };
        let describe = || self.connect_schema(message.as_deref());
        let schema = match self.connect_schema.get_or_init(|| (message.clone(), describe())) {
            (cached, schema) if *cached == message => Cow::from(schema),
            _ => describe().into(),
        };
        Ok([r#"{"schema":"#, &schema, r#","payload":"#, &json, "}"].concat())
    }

    /// Like [`Schema::to_envelope`], as a consumer with the schema `reader` sees the payload.
    pub(crate) fn to_resolved_envelope(
        &self,
        payload: &[u8],
        reader: &Schema,
        budget: &mut WorkBudget,
    ) -> Result<String, ValidationError> {
        let (json, message) = match (&self.inner, &reader.inner) {
            (ParsedSchema::Avro(_), ParsedSchema::Avro(_)) if std::ptr::eq(self, reader) => {
                return self.to_envelope(payload, budget);
            }
            (ParsedSchema::Avro(writer), ParsedSchema::Avro(reader)) => {
                let mut out = JsonWriter::with_sortable_timestamps();
                writer.read(payload, Some(reader), budget, &mut out)?;
                (out.finish(), None)
            }
            (ParsedSchema::Protobuf(writer), ParsedSchema::Protobuf(reader)) => {
                let json = writer.resolve(payload, reader, false, budget)?;
                (json, Some(writer.message_name(payload, budget)?))
            }
            _ => return self.to_envelope(payload, budget),
        };
        let resolution: Resolution = (reader.fingerprints.0[0][0], message);
        let cached = self.resolved_connect_schema.lock().clone();
        let schema: Arc<str> = match cached.filter(|it| it.0 == resolution) {
            Some((_, schema)) => schema,
            None => {
                let [written, wanted] = [self, reader].map(|it| it.connect_schema(resolution.1.as_deref()));
                let schema: Arc<str> = crate::connect::with_added_fields(written, &wanted).into();
                *self.resolved_connect_schema.lock() = Some((resolution, schema.clone()));
                schema
            }
        };
        Ok([r#"{"schema":"#, &*schema, r#","payload":"#, json.as_str(), "}"].concat())
    }

    /// The fields that resolution with this schema adds to a payload of `writer`, unless they are null: each one's name, and its
    /// default or former name.
    pub(crate) fn supplied_fields(&self, writer: &Schema) -> Vec<(String, String)> {
        match (&self.inner, &writer.inner) {
            (ParsedSchema::Avro(reader), ParsedSchema::Avro(writer)) => reader.supplied_fields(writer),
            (ParsedSchema::Protobuf(reader), ParsedSchema::Protobuf(writer)) => reader.supplied_fields(writer),
            _ => Vec::new(),
        }
    }

    pub(crate) fn connect_schema(&self, message: Option<&str>) -> String {
        match &self.inner {
            ParsedSchema::Avro(avro) => avro.connect_schema(),
            ParsedSchema::Json(json) => json.connect_schema(),
            ParsedSchema::Protobuf(proto) => proto.connect_schema(message),
        }
    }

    /// Encodes a row; the inverse of [`Schema::to_row`]. `previous` is the valid payload that it updates, with its
    /// schema. What the update leaves unchanged keeps its bytes. Unless `is_update`, a changed row replaces `previous` with its unknown
    /// fields.
    pub(crate) fn encode(
        &self,
        row: &[u8],
        previous: Option<(&Schema, &[u8])>,
        is_update: bool,
        budget: &mut WorkBudget,
    ) -> Result<Vec<u8>, ValidationError> {
        let payload = match &self.inner {
            ParsedSchema::Avro(avro) => {
                let previous = previous.and_then(|(schema, payload)| match &schema.inner {
                    ParsedSchema::Avro(avro) => Some((avro, payload)),
                    ParsedSchema::Json(_) | ParsedSchema::Protobuf(_) => None,
                });
                avro.write(JsonInput::parse(row, budget)?, previous, budget)?
            }
            ParsedSchema::Json(_) => Json::to_json(row, budget)?.into_bytes(),
            ParsedSchema::Protobuf(proto) => {
                let previous = previous.and_then(|(schema, payload)| match &schema.inner {
                    ParsedSchema::Protobuf(proto) => Some((proto, payload)),
                    ParsedSchema::Avro(_) | ParsedSchema::Json(_) => None,
                });
                proto.write(JsonInput::parse(row, budget)?, previous, is_update, budget)?
            }
        };
        // Never return a payload that a reader would reject.
        self.check(&payload, budget)?;
        self.to_row(&payload, budget)?;
        Ok(payload)
    }

    fn decode(&self, payload: &[u8], budget: &mut WorkBudget, mut out: JsonWriter) -> Result<String, ValidationError> {
        match &self.inner {
            ParsedSchema::Avro(avro) => avro.read(payload, None, budget, &mut out)?,
            ParsedSchema::Json(_) => return Json::to_json(payload, budget),
            ParsedSchema::Protobuf(proto) => proto.write_json(payload, budget, &mut out)?,
        }
        Ok(out.finish())
    }

    /// Returns the reasons why this schema cannot read data written with `writer`. Empty if they are compatible.
    pub fn cannot_read(&self, writer: &Schema) -> Vec<String> {
        let budget = &mut WorkBudget::for_bytes(COMPARISON_BUDGET_BYTES);
        let reasons = match (&self.inner, &writer.inner) {
            (ParsedSchema::Avro(reader), ParsedSchema::Avro(writer)) => reader.incompatibilities(writer, budget),
            (ParsedSchema::Json(reader), ParsedSchema::Json(writer)) => {
                reader.incompatibilities(writer, || WorkBudget::for_bytes(COMPARISON_BUDGET_BYTES))
            }
            (ParsedSchema::Protobuf(reader), ParsedSchema::Protobuf(writer)) => {
                reader.compare(writer, budget).map(|it| it.reasons)
            }
            _ => Ok(vec![format!(
                "SCHEMA_TYPE_CHANGED: the reader is {}, the writer {}",
                self.format(),
                writer.format()
            )]),
        };
        reasons.unwrap_or_else(|error| vec![format!("TOO_COMPLEX: the schemas cannot be compared: {error}")])
    }

    /// Returns the reasons why this schema may reject data of `writer`, even if Confluent's rules consider them
    /// compatible.
    pub(crate) fn compatibility_warnings(&self, writer: &Schema) -> Vec<String> {
        let budget = &mut WorkBudget::for_bytes(COMPARISON_BUDGET_BYTES);
        let warnings = match (&self.inner, &writer.inner) {
            (ParsedSchema::Json(reader), ParsedSchema::Json(writer)) => reader.rejection_reasons(writer, budget),
            (ParsedSchema::Protobuf(reader), ParsedSchema::Protobuf(writer)) => {
                reader.compare(writer, budget).map(|it| it.warnings)
            }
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

    /// Whether a payload's message indexes select the same messages in both schemas.
    pub(crate) fn has_same_message_indexes(&self, other: &Schema) -> bool {
        match (&self.inner, &other.inner) {
            (ParsedSchema::Protobuf(one), ParsedSchema::Protobuf(other)) => {
                one.message_index_paths() == other.message_index_paths()
            }
            _ => true,
        }
    }

    pub(crate) fn flaws(&self) -> Option<&SchemaFlaws> {
        match &self.inner {
            ParsedSchema::Avro(avro) => Some(&avro.flaws),
            ParsedSchema::Json(_) | ParsedSchema::Protobuf(_) => None,
        }
    }

    /// The text for `?format=`. `None` if this type of schema has no such format, which Confluent's registry ignores too.
    pub(crate) fn formatted(&self, format: &str) -> Option<Result<String, Invalid>> {
        let (text, problem) = match (&self.inner, format) {
            (ParsedSchema::Avro(avro), "resolved") => (avro.resolved.clone(), "it is nested too deeply"),
            (ParsedSchema::Protobuf(proto), "serialized") => return Some(Ok(proto.descriptor_base64())),
            (ParsedSchema::Protobuf(_), "ignore_extensions") => {
                (Proto::without_extensions(&self.text), "its syntax is not supported")
            }
            _ => return None,
        };
        Some(text.ok_or_else(|| Invalid(format!("the schema cannot be written with format={format}: {problem}"))))
    }

    /// Estimated memory use. `source_bytes` is the total size of the schema's text and references.
    pub(crate) fn memory_size(&self, source_bytes: usize) -> usize {
        const MEMORY_PER_SOURCE_BYTE: usize = 32;
        let extra = match &self.inner {
            ParsedSchema::Avro(_) => 0,
            ParsedSchema::Json(json) => json.memory_size(),
            ParsedSchema::Protobuf(proto) => proto.memory_size(),
        };
        source_bytes * MEMORY_PER_SOURCE_BYTE + extra
    }
}

fn require_object(json: String) -> Result<String, ValidationError> {
    let row = Some(json).filter(|json| json.starts_with('{'));
    row.ok_or_else(|| mismatch("the value has no fields: a row must be a record, a message or an object"))
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.format(), self.text)
    }
}
