//! Avro files as Iceberg has them: each field of their schemas bears an id.

use apache_avro::types::Value;
use apache_avro::{Codec, DeflateSettings, Reader, Schema, Writer};
use serde_json::json;
use uuid::Uuid;

use crate::{Error, Result};

const MAGIC: &[u8] = b"Obj\x01";

/// A record's fields.
pub(super) type Fields = Vec<(String, Value)>;

pub(super) fn required(id: i32, name: &str, kind: impl Into<serde_json::Value>) -> serde_json::Value {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

pub(super) fn optional(id: i32, name: &str, kind: impl Into<serde_json::Value>) -> serde_json::Value {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

pub(super) fn record_of(name: &str, fields: &[serde_json::Value]) -> serde_json::Value {
    json!({"type": "record", "name": name, "fields": fields})
}

pub(super) fn record<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Record(fields.into_iter().map(|(name, it)| (name.to_owned(), it)).collect())
}

/// The value of an optional field that has one.
pub(super) fn some(value: Value) -> Value {
    Value::Union(1, Box::new(value))
}

pub(super) fn none() -> Value {
    Value::Union(0, Box::new(Value::Null))
}

/// A file of records that are known to fit their schema.
///
/// The header is written here: the library would write the schema anew, and leave out what it does not know, such as that a list is
/// a map.
pub(super) fn write(
    schema: &serde_json::Value,
    notes: &[(&str, String)],
    records: impl Iterator<Item = Result<Value>>,
) -> Result<Vec<u8>> {
    let own = [
        ("avro.schema", schema.to_string()),
        ("avro.codec", "deflate".to_owned()),
    ];
    let (mut header, marker) = (MAGIC.to_vec(), Uuid::new_v4().into_bytes());
    push_count(own.len() + notes.len(), &mut header);
    for text in own.iter().chain(notes).flat_map(|(key, value)| [*key, value.as_str()]) {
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

/// The records of a file, one by one.
pub(super) fn read<'f>(name: &'f str, file: &'f [u8]) -> Result<impl Iterator<Item = Result<Fields>> + 'f> {
    let reader = Reader::new(file).map_err(|problem| Error::damaged(name, problem))?;
    Ok(reader.map(move |record| match record {
        Ok(Value::Record(fields)) => Ok(fields),
        Ok(_) => Err(Error::damaged(name, "it contains values that are not Avro records")),
        Err(problem) => Err(Error::damaged(name, problem)),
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
