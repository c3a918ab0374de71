//! The records of the schemas topic. Keys and values are JSON, in the format of Confluent's registry:
//!
//! | key | value |
//! |---|---|
//! | `{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}` | `{"subject":"s","version":1,"id":7,"schema":"…","deleted":false}` |
//! | `{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}` | `{"subject":"s","version":3}`: soft-deletes versions up to 3 |
//! | `{"keytype":"CONFIG","subject":"s","magic":0}` | `{"compatibilityLevel":"FULL"}`; a `null` subject means global |
//! | `{"keytype":"MODE","subject":"s","magic":0}` | `{"mode":"IMPORT"}` |
//! | `{"keytype":"NOOP","subject":"weir.last.id","magic":0}` | `{"id":7}`: specific to Weir; prevents reuse of deleted ids |

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::Format;

/// The pseudo-subject of the record that stores the highest assigned id.
pub(super) const LAST_ID_SUBJECT: &str = "weir.last.id";

/// A record of the schemas topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub key: String,
    /// `None` is a tombstone.
    pub value: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum KeyType {
    Schema,
    DeleteSubject,
    ClearSubject,
    Config,
    Mode,
    Noop,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) keytype: KeyType,
    pub(super) subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_deserializing)]
    magic: u8,
}

impl Key {
    pub(super) fn new(keytype: KeyType, subject: Option<&str>, version: Option<i32>) -> Self {
        Key {
            keytype,
            subject: subject.map(str::to_owned),
            version,
            magic: u8::from(keytype == KeyType::Schema),
        }
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a key is JSON")
    }

    pub(super) fn with_value(&self, value: impl Serialize) -> Record {
        Record {
            key: self.to_json(),
            value: Some(serde_json::to_string(&value).expect("a value is JSON")),
        }
    }
}

/// A schema as it appears in requests, records and responses.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaDefinition {
    #[serde(default, deserialize_with = "format", skip_serializing_if = "is_avro")]
    pub(super) schema_type: Format,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<Reference>,
    /// Only clients interpret `metadata` and `rule_set`. The registry just stores them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rule_set: Option<Value>,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) schema: String,
}

impl SchemaDefinition {
    /// Serialized size of the references, metadata and rules.
    pub(super) fn non_schema_bytes(&self) -> usize {
        serde_json::to_vec(&(&self.references, &self.metadata, &self.rule_set)).map_or(0, |text| text.len())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) version: i32,
}

/// A subject version, serialized both as a record value and as an API response.
#[derive(Debug, Serialize)]
pub(super) struct SubjectVersion<'r> {
    pub(super) subject: &'r str,
    pub(super) version: i32,
    pub(super) id: i32,
    #[serde(flatten)]
    pub(super) definition: &'r SchemaDefinition,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) deleted: Option<bool>,
}

impl SubjectVersion<'_> {
    pub(super) fn into_record(self, deleted: bool) -> Record {
        let deleted = Some(deleted);
        Key::new(KeyType::Schema, Some(self.subject), Some(self.version)).with_value(SubjectVersion { deleted, ..self })
    }
}

fn is_avro(format: &Format) -> bool {
    *format == Format::Avro
}

fn format<'de, D: Deserializer<'de>>(from: D) -> Result<Format, D::Error> {
    match or_default::<D, String>(from)?.as_str() {
        "" | "AVRO" => Ok(Format::Avro),
        "JSON" => Ok(Format::Json),
        "PROTOBUF" => Ok(Format::Protobuf),
        _ => Err(serde::de::Error::custom("schemaType must be AVRO, JSON or PROTOBUF")),
    }
}

fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
