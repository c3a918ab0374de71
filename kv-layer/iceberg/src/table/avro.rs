//! Reads and writes Iceberg's Avro files, in whose schemas every field has an id.

use apache_avro::types::Value;
use apache_avro::{Codec, DeflateSettings, Reader, Schema, Writer};
use serde_json::json;
use uuid::Uuid;

use crate::{Error, Result};

const MAGIC: &[u8] = b"Obj\x01";

/// A record's fields.
pub(super) type Fields = Vec<(String, Value)>;

pub(super) fn required_field(id: i32, name: &str, kind: impl Into<serde_json::Value>) -> serde_json::Value {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

pub(super) fn optional_field(id: i32, name: &str, kind: impl Into<serde_json::Value>) -> serde_json::Value {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

pub(super) fn record_schema(name: &str, fields: &[serde_json::Value]) -> serde_json::Value {
    json!({"type": "record", "name": name, "fields": fields})
}

pub(super) fn record<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Record(fields.into_iter().map(|(name, it)| (name.to_owned(), it)).collect())
}

/// The non-null branch of an optional field.
pub(super) fn union_value(value: Value) -> Value {
    Value::Union(1, Box::new(value))
}

pub(super) fn union_null() -> Value {
    Value::Union(0, Box::new(Value::Null))
}

/// Writes an Avro container file. The records must match the schema, and are not validated.
///
/// The header is written manually, because `apache_avro` would reserialize the schema and drop unknown attributes, such
/// as the `map` logical type.
pub(super) fn write(
    schema: &serde_json::Value,
    metadata: &[(&str, String)],
    records: impl Iterator<Item = Result<Value>>,
) -> Result<Vec<u8>> {
    let own = [
        ("avro.schema", schema.to_string()),
        ("avro.codec", "deflate".to_owned()),
    ];
    let (mut header, marker) = (MAGIC.to_vec(), Uuid::new_v4().into_bytes());
    push_count(own.len() + metadata.len(), &mut header);
    for text in own
        .iter()
        .chain(metadata)
        .flat_map(|(key, value)| [*key, value.as_str()])
    {
        push_count(text.len(), &mut header);
        header.extend(text.as_bytes());
    }
    push_count(0, &mut header);
    header.extend(marker);
    let schema = Schema::parse_str(&own[0].1)?;
    let codec = Codec::Deflate(DeflateSettings::default());
    let mut writer = Writer::append_to_with_codec(&schema, header, codec, marker)?;
    for record in records {
        writer.unvalidated_append_value_ref(&record?)?;
    }
    Ok(writer.into_inner()?)
}

/// Iterates over the records of an Avro container file.
pub(super) fn read<'f>(name: &'f str, file: &'f [u8]) -> Result<impl Iterator<Item = Result<Fields>> + 'f> {
    let reader = Reader::new(file).map_err(|problem| Error::corrupt(name, problem))?;
    Ok(reader.map(move |record| match record {
        Ok(Value::Record(fields)) => Ok(fields),
        Ok(_) => Err(Error::corrupt(name, "it contains values that are not Avro records")),
        Err(problem) => Err(Error::corrupt(name, problem)),
    }))
}

fn push_count(count: usize, out: &mut Vec<u8>) {
    let mut rest = count << 1;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
